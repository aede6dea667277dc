package failover

import (
	"context"
	"slices"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/workload"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// checkQuorum notes whether this side has a majority. After a whole ttl without one it runs quorumLost
// for each tree.
func (l *Leases) checkQuorum(ctx context.Context) {
	have, here := l.present()
	l.mu.Lock()
	was := l.isolated
	if have < lease.Majority(len(l.voters)) {
		l.lastMinority = clock.Now()
	}
	switch {
	case have >= lease.Majority(len(l.voters)):
		l.minoritySince, l.isolated = time.Time{}, false
	case l.minoritySince.IsZero():
		l.minoritySince = clock.Now()
		l.outageBegan = l.minoritySince
	case clock.Now().Sub(l.minoritySince) >= l.ttl:
		l.isolated = true
	}
	now := l.isolated
	l.mu.Unlock()
	switch {
	case now == was:
	case !now:
		l.log.Info("this side has a majority of the voters again", "voters", here)
	default:
		l.log.Error("this side has no majority of the voters", "have", here, "voters", l.voters)
		for _, us := range l.node.TreeUnits() {
			l.background.Go(func() error { us.quorumLost(ctx, l.voters, here); return nil })
		}
	}
}

// mayReconnect reports whether a node that was lost at some time, zero if unknown, is likely to be back soon: it
// went with the majority, which has returned less than a ttl ago.
func (l *Leases) mayReconnect(lost time.Time) bool {
	have, _ := l.present()
	l.mu.Lock()
	defer l.mu.Unlock()
	justBack := have >= lease.Majority(len(l.voters)) && clock.Now().Sub(l.lastMinority).Abs() < l.ttl
	return justBack && (lost.IsZero() || l.outageBegan.Sub(lost) < l.ttl && lost.Before(l.lastMinority))
}

// present returns the connected voters, including this node.
func (l *Leases) present() (n int, names []string) {
	for _, m := range l.voters {
		_, connected := l.node.Voter(m)
		if connected || m == l.node.Name() {
			names = append(names, m)
		}
	}
	return len(names), names
}

// quorumLost runs the hook on-quorum-lost and, if minority = "stop-hook", stops all workloads.
func (us *Units) quorumLost(ctx context.Context, voters, here []string) {
	if us.tree.HasHook(workload.QuorumLost) {
		f := us.Hooks.Facts("", "")
		f.Voters, f.Present = voters, here
		if err := us.Hooks.RunWith(ctx, workload.QuorumLost, f, time.Duration(us.tree.Config().HookTimeout)); err != nil {
			us.tree.Log.Error("hook failed", "hook", workload.QuorumLost, "err", err)
		}
	}
	if us.tree.Config().Minority != config.MinorityStop {
		return
	}
	known, err := us.knownNames(ctx)
	if err != nil {
		us.tree.Log.Error("no majority, and the units are not known", "err", err)
	}
	us.stopInMinority(ctx, known) // first, since the same outage may make the disk hang
	us.stopInMinority(ctx, slices.DeleteFunc(us.root.UnitFolders(ctx), func(u unit.Name) bool { return slices.Contains(known, u) }))
}

// stopInMinority runs the hook stop for those of the units that may be running.
func (us *Units) stopInMinority(ctx context.Context, names []unit.Name) {
	for _, u := range names {
		runs, err := us.Hooks.IsRunning(ctx, u)
		if err == nil && !runs {
			continue
		}
		us.tree.Log.Warn(`no majority, minority = "stop-hook": stopping`, "unit", u.Quote())
		if err := us.Hooks.Run(ctx, workload.Stop, u, ""); err != nil {
			us.tree.Log.Error("it may STILL RUN HERE: end it by hand", "unit", u.Quote(), "err", err)
		}
	}
}

// Quorum describes the voters for status.
func (l *Leases) Quorum() *control.Quorum {
	if len(l.voters) == 0 {
		return nil
	}
	have, here := l.present()
	q := &control.Quorum{Voters: l.voters, Present: here, Need: lease.Majority(len(l.voters)), Votes: l.votes(l.node.Name()), Observer: l.node.Config().Observer}
	q.Majority = have >= q.Need
	l.mu.Lock()
	defer l.mu.Unlock()
	for u, v := range l.views {
		if v.twice {
			q.Twice = append(q.Twice, u.Name)
		}
	}
	slices.Sort(q.Twice)
	if !l.minoritySince.IsZero() {
		since := l.minoritySince
		q.Since = &since
	}
	if l.writeErr != nil {
		q.Problem = "grants no new lease: " + l.writeErr.Error() + ". Make room or mend the disk; it goes on by itself"
	} else {
		q.Problem = l.notVoting
	}
	return q
}

// HasMajority reports whether this side has a majority of the voters now; nil: there are none.
func (l *Leases) HasMajority() *bool {
	if len(l.voters) == 0 {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	has := l.minoritySince.IsZero()
	return &has
}

// HadMajority reports whether this side has had a majority without a break since a time. That is
// unknown if the time is zero.
func (l *Leases) HadMajority(since time.Time) message.Majority {
	if len(l.voters) == 0 || since.IsZero() {
		return message.MajorityUnknown
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lastMinority.Before(since) {
		return message.MajorityYes
	}
	return message.MajorityNo
}
