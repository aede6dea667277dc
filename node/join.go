package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/index"
)

// joins names the nodes that this tree must learn from before it may author: after the
// index was lost, or replaced by an older one, all that the cluster has, and whoever comes first if the registry was
// lost with it. A root that was never replicated has no memory to lose.
func (t *tree) joins(found index.Found, meta index.Meta, unmarked, older bool) (ids []signature.NodeID) {
	here := map[signature.NodeID]bool{}
	for _, n := range t.node.nodes.List() {
		here[n.ID] = !n.Removed && n.ID != t.node.id
	}
	if found.State == index.Continued && !older {
		for _, id := range meta.Join { // an earlier run has begun it
			if here[id] || id == replica.Anyone {
				ids = append(ids, id)
			}
		}
		return ids
	}
	if found.State == index.Fresh && unmarked {
		return nil
	}
	for id, is := range here {
		if is {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		ids = append(ids, replica.Anyone)
	}
	return ids
}

// incarnation draws one. It tells when the tree was started, so that of two that are merged
// for the first time the later follows the earlier: a fresh one with its node, however long
// that took to come to it.
func (t *tree) incarnation(fresh bool) uint64 {
	began := clock.Now()
	if fresh && began.Sub(t.node.started) < time.Minute {
		began = t.node.started
	}
	return signature.NewIncarnation(began, rand.Uint64())
}

// errAnew is why a tree is begun again, as another actor.
var errAnew = errors.New("a peer knows changes of this node that its index does not have: the index was put back to an earlier state, or the machine was copied. It goes on under a new incarnation")

// disowns notes that dots of this actor may have been used twice, once in the life of the
// process: a peer that lies would have us take a new incarnation with every word.
func (t *tree) disowns() {
	if t.node.disown(t, t.sure) {
		t.over = true
	}
}

// disown has the next run of a tree take a new incarnation. It does so once per process, or a
// lying peer could force one with every message. Peers are known to have had the changes up to seq.
func (n *Node) disown(t *tree, seq uint64) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.trees[t.name]
	if s == nil || s.tree != t || s.disowned {
		return false
	}
	s.disowned, s.anew, s.sure = true, true, seq
	return true
}

// takeDisowned returns, once, the seq with which a tree's actor was disowned; nil: it was not.
func (n *Node) takeDisowned(tree string, a signature.Actor) signature.VersionVector {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.trees[tree]
	if s == nil || !s.anew {
		return nil
	}
	s.anew = false
	return signature.VersionVector{a: s.sure}
}

// JoinAlone lets a tree that joins author, though some members were not heard.
func (n *Node) JoinAlone(ctx context.Context, tree string) error {
	t := n.tree(tree)
	if t == nil {
		return errNoTree(tree)
	}
	return t.joinAlone(ctx)
}

// joinAlone lets a joining tree record changes although it has not heard from all members.
func (t *tree) joinAlone(ctx context.Context) error {
	joins := false
	if err := t.call(ctx, func() { joins = len(t.core.Joining()) > 0 }); err != nil {
		return err
	}
	if !joins {
		return fmt.Errorf("%w: tree %s waits for nobody", control.ErrRefused, t.name)
	}
	t.log.Warn("goes on alone, by an operator's word: what only nodes know that were not heard may come back, or be in conflict")
	t.post(ctx, replica.JoinAlone{})
	return nil
}

// Resync compares trees with all peers, and scans their disks. It returns their names.
func (n *Node) Resync(ctx context.Context, tree string) ([]string, error) {
	trees := []string{}
	for _, t := range n.running() {
		if tree == "" || t.name == tree {
			trees = append(trees, t.name)
			t.post(ctx, replica.Compare{})
			t.post(ctx, replica.Hinted{Paths: []signature.Path{""}, Deep: true})
		}
	}
	if len(trees) == 0 && tree != "" {
		return nil, errNoTree(tree)
	}
	slices.Sort(trees)
	return trees, ctx.Err()
}
