package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/tree"
	"github.com/clsync/clsync/node/unit"
)

// Units returns the units of a tree, or of all. Unless only is empty, it returns just those of that name.
func (n *Node) Units(ctx context.Context, tree, only string) ([]control.Unit, error) {
	n.awaitStarted(ctx, startWait, named(tree))
	all := []control.Unit{}
	found := false
	for _, t := range n.running() {
		if tree != "" && t.Name != tree || !t.Opened.Load() {
			continue
		}
		found = true
		names, err := t.Units.Names(ctx)
		if err != nil {
			return nil, fmt.Errorf("tree %s: %w", t.Name, err)
		}
		if only != "" {
			names = slices.DeleteFunc(names, func(u unit.Name) bool { return string(u) != only })
		}
		some, err := t.UnitStatuses(ctx, names)
		if err != nil {
			return nil, fmt.Errorf("tree %s: %w", t.Name, err)
		}
		all = append(all, some...)
	}
	if !found && tree != "" {
		return nil, errNoTree(tree)
	}
	slices.SortFunc(all, func(a, b control.Unit) int {
		return cmp.Or(strings.Compare(a.Tree, b.Tree), strings.Compare(a.Unit, b.Unit))
	})
	return all, nil
}

// LastRun returns the latest handover or checkpoint of a unit, if there was one.
func (n *Node) LastRun(ctx context.Context, tree, name string) (*control.UnitRun, error) {
	t, err := n.treeOfUnit(ctx, tree, unit.Name(name))
	if err != nil {
		return nil, err
	}
	return t.Operations.LastRun(unit.Name(name)), nil
}

// treeOfUnit finds the tree that has a unit. If name is empty, exactly one tree must have it.
func (n *Node) treeOfUnit(ctx context.Context, name string, u unit.Name) (*tree.Tree, error) {
	mayHave := func(c config.Tree) bool { return named(name)(c) && c.Units.Names(u) }
	n.awaitStarted(ctx, startWait, mayHave)
	t, err := n.startedTreeOfUnit(ctx, name, u)
	if err != nil && n.anyStarting(mayHave) { // nobody repeats the yield of a container's hook, and its lease would stay
		n.awaitStarted(ctx, shell.PeerTimeout, mayHave)
		return n.startedTreeOfUnit(ctx, name, u)
	}
	return t, err
}

// named selects the tree of that name, or with "" all.
func named(name string) func(config.Tree) bool {
	return func(c config.Tree) bool { return name == "" || name == c.Name }
}

func (n *Node) startedTreeOfUnit(ctx context.Context, name string, u unit.Name) (*tree.Tree, error) {
	var have []*tree.Tree
	for _, t := range n.running() {
		if name != "" && t.Name != name || !t.Opened.Load() || !t.Config().Units.Names(u) {
			continue
		}
		has := t.Root.HasFolder(ctx, u)
		if !has { // it may not have landed yet
			names, err := t.Units.Names(ctx)
			if err != nil {
				return nil, fmt.Errorf("tree %s: %w", t.Name, err)
			}
			has = slices.Contains(names, u)
		}
		if has {
			have = append(have, t)
		}
	}
	switch len(have) {
	case 1:
		return have[0], nil
	case 0:
		for _, c := range n.Config().Trees {
			if t := n.tree(c.Name); named(name)(c) && c.Units.Names(u) && (t == nil || !t.Opened.Load()) {
				return nil, fmt.Errorf("%w: tree %s does not run yet; see: clsync status", control.ErrRefused, c.Name)
			}
		}
		return nil, fmt.Errorf("%w: unit %s; see: clsync units list", control.ErrNotFound, u.Quote())
	}
	return nil, fmt.Errorf("%w: %d trees have a unit %s; say which with --tree", control.ErrRefused, len(have), u.Quote())
}

// HandOver begins to move a unit's workload to another node.
func (n *Node) HandOver(ctx context.Context, tree, name, to string, dry bool) error {
	t, err := n.treeOfUnit(ctx, tree, unit.Name(name))
	if err != nil {
		return err
	}
	return t.Operations.HandOver(ctx, unit.Name(name), to, n.partnerNamed(to), dry)
}

// Checkpoint begins to make one consistent state of a unit on all peers.
func (n *Node) Checkpoint(ctx context.Context, tree, name string, dry bool) error {
	t, err := n.treeOfUnit(ctx, tree, unit.Name(name))
	if err != nil {
		return err
	}
	return t.Operations.Checkpoint(ctx, unit.Name(name), dry)
}

// ClaimUnit makes this node the holder of a unit.
func (n *Node) ClaimUnit(ctx context.Context, tree, name string, a control.ClaimAsk) (control.Claimed, error) {
	u := unit.Name(name)
	t, err := n.treeOfUnit(ctx, tree, u)
	if err != nil {
		return control.Claimed{}, err
	}
	if err := t.Operations.BeingReplaced(u); err != nil {
		return control.Claimed{DryRun: a.DryRun}, err
	}
	return t.Units.Claim(ctx, u, a)
}

// AwaitVacancy waits while this node knows that another holds a unit.
func (n *Node) AwaitVacancy(ctx context.Context, tree, name string) (waited bool, err error) {
	t, err := n.treeOfUnit(ctx, tree, unit.Name(name))
	if err != nil {
		return false, err
	}
	return t.Units.AwaitVacancy(ctx, unit.Name(name))
}

// YieldUnit releases this node's lease of a unit.
func (n *Node) YieldUnit(ctx context.Context, tree, name string, a control.YieldAsk) (control.Yielded, error) {
	u := unit.Name(name)
	y := control.Yielded{Unit: name, DryRun: a.DryRun}
	t, err := n.treeOfUnit(ctx, tree, u)
	if err != nil {
		return y, err
	}
	y.Tree = t.Name
	if err := t.Operations.BeingReplaced(u); err != nil {
		return y, err
	}
	return t.Units.Yield(ctx, u, a)
}

// HoldUnit sets or clears an operator's hold, which blocks applies into a unit on this node.
func (n *Node) HoldUnit(ctx context.Context, tree, name string, on bool) error {
	t, err := n.treeOfUnit(ctx, tree, unit.Name(name))
	if err != nil {
		return err
	}
	return t.Units.Hold(ctx, unit.Name(name), on)
}

// ResolveUnit decides a split as an operator says. With dry it only checks that it could.
func (n *Node) ResolveUnit(ctx context.Context, tree, name, winner string, dry bool) error {
	t, err := n.treeOfUnit(ctx, tree, unit.Name(name))
	if err != nil {
		return err
	}
	return t.Splits.Resolve(ctx, unit.Name(name), winner, dry)
}

// SnapshotUnit begins to keep one moment of a unit under a name.
func (n *Node) SnapshotUnit(ctx context.Context, tree, name, snapshot string, dry bool) error {
	u := unit.Name(name)
	t, err := n.treeOfUnit(ctx, tree, u)
	if err != nil {
		return err
	}
	return t.Operations.Snapshot(ctx, u, snapshot, dry)
}

// RollBackUnit begins to replace a unit by one of its snapshots, on all nodes.
func (n *Node) RollBackUnit(ctx context.Context, tree, name, snapshot string, dry bool) error {
	u := unit.Name(name)
	t, err := n.treeOfUnit(ctx, tree, u)
	if err != nil {
		return err
	}
	return t.Operations.RollBack(ctx, u, snapshot, dry)
}

// UnitHistory returns when and why a unit has moved, as this node and the connected ones remember.
func (n *Node) UnitHistory(ctx context.Context, tree, name string) (h control.History, err error) {
	u := unit.Name(name)
	t, err := n.treeOfUnit(ctx, tree, u)
	if err != nil {
		return h, err
	}
	return t.Units.History(ctx, u)
}
