package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// Names of the programs about leases and majorities in a tree's folder of hooks.
const (
	hookLeaseLost  = "lease-lost"     // end it in order, before the lease ends
	hookQuorumLost = "on-quorum-lost" // this side has no majority of the voters any more
)

// stopLeast is what a program that stops a unit gets where its lease has ended already, and
// what the last of them gets in any case: better late than not at all.
const stopLeast = 2 * time.Second

// lose stops what runs in a unit whose lease cannot be renewed, before the lease ends:
// by the hook lease-lost in half of the time, and by the hook stop in the rest. It is run
// by the goroutine that owns the leases.
func (l *leases) lose(ctx context.Context, u lease.Unit, h *lease.Holder) {
	if l.unit(u).losing {
		return
	}
	l.unit(u).losing = true
	l.publish(ctx)
	epoch, _ := h.Note()
	left := h.Left(clock.SinceBoot())
	l.log.Error("lease cannot be renewed; what runs is being stopped", "tree", u.Tree, "unit", signature.Quote(u.Name), "epoch", epoch, "left", left)
	l.background.Go(func() error {
		err := l.stop(ctx, u, epoch, left)
		return l.gone(ctx, u, err)
	})
}

// gone ends what lose began: once nothing runs any more, and what ran has written is known
// for a change of its term.
func (l *leases) gone(ctx context.Context, u lease.Unit, err error) error {
	if err == nil {
		var t *tree
		if t, err = l.treeOf(ctx, u.Tree); err == nil {
			var turn uint64 // it is not claimed here while it is being lost
			if turn, err = l.turn(ctx, u); err == nil {
				err = l.letGo(ctx, t, unit.Name(u.Name), turn)
			}
			if err != nil {
				err = fmt.Errorf("what was changed in it is not known: %w", err)
			}
		}
	}
	if ctx.Err() != nil {
		return nil // the note stands: the next start goes on
	}
	if err != nil {
		l.log.Error("lease is lost, and what runs may STILL RUN HERE: end it by hand, then: clsync units yield", "tree", u.Tree, "unit", signature.Quote(u.Name), "err", err)
	} else {
		l.log.Warn("lease is lost; nothing runs here any more", "tree", u.Tree, "unit", signature.Quote(u.Name))
	}
	return ended(ctx, l.call(ctx, func(run context.Context) { l.unit(u).losing = false; l.publish(run) }))
}

// stop ends what runs in a unit.
func (l *leases) stop(ctx context.Context, u lease.Unit, epoch uint64, left time.Duration) error {
	t, err := l.treeOf(ctx, u.Tree)
	if err != nil {
		return err
	}
	name := unit.Name(u.Name)
	f := t.factsOf(name, "")
	f.Epoch, f.Seconds = epoch, left.Seconds()
	var errs error
	end := clock.SinceBoot() + left
	defer t.noteMove(name, "stopped: its lease could not be renewed")
	thawing, cancel := context.WithTimeout(ctx, left/10) // what is frozen cannot shut down in order
	defer t.pointMaker(name).pause(thawing)()
	cancel()
	if t.hooked(hookLeaseLost) {
		half := left / 2
		if half <= 0 {
			half = stopLeast
		}
		orderly, cancel := context.WithTimeoutCause(ctx, half, fmt.Errorf("half of what was left of the lease, %s, has passed", half))
		err := t.within(orderly, hookLeaseLost, f, half)
		if err == nil {
			var runs bool
			if runs, err = t.runs(orderly, name); err == nil && !runs {
				cancel()
				return nil
			}
		}
		cancel()
		errs = errors.Join(errs, err)
	}
	if !t.hooked(hookStop) {
		if errs == nil && t.hooked(hookLeaseLost) {
			return nil
		}
		return errors.Join(errs, fmt.Errorf("there is no hook %q for tree %s", hookStop, u.Tree))
	}
	f.Seconds = max(0, end-clock.SinceBoot()).Seconds()
	if err := t.within(ctx, hookStop, f, max(end-clock.SinceBoot(), stopLeast)); err != nil {
		return errors.Join(errs, err)
	}
	if err := t.awaitExit(ctx, name); err != nil {
		return errors.Join(errs, err)
	}
	return nil
}

// treeOf waits for a tree of this node to run.
func (l *leases) treeOf(ctx context.Context, name string) (*tree, error) {
	for deadline := clock.SinceBoot() + 10*time.Second; ; {
		if t := l.node.tree(name); t != nil {
			return t, nil
		}
		if clock.SinceBoot() > deadline {
			return nil, fmt.Errorf("tree %s does not run", name)
		}
		if !wait(ctx, 50*time.Millisecond) {
			return nil, context.Cause(ctx)
		}
	}
}

// resume claims again what was held here when the last run of the daemon ended: what
// runs in it may have gone on.
func (l *leases) resume(ctx context.Context) {
	for u, s := range l.units {
		if note, expiry, turn := s.term, s.oldExpiry, s.turn; s.saved {
			l.background.Go(func() error { return l.claimAgain(ctx, u, note, expiry, turn) })
		}
	}
}

// claimAgain does that. turn is from the start: who has let the unit go since, or claimed it then,
// answers for what runs there.
func (l *leases) claimAgain(ctx context.Context, u lease.Unit, note heldNote, expiry time.Duration, turn uint64) error {
	t, err := l.treeOf(ctx, u.Tree)
	if err != nil {
		if ctx.Err() != nil {
			return nil
		}
		l.log.Error("a lease was held here, and its tree does not run", "tree", u.Tree, "unit", signature.Quote(u.Name), "err", err)
		return nil
	}
	name := unit.Name(u.Name)
	gone := !t.cfg.Load().Lease
	if !gone && t.hooked(hookRunning) {
		runs, err := t.runs(ctx, name)
		gone = err == nil && !runs
	}
	if gone {
		t.log.Info("lease was held here, and nothing runs, or the tree has no leases any more: let go", "unit", name.Quote())
		return ended(ctx, l.letGo(ctx, t, name, turn))
	}
	back, why := l.hadAgain(ctx, u, note, expiry)
	if back || ctx.Err() != nil {
		return nil
	}
	over := false
	if err := l.call(ctx, func(run context.Context) {
		if over = l.unit(u).turn != turn; !over {
			l.unit(u).losing = true
			l.publish(run)
		}
	}); err != nil || over {
		return ended(ctx, err)
	}
	t.log.Error("lease was held here and cannot be had again; what runs is being stopped", "unit", name.Quote(), "err", why)
	left := expiry - clock.SinceBoot()
	return l.gone(ctx, u, l.stop(ctx, u, note.epoch, max(0, left)))
}

// hadAgain claims a unit that was held here when the last run of the daemon ended, until what
// runs in it must be stopped: as if that run had gone on. One that another node has held
// since is not claimed.
func (l *leases) hadAgain(ctx context.Context, u lease.Unit, note heldNote, end time.Duration) (back bool, err error) {
	if end < clock.SinceBoot() { // it is late already, and perhaps nobody wants the unit
		end = clock.SinceBoot() + 2*lease.StopTime(l.ttl)
	}
	end -= lease.StopTime(l.ttl)
	// Asked before the others are connected, a question would take all the time there is.
	for have := 0; have < lease.Majority(len(l.members)) && !note.alone; have, _ = l.present() {
		if clock.SinceBoot() >= end {
			return false, errors.New("no majority of the voters is connected")
		}
		if !wait(ctx, learnEvery/10) {
			return false, context.Cause(ctx)
		}
	}
	for {
		noted := true
		r, err := l.ask(ctx, u, func(h *lease.Holder) (fx lease.Effects, begun bool) {
			if noted = l.unit(u).saved; noted {
				fx = h.Resume(clock.SinceBoot(), note.alone, note.epoch)
			}
			return fx, noted
		})
		switch {
		case err != nil:
			return false, err
		case r.OK || !noted: // or somebody has let it go
			return true, nil
		case r.Passed:
			return false, errors.New("another node has held it since")
		case clock.SinceBoot() >= end:
			return false, l.refused(l.node.tree(u.Tree), unit.Name(u.Name), r)
		}
		if !wait(ctx, learnEvery) {
			return false, context.Cause(ctx)
		}
	}
}

// ended drops an error that is nothing but the end of the run.
func ended(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// seeQuorum looks whether this side has a majority, and acts once it had none for a term.
func (l *leases) seeQuorum(ctx context.Context) {
	have, here := l.present()
	l.mu.Lock()
	was := l.isolated
	if have < lease.Majority(len(l.members)) {
		l.missed = clock.Now()
	}
	switch {
	case have >= lease.Majority(len(l.members)):
		l.without, l.isolated = time.Time{}, false
	case l.without.IsZero():
		l.without = clock.Now()
	case clock.Now().Sub(l.without) >= l.ttl:
		l.isolated = true
	}
	now := l.isolated
	l.mu.Unlock()
	switch {
	case now == was:
	case !now:
		l.log.Info("this side has a majority of the voters again", "voters", here)
	default:
		l.log.Error("this side has no majority of the voters", "have", here, "voters", l.members)
		for _, t := range l.node.running() {
			l.background.Go(func() error { t.quorumLost(ctx, l.members, here); return nil })
		}
	}
}

// present returns the voters that this side has.
func (l *leases) present() (n int, names []string) {
	for _, m := range l.members {
		_, connected := l.node.connectedAs(m)
		if connected || m == l.node.name {
			names = append(names, m)
		}
	}
	return len(names), names
}

// quorumLost does what the tree's policy is where this side has lost its majority.
func (t *tree) quorumLost(ctx context.Context, voters, here []string) {
	if t.hooked(hookQuorumLost) {
		f := t.factsOf("", "")
		f.Voters, f.Present = voters, here
		if err := t.within(ctx, hookQuorumLost, f, time.Duration(t.cfg.Load().HookTimeout)); err != nil {
			t.log.Error("hook failed", "hook", hookQuorumLost, "err", err)
		}
	}
	if t.cfg.Load().Minority != config.MinorityStop {
		return
	}
	var names []unit.Name
	if err := t.call(ctx, func() { names = t.unitNames() }); err != nil {
		t.log.Error("no majority, and the units are not known", "err", err)
		return
	}
	for _, u := range names {
		runs, err := t.runs(ctx, u)
		if err == nil && !runs {
			continue
		}
		t.log.Warn(`no majority, minority = "stop-hook": stopping`, "unit", u.Quote())
		if err := t.mustHook(ctx, hookStop, u, ""); err != nil {
			t.log.Error("it may STILL RUN HERE: end it by hand", "unit", u.Quote(), "err", err)
		}
	}
}

// quorum says which voters are there.
func (l *leases) quorum() *control.Quorum {
	if len(l.members) == 0 {
		return nil
	}
	have, here := l.present()
	q := &control.Quorum{Voters: l.members, Present: here, Need: lease.Majority(len(l.members)), Votes: l.votes(l.node.name), Observer: l.node.config().Observer}
	q.Majority = have >= q.Need
	l.mu.Lock()
	defer l.mu.Unlock()
	q.Twice = slices.Clone(l.twice)
	if !l.without.IsZero() {
		since := l.without
		q.Since = &since
	}
	if l.unwritten != nil {
		q.Problem = l.unwritten.Error()
	} else {
		q.Problem = l.mute
	}
	return q
}
