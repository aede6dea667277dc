package tree

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/failover"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/workload"
	"github.com/clsync/clsync/signature/clock"
)

const (
	// unitHooks is how many units are asked at a time whether they run.
	unitHooks = 4
	// unitsTurn is how long the loop describes units before it does other work. Each turn waits for a step of a busy tree.
	unitsTurn = 30 * time.Millisecond
)

// UnitStatuses describes units for "clsync units".
func (t *Tree) UnitStatuses(ctx context.Context, names []unit.Name) ([]control.Unit, error) {
	all := make([]control.Unit, len(names))
	var asking errgroup.Group
	asking.SetLimit(unitHooks)
	for i, u := range names {
		asking.Go(func() (err error) {
			if all[i], err = t.workloadStatus(ctx, u); err != nil {
				return fmt.Errorf("unit %s: %w", u.Quote(), err)
			}
			return nil
		})
	}
	if err := asking.Wait(); err != nil {
		return nil, err
	}
	for next := 0; next < len(all); {
		if err := t.Call(ctx, func() {
			for end := clock.SinceBoot() + unitsTurn; next < len(all) && clock.SinceBoot() < end; next++ {
				t.addCoreStatus(&all[next])
			}
		}); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// workloadStatus returns what the hooks and leases say of a unit.
func (t *Tree) workloadStatus(ctx context.Context, u unit.Name) (s control.Unit, err error) {
	s = control.Unit{Tree: t.Name, Unit: string(u), Here: "-"}
	s.Closed = t.Units.WhyBlocked(ctx, u, failover.MaxAnswerAge)
	switch {
	case !t.HasHook(workload.Running):
	case s.Closed == "":
		s.Here = "stands still"
	case s.Closed == failover.RunsHere:
		s.Here = "runs"
	default:
		switch runs, err := t.Units.Hooks.IsRunning(ctx, u); {
		case err != nil:
			s.Here = "unknown"
		case runs:
			s.Here = "runs"
		default:
			s.Here = "stands still"
		}
	}
	if s.Closed == "" {
		s.Closed = t.Notifier.WhyBlocked(u)
	}
	s.LastRun = t.Operations.LastRun(u)
	if t.Config().Lease {
		s.Lease, err = t.Units.Leases.Status(ctx, t.Name, u)
	}
	return s, err
}

// addCoreStatus adds what the core knows of a unit. It runs in the loop.
func (t *Tree) addCoreStatus(s *control.Unit) {
	name := s.Unit
	s.Held, s.Behind = t.Splits.WhyBlocked(name), t.Units.Points.Behind(clock.Now(), unit.Name(name))
	if t.core.Undecided(name) {
		for _, side := range t.core.SplitSides(name) {
			s.Sides = append(s.Sides, t.Splits.UnitSide(side))
		}
	}
	for _, d := range slices.Backward(t.core.Decisions(name)) {
		s.Decisions = append(s.Decisions, control.Decision{When: time.Unix(0, d.When).UTC(), Case: hex.EncodeToString(d.Case[:]),
			By: t.node.KnownName(d.Dot.Actor.Node), Winner: t.node.KnownName(d.Winner), Why: d.Why})
	}
	part := t.core.Progress(name, nil)
	if !part.Since.IsZero() {
		s.Seconds = max(0, clock.Now().Sub(part.Since).Seconds())
	}
	s.Pending, s.PendingBytes, s.Undecided = int64(part.Pending), part.PendingBytes, int64(part.Conflicts)
	s.Waiting, s.Local = int64(part.Waiting), int64(part.Local)
	for _, b := range part.Stuck {
		s.Blocked = append(s.Blocked, control.PathNote{Path: string(b.Path), Reason: shell.StuckText(b), Since: b.Since})
	}
}
