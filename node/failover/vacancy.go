package failover

import (
	"context"
	"time"

	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature/clock"
)

// A standby waits for the lease of each of its units for months. Its own voter hears of every renewal and release, so
// it need not ask the others meanwhile.

// AwaitVacancy waits while this node's voter has granted a unit to another node, and reports whether it had to.
// It promises nothing about a claim.
func (us *Units) AwaitVacancy(ctx context.Context, u unit.Name) (waited bool, err error) {
	if !us.tree.Config().Lease || len(us.Leases.voters) == 0 {
		return false, nil
	}
	ctx, cancel := us.tree.WhileRunning(ctx)
	defer cancel()
	for l := us.Leases; ; waited = true {
		var left time.Duration
		var news <-chan struct{}
		if err := l.call(ctx, func(context.Context) { left, news = l.watchGrant(clock.SinceBoot(), us.leaseKey(u)) }); err != nil {
			return waited, err
		}
		if left == 0 {
			return waited, nil
		}
		select {
		case <-time.After(left):
		case <-news:
		case <-ctx.Done():
			return true, context.Cause(ctx)
		}
	}
}

// watchGrant returns how long a grant to another node lasts unless it is renewed, and a channel that is closed if it may have ended early.
// It returns 0 if the other voters may know better: the grant is from before the daemon's start, or this node holds the unit.
// It runs in the lease goroutine.
func (l *Leases) watchGrant(now time.Duration, u lease.Unit) (left time.Duration, news <-chan struct{}) {
	if s := l.units[u]; s != nil && s.holder != nil && s.holder.Holds(now) {
		return 0, nil
	}
	ans, _ := l.voter.Answer(now, l.node.ID(), lease.Ask{Verb: lease.Query, Unit: u, TTL: l.ttl, Members: l.voters}) // a query promises nothing
	if ans.Why != lease.Held || ans.Assumed {
		return 0, nil
	}
	if l.watched[u] == nil {
		l.watched[u] = make(chan struct{})
	}
	return ans.Left, l.watched[u]
}

// wakeWatchers has those look again who watch a unit's grant. It runs in the lease goroutine.
func (l *Leases) wakeWatchers(u lease.Unit) {
	if news := l.watched[u]; news != nil {
		close(news)
		delete(l.watched, u)
	}
}
