package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

func errNoTree(name string) error { return fmt.Errorf("%w: tree %s", control.ErrNotFound, name) }

var _ control.Engine = (*Node)(nil)

// Conflicts returns what the conflict stores keep under IDs that begin with prefix, newest first.
func (n *Node) Conflicts(ctx context.Context, tree, prefix string) ([]control.Conflict, error) {
	var all []control.Conflict
	var stopped error
	found := false
	for _, t := range n.running() {
		if tree != "" && t.Name != tree {
			continue
		}
		found = true
		if err := t.Root.RefuseIfStopped(); err != nil {
			stopped = err
			continue
		}
		kept, err := t.Kept.List(ctx, prefix)
		if err != nil {
			return nil, fmt.Errorf("tree %s: %w", t.Name, err)
		}
		all = append(all, kept...)
	}
	if !found && tree != "" {
		return nil, errNoTree(tree)
	}
	if stopped != nil && (prefix == "" || len(all) == 0) { // an entry that is found by its ID needs no other tree
		return nil, stopped
	}
	slices.SortFunc(all, func(a, b control.Conflict) int { return b.When.Compare(a.When) })
	return all, nil
}

// RestoreConflict puts a kept state back, as a user's edit.
func (n *Node) RestoreConflict(ctx context.Context, tree, id, to string) error {
	t := n.startedTree(ctx, tree)
	if t == nil {
		return errNoTree(tree)
	}
	if err := t.Root.RefuseIfStopped(); err != nil {
		return err
	}
	return t.RestoreConflict(ctx, id, to)
}

// DropConflict removes a kept state for good.
func (n *Node) DropConflict(ctx context.Context, tree, id string) error {
	t := n.startedTree(ctx, tree)
	if t == nil || !t.Opened.Load() {
		return errNoTree(tree)
	}
	if err := t.Root.RefuseIfStopped(); err != nil {
		return err
	}
	return t.Kept.Drop(ctx, id)
}

// Brakes lists the braked deletions here and on the connected nodes.
func (n *Node) Brakes(ctx context.Context, tree string) ([]control.Brake, error) {
	n.awaitStarted(ctx, startWait, named(tree))
	var all []control.Brake
	found := tree == ""
	for _, t := range n.running() {
		if tree != "" && t.Name != tree {
			continue
		}
		found = true
		var brakes []control.Brake
		if err := t.CallIfOpened(ctx, func() { brakes = t.Brakes() }); err != nil {
			return nil, err
		}
		all = append(all, brakes...)
	}
	if !found {
		return nil, errNoTree(tree)
	}
	for i := range all {
		if t := n.tree(all[i].Tree); all[i].Self && t != nil {
			all[i].Applied = t.Kept.CountSpared(ctx)
		}
	}
	slices.SortFunc(all, func(a, b control.Brake) int {
		return cmp.Or(cmp.Compare(a.Tree, b.Tree), cmp.Compare(a.Node, b.Node))
	})
	return all, nil
}

// ReleaseBrake applies a tree's braked deletions or, with undo, restores the paths on all nodes.
func (n *Node) ReleaseBrake(ctx context.Context, tree string, undo bool) (control.Brake, error) {
	t := n.startedTree(ctx, tree)
	if t == nil {
		return control.Brake{}, errNoTree(tree)
	}
	return t.ReleaseBrake(ctx, undo)
}

// Missing lists, and may give up, the contents that no connected node has.
func (n *Node) Missing(ctx context.Context, tree, path string, accept control.Acceptance) (control.Missing, error) {
	t := n.startedTree(ctx, tree)
	if t == nil {
		return control.Missing{}, errNoTree(tree)
	}
	return t.Missing(ctx, path, accept)
}

// JoinAlone lets a joining tree record changes although it has not heard from all members.
func (n *Node) JoinAlone(ctx context.Context, tree string) error {
	t := n.startedTree(ctx, tree)
	if t == nil {
		return errNoTree(tree)
	}
	return t.JoinAlone(ctx)
}

// AcceptFolder resumes a tree whose folder lacks the marker. Paths absent from it count as deleted.
func (n *Node) AcceptFolder(ctx context.Context, tree string) error {
	t := n.startedTree(ctx, tree)
	if t == nil {
		return errNoTree(tree)
	}
	if !t.Opened.Load() {
		return fmt.Errorf("%w: tree %s is starting", control.ErrRefused, tree)
	}
	return t.Root.Accept()
}

// Resync compares trees with all peers, and scans their disks. It returns their names.
func (n *Node) Resync(ctx context.Context, tree string) ([]string, error) {
	trees := []string{}
	for _, t := range n.running() {
		if tree == "" || t.Name == tree {
			trees = append(trees, t.Name)
			t.Post(ctx, replica.Compare{})
			t.Post(ctx, replica.Hinted{Paths: []signature.Path{""}, Deep: true})
		}
	}
	if len(trees) == 0 && tree != "" {
		return nil, errNoTree(tree)
	}
	slices.Sort(trees)
	return trees, ctx.Err()
}

// Verify compares a tree, or a path in it and all beneath, on all its nodes.
func (n *Node) Verify(ctx context.Context, tree, path string, deep bool, progress func(control.VerifyProgress)) (control.Verification, error) {
	out := control.Verification{Tree: tree, Path: path, Deep: deep}
	t := n.startedTree(ctx, tree)
	if t == nil {
		return out, errNoTree(tree)
	}
	return t.Checker.Verify(ctx, path, deep, progress)
}

// Repair has the recorded content of a corrupted file fetched again.
func (n *Node) Repair(ctx context.Context, tree, path string) error {
	t := n.startedTree(ctx, tree)
	if t == nil {
		return errNoTree(tree)
	}
	return t.Checker.Repair(ctx, path)
}
