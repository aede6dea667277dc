package failover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/hook"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/workload"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

var ErrRunsHere = errors.New("runs already")

// ErrNotRunning answers message.Runs if the workload does not run here. Peers compare its text, so it
// must not change. Any other text means "unknown".
var ErrNotRunning = errors.New("stands still")

// NoteStart is called in the loop when a peer asks for a unit's start, and done when that has been answered. The peer
// may lose that answer and ask whether the unit runs. Until done neither yes nor no would be true for long.
func (us *Units) NoteStart(u unit.Name) (done func()) {
	count := func(by int) {
		us.startingMu.Lock()
		defer us.startingMu.Unlock()
		if us.starting[u] += by; us.starting[u] == 0 {
			delete(us.starting, u)
		}
	}
	count(1)
	return func() { count(-1) }
}

// AnswerRuns answers message.Runs: nil if the unit runs here.
func (us *Units) AnswerRuns(ctx context.Context, u unit.Name) error {
	us.startingMu.Lock()
	starting := us.starting[u] > 0
	us.startingMu.Unlock()
	if starting {
		return fmt.Errorf("%s is being started on %s", u.Quote(), us.tree.Node.Name())
	}
	runs, err := us.Hooks.IsRunning(ctx, u)
	if err == nil && !runs {
		return ErrNotRunning
	}
	return err
}

func (us *Units) errDrained() error {
	return fmt.Errorf("%s is drained and takes no unit; there: clsync drain --undo", us.tree.Node.Name())
}

// ReadyToTake returns nil if this node could take a unit over from a peer now.
func (us *Units) ReadyToTake(ctx context.Context, u unit.Name, from signature.NodeID) error {
	if err := us.CheckAfterSplit(ctx, u, func() error { return us.MayTake(ctx, u) }); err != nil {
		return err
	}
	return us.Leases.mayInherit(ctx, us, u, from)
}

// errSplit is MayTake's refusal of a unit that is split or held.
var errSplit = errors.New("nothing is applied")

// CheckAfterSplit waits like AwaitSplitEnd, and then runs a check that calls MayTake. A node that returns may bring
// a split during the check, so that is done twice at most.
func (us *Units) CheckAfterSplit(ctx context.Context, u unit.Name, check func() error) (err error) {
	wait, cancel := context.WithTimeout(ctx, splitTimeout)
	defer cancel()
	for range 2 {
		if err = us.AwaitSplitEnd(wait, u); err != nil && (wait.Err() == nil || ctx.Err() != nil) {
			return err
		}
		if err = check(); !errors.Is(err, errSplit) {
			break
		}
	}
	return err
}

// MayTake returns nil if this node could start a unit, and ErrRunsHere if it runs here already.
func (us *Units) MayTake(ctx context.Context, u unit.Name) error {
	if us.tree.Node.Drained() {
		return us.errDrained()
	}
	if err := us.root.WhyStopped(); err != nil {
		return err
	}
	for _, h := range []string{workload.Start, workload.Running} {
		if !us.tree.HasHook(h) {
			return fmt.Errorf("%s has no hook %q for tree %s: put one into the folder that hooks = in its configuration names", us.tree.Node.Name(), h, us.tree.Name)
		}
		if err := hook.Check(filepath.Join(us.tree.Config().Hooks, h)); err != nil {
			return err
		}
	}
	switch runs, err := us.Hooks.IsRunning(ctx, u); {
	case err != nil:
		return err
	case runs:
		return fmt.Errorf("%s %w on %s", u.Quote(), ErrRunsHere, us.tree.Node.Name())
	}
	var held string
	if err := us.tree.Call(ctx, func() { held = us.tree.Core().SplitBlocks(string(u)) }); err != nil {
		return err
	}
	if held != "" {
		return fmt.Errorf("%w into %s on %s: %s", errSplit, u.Quote(), us.tree.Node.Name(), held)
	}
	if us.tree.Config().ReceiveOnly {
		return fmt.Errorf("tree %s is receive_only on %s: what would run there could send no change", us.tree.Name, us.tree.Node.Name())
	}
	return nil
}

// TakeOver starts a unit that a peer hands over. On failure it also returns the encoded version
// vector of the changes made here, which the peer discards.
func (us *Units) TakeOver(ctx context.Context, u unit.Name, from signature.NodeID) ([]byte, error) {
	us.tree.Log.Info("taking over", "unit", u.Quote(), "peer", us.tree.Node.PeerName(from))
	err := us.StartUnit(ctx, u, from)
	if err == nil {
		us.NoteMove(u, "taken over from %s, by a handover", us.tree.Node.KnownName(from))
	}
	if err == nil || us.LeaseHeld(u) {
		return nil, err // started, or held for another local claimant
	}
	k, kerr := us.madeHere(ctx)
	return message.EncodeKnown(k), errors.Join(err, kerr)
}

// madeHere returns the known vector of this node's own actors.
func (us *Units) madeHere(ctx context.Context) (signature.VersionVector, error) {
	var k signature.VersionVector
	if err := us.tree.Call(context.WithoutCancel(ctx), func() { k = us.tree.Core().Known().Clone() }); err != nil {
		return nil, fmt.Errorf("what was made of it here is not known: %w", err)
	}
	maps.DeleteFunc(k, func(a signature.Actor, _ uint64) bool { return a.Node != us.tree.Node.ID() })
	return k, nil
}

// StartUnit inherits a unit's lease, runs the hook start, and checks that the workload runs. On a
// failure it stops the workload and releases the lease.
func (us *Units) StartUnit(ctx context.Context, u unit.Name, from signature.NodeID) error {
	leased, key := us.tree.Config().Lease, us.leaseKey(u)
	turn, err := us.Leases.turn(ctx, key)
	if err != nil {
		return err
	}
	if err := us.MayTake(ctx, u); err != nil {
		if leased && errors.Is(err, ErrRunsHere) {
			// A local service that waited for the unit may have claimed and started it, which counts as a success.
			// It claims before it starts, so checking the lease second cannot miss that.
			held, herr := us.Leases.Holds(ctx, us.tree.Name, u)
			if held {
				return nil
			}
			err = errors.Join(err, herr)
		}
		if leased { // the voters have reserved it for this node
			_, rerr := us.Leases.release(ctx, us.tree.Name, u, signature.NodeID{}, turn)
			err = errors.Join(err, rerr)
		}
		return err
	}
	if leased {
		if err := us.Leases.Inherit(ctx, us, u, from); err != nil {
			return err
		}
		if turn, err = us.Leases.beginStart(ctx, key); err != nil {
			return err
		}
		defer us.Leases.endStart(ctx, key, turn)
	}
	// Nothing may be applied from here on, whatever an earlier answer said.
	us.setBlock(u, block{at: clock.Now(), why: "being started here"})
	err = us.Hooks.Run(ctx, workload.Start, u, "")
	if err == nil {
		var runs bool
		if runs, err = us.Hooks.IsRunning(ctx, u); err == nil && !runs {
			err = fmt.Errorf("hook %s of %s on %s: it returned, and nothing runs", workload.Start, u.Quote(), us.tree.Node.Name())
		}
	}
	if err == nil {
		return nil
	}
	if us.tree.HasHook(workload.Stop) {
		err = errors.Join(err, us.Hooks.StopUnit(ctx, u))
	}
	if leased {
		if runs, rerr := us.Hooks.IsRunning(ctx, u); rerr == nil && !runs { // else the lease stays held
			rerr = us.Leases.recordAndRelease(ctx, us, u, turn)
			err = errors.Join(err, rerr)
		}
	}
	return err
}

// beginStart begins a turn of a held unit for the hook start. The hook running says no until that has returned, so a yield
// would leave the workload without its lease. A service that the hook starts claims a turn of its own, and may yield that.
func (l *Leases) beginStart(ctx context.Context, u lease.Unit) (turn uint64, err error) {
	err = l.call(ctx, func(context.Context) {
		if s := l.unit(u); s.saved && !s.leaving {
			s.turn++
			s.startTurn, turn = s.turn, s.turn
		}
	})
	if err == nil && turn == 0 {
		err = fmt.Errorf("%s was let go on %s before it could be started", signature.Quote(u.Name), l.node.Name())
	}
	return turn, err
}

func (l *Leases) endStart(ctx context.Context, u lease.Unit, turn uint64) {
	_ = l.call(context.WithoutCancel(ctx), func(context.Context) { // fails only as the daemon ends
		if s := l.unit(u); s.startTurn == turn {
			s.startTurn = 0
		}
	})
}

// refuseIfStarting fails if turn is one from beginStart, and that start is not over.
func (l *Leases) refuseIfStarting(ctx context.Context, u lease.Unit, turn uint64) error {
	if turn == 0 {
		return nil
	}
	starting := false
	err := l.call(ctx, func(context.Context) { starting = l.unit(u).startTurn == turn })
	if err == nil && starting {
		err = fmt.Errorf("%w: %s is being started here: wait until it runs, then end it or hand it over", control.ErrRefused, signature.Quote(u.Name))
	}
	return err
}

// EndUnit stops a unit's workload, records all its changes, and returns the known vector.
func (us *Units) EndUnit(ctx context.Context, u unit.Name) (signature.VersionVector, error) {
	m := us.Points.Maker(u)
	defer m.Pause(ctx)()
	runs, err := us.Hooks.IsRunning(ctx, u)
	if err == nil && (runs || !us.tree.HasHook(workload.Running)) {
		if !us.tree.HasHook(workload.Stop) {
			return nil, workload.MissingHook(workload.Stop, us.tree.Name)
		}
		err = us.Hooks.StopUnit(ctx, u)
	}
	if err != nil {
		return nil, err
	}
	r, err := m.RecordLast(ctx)
	return r.Known, err
}
