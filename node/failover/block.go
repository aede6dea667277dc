package failover

import (
	"context"
	"errors"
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

// MaxAnswerAge is how old an answer of the running program may be when something is to be
// applied into its unit. WINDOW: what is started by itself, without a claim, within that time
// before a batch is applied, or while it is, has that applied into it. gateAgain is how often one that ran is asked about.
const (
	MaxAnswerAge        = 250 * time.Millisecond
	recheckBlockedEvery = 2 * time.Second
)

// RunsHere is why most units are closed.
const RunsHere = "runs here"

// blocks say into which units nothing may be applied, because what is in them runs here.
type blocks struct {
	posting sync.Mutex    // held until the core has been told, so that it hears the latest last
	changed chan struct{} // capacity 1: a gate was shut or opened
	mu      sync.Mutex
	of      map[unit.Name]block
}

type block struct {
	at    time.Time
	since time.Time // of why
	why   string    // empty: open
	lease bool      // because of what node/lease says, which may change at any time
}

// WhyBlocked says why nothing may be applied into a unit now; empty: it may. What is not
// known is taken for running.
func (us *Units) WhyBlocked(ctx context.Context, u unit.Name, maxAge time.Duration) string {
	if why := us.Leases.whyBlocked(us.tree.Config(), string(u)); why != "" {
		us.setBlock(ctx, u, block{at: clock.Now(), why: why, lease: true})
		return why
	}
	if us.Leases.vouchedStopped(us.tree.Name, string(u)) {
		us.setBlock(ctx, u, block{})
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
	us.setBlock(ctx, u, b)
	return b.why
}

// setBlock notes what is known of a unit's gate, and tells the core if that is news.
func (us *Units) setBlock(ctx context.Context, u unit.Name, b block) {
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
		us.tree.Post(ctx, replica.BlockUnits{Reasons: blocked})
	}
}

// WhyBlockedNow is closed, without taking an old answer for a no: what ran may have ended.
func (us *Units) WhyBlockedNow(ctx context.Context, u unit.Name) string {
	if us.WhyBlocked(ctx, u, MaxAnswerAge) == "" {
		return ""
	}
	return us.WhyBlocked(ctx, u, 0)
}

// Admit returns the tasks of a batch that lie in no closed unit. The others are answered
// at once, and the core hears which units are closed.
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
					us.setBlock(ctx, u, block{at: clock.Now(), why: why})
				}
			}
			whys[u] = why
		}
		return why
	}
	for _, a := range tasks {
		why := whyBlocked(a.Path)
		if why == "" && a.Source == replica.FromMove {
			why = whyBlocked(a.Name) // it would be taken from there
		}
		if why != "" {
			refused = append(refused, replica.ApplyResult{Task: a, Outcome: replica.UnitBlocked, Err: errors.New(why)})
		} else {
			open = append(open, a)
		}
	}
	return open, refused
}

// RecheckBlocked asks again about the units that were closed: nothing else would open them.
func (us *Units) RecheckBlocked(ctx context.Context) error {
	var again <-chan time.Time // none: all are open, and nothing need be asked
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

// Blocked returns the units that are closed, and why.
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
	return all[:min(len(all), shell.MaxListed)]
}
