package failover

import (
	"context"

	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// A step is work of the lease goroutine that may need leases.json to be written. The steps that have
// gathered share one write. With a write for each, many claims at once would hold up the renewals until
// leases ran out.
type step struct {
	// before changes what the file is to say, and reports whether the step needs a write.
	before func() (write bool)
	// after gets the error of that write.
	after func(err error)
}

// commit carries out the steps that have gathered and those that follow from them. Then it answers the callers.
func (l *Leases) commit() {
	for len(l.steps) > 0 {
		steps := l.steps
		l.steps = nil
		needs, write := make([]bool, len(steps)), false
		for i, s := range steps {
			needs[i] = s.before()
			write = write || needs[i]
		}
		var err error
		if write {
			err = l.write()
		}
		if l.expiriesDue {
			l.writeExpiries(clock.SinceBoot())
		}
		for i, s := range steps {
			if needs[i] {
				s.after(err)
			} else {
				s.after(nil)
			}
		}
	}
	for _, done := range l.callers {
		close(done)
	}
	l.callers = nil
}

// perform carries out a holder's effects. They wait for the commit, except stopping a unit whose lease runs out.
func (l *Leases) perform(ctx context.Context, u lease.Unit, h *lease.Holder, fx lease.Effects) {
	if fx.GiveUp {
		l.expire(ctx, u, h)
	}
	if fx.Lost {
		l.log.Error("lease is lost", "tree", u.Tree, "unit", signature.Quote(u.Name))
	}
	s := l.unit(u)
	var claims []chan lease.Result
	if fx.Result != nil { // a later caller waits for a claim of its own
		claims, s.claims = s.claims, nil
	}
	l.steps = append(l.steps, step{
		before: func() bool {
			l.expiriesDue = true
			if s.entering != nil { // enter saves the term; it is only worth catching up if that can succeed
				return fx.Save && l.writeErr != nil
			}
			return s.noteTerm() || fx.Save
		},
		after: func(err error) {
			if granted := fx.Result != nil && fx.Result.OK; granted && err != nil {
				l.log.Error("a lease cannot be noted, and is let go", "tree", u.Tree, "unit", signature.Quote(u.Name), "err", err)
				fx.Asks = append(fx.Asks, h.Yield(clock.SinceBoot(), signature.NodeID{}).Asks...)
			}
			l.publish(ctx, u)
			l.logRival(u, h)
			if fx.Result != nil {
				l.answerClaims(u, h, *fx.Result, claims)
			}
			l.askVoters(ctx, u, h, fx.Asks)
		},
	})
}

// logRival says once that another node holds a unit too.
func (l *Leases) logRival(u lease.Unit, h *lease.Holder) {
	r, twice := h.Rival()
	if twice && !l.unit(u).rivalLogged {
		l.log.Error("another node holds this unit too, one of them without a majority: end what runs on one of the two, and there: clsync units yield",
			"tree", u.Tree, "unit", signature.Quote(u.Name), "peer", l.node.KnownName(r.Holder), "epoch", r.Epoch)
	}
	l.unit(u).rivalLogged = twice
}

// answerClaims tells the callers how their claim has ended. A lease that was let go before the commit counts as refused.
func (l *Leases) answerClaims(u lease.Unit, h *lease.Holder, r lease.Result, claims []chan lease.Result) {
	if r.OK && h.Phase() < lease.Holding {
		r = lease.Result{Refused: map[string]lease.Answer{}}
	}
	if r.OK {
		l.log.Info("lease is held here", "tree", u.Tree, "unit", signature.Quote(u.Name), "epoch", r.Epoch, "alone", r.Alone)
		l.wakeWatchers(u)
	}
	for _, c := range claims {
		c <- r // capacity 1
	}
}

// askVoters sends a holder's requests. Its own node is asked without the network.
func (l *Leases) askVoters(ctx context.Context, u lease.Unit, h *lease.Holder, asks []lease.Out) {
	for _, o := range asks {
		if o.To != l.node.Name() {
			l.send(o.To, u, o.Round, o.Ask)
			continue
		}
		l.vote(clock.SinceBoot(), l.node.ID(), o.Ask, func(ans lease.Answer) {
			l.perform(ctx, u, h, h.Answered(clock.SinceBoot(), o.To, o.Round, ans))
		})
	}
}
