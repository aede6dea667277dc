package failover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// Yield carries out "clsync units yield": it records the last changes, waits until a peer has
// applied them, and releases the lease.
func (us *Units) Yield(ctx context.Context, u unit.Name, a control.YieldAsk) (control.Yielded, error) {
	y := control.Yielded{Tree: us.tree.Name, Unit: string(u), DryRun: a.DryRun}
	key := us.leaseKey(u)
	turn, err := us.Leases.turn(ctx, key)
	if err != nil {
		return y, err
	}
	if !a.Stopped {
		runs, err := us.Hooks.IsRunning(ctx, u)
		if err != nil {
			return y, fmt.Errorf("%w: %w; if it has ended for certain: clsync units yield %s --stopped", control.ErrRefused, err, u.ShellWord())
		}
		if runs {
			return y, fmt.Errorf("%w: %s runs here: end it first, or hand it over", control.ErrRefused, u.Quote())
		}
	}
	if y.Held = us.Leases.authority(key).Held; a.DryRun {
		return y, nil
	}
	if y.Held {
		k, err := us.Points.Maker(u).RecordLast(ctx)
		rival := false // it takes nothing from here while it holds the unit too
		if err == nil {
			rival, err = us.Leases.contested(ctx, key)
		}
		if err == nil && !rival {
			y.Landed, err = us.awaitAppliedElsewhere(ctx, u, k)
		}
		if err != nil {
			return y, err
		}
	}
	if y.Held, err = us.Leases.release(ctx, us.tree.Name, u, signature.NodeID{}, turn); err == nil && y.Held {
		us.NoteMove(u, "stopped and let go")
		us.tree.Log.Info("lease is let go", "unit", signature.Quote(string(u)), "landed", y.Landed)
	} else if err == nil && us.Leases.authority(key).Held {
		err = fmt.Errorf("%w: %s was claimed here again meanwhile, and stays held", control.ErrRefused, u.Quote())
	}
	return y, err
}

// recordAndRelease lets a unit go in which nothing runs any more, once all that was changed in its term
// is known for such. turn is as release has it.
func (l *Leases) recordAndRelease(ctx context.Context, us *Units, u unit.Name, turn uint64) error {
	if _, err := us.Points.Maker(u).RecordLast(ctx); err != nil {
		return err
	}
	_, err := l.release(ctx, us.tree.Name, u, signature.NodeID{}, turn)
	return err
}

// ReleaseTo lets the lease go of a unit that has ended and is listed: for an heir, or for anybody.
func (us *Units) ReleaseTo(ctx context.Context, u unit.Name, heir signature.NodeID) error {
	if !us.tree.Config().Lease {
		return nil
	}
	turn, err := us.Leases.turn(ctx, us.leaseKey(u))
	if err == nil {
		_, err = us.Leases.release(ctx, us.tree.Name, u, heir, turn)
	}
	return err
}

// release lets a unit go that this node holds, and tells whether it did. What was changed
// in its term must have been looked at. Where there is an heir, nobody else gets it first.
// turn is from when it was seen that nothing runs there: whoever has claimed it since, and
// was told that it is held, goes on holding it.
func (l *Leases) release(ctx context.Context, tree string, u unit.Name, heir signature.NodeID, turn uint64) (held bool, err error) {
	if len(l.voters) == 0 {
		return false, nil
	}
	key := lease.Unit{Tree: tree, Name: string(u)}
	over := false
	// First the term ends here: what is changed later is not of it.
	if err := l.call(ctx, func(run context.Context) {
		if over = l.unit(key).turn != turn; !over {
			l.unit(key).leaving = true
			l.publish(run)
		}
	}); err != nil || over {
		return false, err
	}
	if us := l.node.TreeUnits()[tree]; us != nil && us.tree.Opened.Load() {
		err = us.endTerm(ctx, u)
	}
	return held, errors.Join(err, l.call(context.WithoutCancel(ctx), func(run context.Context) {
		if l.unit(key).turn != turn { // somebody else has let it go
			return
		}
		l.unit(key).leaving = false
		if err == nil {
			held = l.yield(run, key, heir)
		} else {
			l.publish(run)
		}
	}))
}

// yield is run by the goroutine that owns the leases.
func (l *Leases) yield(ctx context.Context, key lease.Unit, heir signature.NodeID) bool {
	s, h := l.unit(key), l.holder(key)
	noted := s.saved
	s.saved, s.term = false, savedTerm{}
	s.turn++
	held := h.Phase() >= lease.Holding
	now := clock.SinceBoot()
	fx := h.Yield(now, heir)
	if g, left, ok := l.voter.Grant(now, key); ok && left > 0 && g.Kept && g.Holder == l.node.ID() {
		more := h.Decline(now, g.Epoch)
		fx.Asks = append(fx.Asks, more.Asks...)
	}
	fx.Save = fx.Save || noted
	l.perform(ctx, key, h, fx)
	return held || noted
}

// endTerm has the core count what is changed in a unit from now on to no term of this node, or
// to another that has begun meanwhile.
func (us *Units) endTerm(ctx context.Context, u unit.Name) error {
	us.PostAuthority(ctx, string(u))
	over := us.inTerm(u, false)
	return us.tree.Until(ctx, func() string {
		if us.LeaseHeld(u) {
			return ""
		}
		return over()
	})
}

// yieldTimeout is how long a unit that is let go is kept for another node to have it all.
const yieldTimeout = 30 * time.Second

// awaitAppliedElsewhere waits until the disk of another node shows all that k covers of a unit, and
// names that node: this one may be about to be switched off. Empty: there is none.
func (us *Units) awaitAppliedElsewhere(ctx context.Context, u unit.Name, k signature.VersionVector) (string, error) {
	peers, err := us.tree.OpenPeers(ctx)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan string, len(peers))
	for _, id := range peers {
		go func() {
			r, err := us.askUntil(ctx, id, message.Ask{Verb: message.Applied, Unit: string(u), Known: k}, yieldTimeout)
			if err != nil || !r.Yes {
				us.tree.Log.Debug("a unit that is let go has not landed", "unit", u.Quote(), "peer", us.tree.Node.PeerName(id), "err", err, "why", r.Text)
				answers <- ""
				return
			}
			answers <- us.tree.Node.PeerName(id)
		}()
	}
	for range peers {
		if name := <-answers; name != "" {
			return name, nil
		}
	}
	return "", nil
}
