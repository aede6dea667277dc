// Package controltest has a fake engine for tests of the command line and the control socket.
package controltest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
)

// An Engine gives canned answers and records the commands that it gets.
type Engine struct {
	mu        sync.Mutex
	status    control.Status
	health    error
	nodes     []control.Node
	conflicts []control.Conflict
	units     []control.Unit
	asked     []string
}

var _ control.Engine = (*Engine)(nil)

// New returns an engine with the given answers.
func New(s control.Status, nodes []control.Node, conflicts []control.Conflict) *Engine {
	return &Engine{status: s, nodes: nodes, conflicts: conflicts}
}

// Asked returns the commands received so far, one line each.
func (e *Engine) Asked() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.asked)
}

// Trees names the trees of its status.
func (e *Engine) Trees() (names []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, t := range e.status.Trees {
		names = append(names, t.Name)
	}
	return names
}

// SetHealth says what Health returns from now on.
func (e *Engine) SetHealth(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.health = err
}

func (e *Engine) Status(context.Context) (control.Status, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.status, nil
}

func (e *Engine) Health(context.Context) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.health
}

func (e *Engine) Nodes(context.Context) ([]control.Node, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.nodes), nil
}

func (e *Engine) Units(context.Context, string, string) ([]control.Unit, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.units), nil
}

func (e *Engine) LastRun(_ context.Context, tree, unit string) (*control.UnitRun, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, u := range e.units {
		if u.Unit == unit && (tree == "" || u.Tree == tree) && u.LastRun != nil {
			last := *u.LastRun
			return &last, nil
		}
	}
	return nil, nil
}

func (e *Engine) HandOver(_ context.Context, tree, unit, node string, dry bool) error {
	if dry {
		return nil
	}
	return e.run("handover", tree, unit, node)
}

func (e *Engine) Checkpoint(_ context.Context, tree, unit string, dry bool) error {
	if dry {
		return nil
	}
	return e.run("checkpoint", tree, unit, "")
}

// ClaimUnit refuses if another node holds the unit's lease.
func (e *Engine) ClaimUnit(_ context.Context, tree, unit string, a control.ClaimAsk) (control.Claimed, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i := range e.units {
		u := &e.units[i]
		if u.Unit != unit || tree != "" && u.Tree != tree {
			continue
		}
		if u.Lease != nil && u.Lease.Holder != "" && !u.Lease.Here && !a.Alone {
			return control.Claimed{}, fmt.Errorf("%w: no answer from %s", control.ErrRefused, u.Lease.Holder)
		}
		if !a.DryRun {
			e.asked = append(e.asked, fmt.Sprintf("claim %q of %s, alone %t", unit, u.Tree, a.Alone))
		}
		return control.Claimed{Tree: u.Tree, Unit: unit, DryRun: a.DryRun, Epoch: 5, Alone: a.Alone, Pending: u.Pending, PendingBytes: u.PendingBytes}, nil
	}
	return control.Claimed{}, fmt.Errorf("%w: unit %q", control.ErrNotFound, unit)
}

// AwaitVacancy waits until the caller gives up.
func (e *Engine) AwaitVacancy(ctx context.Context, _, unit string) (bool, error) {
	e.mu.Lock()
	e.asked = append(e.asked, fmt.Sprintf("await %q", unit))
	e.mu.Unlock()
	<-ctx.Done()
	return true, ctx.Err()
}

func (e *Engine) YieldUnit(_ context.Context, tree, unit string, a control.YieldAsk) (control.Yielded, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !a.DryRun {
		e.asked = append(e.asked, fmt.Sprintf("yield %q of %q, stopped %t", unit, tree, a.Stopped))
	}
	return control.Yielded{Tree: tree, Unit: unit, DryRun: a.DryRun, Held: true}, nil
}

// HoldUnit notes what it was asked for.
func (e *Engine) HoldUnit(_ context.Context, tree, unit string, on bool) error {
	verb := "unhold"
	if on {
		verb = "hold"
	}
	return e.run(verb, tree, unit, "")
}

// ResolveUnit notes what it was asked for.
func (e *Engine) ResolveUnit(_ context.Context, tree, unit, winner string, dry bool) error {
	if dry {
		return nil
	}
	return e.run("resolve", tree, unit, winner)
}

func (e *Engine) run(verb, tree, unit, node string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i := range e.units {
		if u := &e.units[i]; u.Unit == unit && (tree == "" || u.Tree == tree) {
			u.LastRun = &control.UnitRun{Verb: verb, Tree: u.Tree, Unit: unit, Peer: node, Phases: []control.Phase{{Name: "freeze", Done: true, Seconds: 0.25}}, Seconds: 1}
			if node == "broken" {
				u.LastRun.Error = "broken did not take over"
			}
			e.asked = append(e.asked, fmt.Sprintf("%s %q of %s to %q", verb, unit, u.Tree, node))
			return nil
		}
	}
	return fmt.Errorf("%w: unit %q", control.ErrNotFound, unit)
}

// SetUnits says which units there are from now on.
func (e *Engine) SetUnits(units []control.Unit) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.units = slices.Clone(units)
}

func (e *Engine) RemoveNode(_ context.Context, name string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	i := slices.IndexFunc(e.nodes, func(n control.Node) bool { return n.Name == name })
	switch {
	case i < 0:
		return fmt.Errorf("%w: node %q", control.ErrNotFound, name)
	case e.nodes[i].Self:
		return fmt.Errorf("%w: a node cannot remove itself", control.ErrRefused)
	}
	e.nodes = slices.Delete(e.nodes, i, i+1)
	e.asked = append(e.asked, "remove "+name)
	return nil
}

func (e *Engine) Conflicts(_ context.Context, tree, _ string) ([]control.Conflict, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	var out []control.Conflict
	for _, c := range e.conflicts {
		if tree == "" || c.Tree == tree {
			out = append(out, c)
		}
	}
	return out, nil
}

func (e *Engine) RestoreConflict(_ context.Context, tree, id, to string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.asked = append(e.asked, fmt.Sprintf("restore %s %s %q", tree, id, to))
	return nil
}

func (e *Engine) DropConflict(_ context.Context, tree, id string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.asked = append(e.asked, fmt.Sprintf("drop %s %s", tree, id))
	return nil
}

func (e *Engine) Brakes(_ context.Context, tree string) ([]control.Brake, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	var all []control.Brake
	for _, t := range e.status.Trees {
		if t.Braked > 0 && (tree == "" || t.Name == tree) {
			all = append(all, control.Brake{Tree: t.Name, Node: e.status.Node.Name, Self: true, Since: t.BrakedSince, Paths: t.Braked, Entries: t.Files,
				By: []control.BrakedBy{{Node: "b", Paths: t.Braked}}, Sample: []control.BrakePath{{Path: "mail/\xff"}}})
		}
	}
	return all, nil
}

func (e *Engine) ReleaseBrake(ctx context.Context, tree string, undo bool) (control.Brake, error) {
	all, err := e.Brakes(ctx, tree)
	if err != nil || len(all) == 0 {
		return control.Brake{}, fmt.Errorf("%w: nothing is held back in tree %s", control.ErrNotFound, tree)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for i := range e.status.Trees {
		if e.status.Trees[i].Name == tree {
			e.status.Trees[i].Braked = 0
		}
	}
	e.asked = append(e.asked, fmt.Sprintf("release %s, undo %v", tree, undo))
	return all[0], nil
}

func (e *Engine) JoinAlone(_ context.Context, tree string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.asked = append(e.asked, "join alone "+tree)
	return nil
}

func (e *Engine) AcceptFolder(_ context.Context, tree string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.asked = append(e.asked, "accept "+tree)
	return nil
}

func (e *Engine) Resync(_ context.Context, tree string) ([]string, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.asked = append(e.asked, "resync "+tree)
	var trees []string
	for _, t := range e.status.Trees {
		if tree == "" || t.Name == tree {
			trees = append(trees, t.Name)
		}
	}
	return trees, nil
}

func (e *Engine) Repair(_ context.Context, tree, path string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.asked = append(e.asked, fmt.Sprintf("repair %s %q", tree, path))
	if path != "rotten" {
		return fmt.Errorf("%w: %s is as recorded", control.ErrRefused, path)
	}
	return nil
}

// Missing knows two paths, and an older state of the first.
func (e *Engine) Missing(_ context.Context, tree, path string, accept control.Acceptance) (control.Missing, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.asked = append(e.asked, fmt.Sprintf("missing %s %q accept %q", tree, path, accept))
	m := control.Missing{Tree: tree, Path: path, Paths: []control.PathNote{{Path: "older", Reason: "made on b"}, {Path: "never\xff", Reason: "made on b"}}}
	m.Accepted = map[control.Acceptance]int64{control.AcceptOlder: 1, control.AcceptDeletions: 2}[accept]
	m.Paths = m.Paths[m.Accepted:]
	m.Waiting = int64(len(m.Paths))
	return m, nil
}

// Verify reports differences only for paths that begin with "bad" or "late". For the path "forever" it
// blocks until ctx ends.
func (e *Engine) Verify(ctx context.Context, tree, path string, deep bool, progress func(control.VerifyProgress)) (control.Verification, error) {
	e.mu.Lock()
	e.asked = append(e.asked, fmt.Sprintf("verify %s %q deep %t", tree, path, deep))
	known := slices.ContainsFunc(e.status.Trees, func(t control.Tree) bool { return t.Name == tree })
	e.mu.Unlock()
	v := control.Verification{Tree: tree, Path: path, Deep: deep, Nodes: []control.VerifiedNode{{Name: "a", Paths: 2}, {Name: "b", Paths: 2}}}
	switch {
	case !known:
		return v, fmt.Errorf("%w: tree %s", control.ErrNotFound, tree)
	case path == "forever":
		<-ctx.Done()
		e.mu.Lock()
		defer e.mu.Unlock()
		e.asked = append(e.asked, "given up")
		return v, ctx.Err()
	case strings.HasPrefix(path, "bad"):
		v.Differences = []control.Difference{{Path: "bad\x1b\xff", Node: "b", With: "a", Kind: "content", Reason: "it rots"}}
	case strings.HasPrefix(path, "late"):
		v.Differences = []control.Difference{{Path: "late", Node: "b", Kind: "in-flight", Passing: true, Reason: "listed, and not landed yet"}}
		v.Nodes = append(v.Nodes, control.VerifiedNode{Name: "c", Unreachable: "not connected"})
	}
	progress(control.VerifyProgress{Paths: 2, Bytes: 3})
	return v, nil
}

func (e *Engine) Reload(_ context.Context, c *config.Config) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.asked = append(e.asked, fmt.Sprintf("reload %d trees", len(c.Trees)))
	return nil
}

// Sample is a status with a bit of everything in it.
func Sample(now time.Time) control.Status {
	return control.Status{
		Node: control.Self{
			ID: "0123456789abcdef0123456789abcdef", Name: "a", Cluster: "office", Version: "test",
			UptimeSeconds: 93784, Listen: "192.0.2.1:7370", Rsync: "3.5.0", Jail: "on",
		},
		Quorum: &control.Quorum{Voters: []string{"a", "c", "d"}, Present: []string{"a"}, Need: 2, Votes: true, Since: new(now.Add(-12 * time.Minute)), Problem: "does not vote: its memory is gone", Twice: []string{"c\n1"}},
		Peers: []control.Peer{
			{ID: "11", Name: "b", Addr: "192.0.2.2:7370", Connected: true, Since: now.Add(-time.Hour)},
			{ID: "22", Name: "c", Addr: "192.0.2.3:7370", Since: now.Add(-12 * time.Minute), LastError: "dial tcp 192.0.2.3:7370: connection refused"},
		},
		Refused: []control.Refused{{Name: "evil\x1b[2J", Addr: "192.0.2.66:4711", Reason: "peer does not have this cluster's key", Since: now, Count: 3}},
		Trees: []control.Tree{
			{
				Name: "www", Path: "/srv/www", State: control.Running, Backend: "fanotify", Files: 7012, Braked: 5321, BrakedSince: new(now.Add(-time.Hour)), Pending: 1, PendingBytes: 5 << 20,
				Blocked:   []control.PathNote{{Path: "caf\xe9\n/x", Reason: "no space left on device", Since: now.Add(-time.Minute)}},
				Conflicts: 2,
				Counters:  control.Counters{VersionsMade: 42, BytesSent: 1 << 30},
				Peers: []control.Lag{
					{ID: "11", Name: "b", Connected: true},
					{ID: "22", Name: "c", Records: 10000, AtLeast: true, Bytes: 3 << 20, Seconds: 700},
				},
			},
			{
				Name: "etc", Path: "/srv/etc", State: control.Stopped, Reason: "the root is empty and the index is not",
				Backend: "fsnotify", BackendReason: "fanotify: operation not permitted", Files: 900,
			},
		},
	}
}

// UnitHistory returns an empty history.
func (e *Engine) UnitHistory(context.Context, string, string) (control.History, error) {
	return control.History{}, nil
}

// SnapshotUnit notes what it was asked for.
func (e *Engine) SnapshotUnit(_ context.Context, tree, unit, name string, _ bool) error {
	return e.run("snapshot", tree, unit, name)
}

// RollBackUnit notes what it was asked for.
func (e *Engine) RollBackUnit(_ context.Context, tree, unit, name string, _ bool) error {
	return e.run("rollback", tree, unit, name)
}

// Drain reports no moved units.
func (e *Engine) Drain(_ context.Context, on bool) (control.Drain, error) {
	return control.Drain{On: on}, nil
}

// RecallUnit notes what it was asked for.
func (e *Engine) RecallUnit(_ context.Context, tree, unit string) (string, error) {
	return "", e.run("recall", tree, unit, "")
}
