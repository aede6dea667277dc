package handover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/google/renameio/v2"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/failover"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

// The stages of a handover that must survive a crash.
const (
	stageFrozen = "frozen" // frozen here, and no peer was told to start it
	stageHanded = "handed" // the peer was told to start it
)

// The phases in which a unit stays frozen until other nodes answer.
const (
	phaseAsk  = "ask again"
	phaseBack = "claim back"
)

// A handoverNote is on disk from before a unit is frozen until it is thawed or stopped.
type handoverNote struct {
	Unit  unit.Name `json:"unit"`
	Bytes []byte    `json:"unit_bytes"` // of Unit, which JSON alters unless it is UTF-8; the first release lacks them
	Peer  string    `json:"peer"`       // its node ID
	Stage string    `json:"stage"`
}

// Frozen lists the units that stay frozen here because other nodes do not answer.
func (ops *Operations) Frozen() (all []control.PathNote) {
	ops.mu.Lock()
	defer ops.mu.Unlock()
	for u, r := range ops.runs {
		if !r.Running || len(r.Phases) == 0 {
			continue
		}
		switch r.Phases[len(r.Phases)-1].Name {
		case phaseAsk:
			all = append(all, control.PathNote{Path: string(u), Reason: r.Peer + " does not say whether it has started it. " + ops.thawAdvice(u)})
		case phaseBack:
			all = append(all, control.PathNote{Path: string(u), Reason: r.Peer + " did not take it over, and its lease is not held here again yet. " + ops.thawAdvice(u)})
		}
	}
	return all
}

// thawAdvice tells an operator how to resume such a unit.
func (ops *Operations) thawAdvice(u unit.Name) string {
	by := "do what the hook thaw does (of LXC: lxc-unfreeze -n " + u.Quote() + ")"
	if ops.tree.Config().Lease { // once the lease is held, the unit is thawed
		by = fmt.Sprintf("clsync units claim %s --tree %s --alone --wait 1m", u.ShellWord(), ops.tree.Name)
	}
	return "If it runs nowhere else for certain: " + by
}

func (ops *Operations) notePath() string { return ops.tree.StatePath("handover.json") }

func encodeNote(u unit.Name, peer signature.NodeID, stage string) ([]byte, error) {
	return json.Marshal(handoverNote{u, []byte(u), peer.String(), stage})
}

func decodeNote(b []byte) (n handoverNote, peer signature.NodeID, err error) {
	if err := json.Unmarshal(b, &n); err != nil {
		return n, peer, err
	}
	if len(n.Bytes) > 0 {
		n.Unit = unit.Name(n.Bytes)
	}
	peer, err = signature.ParseNodeID(n.Peer)
	return n, peer, err
}

func (op *operation) writeNote(stage string) error {
	b, err := encodeNote(op.unit, op.peer, stage)
	if err != nil {
		return err
	}
	// renameio syncs the file but not its folder. A power cut may lose the note, but it also ends the
	// frozen workload.
	if err := renameio.WriteFile(op.ops.notePath(), b, 0o600); err != nil {
		return fmt.Errorf("note the handover: %w", err)
	}
	return nil
}

func (ops *Operations) dropNote() {
	if err := os.Remove(ops.notePath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		ops.tree.Log.Error("note of a handover cannot be removed; the next start will take the unit for frozen", "err", err)
	}
}

// isFrozenByOthers reports whether the unit is frozen already, and not by an earlier operation whose thaw has failed.
func (op *operation) isFrozenByOthers(ctx context.Context) bool {
	if _, err := os.Stat(op.ops.notePath()); err == nil {
		return false
	}
	runs, frozen, err := op.ops.hooks.AskRunning(ctx, op.unit)
	return err == nil && runs && frozen
}

// resumeHandover finishes an interrupted operation: it stops the frozen workload if the peer runs the
// unit, and otherwise takes the unit back, if it is still there.
func (ops *Operations) resumeHandover(ctx context.Context) {
	b, err := os.ReadFile(ops.notePath())
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var n handoverNote
	var peer signature.NodeID
	if err == nil {
		n, peer, err = decodeNote(b)
	}
	if err != nil {
		ops.tree.Log.Error("note of a handover cannot be read; a unit may stand frozen: let it go as the hook thaw does (of LXC: lxc-unfreeze -n UNIT) if it runs nowhere else, and remove the note", "path", ops.notePath(), "err", err)
		return
	}
	verb, to := "handover", ops.tree.Node.KnownName(peer)
	if peer.IsZero() {
		verb, to = "checkpoint", ""
	}
	op, err := ops.reserve(verb, n.Unit, to)
	if err != nil {
		ops.tree.Log.Error("what stood frozen cannot be resumed", "verb", verb, "unit", n.Unit.Quote(), "err", err)
		return
	}
	op.peer = peer
	defer ops.points.Maker(op.unit).Pause(ctx)()
	if runs, _, err := ops.hooks.AskRunning(ctx, op.unit); err == nil && !runs {
		op.end(op.abandon(ctx, n.Stage))
		return
	}
	if n.Stage == stageHanded {
		var notStarted error
		if notStarted, err = op.askWhetherStarted(ctx); err == nil && notStarted == nil {
			op.end(op.phase("stop", func() error { return op.stop(ctx) }))
			return
		}
	}
	if err == nil {
		err = op.takeBack(ctx, nil)
	}
	if err == nil {
		err = fmt.Errorf("clsync ended in the middle of it; %s has gone on on %s since", n.Unit.Quote(), ops.tree.Node.Name())
	}
	op.end(err)
}

// abandon ends an interrupted operation whose frozen workload is gone, as after a power cut. A lease that was
// claimed back for it would keep the other nodes from starting the unit.
func (op *operation) abandon(ctx context.Context, stage string) (err error) {
	op.ops.dropNote()
	if stage == stageHanded { // its last point is made
		err = op.ops.points.Maker(op.unit).Stopped(ctx)
	}
	return errors.Join(fmt.Errorf("clsync ended in the middle of it, and %s runs no longer on %s", op.unit.Quote(), op.ops.tree.Node.Name()), err)
}

// failure adds to an operation's error that the unit has resumed here or, if back is not nil, why not.
func (op *operation) failure(failed, back error) error {
	if back != nil {
		return errors.Join(failed, back)
	}
	return fmt.Errorf("%w. %s goes on on %s", failed, op.unit.Quote(), op.ops.tree.Node.Name())
}

// takeBack reclaims the lease after a failed handover and thaws the unit. If the unit has run
// elsewhere meanwhile, it stops the frozen workload instead. undone covers what the peer changed
// before it gave up.
func (op *operation) takeBack(ctx context.Context, undone signature.VersionVector) error {
	if op.ops.tree.Config().Lease {
		taken := false
		if err := op.phase(phaseBack, func() (err error) {
			taken, err = op.claimBack(ctx, undone)
			return err
		}); taken {
			return errors.Join(err, op.phase("stop", func() error { return op.stop(ctx) }))
		} else if err != nil { // shutdown: the next start goes on
			return fmt.Errorf("%w; %s STANDS FROZEN on %s until its lease is held there again", err, op.unit.Quote(), op.ops.tree.Node.Name())
		}
	}
	return op.phase("thaw", func() error { return op.thaw(ctx) })
}

// claimBack repeats the claim until it succeeds, or until the unit turns out to be taken by another
// node. Without a majority it keeps waiting: the unit may not resume here, and is not known to run
// elsewhere.
func (op *operation) claimBack(ctx context.Context, undone signature.VersionVector) (taken bool, err error) {
	for {
		r, err := op.ops.units.ClaimFrozen(ctx, op.unit, op.peer, undone)
		if err == nil || ctx.Err() != nil {
			return false, err
		}
		if errors.Is(err, failover.ErrOvertaken) {
			return true, err
		}
		for _, a := range r.Refused {
			if a.Why != lease.Held || a.Holder == op.ops.tree.Node.ID() {
				continue
			}
			if a.Holder != op.peer {
				return true, err
			}
			if runs, _ := op.ops.units.RunsOn(ctx, op.unit, op.peer); runs { // it may have started it after it was last asked
				return true, err
			}
		}
		op.ops.tree.Log.Warn("a unit that was not taken over stands frozen until its lease is held here again", "unit", op.unit.Quote(), "err", err)
		if !shell.Sleep(ctx, failover.RetryEvery) {
			return false, context.Cause(ctx)
		}
	}
}

// askWhetherStarted asks the peer whether it runs the unit, until it answers or its lease has expired
// and a majority returns it to us. notStarted is nil if the peer runs it. err is set if ctx ended
// first. The unit stays frozen meanwhile, since two running copies are worse than none.
func (op *operation) askWhetherStarted(ctx context.Context) (notStarted, err error) {
	ops := op.ops
	ops.tree.Log.Error("not known whether the peer has started the unit; it stays frozen here until the peer says", "unit", op.unit.Quote(), "peer", ops.tree.Node.KnownName(op.peer))
	err = op.phase(phaseAsk, func() error {
		for said := ""; ; {
			r, err := ops.tree.Ask(ctx, op.peer, message.Ask{Verb: message.Runs, Unit: string(op.unit), Timeout: time.Minute})
			if err == nil && (r.Yes || r.Text == failover.ErrNotRunning.Error()) {
				if !r.Yes {
					notStarted = failover.ErrNotRunning
				}
				return nil
			}
			if err == nil && r.Text != said {
				said = r.Text
				ops.tree.Log.Info("the peer cannot say yet whether it runs the unit", "unit", op.unit.Quote(), "why", said)
			}
			if err != nil && ops.tree.Config().Lease {
				_, err := ops.units.ClaimFrozen(ctx, op.unit, op.peer, nil)
				if err == nil || errors.Is(err, failover.ErrOvertaken) {
					notStarted = errors.New("it does not answer, and holds the lease no more")
					return nil
				}
				ops.tree.Log.Debug("what stands frozen is not claimed back yet", "unit", op.unit.Quote(), "err", err)
			}
			if !shell.Sleep(ctx, askAgain) {
				return fmt.Errorf("%s stands frozen here until clsync runs again: systemctl start clsync. Whether it runs on %s is not known", op.unit.Quote(), ops.tree.Node.KnownName(op.peer))
			}
		}
	})
	return notStarted, err
}
