package failover

import (
	"context"
	"errors"
	"fmt"
	"slices"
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
		if err := us.Leases.refuseIfStarting(ctx, key, turn); err != nil { // first, or the start could end between the two
			return y, err
		}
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
		var abandonErr error
		recording, done := whenStopped(ctx, us.root.WhyStopped, 2*us.Leases.ttl, func() { abandonErr = us.Leases.abandon(ctx, key, turn) })
		last, err := us.Points.Maker(u).RecordLast(recording)
		if done(); errors.Is(context.Cause(recording), errStopped) {
			us.NoteMove(u, "stopped and let go without its last changes: its disk is gone")
			return y, abandonErr
		}
		rival := false // a rival applies nothing while it holds the unit too
		if err == nil {
			rival, err = us.Leases.contested(ctx, key)
		}
		if err == nil && !rival {
			y.AppliedOn, err = us.awaitAppliedElsewhere(ctx, u, last.Known)
		}
		if last.Unread != nil {
			y.AppliedOn = ""
		}
		if err != nil {
			return y, err
		}
	}
	if y.Held, err = us.Leases.release(ctx, us.tree.Name, u, signature.NodeID{}, turn); err == nil && y.Held {
		us.NoteMove(u, "stopped and let go")
		us.tree.Log.Info("lease is let go", "unit", signature.Quote(string(u)), "landed", y.AppliedOn)
	} else if err == nil && us.Leases.authority(key).Held {
		err = fmt.Errorf("%w: %s was claimed here again meanwhile, and stays held", control.ErrRefused, u.Quote())
	}
	return y, err
}

// recordAndRelease records the last changes of a stopped unit as part of its term, then calls release.
func (l *Leases) recordAndRelease(ctx context.Context, us *Units, u unit.Name, turn uint64) error {
	if _, err := us.Points.Maker(u).RecordLast(ctx); err != nil {
		return err
	}
	_, err := l.release(ctx, us.tree.Name, u, signature.NodeID{}, turn)
	return err
}

// ReleaseTo releases the lease of a unit whose changes are all recorded: to heir or, if that is zero,
// to anybody.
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

// DeclineTo passes on to heir a unit that the voters may have reserved for this node. If a local service has
// claimed it meanwhile, that keeps it, and held is true.
func (us *Units) DeclineTo(ctx context.Context, u unit.Name, heir signature.NodeID) (held bool, err error) {
	if !us.tree.Config().Lease {
		return false, nil
	}
	turn, err := us.Leases.turn(ctx, us.leaseKey(u))
	if err == nil && !us.LeaseHeld(u) {
		_, err = us.Leases.release(ctx, us.tree.Name, u, heir, turn)
	}
	return us.LeaseHeld(u), err
}

// release ends this node's term of a unit, returns the lease, and reports whether it was held. All
// changes of the term must be recorded already. The voters reserve the unit for heir, if there is one.
//
// turn must be read before checking that the workload has stopped. If the unit was claimed here since,
// the turn differs and that claimant keeps the lease.
func (l *Leases) release(ctx context.Context, tree string, u unit.Name, heir signature.NodeID, turn uint64) (held bool, err error) {
	if len(l.voters) == 0 {
		return false, nil
	}
	key := lease.Unit{Tree: tree, Name: string(u)}
	over := false
	// End the term first, so that later changes are not part of it.
	if err := l.call(ctx, func(run context.Context) {
		if over = l.unit(key).turn != turn; !over {
			l.unit(key).leaving = true
			l.publish(run, key)
		}
	}); err != nil || over {
		return false, err
	}
	if us := l.node.TreeUnits()[tree]; us != nil && us.tree.Opened.Load() {
		err = us.endTerm(ctx, u)
	}
	return held, errors.Join(err, l.call(context.WithoutCancel(ctx), func(run context.Context) {
		if l.unit(key).turn != turn { // another caller has released it
			return
		}
		l.unit(key).leaving = false
		if err == nil {
			held = l.yield(run, key, heir)
		} else {
			l.publish(run, key)
		}
	}))
}

// yield drops a unit's saved term and returns its lease, or its reservation, to the voters. It runs in
// the lease goroutine.
func (l *Leases) yield(ctx context.Context, key lease.Unit, heir signature.NodeID) bool {
	s, h := l.unit(key), l.holder(key)
	noted, epoch := s.saved, s.term.epoch
	s.saved, s.term, s.oldExpiry, s.ended = false, savedTerm{}, 0, false
	s.turn++
	held := h.Phase() >= lease.Holding
	now := clock.SinceBoot()
	fx := h.Yield(now, heir)
	epochs := []uint64{epoch}
	switch g, left, ok := l.voter.Grant(now, key); {
	case !ok || left == 0 || g.Holder != l.node.ID():
	case g.Kept:
		fx.Asks = append(fx.Asks, h.Decline(now, g.Epoch, signature.NodeID{}).Asks...)
	case g.Epoch != epoch: // the daemon died after the vote on a new epoch, and before it had noted that
		epochs = append(epochs, g.Epoch)
	}
	if noted && !held { // the lease has run out, or the daemon has restarted and has not claimed the unit again yet
		// Without an heir the other voters keep their grant, so that the unit may start here again. Our own is needed
		// at once if another node holds the unit by now.
		for _, e := range epochs {
			fx.Asks = append(fx.Asks, slices.DeleteFunc(h.Decline(now, e, heir).Asks, func(o lease.Out) bool {
				return heir.IsZero() && o.To != l.node.Name()
			})...)
		}
	}
	fx.Save = fx.Save || noted
	l.perform(ctx, key, h, fx)
	return held || noted
}

// endTerm waits until the core has ended this node's term of a unit, or a new term has begun.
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

// yieldTimeout is how long a yield waits for a peer to apply the unit's last changes.
const yieldTimeout = 30 * time.Second

// awaitAppliedElsewhere waits until one peer has applied all that k covers of a unit, since this node
// may be about to shut down. It returns that peer's name, or "" if none did.
func (us *Units) awaitAppliedElsewhere(ctx context.Context, u unit.Name, k signature.VersionVector) (string, error) {
	var unrecorded bool // then k lacks them, as after a lost index
	if err := us.tree.Call(ctx, func() { unrecorded = len(us.tree.Core().Joining()) > 0 || us.tree.Core().AwaitsSwap(string(u)) }); err != nil || unrecorded {
		return "", err
	}
	peers, err := us.tree.ConnectedPeers(ctx)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, yieldTimeout)
	defer cancel()
	answers := make(chan string, len(peers))
	for _, id := range peers {
		go func() {
			r, err := us.askUntil(ctx, id, message.Ask{Verb: message.Applied, Unit: string(u), Known: k}, yieldTimeout)
			if isHeldThere(r) { // its holder applies nothing, and the others follow that node
				cancel()
			}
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
