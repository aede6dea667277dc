package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/failover"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/tree"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
)

// A slot is a configured tree: the run of it that is under way, and why the last
// one ended.
type slot struct {
	cfg    *config.Tree
	tree   *tree.Tree
	err    error
	cancel context.CancelFunc
	done   chan struct{}

	needsNewActor, disowned bool   // the next run is another actor; Disown has succeeded once
	sharedSeq               uint64 // as given to Disown
}

// treeRetry is the pause before a failed tree is run again.
const treeRetry = 2 * time.Second

// startTree runs a tree, and again whenever it fails: the next run may recover, for example by setting
// a damaged index aside. The caller has locked n.mu.
func (n *Node) startTree(ctx context.Context, c *config.Tree, wg *sync.WaitGroup) {
	ctx, cancel := context.WithCancel(ctx)
	s := &slot{cfg: c, cancel: cancel, done: make(chan struct{})}
	n.trees[c.Name] = s
	before := n.stopping[c.Name]
	if before != nil {
		s.err = errStillStopping
	}
	wg.Go(func() {
		defer n.endSlot(c.Name, s)
		if before != nil {
			<-before.done // even if this slot is removed too, since the next one waits only for this one
			n.mu.Lock()
			s.err = nil
			n.mu.Unlock()
		}
		for ctx.Err() == nil {
			n.mu.Lock()
			t := tree.New(n, n.leases, s.cfg, n.log)
			t.Exchange.Batches.ContinueFrom(n.batches[c.Name])
			s.tree = t
			for id, p := range n.peers { // Node.up reports the peers that connect from now on
				if p.connected && p.incompatible == nil {
					t.PeerPresent(id)
				}
			}
			n.mu.Unlock()
			running, ended := context.WithCancel(ctx)
			wg.Go(func() { n.announceStops(running, t) })
			err := t.Run(ctx)
			ended()
			n.mu.Lock()
			news := s.err == nil || err != nil && err.Error() != s.err.Error()
			s.tree, s.err = nil, err
			n.batches[c.Name] = t.Exchange.Batches.Latest()
			n.mu.Unlock()
			if news && ctx.Err() == nil {
				n.IntroduceAll()
			}
			if ctx.Err() != nil {
				if err != nil && !errors.Is(err, context.Canceled) {
					n.log.Error("tree ended", "tree", c.Name, "err", err)
				}
				return
			}
			n.log.Error("tree stopped; begun again", "tree", c.Name, "err", err)
			shell.Sleep(ctx, treeRetry)
		}
	})
}

var errStillStopping = errors.New("it was removed and added again, and still waits for its former disk: bring that back, or restart clsync")

func (n *Node) endSlot(name string, s *slot) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.stopping[name] == s {
		delete(n.stopping, name)
	}
	close(s.done)
}

// stopWait is how long a reload waits for the trees that it removes. One whose disk hangs ends later.
const stopWait = 5 * time.Second

// stopTree removes a tree. The caller has locked n.mu.
func (n *Node) stopTree(name string) {
	n.stopping[name] = n.trees[name]
	n.trees[name].cancel()
	delete(n.trees, name)
}

// announceRemoved waits for removed trees to end, and tells the peers.
func (n *Node) announceRemoved(ctx context.Context, removed map[string]*slot) {
	ctx, cancel := context.WithTimeout(ctx, stopWait)
	defer cancel()
	for _, s := range removed {
		select {
		case <-s.done:
		case <-ctx.Done():
		}
	}
	for name, s := range removed {
		select {
		case <-s.done:
		default:
			n.log.Warn("a removed tree still waits for its disk, and ends when that answers", "tree", name)
		}
		n.leases.WarnOfRemoved(name)
		for _, p := range n.hub.Peers() {
			err := n.hub.Send(p.ID, message.TypeClose, message.Close{Tree: name}.Encode())
			if err != nil && !errors.Is(err, session.ErrDisconnected) {
				n.hub.Drop(p.ID, fmt.Errorf("tell of a tree taken out: %w", err))
			}
		}
	}
}

// tree returns the run of a tree that is under way, if any.
func (n *Node) tree(name string) *tree.Tree {
	n.mu.Lock()
	defer n.mu.Unlock()
	if s := n.trees[name]; s != nil {
		return s.tree
	}
	return nil
}

func (n *Node) running() []*tree.Tree {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.runningLocked()
}

func (n *Node) runningLocked() []*tree.Tree {
	var all []*tree.Tree
	for _, s := range n.trees {
		if s.tree != nil {
			all = append(all, s.tree)
		}
	}
	return all
}

// startWait is how long a command waits for trees that are opening their index, unless it cannot do without them.
const startWait = 5 * time.Second

// awaitStarted keeps a command that follows a restart from taking the units of some trees for absent. It does not
// wait for a tree that has failed.
func (n *Node) awaitStarted(ctx context.Context, most time.Duration, wanted func(config.Tree) bool) {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	for n.anyStarting(wanted) && ctx.Err() == nil {
		shell.Sleep(ctx, 10*time.Millisecond)
	}
}

// startedTree is tree for a command, which a script may give right after it has started the daemon.
func (n *Node) startedTree(ctx context.Context, name string) *tree.Tree {
	n.awaitStarted(ctx, startWait, func(c config.Tree) bool { return c.Name == name })
	return n.tree(name)
}

func (n *Node) anyStarting(wanted func(config.Tree) bool) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.cfg.Trees {
		if s := n.trees[c.Name]; wanted(c) && (s == nil || s.err == nil && (s.tree == nil || !s.tree.Opened.Load())) {
			return true
		}
	}
	return false
}

// stoppedTrees says why trees of this node are stopped.
func (n *Node) stoppedTrees() map[string]string {
	all := map[string]string{}
	n.mu.Lock()
	for name, s := range n.trees {
		if s.err != nil && (s.tree == nil || !s.tree.Opened.Load()) {
			all[name] = s.err.Error()
		}
	}
	running := n.runningLocked()
	n.mu.Unlock()
	for _, t := range running {
		if _, _, reason := t.Root.State(); reason != nil && t.Opened.Load() {
			all[t.Name] = reason.Error()
		} else if why := t.WhyStalled(); why != "" {
			all[t.Name] = why
		}
	}
	return all
}

// announceStops lets peers know when a tree stops and when it goes on, until ctx ends: their
// status says so too.
func (n *Node) announceStops(ctx context.Context, t *tree.Tree) {
	_, changed, _ := t.Root.State()
	n.IntroduceAll()
	for {
		select {
		case <-ctx.Done():
			return
		case <-changed:
			_, changed, _ = t.Root.State()
			n.IntroduceAll()
		}
	}
}

// Disown has the next run of a tree take a new incarnation. It does so once per process, or a
// lying peer could force one with every message. Peers are known to have had the changes up to seq.
func (n *Node) Disown(t *tree.Tree, seq uint64) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.trees[t.Name]
	if s == nil || s.tree != t || s.disowned {
		return false
	}
	s.disowned, s.needsNewActor, s.sharedSeq = true, true, seq
	return true
}

// TakeDisowned returns, once, the seq with which a tree's actor was disowned; nil: it was not.
func (n *Node) TakeDisowned(tree string, a signature.Actor) signature.VersionVector {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.trees[tree]
	if s == nil || !s.needsNewActor {
		return nil
	}
	s.needsNewActor = false
	return signature.VersionVector{a: s.sharedSeq}
}

// TreeUnits returns the units of each running tree, by the tree's name.
func (n *Node) TreeUnits() map[string]*failover.Units {
	all := map[string]*failover.Units{}
	for _, t := range n.running() {
		all[t.Name] = t.Units
	}
	return all
}
