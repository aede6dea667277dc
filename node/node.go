package node

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/gossip"
	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/exchange"
	"github.com/clsync/clsync/node/failover"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/tree"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/session"
	"github.com/clsync/clsync/transfer/trust"
)

// A Node is one running daemon.
type Node struct {
	log        *slog.Logger
	name       string
	id         signature.NodeID
	release    string
	started    time.Time
	key        ed25519.PrivateKey
	keyProblem atomic.Pointer[string]
	identity   *trust.Identity
	nodes      *trust.Nodes
	hub        *session.Hub
	cluster    *gossip.Cluster
	leases     *failover.Leases
	foundRsync atomic.Pointer[exchange.Rsync]
	drain      draining

	introducing sync.Mutex // so that the latest About is sent last

	mu       sync.Mutex
	cfg      *config.Config
	trees    map[string]*slot
	stopping map[string]*slot // removed, and not yet ended
	peers    map[signature.NodeID]*peerState
	refused  refusals
	heard    map[signature.NodeID]time.Time // since when gossip knows each node
	batches  map[string]uint64              // each tree's latest batch number, across its runs
	ballast  []byte
	run      func(*config.Tree) // starts a tree; set while the node runs
}

// ballast is the size of an allocation that is never touched. It takes no memory, but the garbage
// collector counts it and so runs less often: in a burst of files it would run every 16 MB.
const ballast = 24 << 20

// New makes a node and opens its sockets. Run starts it.
func New(c *config.Config, log *slog.Logger, release string) (*Node, error) {
	n := &Node{
		log: log, name: c.Name, cfg: c, release: release, started: clock.Now(),
		trees: map[string]*slot{}, stopping: map[string]*slot{}, peers: map[signature.NodeID]*peerState{}, refused: refusals{},
		heard:   map[signature.NodeID]time.Time{},
		batches: map[string]uint64{}, ballast: make([]byte, ballast),
	}
	if err := os.MkdirAll(c.StateDir, 0o700); err != nil {
		return nil, fmt.Errorf("make state folder: %w", err)
	}
	keys, err := c.Keys()
	if err != nil {
		return nil, err
	}
	if n.key, err = trust.LoadNodeKey(c.NodeKey()); err != nil {
		return nil, err
	}
	if n.identity, err = trust.NewIdentity(c.Cluster, c.Name, n.key, keys); err != nil {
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
	if n.leases, err = failover.NewLeases(n, c, log); err != nil {
		return nil, errors.Join(err, n.hub.Close())
	}
	if n.cluster, err = gossip.New(n.gossipConfig(c, keys)); err != nil {
		return nil, errors.Join(err, n.hub.Close())
	}
	n.recallAddresses()
	return n, nil
}

// stateDir names a folder in the state folder.
func (n *Node) stateDir(elem ...string) string {
	return filepath.Join(append([]string{n.Config().StateDir}, elem...)...)
}

// Config returns the current configuration.
func (n *Node) Config() *config.Config {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cfg
}

// Run runs the node until ctx ends.
func (n *Node) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	sessions := make(chan session.Event, 64) // frames of up to 1 MiB each
	gossiped := make(chan gossip.Event, 1024)
	var trees sync.WaitGroup
	n.mu.Lock()
	n.run = func(c *config.Tree) { n.startTree(ctx, c, &trees) }
	for i := range n.cfg.Trees {
		n.run(&n.cfg.Trees[i])
	}
	n.mu.Unlock()
	g.Go(func() error { return n.hub.Run(ctx, sessions) })
	g.Go(func() error { return n.cluster.Run(ctx, gossiped) })
	g.Go(func() error { return n.route(ctx, sessions) })
	g.Go(func() error { return n.followGossip(ctx, gossiped) })
	g.Go(func() error { return n.leases.Run(ctx) })
	g.Go(func() error { n.watchKey(ctx); return nil })
	err := g.Wait()
	trees.Wait()
	return err
}

// Reload applies a new configuration and keys. It starts new trees and stops removed ones.
func (n *Node) Reload(ctx context.Context, c *config.Config) error {
	keys, err := c.Keys()
	if err != nil {
		return err
	}
	if err := n.findRsync(ctx, c); err != nil {
		return err
	}
	before := n.identity.Keys()
	if err := n.identity.Reload(keys); err != nil {
		return err
	}
	if now := n.identity.Keys(); !slices.Equal(before, now) {
		n.log.Info("cluster key changed", "uses", now[0], "accepts", now, "before", before)
	}
	if err := n.cluster.SetKeys(keys.Gossip(c.Cluster), keys.Beacon(c.Cluster)); err != nil {
		return err
	}
	if err := n.cluster.SetSeeds(c.Gossip.Seeds); err != nil {
		return err
	}
	n.mu.Lock()
	removed := map[string]*slot{}
	for name, s := range n.trees {
		if _, ok := c.Tree(name); !ok {
			n.stopTree(name)
			removed[name] = s
		}
	}
	var changed []*tree.Tree
	for i := range c.Trees {
		cfg := &c.Trees[i]
		s := n.trees[cfg.Name]
		if s == nil {
			n.run(cfg)
			continue
		}
		s.cfg = cfg
		if s.tree != nil {
			s.tree.SetConfig(cfg)
			changed = append(changed, s.tree)
		}
	}
	n.cfg = c
	n.mu.Unlock()
	n.IntroduceAll()
	for _, t := range changed {
		cfg := t.Config()
		t.Post(ctx, replica.Rules{Ignored: cfg.Rules.Ignored, Delay: time.Duration(cfg.Delay), Brake: tree.BrakeRule(cfg)})
		t.Kept.Reloaded()
		t.Scanner.Reloaded()
	}
	n.announceRemoved(ctx, removed)
	return nil
}

// For trees and their features: see shell.Node and tree.Node.

func (n *Node) Name() string           { return n.name }
func (n *Node) ID() signature.NodeID   { return n.id }
func (n *Node) Started() time.Time     { return n.started }
func (n *Node) Hub() *session.Hub      { return n.hub }
func (n *Node) Registry() *trust.Nodes { return n.nodes }
