package gossip

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

const maxConflicts = 64

// The kinds of hint in the mailbox.
const (
	hintHead byte = iota
	hintFound
	hintConflict
	hintStranger
	hintLeft
)

// A Cluster is this node's part in the gossip. Its methods may be called at any
// time and from any goroutine.
type Cluster struct {
	cfg     Config
	pace    pace
	log     *slog.Logger
	stats   counters
	box     *mailbox
	heads   *heads
	queue   *memberlist.TransmitLimitedQueue
	ring    *memberlist.Keyring
	cidrs   []net.IPNet
	seek    *seeker
	cast    *caster // nil where multicast is off
	listen  func() (link, error)
	started atomic.Bool
	nodes   atomic.Int64 // alive, with this one
	own     netip.Addr   // the address that was found for this node, unless one is configured; Run owns it
	at      atomic.Pointer[netip.AddrPort]
	listens chan struct{} // closed when at is first set

	keys     sync.Mutex // one SetKeys at a time
	spreadMu sync.Mutex // makes storing and queueing a head atomic, or an older head could be queued last

	mu        sync.Mutex // taken after memberlist's locks and before the mailbox's
	members   map[signature.NodeID]present
	seeds     []string                            // in the order of the configuration
	peers     map[signature.NodeID]netip.AddrPort // see Remember
	leaving   map[signature.NodeID]time.Time
	conflicts map[hintKey]sighting
}

// present is a member and where it gossips.
type present struct {
	Member
	addr netip.AddrPort
}

// New checks cfg. Nothing is opened before Run.
func New(cfg Config) (*Cluster, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.Seeds = slices.Clone(cfg.Seeds)
	cfg.Multicast.Interfaces = slices.Clone(cfg.Multicast.Interfaces)
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	ring, err := memberlist.NewKeyring(cloneKeys(cfg.Keys), bytes.Clone(cfg.Keys[0]))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	cidrs, err := memberlist.ParseCIDRs(cfg.CIDRs)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	c := &Cluster{
		cfg: cfg, pace: cfg.Timing.pace(), log: cfg.Logger, ring: ring, cidrs: cidrs,
		box: newMailbox(), listens: make(chan struct{}),
		// The boot number grows with each start if the clock is right. Its random low bits
		// distinguish two clones that start at the same time.
		heads:     newHeads(cfg.ID, uint64(clock.Now().UnixNano())&^0xffff|rand.Uint64()&0xffff),
		members:   map[signature.NodeID]present{},
		seeds:     cfg.Seeds,
		peers:     map[signature.NodeID]netip.AddrPort{},
		leaving:   map[signature.NodeID]time.Time{},
		conflicts: map[hintKey]sighting{},
	}
	c.nodes.Store(1)
	c.queue = &memberlist.TransmitLimitedQueue{
		NumNodes:       func() int { return int(c.nodes.Load()) },
		RetransmitMult: c.pace.list().RetransmitMult,
	}
	allowed := (&memberlist.Config{CIDRsAllowed: cidrs}).IPAllowed
	c.listen = func() (link, error) { return listen(c.cfg, c.own, allowed, &c.stats.refused) }
	c.seek = newSeeker(cfg.Seeds, c.pace, c.log)
	c.seek.member, c.seek.present, c.seek.sessionPort = c.isMember, c.isPresent, uint16(cfg.SessionPort)
	if !cfg.Multicast.Off {
		c.cast = c.newCaster()
	}
	return c, nil
}

func cloneKeys(keys [][]byte) [][]byte {
	out := make([][]byte, len(keys))
	for i, k := range keys {
		out[i] = bytes.Clone(k)
	}
	return out
}

func (c *Cluster) newCaster() *caster {
	k := &caster{
		id: c.cfg.ID, sessionPort: uint16(c.cfg.SessionPort),
		gossipPort: func() uint16 { return c.Addr().Port() },
		heads:      c.heads, pace: c.pace, heard: c.heard, stats: &c.stats, log: c.log,
		pending: map[string]struct{}{},
		kick:    make(chan struct{}, 1),
	}
	k.open = func() (medium, error) {
		at, err := parseListen(c.cfg.Listen)
		if err != nil {
			return nil, err
		}
		src := at.Addr()
		if src.IsUnspecified() {
			src = netip.Addr{}
		}
		return openMulticast(c.cfg.Multicast, src, c.log)
	}
	s := newSeal(c.cfg.Cluster, c.cfg.BeaconKeys)
	k.seal.Store(&s)
	return k
}

// Addr is where others reach this node's gossip; invalid before Run listens.
func (c *Cluster) Addr() netip.AddrPort {
	if at := c.at.Load(); at != nil {
		return *at
	}
	return netip.AddrPort{}
}

// Listens is closed once Run listens.
func (c *Cluster) Listens() <-chan struct{} { return c.listens }

// Announce spreads head as this node's newest of tree. Announcing the same again
// does nothing.
func (c *Cluster) Announce(tree string, digest []byte) error {
	if tree == "" {
		return errors.New("announce a tree without a name")
	}
	c.spreadMu.Lock()
	defer c.spreadMu.Unlock()
	h, news, err := c.heads.announce(tree, digest)
	if err != nil {
		return fmt.Errorf("announce %.64q: %w", tree, err)
	}
	if news {
		c.stats.headsAnnounced.Add(1)
		c.spread(h)
	}
	return nil
}

// spread queues a head for gossip and, if it is ours, for multicast. c.spreadMu is held.
func (c *Cluster) spread(h head) {
	b, err := h.encode()
	if err != nil {
		c.badMessage("head", err) // cannot happen: its size was checked when it came in
		return
	}
	c.queue.QueueBroadcast(broadcast{name: h.node.String() + "/" + h.tree, msg: b})
	if c.cast != nil && h.node == c.cfg.ID {
		c.cast.hint(h.tree)
	}
}

// A broadcast replaces the one before it of the same name, so the queue is no
// longer than there are heads.
type broadcast struct {
	name string
	msg  []byte
}

var _ memberlist.NamedBroadcast = broadcast{}

func (b broadcast) Name() string    { return b.name }
func (b broadcast) Message() []byte { return b.msg }
func (b broadcast) Finished()       {}
func (b broadcast) Invalidates(o memberlist.Broadcast) bool {
	other, ok := o.(broadcast)
	return ok && other.name == b.name
}

// learn stores a head from any route and, if it is new, passes it on.
func (c *Cluster) learn(h head) {
	c.spreadMu.Lock()
	defer c.spreadMu.Unlock()
	switch c.heads.learn(clock.Now(), h, c.isMember) {
	case stale:
		c.stats.headsStale.Add(1)
	case full:
		c.stats.headsDropped.Add(1)
	case outbid:
		for _, own := range c.heads.ours() {
			c.spread(own)
		}
	case fresh:
		c.stats.headsReceived.Add(1)
		c.spread(h)
		ev := Head{From: h.node, Tree: h.tree, Digest: []byte(h.digest)}
		if !c.box.hint(hintKey{kind: hintHead, id: h.node, about: h.tree}, ev) {
			c.stats.headsDropped.Add(1)
		}
	}
}

// heard acts on a datagram that is signed and fresh. It leads to an event and to
// an attempt to join, and to nothing else.
func (c *Cluster) heard(d datagram, src netip.Addr, mayReport func() bool) {
	if d.kind == kindHint && d.node != c.cfg.ID {
		c.learn(head{node: d.node, boot: d.boot, seq: d.seq, tree: d.tree, digest: d.digest})
	}
	gossips := netip.AddrPortFrom(src, d.gossipPort)
	member := c.isMember(d.node) // its beacons from another address show a second network
	if member && d.kind != kindBeacon || c.isPresent(gossips) || !mayReport() {
		return
	}
	// A datagram with our own ID from elsewhere is a clone or a replay. If it is a clone,
	// joining it makes memberlist report the conflict.
	if !member && !c.seek.hear(d.node, gossips) {
		c.stats.foundDropped.Add(1)
	}
	c.found(d.node, netip.AddrPortFrom(src, d.sessionPort))
}

// found reports an address for sessions, unless it is that of our clone.
func (c *Cluster) found(id signature.NodeID, at netip.AddrPort) {
	if id == c.cfg.ID {
		return
	}
	addr := at.String()
	if !c.box.hint(hintKey{kind: hintFound, id: id, about: addr}, Found{ID: id, Addr: addr}) {
		c.stats.foundDropped.Add(1)
	}
}

// stranger reports a host whose gossip memberlist rejects, unless it was reported recently.
func (c *Cluster) stranger(at netip.Addr, cluster string) {
	if ev, news := c.seek.strangers.note(at, cluster); news {
		c.box.hint(hintKey{kind: hintStranger, about: ev.Addr + " " + cluster}, ev)
	}
}

// names returns the name of a member, or "" if id is not a member.
func (c *Cluster) names(id signature.NodeID) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.members[id].Name
}

func (c *Cluster) isMember(id signature.NodeID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, ok := c.members[id]
	return ok
}

// isPresent tells whether a member, or this node, gossips at a.
func (c *Cluster) isPresent(a netip.AddrPort) bool {
	if a == c.Addr() {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.members {
		if m.addr == a {
			return true
		}
	}
	return false
}

func (c *Cluster) addresses() map[signature.NodeID]netip.AddrPort {
	c.mu.Lock()
	defer c.mu.Unlock()
	as := make(map[signature.NodeID]netip.AddrPort, len(c.members))
	for id, m := range c.members {
		as[id] = m.addr
	}
	return as
}

// Members returns the members that are alive, without this node, by ID.
func (c *Cluster) Members() []Member {
	c.mu.Lock()
	defer c.mu.Unlock()
	ms := make([]Member, 0, len(c.members))
	for _, m := range c.members {
		ms = append(ms, m.Member)
	}
	slices.SortFunc(ms, func(a, b Member) int {
		return cmp.Or(a.ID.Compare(b.ID), cmp.Compare(a.SessionAddr, b.SessionAddr))
	})
	return ms
}

// Stats returns what was counted so far.
func (c *Cluster) Stats() Stats { return c.stats.snapshot() }
