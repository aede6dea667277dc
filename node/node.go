package node

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/gossip"
	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
	"github.com/clsync/clsync/transfer/trust"
)

// A Node is one running daemon.
type Node struct {
	log        *slog.Logger
	name       string
	id         signature.NodeID
	program    string // our own binary, for rsync's remote shell and the jail
	release    string
	started    time.Time
	identity   *trust.Identity
	nodes      *trust.Nodes
	hub        *session.Hub
	cluster    *gossip.Cluster
	leases     *leases
	foundRsync atomic.Pointer[Rsync]
	drain      draining

	mu      sync.Mutex
	cfg     *config.Config
	trees   map[string]*slot
	peers   map[signature.NodeID]*peerState
	refused refusals
	heard   map[signature.NodeID]time.Time // by gossip, since then
	batches map[string]uint64              // the latest of each tree
	ballast []byte
	run     func(*config.Tree) // starts a tree; set while the node runs
}

// A slot is a configured tree: the run of it that is under way, and why the last
// one ended.
type slot struct {
	cfg    *config.Tree
	tree   *tree
	err    error
	cancel context.CancelFunc
	done   chan struct{}

	anew, disowned bool   // the next run is another actor; there was one for that reason
	sure           uint64 // up to where others are known to have had the changes of the last
}

type peerState struct {
	name, addr string
	connected  bool
	since      time.Time
	err        error // why it is not

	protocol string         // trust.ALPN, or what older releases speak
	release  string         // as it says; empty: gossip may tell
	apart    error          // why no tree is replicated with it, though it is connected
	observer bool           // it has an observer key only
	votes    bool           // it speaks of leases as we do
	about    *message.About // the last one; nil: it has said nothing
	silent   time.Time      // since when it fails to begin the pushes that it is asked for; zero: it does not
}

// ballast is bytes that nobody touches, so that they take no memory, but that the garbage
// collector counts: it lets so much more garbage gather on a small heap before it runs.
// In a burst of files it would otherwise run at every 16 MB.
const ballast = 24 << 20

// treeRetry is how long a tree whose run has failed rests before the next one.
const treeRetry = 2 * time.Second

// New makes a node and opens its sockets. Run starts it.
func New(c *config.Config, log *slog.Logger, release string) (*Node, error) {
	n := &Node{
		log: log, name: c.Name, cfg: c, release: release, started: clock.Now(),
		trees: map[string]*slot{}, peers: map[signature.NodeID]*peerState{}, refused: refusals{},
		heard:   map[signature.NodeID]time.Time{},
		batches: map[string]uint64{}, ballast: make([]byte, ballast),
	}
	var err error
	if n.program, err = os.Executable(); err != nil {
		return nil, fmt.Errorf("find our own program: %w", err)
	}
	if err := os.MkdirAll(c.StateDir, 0o700); err != nil {
		return nil, fmt.Errorf("make state folder: %w", err)
	}
	keys, err := c.Keys()
	if err != nil {
		return nil, err
	}
	key, err := trust.LoadNodeKey(c.NodeKey())
	if err != nil {
		return nil, err
	}
	if n.identity, err = trust.NewIdentity(c.Cluster, c.Name, key, keys); err != nil {
		return nil, err
	}
	n.id = n.identity.ID()
	if n.nodes, err = trust.OpenNodes(filepath.Join(c.StateDir, "nodes.json")); err != nil {
		return nil, err
	}
	if err := n.admitSelf(); err != nil {
		return nil, err
	}
	if err := n.findRsync(context.Background(), c); err != nil {
		return nil, err
	}
	n.hub, err = session.New(session.Config{
		Identity: n.identity, Nodes: n.nodes, Listen: c.Listen, Hello: n.hello, Admits: n.admits, Met: n.met, Logger: log,
	})
	if err != nil {
		return nil, err
	}
	n.readDrain()
	if n.leases, err = newLeases(n, c); err != nil {
		return nil, errors.Join(err, n.hub.Close())
	}
	if n.cluster, err = gossip.New(n.gossipConfig(c, keys)); err != nil {
		return nil, errors.Join(err, n.hub.Close())
	}
	return n, nil
}

func (n *Node) helper(verb string) []string { return []string{n.program, verb} }

func (n *Node) gossipConfig(c *config.Config, keys trust.Keys) gossip.Config {
	g := gossip.Config{
		ID: n.id, Name: c.Name, Cluster: c.Cluster, SessionPort: port(n.hub.Addr()),
		Listen: c.Gossip.Listen, Advertise: host(c.Advertise), Seeds: c.Gossip.Seeds,
		Keys: keys.Gossip(c.Cluster), BeaconKeys: keys.Beacon(c.Cluster), Version: n.release, Logger: n.log,
		Multicast: gossip.MulticastConfig{Off: !c.Multicast.Enabled, Group: c.Multicast.Group, Interfaces: c.Multicast.Interfaces},
	}
	for _, p := range c.Gossip.CIDRs {
		g.CIDRs = append(g.CIDRs, p.String())
	}
	if c.Gossip.Fast {
		g.Timing = gossip.Fast
	}
	return g
}

// stateDir names a folder in the state folder.
func (n *Node) stateDir(elem ...string) string {
	return filepath.Join(append([]string{n.config().StateDir}, elem...)...)
}

func (n *Node) config() *config.Config {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cfg
}

// Run runs the node until ctx ends.
func (n *Node) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	sessions := make(chan session.Event, 64) // frames of up to 1 MiB each
	rumours := make(chan gossip.Event, 1024)
	var trees sync.WaitGroup
	n.mu.Lock()
	n.run = func(c *config.Tree) { n.startTree(ctx, c, &trees) }
	for i := range n.cfg.Trees {
		n.run(&n.cfg.Trees[i])
	}
	n.mu.Unlock()
	g.Go(func() error { return n.hub.Run(ctx, sessions) })
	g.Go(func() error { return n.cluster.Run(ctx, rumours) })
	g.Go(func() error { return n.route(ctx, sessions) })
	g.Go(func() error { return n.hear(ctx, rumours) })
	g.Go(func() error { return n.leases.run(ctx) })
	err := g.Wait()
	trees.Wait()
	return err
}

// startTree runs a tree and, if it fails, runs it again: a damaged index, say, is
// set aside by the next run. n.mu is held.
func (n *Node) startTree(ctx context.Context, c *config.Tree, wg *sync.WaitGroup) {
	ctx, cancel := context.WithCancel(ctx)
	s := &slot{cfg: c, cancel: cancel, done: make(chan struct{})}
	n.trees[c.Name] = s
	wg.Go(func() {
		defer close(s.done)
		for ctx.Err() == nil {
			n.mu.Lock()
			t := newTree(n, s.cfg)
			t.fetches.begin(n.batches[c.Name])
			s.tree = t
			var here []signature.NodeID
			for id, p := range n.peers {
				if p.connected && p.apart == nil {
					here = append(here, id)
				}
			}
			n.mu.Unlock()
			for _, id := range here { // whoever comes from now on is told of by up
				t.peerUp(id)
			}
			running, ended := context.WithCancel(ctx)
			wg.Go(func() { n.tellStops(running, t) })
			err := t.run(ctx)
			ended()
			n.mu.Lock()
			news := s.err == nil || err != nil && err.Error() != s.err.Error()
			s.tree, s.err = nil, err
			n.batches[c.Name] = t.fetches.latest()
			n.mu.Unlock()
			if news && ctx.Err() == nil {
				n.introduceAll()
			}
			if ctx.Err() != nil {
				if err != nil && !errors.Is(err, context.Canceled) {
					n.log.Error("tree ended", "tree", c.Name, "err", err)
				}
				return
			}
			n.log.Error("tree stopped; begun again", "tree", c.Name, "err", err)
			wait(ctx, treeRetry)
		}
	})
}

// tree returns the run of a tree that is under way, if any.
func (n *Node) tree(name string) *tree {
	n.mu.Lock()
	defer n.mu.Unlock()
	if s := n.trees[name]; s != nil {
		return s.tree
	}
	return nil
}

func (n *Node) running() []*tree {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.runningLocked()
}

func (n *Node) runningLocked() []*tree {
	var all []*tree
	for _, s := range n.trees {
		if s.tree != nil {
			all = append(all, s.tree)
		}
	}
	return all
}

func (n *Node) connected() []signature.NodeID {
	return n.which(func(p *peerState) bool { return p.connected })
}

// partners returns the nodes with which trees are replicated now.
func (n *Node) partners() []signature.NodeID {
	return n.which(func(p *peerState) bool { return p.connected && p.apart == nil })
}

func (n *Node) which(ok func(*peerState) bool) (ids []signature.NodeID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, p := range n.peers {
		if ok(p) {
			ids = append(ids, id)
		}
	}
	return ids
}

// route hands what sessions bring to the trees they are about.
func (n *Node) route(ctx context.Context, events <-chan session.Event) error {
	seen := time.NewTicker(trust.SeenEvery)
	defer seen.Stop()
	defer func() { n.seen(n.connected()...) }()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-seen.C:
			n.seen(n.connected()...)
		case ev, ok := <-events:
			if !ok {
				return nil // the hub has ended; its error says why
			}
			switch ev := ev.(type) {
			case session.Up:
				n.up(ev.Peer)
			case session.Down:
				n.down(ev)
			case session.Frame:
				n.frame(ev)
			case session.Incoming:
				n.incoming(ev)
			case session.Refused:
				n.noteRefused(ev.ID, ev.Name, ev.Addr, ev.Reason)
			}
		}
	}
}

func (n *Node) up(p session.Peer) {
	s, err := greeted(p)
	if err != nil {
		n.noteRefused(p.ID, p.Name, p.Addr, err)
		n.hub.Drop(p.ID, err)
		return
	}
	s.connected, s.since = true, clock.Now()
	n.mu.Lock()
	n.refused.forgive(p.ID, p.Addr)
	n.peers[p.ID] = s
	trees := n.runningLocked()
	n.mu.Unlock()
	n.log.Info("peer connected", "peer", p.Name, "addr", p.Addr)
	n.introduce(p)
	if s.apart != nil {
		n.log.Warn("no tree is replicated with this node", "peer", p.Name, "err", s.apart)
		return
	}
	for _, t := range trees {
		t.peerUp(p.ID)
	}
}

// seen notes until when nodes were there, for whoever asks after a restart.
func (n *Node) seen(ids ...signature.NodeID) {
	if err := n.nodes.Seen(clock.Now(), ids...); err != nil {
		n.log.Warn("when nodes were last seen is not kept", "err", err)
	}
}

func (n *Node) down(ev session.Down) {
	n.seen(ev.ID)
	n.mu.Lock()
	if p := n.peers[ev.ID]; p != nil {
		p.connected, p.since, p.err = false, clock.Now(), ev.Err
	}
	n.mu.Unlock()
	n.log.Warn("peer lost", "peer", n.peerName(ev.ID), "err", ev.Err)
	if errors.Is(ev.Err, session.ErrFrame) {
		n.distrust(ev.ID, ev.Err)
	}
	for _, t := range n.running() {
		t.peerDown(ev.ID)
	}
}

func (n *Node) frame(ev session.Frame) {
	n.mu.Lock()
	p := n.peers[ev.From]
	greeted := p != nil && p.connected
	apart, observer := greeted && p.apart != nil, greeted && p.observer
	n.mu.Unlock()
	if !greeted { // its hello was refused, and its session is being ended
		return
	}
	if observer && !observerSends(ev.Type) {
		n.rogue(ev.From, fmt.Errorf("%w: it has an observer key, which opens no tree; to hold trees it needs the cluster key", ErrProtocol))
		return
	}
	if ev.Type == message.TypeLeaseAsk || ev.Type == message.TypeLeaseAnswer {
		if err := n.leases.frame(ev.From, ev.Type, ev.Payload); err != nil {
			n.rogue(ev.From, err)
		}
		return
	}
	if ev.Type == message.TypeAbout {
		if err := n.introduced(ev.From, ev.Payload); err != nil {
			n.rogue(ev.From, err)
		}
		return
	}
	if apart {
		return
	}
	name, err := message.TreeOf(ev.Payload)
	if err != nil {
		n.rogue(ev.From, err)
		return
	}
	n.mu.Lock()
	s := n.trees[name]
	n.mu.Unlock()
	if s == nil {
		n.without(name, ev)
	} else if t := n.tree(name); t != nil {
		t.receiveFrame(ev)
	}
}

// without tells a peer that begins a tree that this node has none of that name. Of one
// that does not run yet nothing is said: it begins by itself.
func (n *Node) without(tree string, ev session.Frame) {
	if ev.Type != message.TypeHead {
		return
	}
	h, err := message.DecodeHead(ev.Payload)
	if err != nil {
		n.rogue(ev.From, err)
		return
	}
	if !h.Begin {
		return
	}
	err = n.hub.Send(ev.From, message.TypeClose, message.Close{Tree: tree}.Encode())
	if err != nil && !errors.Is(err, session.ErrGone) {
		n.hub.Drop(ev.From, fmt.Errorf("tell of a tree that is not here: %w", err))
	}
}

func (n *Node) incoming(ev session.Incoming) {
	p, err := message.DecodePush(ev.Header)
	if err != nil {
		n.reject(ev.Stream, "malformed header")
		n.rogue(ev.From, err)
		return
	}
	t := n.tree(p.Tree)
	if t == nil {
		n.reject(ev.Stream, "no such tree here")
		return
	}
	t.incoming(ev.From, p, ev.Stream)
}

func (n *Node) reject(s *session.Stream, why string) {
	if err := s.Reject(why); err != nil {
		n.log.Debug("stream not rejected", "peer", n.peerName(s.Peer()), "err", err)
	}
}

// hear follows gossip: it says where a peer may be met, and nothing else.
func (n *Node) hear(ctx context.Context, events <-chan gossip.Event) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case ev := <-events:
			switch ev := ev.(type) {
			case gossip.Alive:
				n.hears(ev.Member.ID, true)
				n.hub.Meet(ev.Member.ID, ev.Member.SessionAddr)
			case gossip.Found:
				n.hub.Meet(ev.ID, ev.Addr)
			case gossip.Gone:
				n.hears(ev.ID, false)
				n.log.Info("peer is gone", "peer", ev.Name, "left", ev.Left)
			case gossip.Head:
				n.hint(ev)
			case gossip.Conflict:
				n.noteRefused(signature.NodeID{}, ev.Name, ev.Addr, session.ErrClone)
			case gossip.Stranger:
				n.noteStranger(ev)
			}
		}
	}
}

// hears notes that gossip has heard of a node, or does not any more.
func (n *Node) hears(id signature.NodeID, is bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, known := n.heard[id]; is && !known {
		n.heard[id] = clock.Now()
	} else if !is {
		delete(n.heard, id)
	}
}

// noteStranger notes a host whose gossip is of another key or cluster.
func (n *Node) noteStranger(ev gossip.Stranger) {
	why := error(trust.ErrStranger)
	if ev.Cluster != "" {
		why = otherCluster(ev.Cluster)
	}
	n.noteRefused(signature.NodeID{}, "", ev.Addr, why)
}

// hint takes a head heard by gossip from a node that has no session as the news
// that it is there.
func (n *Node) hint(ev gossip.Head) {
	n.mu.Lock()
	p := n.peers[ev.From]
	known := p != nil && p.connected
	n.mu.Unlock()
	if known {
		return
	}
	for _, m := range n.cluster.Members() {
		if m.ID == ev.From {
			n.hub.Meet(m.ID, m.SessionAddr)
		}
	}
}

// announce gossips a head in brief: a digest of what is known and landed.
func (n *Node) announce(tree string, h message.Head) {
	sum := sha256.Sum256(h.Encode())
	if err := n.cluster.Announce(tree, sum[:16]); err != nil {
		n.log.Debug("head not announced", "tree", tree, "err", err)
	}
}

// rogue ends the session of a peer that breaks the protocol, and reports it.
func (n *Node) rogue(id signature.NodeID, why error) {
	n.distrust(id, why)
	n.hub.Drop(id, why)
}

// distrust reports what a peer sent and was not taken in.
func (n *Node) distrust(id signature.NodeID, why error) {
	n.mu.Lock()
	var addr string
	if p := n.peers[id]; p != nil {
		addr = p.addr
	}
	n.mu.Unlock()
	n.log.Error("refused what a peer sent", "peer", n.peerName(id), "err", why)
	n.noteRefused(id, n.peerName(id), addr, why)
}

func (n *Node) noteRefused(id signature.NodeID, name, addr string, why error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.refused.note(clock.Now(), id, name, addr, why)
}

// knownName returns what people call a node, also one that was not seen yet.
func (n *Node) knownName(id signature.NodeID) string {
	if k, ok := n.nodes.Get(id); ok {
		return k.Name
	}
	return n.peerName(id)
}

// peerName returns what people call a node.
func (n *Node) peerName(id signature.NodeID) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.peers[id]; p != nil && p.name != "" {
		return p.name
	}
	if id == n.id {
		return n.name
	}
	return id.String()[:12]
}
