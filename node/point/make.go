package point

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/workload"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
)

// make makes one point:
//
//  1. While the unit runs, the peers fetch the changes so far.
//  2. The unit is frozen, the files changed since are cloned or copied, and it is thawed.
//  3. That view is recorded and announced. Newer changes wait until the peers have applied it.
//
// Without room for the copies the unit stays frozen during step 3. ordered says that an operator's command needs the point.
func (m *Maker) make(ctx context.Context, ordered bool) error {
	ps, began := m.ps, clock.SinceBoot()
	ctx, cancel := context.WithTimeoutCause(ctx, replica.PointsOverdue, fmt.Errorf("not done within %s", replica.PointsOverdue))
	defer cancel()
	peers, branch, err := ps.Peers(ctx, m.unit)
	if err != nil {
		return err
	}
	m.locked(func() { m.asked, m.branch = peers, branch })
	if !ps.tree.Scanned.Load() { // or all that changed while the daemon was down would be copied during the freeze
		if _, err := ps.units.RecordChanges(ctx, m.unit, false); err != nil {
			return err
		}
	}
	base, err := m.newBaseline(ctx)
	if err != nil {
		return err
	}
	defer m.closeBaseline(ctx, base)
	view := NewView(m.unit.Folder(), ps.root.ScratchBatch(ctx))
	view.base = base
	defer m.closeView(view)
	k, err := m.prepare(ctx, base)
	if err != nil {
		return err
	}
	slow := slowPeers{}
	defer m.leaveOut(slow)
	if peers, err = m.await(ctx, peers, message.PointStaged, k, slow); err != nil {
		return err
	}
	var at time.Time
	err = m.whileFrozen(ctx, view, ordered, func(ctx context.Context) (err error) {
		at = clock.Now()
		if err = m.capture(ctx, view); errors.Is(err, signature.ErrReserve) {
			if k, err = m.RecordFrozen(ctx, at); err == nil {
				_, err = m.await(ctx, peers, message.PointApplied, k, slow)
			}
		}
		return err
	})
	if err == nil && m.view.Load() != nil {
		if k, err = m.recordView(ctx, view, at); err == nil {
			_, err = m.await(ctx, peers, message.PointApplied, k, slow)
		}
	}
	if err != nil {
		return err
	}
	m.locked(func() {
		m.clean, m.safe, m.failure = base.sync.Cleaned(), at, ""
		m.lead = min(clock.SinceBoot()-began, m.WantedInterval()/2)
		ps.tree.Log.Debug("point made", "unit", m.unit.Quote(), "bytes", view.Bytes, "frozen", m.frozenFor, "took", clock.SinceBoot()-began)
	})
	if err := m.noteFrozen(false); err != nil { // this also stores the new times
		return err
	}
	if len(slow) > 0 && m.view.Load() != nil {
		m.awaitSlow(ctx, slow, k)
	}
	return nil
}

// whileFrozen freezes the unit, runs f for freeze_max at most, and thaws it.
//
// Somebody else may have frozen it, also while the peers were fetching. Then only an ordered point goes on, and does not thaw.
// If that person's thaw came just before our freeze, the unit would stay frozen, which must not happen unattended.
func (m *Maker) whileFrozen(ctx context.Context, view *View, ordered bool, f func(context.Context) error) error {
	// The hook freeze may sync, too. It has little left to do after this.
	if err := m.ps.root.Sync(ctx); err != nil {
		return err
	}
	_, wasFrozen, err := m.runs(ctx)
	switch {
	case err != nil:
	case !wasFrozen:
		err = m.noteFrozen(true)
	case !ordered:
		err = errFrozen
	}
	if err != nil {
		return err
	}
	began, bound := clock.SinceBoot(), time.Duration(m.ps.tree.Config().FreezeMax)
	limited, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	err = m.ps.hooks.Run(limited, workload.Freeze, m.unit, "")
	if err == nil {
		err = f(limited)
	}
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		err = fmt.Errorf("a point of %d MiB does not fit into freeze_max, %s (%w). Put the tree on XFS or Btrfs, which clone files in no time, or raise freeze_max", view.Bytes>>20, bound, err)
	}
	if wasFrozen {
		return err
	}
	stuck := m.runThaw(ctx)
	m.locked(func() {
		m.frozenFor = clock.SinceBoot() - began
		m.pace.Froze(began, m.frozenFor)
	})
	if stuck == nil {
		stuck = m.noteFrozen(false)
	}
	return errors.Join(err, stuck)
}

// thaw lets the unit go on if a point has left it frozen.
func (m *Maker) thaw(ctx context.Context) error {
	frozen := false
	if m.locked(func() { frozen = m.frozen }); !frozen {
		return nil
	}
	if err := m.runThaw(ctx); err != nil {
		return err
	}
	return m.noteFrozen(false)
}

func (m *Maker) runThaw(ctx context.Context) error {
	ctx = context.WithoutCancel(ctx)
	err := m.ps.hooks.Run(ctx, workload.Thaw, m.unit, "")
	if err == nil {
		return nil
	}
	if runs, _, unknown := m.runs(ctx); unknown == nil && !runs {
		return nil // it has ended meanwhile
	}
	return fmt.Errorf("%w; it may STAND FROZEN, and the hook is tried again and again", err)
}

// capture completes the view of the frozen unit. From then on inspections read the view.
func (m *Maker) capture(ctx context.Context, view *View) error {
	err := m.ps.root.UseOnce(ctx, func(r *inspect.Root, d *disk.Tree) error {
		if err := view.Walk(ctx, r, m.ps.tree.Ignored); err != nil {
			return err
		}
		if err := m.ps.root.RoomForCopy(r, view.Bytes); err != nil {
			return err
		}
		return view.Copy(ctx, r, d)
	})
	if err == nil {
		m.view.Store(view)
	}
	return err
}

// recordRounds bounds the rounds of recordView. One is enough, unless inspections of the live unit
// were still under way.
const recordRounds = 4

// recordView has paths inspected until the index equals the view, and announces that as a point.
func (m *Maker) recordView(ctx context.Context, view *View, at time.Time) (signature.VersionVector, error) {
	ps := m.ps
	ps.tree.Post(ctx, replica.Quiesce{Folder: view.Folder, On: true})
	defer ps.tree.Deliver(replica.Quiesce{Folder: view.Folder})
	ignored := func(p signature.Path) bool {
		is, _ := ps.tree.Core().StatusOf(at, p)
		return is == replica.Ignored
	}
	failedInView := func(s replica.Stuck) bool {
		return s.Unreadable && s.Err != nil && s.Since.After(at) && !s.Path.IsTooLong()
	}
	if err := view.findMissing(ctx, ignored); err != nil {
		return nil, err
	}
	for round := 0; ; round++ {
		var differ []signature.Path
		var unread error
		if err := ps.tree.Until(ctx, func() string {
			stuck := ps.tree.Core().StuckIn(string(m.unit))
			if i := slices.IndexFunc(stuck, failedInView); i >= 0 {
				unread = stuck[i].Err
			} else if part := ps.tree.Core().Inspecting(string(m.unit)); part.Uninspected > part.Unread && round > 0 {
				return fmt.Sprintf("%d inspections", part.Uninspected)
			}
			differ = slices.DeleteFunc(view.differs(), ignored)
			return ""
		}); err != nil {
			return nil, err
		}
		switch {
		case unread != nil:
			return nil, unread
		case len(differ) == 0 && round > 0:
			return m.announce(ctx, at)
		case round == recordRounds:
			return nil, fmt.Errorf("no version can be made of %s here", differ[0].Quote())
		}
		if _, err := ps.tree.Submit(ctx, replica.Hinted{Paths: differ}); err != nil {
			return nil, err
		}
	}
}

// RecordFrozen records all changes of a unit that has been frozen since at. If the unit has points, it
// announces one. It returns the known vector.
func (m *Maker) RecordFrozen(ctx context.Context, at time.Time) (signature.VersionVector, error) {
	if err := m.reread(ctx); err != nil {
		return nil, err
	}
	r, err := m.ps.units.RecordChanges(ctx, m.unit, true)
	if err = cmp.Or(err, r.Unread); err != nil || !m.Active() {
		return r.Known, err
	}
	return m.announce(ctx, at)
}

func (m *Maker) announce(ctx context.Context, at time.Time) (signature.VersionVector, error) {
	ev := replica.PointMade{Unit: string(m.unit), Age: clock.Now().Sub(at)}
	m.locked(func() {
		m.interval = m.pace.Interval(m.WantedInterval())
		ev.Interval = m.interval
	})
	return m.ps.tree.Submit(ctx, ev)
}

// closeView sends inspections to the live unit again, and removes the copies.
func (m *Maker) closeView(view *View) {
	m.view.Store(nil)
	flat, deep := view.Close()
	m.ps.tree.Deliver(replica.Hinted{Paths: flat})
	m.ps.tree.Deliver(replica.Hinted{Paths: deep, Deep: true})
	m.ps.tree.QueueJob(func(ctx context.Context) { m.ps.root.RemoveBatch(ctx, view.Batch) })
}
