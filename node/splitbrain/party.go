package splitbrain

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/workload"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// AnswerSide tells the deciding node what this node knows as a party of a split.
func (sb *Resolver) AnswerSide(ctx context.Context, u unit.Name, from signature.NodeID, body []byte) ([]byte, error) {
	a, err := message.DecodeSideAsk(body)
	if err != nil {
		return nil, err
	}
	if err := sb.checkSplitKnown(ctx, u, from); err != nil {
		return nil, err
	}
	r, err := sb.sideReply(ctx, u, a)
	return r.Encode(), err
}

// checkSplitKnown refuses a question unless this node knows of an undecided split and leaves it to the
// asker. So no hook runs and nothing is counted for other units. A peer that asks too early retries.
func (sb *Resolver) checkSplitKnown(ctx context.Context, u unit.Name, asks signature.NodeID) error {
	open, leaves := false, false
	if err := sb.tree.Call(ctx, func() { open, leaves = sb.tree.Core().Undecided(string(u)), sb.tree.Core().LeavesTo(string(u), asks) }); err != nil {
		return err
	}
	if open && !leaves {
		return fmt.Errorf("%s decides about %s itself", sb.tree.Node.Name(), u.Quote())
	}
	if !open {
		return fmt.Errorf("%s knows of no split of %s that is not decided", sb.tree.Node.Name(), u.Quote())
	}
	return nil
}

// sideReply says what this node knows of itself as a party of a unit's split.
func (sb *Resolver) sideReply(ctx context.Context, u unit.Name, ask message.SideAsk) (r message.SideReply, err error) {
	sb.awaitRecorded(ctx, u)
	if sb.tree.HasHook(workload.Running) {
		if runs, err := sb.units.Hooks.IsRunning(ctx, u); err == nil && !runs {
			r.Ran = message.RanNo
		}
	}
	l, err := sb.units.Leases.Status(ctx, sb.tree.Name, u)
	if err != nil {
		return r, err
	}
	if l != nil && sb.tree.Config().Lease {
		r.Lease, r.Epoch = l.Here, l.Epoch
	}
	err = sb.tree.Call(ctx, func() {
		peers := sb.tree.Peers()
		for _, id := range ask.From {
			if at := peers[id].Disconnected; !at.IsZero() && at.Add(-noticeLag).After(r.Since) {
				r.Since = at.Add(-noticeLag)
			}
		}
		maps.DeleteFunc(sb.askedAsParty, func(other unit.Name, _ caseRuns) bool { return !sb.tree.Core().Undecided(string(other)) })
		r.Runs = sb.count(u, ask)
		r.Lease = r.Lease || sb.tree.Core().HeldAlone(string(u)) // the end of a lease held alone decides nothing
	})
	r.Majority = sb.units.Leases.HadMajority(r.Since)
	if at := sb.units.Hooks.LastRan(u); !at.IsZero() && !at.Before(r.Since) {
		r.Ran = message.RanYes
	}
	if run := sb.ops.LastRun(u); run != nil && run.Verb == "checkpoint" && !run.Running && run.Error == "" {
		r.Checkpoint = run.Began
	}
	return r, err
}

// recordedTimeout bounds the wait for a party's own changes, since the unit is blocked meanwhile.
const recordedTimeout = 10 * time.Second

// awaitRecorded waits for the changes that this node has noticed in a unit so far. The policy sees only what is recorded, and
// delay or a file that changes often holds the latest ones back.
func (sb *Resolver) awaitRecorded(ctx context.Context, u unit.Name) {
	limited, cancel := context.WithTimeout(ctx, recordedTimeout)
	defer cancel()
	until := clock.Now()
	err := sb.tree.Until(limited, func() string {
		if left, _ := sb.tree.Core().Unrecorded(until, 1, u.Holds); len(left) > 0 {
			return "the change of " + left[0].Quote()
		}
		return ""
	})
	if err != nil && ctx.Err() == nil {
		sb.tree.Log.Warn("a split brain is decided although some changes made here are not recorded yet", "unit", u.Quote(), "err", err)
	}
}

// caseRuns are the runs of the deciding program for which this node was asked as a party.
type caseRuns struct {
	id   signature.Case
	runs map[uint64]bool
}

// maxRuns bounds the runs that are counted per case.
const maxRuns = 1000

// count notes that a party is asked for a run, and returns how many others there were
// about the same case.
func (s *Resolver) count(u unit.Name, ask message.SideAsk) uint64 {
	if s.askedAsParty == nil {
		s.askedAsParty = map[unit.Name]caseRuns{}
	}
	c := s.askedAsParty[u]
	if c.id != ask.Case || c.runs == nil {
		c = caseRuns{ask.Case, map[uint64]bool{}}
	}
	s.askedAsParty[u] = c
	if len(c.runs) < maxRuns {
		c.runs[ask.Run] = true
	}
	others := uint64(len(c.runs))
	if c.runs[ask.Run] {
		others--
	}
	return others
}
