package node

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
)

// Units returns the units of a tree, or of all.
func (n *Node) Units(ctx context.Context, tree string) ([]control.Unit, error) {
	all := []control.Unit{}
	found := false
	for _, t := range n.running() {
		if tree != "" && t.name != tree || !t.opened.Load() {
			continue
		}
		found = true
		var names []unit.Name
		if err := t.call(ctx, func() { names = t.unitNames() }); err != nil {
			return nil, fmt.Errorf("tree %s: %w", t.name, err)
		}
		for _, u := range names {
			s, err := t.unitStatus(ctx, u)
			if err != nil {
				return nil, fmt.Errorf("tree %s: unit %s: %w", t.name, u.Quote(), err)
			}
			all = append(all, s)
		}
	}
	if !found && tree != "" {
		return nil, errNoTree(tree)
	}
	slices.SortFunc(all, func(a, b control.Unit) int {
		return cmp.Or(strings.Compare(a.Tree, b.Tree), strings.Compare(a.Unit, b.Unit))
	})
	return all, nil
}

func (t *tree) unitStatus(ctx context.Context, u unit.Name) (control.Unit, error) {
	s := control.Unit{Tree: t.name, Unit: string(u), Here: "-"}
	s.Closed = t.closed(ctx, u, gateFresh)
	switch {
	case !t.hooked(hookRunning):
	case s.Closed == "":
		s.Here = "stands still"
	case s.Closed == runsHere:
		s.Here = "runs"
	default:
		switch runs, err := t.runs(ctx, u); {
		case err != nil:
			s.Here = "unknown"
		case runs:
			s.Here = "runs"
		default:
			s.Here = "stands still"
		}
	}
	if t.cfg.Load().Lease {
		var err error
		if s.Lease, err = t.node.leases.status(ctx, t.name, u); err != nil {
			return s, err
		}
	}
	if s.Closed == "" {
		s.Closed = t.bursts.why(u)
	}
	s.LastRun = t.lastRun(u)
	err := t.call(ctx, func() {
		s.Held, s.Behind = t.heldUnit(string(u)), t.behind(clock.Now(), u)
		if t.core.Undecided(string(u)) {
			for _, side := range t.core.SplitSides(string(u)) {
				s.Sides = append(s.Sides, t.unitSide(side))
			}
		}
		for _, d := range slices.Backward(t.core.Decisions(string(u))) {
			s.Decisions = append(s.Decisions, control.Decision{When: time.Unix(0, d.When).UTC(), Case: hex.EncodeToString(d.Case[:]),
				By: t.node.knownName(d.Dot.Actor.Node), Winner: t.node.knownName(d.Winner), Why: d.Why})
		}
		part := t.core.Progress(u.Folder(), nil)
		if !part.Since.IsZero() {
			s.Seconds = max(0, clock.Now().Sub(part.Since).Seconds())
		}
		s.Pending, s.PendingBytes, s.Undecided = int64(part.Pending), part.PendingBytes, int64(part.Conflicts)
		s.Waiting, s.Local = int64(part.Waiting), int64(part.Local)
		for _, b := range part.Stuck {
			s.Blocked = append(s.Blocked, control.PathNote{Path: string(b.Path), Reason: stuckText(b), Since: b.Since})
		}
	})
	return s, err
}

func (t *tree) lastRun(u unit.Name) *control.UnitRun {
	t.handing.mu.Lock()
	defer t.handing.mu.Unlock()
	r := t.handing.runs[u]
	if r == nil {
		return nil
	}
	last := *r
	last.Phases = slices.Clone(r.Phases)
	return &last
}

// LastRun returns the latest handover or checkpoint of a unit, if there was one.
func (n *Node) LastRun(ctx context.Context, tree, name string) (*control.UnitRun, error) {
	t, err := n.treeOfUnit(ctx, tree, unit.Name(name))
	if err != nil {
		return nil, err
	}
	return t.lastRun(unit.Name(name)), nil
}

// treeOfUnit finds the tree that has a unit, where none is named.
func (n *Node) treeOfUnit(ctx context.Context, name string, u unit.Name) (*tree, error) {
	var have []*tree
	for _, t := range n.running() {
		if name != "" && t.name != name || !t.opened.Load() || !t.cfg.Load().Units.Names(u) {
			continue
		}
		var names []unit.Name
		if err := t.call(ctx, func() { names = t.unitNames() }); err != nil {
			return nil, fmt.Errorf("tree %s: %w", t.name, err)
		}
		if slices.Contains(names, u) || t.stands(ctx, u) {
			have = append(have, t)
		}
	}
	switch len(have) {
	case 1:
		return have[0], nil
	case 0:
		for _, c := range n.config().Trees {
			if t := n.tree(c.Name); (name == "" || name == c.Name) && c.Units.Names(u) && (t == nil || !t.opened.Load()) {
				return nil, fmt.Errorf("%w: tree %s does not run yet; see: clsync status", control.ErrRefused, c.Name)
			}
		}
		return nil, fmt.Errorf("%w: unit %s; see: clsync units list", control.ErrNotFound, u.Quote())
	}
	return nil, fmt.Errorf("%w: %d trees have a unit %s; say which with --tree", control.ErrRefused, len(have), u.Quote())
}

// stands tells whether a unit's folder is on this disk: one that was just made may not have
// been looked at, nor may it be known yet who changes it.
func (t *tree) stands(ctx context.Context, u unit.Name) (found bool) {
	if _, _, why := t.root.state(); why != nil {
		return false
	}
	t.root.with(ctx, func(r *inspect.Root) {
		m, err := r.Stat(u.Folder())
		found = err == nil && m.Mode&unix.S_IFMT == unix.S_IFDIR
	})
	return found
}

// begin hands a course to the tree and returns where its end is told.
func (t *tree) begin(c *course, f func(context.Context) error) <-chan error {
	done := make(chan error, 1)
	t.courses <- func(ctx context.Context) { // room for the one that beginCourse let in
		resume := t.pointMaker(c.unit).pause(ctx)
		err := f(ctx)
		resume()
		c.end(err)
		done <- err
	}
	return done
}

// await begins a course and waits for its end. It goes on if ctx ends.
func (t *tree) await(ctx context.Context, c *course, f func(context.Context) error) error {
	select {
	case err := <-t.begin(c, f):
		return err
	case <-t.loopDone:
		return errTreeEnded
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// HandOver begins to move what runs in a unit to another node.
func (n *Node) HandOver(ctx context.Context, tree, name, to string, dry bool) error {
	t, err := n.treeOfUnit(ctx, tree, unit.Name(name))
	if err != nil {
		return err
	}
	return t.beginHandOver(ctx, unit.Name(name), to, n.partnerNamed(to), dry)
}

// beginHandOver begins to move a unit to the node named to. peer is its ID, or zero if it is not connected.
func (t *tree) beginHandOver(ctx context.Context, u unit.Name, to string, peer signature.NodeID, dry bool) error {
	if to == t.node.name {
		runs, err := t.runs(ctx, u)
		if err == nil && runs {
			err = fmt.Errorf("%s runs on %s already", u.Quote(), to)
		} else if err == nil {
			err = t.runsElsewhere(ctx, u, "handover "+u.ShellWord()+" "+to)
		}
		return refusedAs(err)
	}

	if peer.IsZero() {
		return fmt.Errorf("%w: no node %q is connected; see: clsync nodes list", control.ErrRefused, to)
	}
	if err := t.greeted(ctx); err != nil {
		return err
	}
	if open, err := t.openPeers(ctx); err != nil || !slices.Contains(open, peer) {
		return errors.Join(err, fmt.Errorf("%w: %s does not have tree %s", control.ErrRefused, to, t.name))
	}
	if dry {
		return refusedAs((&course{t: t, unit: u, peer: peer}).mayHand(ctx))
	}
	c, err := t.beginCourse("handover", u, to)
	if err != nil {
		return err
	}
	c.peer = peer
	t.begin(c, c.handOver)
	return nil
}

func refusedAs(err error) error {
	if err != nil {
		err = fmt.Errorf("%w: %w", control.ErrRefused, err)
	}
	return err
}

// Checkpoint begins to make one consistent state of a unit on all peers.
func (n *Node) Checkpoint(ctx context.Context, tree, name string, dry bool) error {
	t, err := n.treeOfUnit(ctx, tree, unit.Name(name))
	if err != nil {
		return err
	}
	return t.beginCheckpoint(ctx, unit.Name(name), dry)
}

// beginCheckpoint begins to bring one consistent state of a unit to all peers.
func (t *tree) beginCheckpoint(ctx context.Context, u unit.Name, dry bool) error {
	if dry {
		_, err := t.mayCheckpoint(ctx, u)
		return refusedAs(err)
	}
	c, err := t.beginCourse("checkpoint", u, "")
	if err != nil {
		return err
	}
	t.begin(c, c.checkpoint)
	return nil
}

// partnerNamed returns the partner of that name, or zero.
func (n *Node) partnerNamed(to string) signature.NodeID {
	var peer signature.NodeID
	n.mu.Lock()
	for id, p := range n.peers {
		if p.connected && p.apart == nil && p.name == to {
			peer = id
		}
	}
	n.mu.Unlock()
	return peer
}
