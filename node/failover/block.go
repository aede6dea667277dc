package failover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/workload"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// MaxAnswerAge is how old an answer of the hook running may be when a batch is applied. WINDOW: if a
// workload starts without a claim within that time before a batch, or during it, the batch is applied
// underneath it.
const (
	MaxAnswerAge        = 250 * time.Millisecond
	recheckBlockedEvery = 2 * time.Second
)

// RunsHere is the usual reason why a unit is blocked.
const RunsHere = "runs here"

// blocks remembers which units are blocked, so that nothing may be applied into them, and why.
type blocks struct {
	posting sync.Mutex    // locked from the change to posting it, so that the core gets them in order
	changed chan struct{} // capacity 1: a reason has changed
	mu      sync.Mutex
	of      map[unit.Name]block
}

type block struct {
	at    time.Time
	since time.Time // of why
	why   string    // empty: not blocked
	lease bool      // the reason comes from Leases and may change at any time
}

// WhyBlocked says why nothing may be applied into a unit now, or "". It asks the leases, then the hook
// running, unless that has answered within maxAge. If the hook fails, the unit is blocked.
func (us *Units) WhyBlocked(ctx context.Context, u unit.Name, maxAge time.Duration) string {
	if why := us.Leases.whyBlocked(us.tree.Config(), string(u)); why != "" {
		us.setBlock(u, block{at: clock.Now(), why: why, lease: true})
		return why
	}
	if us.Leases.vouchedStopped(us.tree.Name, string(u)) {
		us.setBlock(u, block{})
		return ""
	}
	us.blocks.mu.Lock()
	b, ok := us.blocks.of[u]
	us.blocks.mu.Unlock()
	if ok && !b.lease && time.Since(b.at) < maxAge {
		return b.why
	}
	runs, err := us.Hooks.IsRunning(ctx, u)
	b = block{at: clock.Now()}
	switch {
	case err != nil:
		b.why = "not known whether it runs here: " + err.Error()
	case runs:
		b.why = RunsHere
	}
	if err == nil || ctx.Err() == nil { // a hook that its caller has cut short says nothing about the unit
		us.setBlock(u, b)
	}
	return b.why
}

// setBlock stores a unit's state, and tells the core if the reason has changed.
func (us *Units) setBlock(u unit.Name, b block) {
	us.blocks.posting.Lock()
	defer us.blocks.posting.Unlock()
	us.blocks.mu.Lock()
	if us.blocks.of == nil {
		us.blocks.of = map[unit.Name]block{}
	}
	was := us.blocks.of[u]
	if b.since = b.at; b.why == was.why {
		b.since = was.since
	}
	us.blocks.of[u] = b
	blocked := map[string]string{}
	for u, b := range us.blocks.of {
		if b.why != "" {
			blocked[string(u)] = b.why
		}
	}
	us.blocks.mu.Unlock()
	if was.why != b.why {
		shell.Wake(us.blocks.changed)
		us.tree.Deliver(replica.BlockUnits{Reasons: blocked}) // even if the caller has given up, since no later call would repeat it
	}
}

// WhyBlockedNow is WhyBlocked, but confirms a block by a fresh answer: the workload may have ended.
func (us *Units) WhyBlockedNow(ctx context.Context, u unit.Name) string {
	if us.WhyBlocked(ctx, u, MaxAnswerAge) == "" {
		return ""
	}
	return us.WhyBlocked(ctx, u, 0)
}

// Releasing reports whether a unit is blocked only until its last changes are recorded, as when its former holder
// returns. That ends by itself.
func (us *Units) Releasing(u unit.Name) bool {
	return us.Leases.whyBlocked(us.tree.Config(), string(u)) == heldEnded && us.root.WhyStopped() == nil
}

// Hold sets or clears an operator's hold, and waits for the commit. Once it is set, no apply is under way in the unit. It
// does not wait for a disk that is gone.
func (us *Units) Hold(ctx context.Context, u unit.Name, on bool) error {
	if err := us.tree.Commit(ctx, replica.HoldUnit{Unit: string(u), On: on}); err != nil || !on {
		return err
	}
	var why string
	if err := us.tree.Call(ctx, func() { why = us.tree.Core().SplitBlocks(string(u)) }); err != nil {
		return err
	}
	if why == "" {
		return fmt.Errorf("%w: too many units are held or have been split; see: clsync status", control.ErrRefused)
	}
	if us.root.WhyStopped() != nil {
		return nil
	}
	if err := us.Points.AwaitLanding(ctx, u); err != nil { // a hold lets it finish, or the copy would not be consistent
		return err
	}
	return us.awaitApplies(ctx)
}

// Admit divides a batch into the tasks that may be applied, and results for those in blocked units. It
// also runs the hook before-apply.
func (us *Units) Admit(ctx context.Context, tasks []replica.ApplyTask) (open []replica.ApplyTask, refused []replica.ApplyResult) {
	c := us.tree.Config()
	if c.Units.None() {
		return tasks, nil
	}
	mayBlock := c.Lease || c.Minority == config.MinorityHold || us.tree.HasHook(workload.Running)
	whys := map[unit.Name]string{}
	whyBlocked := func(p signature.Path) string {
		u, ok := c.Units.Of(p)
		if !ok {
			return ""
		}
		why, asked := whys[u]
		if !asked {
			if mayBlock {
				why = us.WhyBlocked(ctx, u, MaxAnswerAge)
			}
			if why == "" {
				if err := us.notifier.BeforeApply(ctx, u); err != nil {
					why = err.Error()
					us.setBlock(u, block{at: clock.Now(), why: why})
				}
			}
			whys[u] = why
		}
		return why
	}
	for _, a := range tasks {
		why := whyBlocked(a.Path)
		if why == "" && a.Source == replica.FromMove {
			why = whyBlocked(a.Name) // a rename changes its source too
		}
		if why != "" {
			refused = append(refused, replica.ApplyResult{Task: a, Outcome: replica.UnitBlocked, Err: errors.New(why)})
		} else {
			open = append(open, a)
		}
	}
	return open, refused
}

// RecheckBlocked polls the blocked units until ctx ends, since nothing else would unblock them.
func (us *Units) RecheckBlocked(ctx context.Context) error {
	var again <-chan time.Time // nil while no unit is blocked
	for {
		if again == nil && len(us.Blocked()) > 0 {
			again = time.After(recheckBlockedEvery)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-us.blocks.changed:
			continue
		case <-again:
			again = nil
		}
		for u, was := range us.Blocked() {
			if us.WhyBlocked(ctx, u, 0) == "" && (was == RunsHere || was == heldHere) {
				us.tree.Log.Info("unit is open again", "unit", u.Quote())
			}
		}
	}
}

// Blocked returns the blocked units with their reasons.
func (us *Units) Blocked() map[unit.Name]string {
	us.blocks.mu.Lock()
	defer us.blocks.mu.Unlock()
	blocked := map[unit.Name]string{}
	for u, b := range us.blocks.of {
		if b.why != "" {
			blocked[u] = b.why
		}
	}
	return blocked
}

// Unleased lists the units that run here without their lease, except the busy ones.
func (us *Units) Unleased(busy func(unit.Name) bool) (all []control.PathNote) {
	if !us.tree.Config().Lease {
		return nil
	}
	us.blocks.mu.Lock()
	defer us.blocks.mu.Unlock()
	for u, g := range us.blocks.of {
		if g.why == RunsHere && !busy(u) {
			all = append(all, control.PathNote{Path: string(u), Reason: "its lease is not held here", Since: g.since})
		}
	}
	slices.SortFunc(all, func(a, b control.PathNote) int { return strings.Compare(a.Path, b.Path) })
	return all
}
