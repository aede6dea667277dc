package failover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/clsync/clsync/node/point"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// maxHotBacklog is how many uninspected paths a running unit may have when it counts as scanned. A busy one always has some.
const maxHotBacklog = 100

// RecordChanges scans a unit, and waits until its changes are in the index, as far as they can be read.
// If quiet, the unit is frozen or stopped and every change is awaited; otherwise those that the scan has seen, unless they are put off.
func (us *Units) RecordChanges(ctx context.Context, u unit.Name, quiet bool) (point.Recorded, error) {
	if us.tree.Config().Lease {
		// After a restart the core asks for its term only once it has found a change. That change then waits
		// without counting as uninspected, and would be recorded after the term has ended.
		us.PostAuthority(ctx, string(u))
	}
	if quiet {
		us.tree.Post(ctx, replica.Quiesce{Folder: u.Folder(), On: true})
		defer us.tree.Deliver(replica.Quiesce{Folder: u.Folder()})
	}
	// A scan also finds writes through shared mappings, which cause no event.
	defer us.tree.Deliver(replica.Await{Folder: u.Folder()})
	if _, err := us.tree.Submit(ctx, replica.Await{Folder: u.Folder(), On: true}); err != nil {
		return point.Recorded{}, err
	}
	var r point.Recorded
	var outstanding []signature.Path // listed once, so that later changes prolong nothing; one may stand for a whole folder
	scanned := false
	if err := us.tree.Until(ctx, func() string {
		if quiet || !scanned {
			part := us.tree.Core().Inspecting(string(u))
			if left := part.Uninspected - part.Unread; part.Scans > 0 || left-part.Hot > maxHotBacklog || quiet && left > 0 {
				return fmt.Sprintf("%d inspections and %d scans on %s", left, part.Scans, us.tree.Node.Name())
			}
			scanned, outstanding = true, us.tree.Core().Outstanding(string(u))
		}
		outstanding = slices.DeleteFunc(outstanding, func(p signature.Path) bool { return !us.tree.Core().IsOutstanding(p) })
		if len(outstanding) > 0 {
			return fmt.Sprintf("the change of %s to be recorded on %s", outstanding[0].Quote(), us.tree.Node.Name())
		}
		s, unread := us.tree.Core().FirstUnread(string(u))
		if s.Retrying {
			return fmt.Sprintf("another try of %s on %s", s.Path.Quote(), us.tree.Node.Name())
		}
		if r.Known = us.tree.Core().Known().Clone(); unread {
			r.Unread = fmt.Errorf("on %s, %s %s; mend it, or ignore it", us.tree.Node.Name(), s.Path.Quote(), shell.StuckText(s))
			r.MayPass = signature.IsTransient(s.Err)
		}
		return ""
	}); err != nil {
		return point.Recorded{}, err
	}
	return r, nil
}

// AwaitApplied waits until this node has applied all changes of a unit that k covers. The timeout begins after the hook
// running, or a slow one would never get to answer a yield's short questions.
func (us *Units) AwaitApplied(ctx context.Context, u unit.Name, k signature.VersionVector, timeout time.Duration) error {
	for end := clock.SinceBoot() + timeout; us.Releasing(u) && clock.SinceBoot() < end; {
		if !shell.Sleep(ctx, recheckEvery) {
			return context.Cause(ctx)
		}
	}
	if why := us.WhyBlockedNow(ctx, u); why != "" {
		return fmt.Errorf("%s is closed on %s: %s", u.Quote(), us.tree.Node.Name(), why)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		if _, err := us.tree.Submit(ctx, replica.RetryUnit{Unit: string(u)}); err != nil {
			return err
		}
		if again, err := us.awaitLanding(ctx, u, k); !again {
			return err
		}
	}
}

// isHeldThere reports whether a reply is AwaitApplied's no from a node that holds the unit's lease. Asking again will not help.
func isHeldThere(r message.Reply) bool { return !r.Yes && strings.HasSuffix(r.Text, ": "+heldHere) }

// awaitLanding waits until those changes have landed, or cannot. again says that another try may help: what has landed
// meanwhile may have made room for the rest.
func (us *Units) awaitLanding(ctx context.Context, u unit.Name, k signature.VersionVector) (again bool, err error) {
	var stuck error
	var landed, stopped bool
	behind, moved := 0, clock.SinceBoot()
	if err := us.tree.Until(ctx, func() string {
		if !us.tree.Core().Known().CoversAll(k) {
			return "records on their way to " + us.tree.Node.Name()
		}
		// During a split the disk may have another variant although nothing is pending.
		if split, _ := us.tree.Core().SplitWaits(string(u)); split != "" {
			if why := us.tree.Core().SplitStuck(clock.Now(), string(u)); why != "" {
				stuck = fmt.Errorf("nothing is applied into %s on %s: %s", u.Quote(), us.tree.Node.Name(), why)
				return ""
			}
			return split
		}
		part := us.tree.Core().Progress(string(u), k)
		if part.Behind == 0 {
			return ""
		}
		landed = landed || part.Behind < behind
		if why := us.tree.Obstacle(part); why == "" || part.Behind != behind || part.Fetching > 0 {
			behind, moved = part.Behind, clock.SinceBoot()
		} else if stopped = clock.SinceBoot()-moved > shell.ObstacleWait; stopped {
			stuck = errors.New(why)
			return ""
		}
		waits := fmt.Sprintf("%d paths to apply on %s", part.Behind, us.tree.Node.Name())
		for _, s := range part.Stuck {
			return fmt.Sprintf("%s, such as %s: %s", waits, s.Path.Quote(), s.Why)
		}
		return waits
	}); err != nil {
		return false, err
	}
	return stopped && landed, stuck
}

// awaitApplies waits for the applies that were queued before a unit was blocked.
func (us *Units) awaitApplies(ctx context.Context) error {
	err := us.tree.RunJob(ctx, func(context.Context) error { return nil })
	if errors.Is(err, shell.ErrTreeEnded) {
		return nil
	}
	return err
}

// splitTimeout is how long an operation waits for the end of a split.
const splitTimeout = 30 * time.Second

// AwaitSplitEnd waits up to splitTimeout for a split that resolves by itself, as it does when a node
// returns with its last changes. The timeout is no error.
func (us *Units) AwaitSplitEnd(ctx context.Context, u unit.Name) error {
	wait, cancel := context.WithTimeout(ctx, splitTimeout)
	defer cancel()
	err := us.tree.Until(wait, func() string {
		if us.tree.Core().SplitStuck(clock.Now(), string(u)) == "" {
			return us.tree.Core().SplitBlocks(string(u))
		}
		return ""
	})
	if wait.Err() != nil && ctx.Err() == nil {
		return nil
	}
	return err
}

// AwaitVerdicts waits while open conflicts may give the peers other files than this node has in a unit. For example, a deleted
// folder stays while a file in it is contested. A verdict may never come, so the wait ends once a path has been pending for splitTimeout.
func (us *Units) AwaitVerdicts(ctx context.Context, u unit.Name) (waited bool, err error) {
	var open atomic.Bool
	err = us.tree.Until(ctx, func() string {
		part := us.tree.Core().Progress(string(u), nil)
		if part.Conflicts == 0 || part.Pending == 0 || clock.Now().Sub(part.Since) > splitTimeout {
			return ""
		}
		open.Store(true)
		return fmt.Sprintf("the verdicts on %d conflicts", part.Conflicts)
	})
	return open.Load(), err
}
