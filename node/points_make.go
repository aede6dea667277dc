package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/clsync/clsync/node/point"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
)

// make makes one point:
//
//  1. While the unit runs, the peers fetch what has changed so far.
//  2. It is frozen, what has changed since is cloned or copied, and it is thawed.
//  3. That view of it is listed and announced. Nothing newer is, until the peers have landed it.
//
// Without room for the copies the unit stays frozen during step 3.
func (m *pointMaker) make(ctx context.Context) error {
	t, began := m.t, clock.SinceBoot()
	ctx, cancel := context.WithTimeoutCause(ctx, replica.PointsOverdue, fmt.Errorf("not done within %s", replica.PointsOverdue))
	defer cancel()
	peers, line, err := t.pointPeers(ctx, m.unit)
	if err != nil {
		return err
	}
	m.locked(func() { m.asked, m.line = peers, line })
	view := point.NewView(m.unit.Folder(), t.snapshots.draw())
	defer m.closeView(view)
	synced, k, err := m.prepare(ctx, view)
	if err != nil {
		return err
	}
	if peers, err = m.await(ctx, peers, message.PointStaged, k); err != nil {
		return err
	}
	var at time.Time
	err = m.whileFrozen(ctx, view, func(ctx context.Context) (err error) {
		at = clock.Now()
		if err = m.capture(ctx, view); errors.Is(err, ErrReserve) {
			if k, err = m.listFrozen(ctx, at); err == nil {
				_, err = m.await(ctx, peers, message.PointApplied, k)
			}
		}
		return err
	})
	if err == nil && m.view.Load() != nil {
		if k, err = m.listView(ctx, view, at); err == nil {
			_, err = m.await(ctx, peers, message.PointApplied, k)
		}
	}
	if err != nil {
		return err
	}
	m.locked(func() {
		m.clean, m.safe, m.failure = synced.Cleaned(), at, ""
		m.lead = min(clock.SinceBoot()-began, m.wanted()/2)
		t.log.Debug("point made", "unit", m.unit.Quote(), "bytes", view.Bytes, "frozen", m.still, "took", clock.SinceBoot()-began)
	})
	return m.noteFrozen(false) // and with it the new times
}

// readAhead syncs the running unit and reads again what may have been written through a shared map.
// What lies still from then on need not be read while the unit is frozen.
func (m *pointMaker) readAhead(ctx context.Context) (point.Sync, error) {
	t, name := m.t, string(m.unit)
	s := point.Sync{Began: point.Now()}
	if err := t.syncDisk(ctx); err != nil {
		return s, err
	}
	s.End = point.Now()
	m.locked(func() {
		s.Clean = m.clean
		m.synced = s
	})
	if t.cfg.Load().Lease {
		t.tellAuthority(ctx, name)
	}
	if _, err := t.submit(ctx, replica.Reread{Unit: name, Since: s.Clean}); err != nil {
		return s, err
	}
	return s, t.until(ctx, func() string {
		if split, _ := t.core.SplitWaits(name); split == "" && t.core.Rereading(name) {
			return "files are read again"
		}
		return ""
	})
}

// prepare brings the index near to the running unit, and tells the view what is in it. It returns
// what this node knew then.
func (m *pointMaker) prepare(ctx context.Context, view *point.View) (point.Sync, signature.VersionVector, error) {
	t := m.t
	s, err := m.readAhead(ctx)
	if err != nil {
		return s, nil, err
	}
	var split string
	var k signature.VersionVector
	err = t.call(ctx, func() {
		split, _ = t.core.SplitWaits(string(m.unit))
		for r := range t.records(view.Folder) {
			view.Know(r, s)
		}
		k = t.core.Known().Clone()
	})
	if err != nil {
		return s, nil, err
	}
	if split != "" {
		err = errors.New(split)
	}
	return s, k, err
}

// records yields what the index has of a folder and beneath it, in the tree's goroutine.
func (t *tree) records(folder signature.Path) func(func(signature.Record) bool) {
	return func(yield func(signature.Record) bool) {
		if r, ok := t.store.Get(folder); folder == "" || !ok || yield(r) {
			t.store.Ascend(folder, yield)
		}
	}
}

// whileFrozen runs f while the unit stands still, for freeze_max at most.
func (m *pointMaker) whileFrozen(ctx context.Context, view *point.View, f func(context.Context) error) error {
	// The hook freeze may sync, too. It has little left to do after this.
	if err := m.t.syncDisk(ctx); err != nil {
		return err
	}
	if err := m.noteFrozen(true); err != nil {
		return err
	}
	began, bound := clock.SinceBoot(), time.Duration(m.t.cfg.Load().FreezeMax)
	limited, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	err := m.t.mustHook(limited, hookFreeze, m.unit, "")
	if err == nil {
		err = f(limited)
	}
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		err = fmt.Errorf("a point of %d MiB does not fit into freeze_max, %s (%w). Put the tree on XFS or Btrfs, which clone files in no time, or raise freeze_max", view.Bytes>>20, bound, err)
	}
	stuck := m.runThaw(ctx)
	m.locked(func() {
		m.still = clock.SinceBoot() - began
		m.pace.Froze(began, m.still)
	})
	if stuck == nil {
		stuck = m.noteFrozen(false)
	}
	return errors.Join(err, stuck)
}

// thaw lets the unit go on if a point has left it frozen.
func (m *pointMaker) thaw(ctx context.Context) error {
	frozen := false
	if m.locked(func() { frozen = m.frozen }); !frozen {
		return nil
	}
	if err := m.runThaw(ctx); err != nil {
		return err
	}
	return m.noteFrozen(false)
}

func (m *pointMaker) runThaw(ctx context.Context) error {
	ctx = context.WithoutCancel(ctx)
	err := m.t.mustHook(ctx, hookThaw, m.unit, "")
	if err == nil {
		return nil
	}
	if runs, _, unknown := m.runs(ctx); unknown == nil && !runs {
		return nil // it has ended meanwhile
	}
	return fmt.Errorf("%w; it may STAND FROZEN, and the hook is tried again and again", err)
}

// capture completes the view of the frozen unit. From then on looks are answered from it.
func (m *pointMaker) capture(ctx context.Context, view *point.View) error {
	err := m.t.withDiskOnce(ctx, func(r *inspect.Root, d *disk.Tree) error {
		if err := view.Walk(ctx, r, m.t.ignored); err != nil {
			return err
		}
		if err := m.t.roomForCopy(r, view.Bytes); err != nil {
			return err
		}
		return view.Copy(ctx, r, d)
	})
	if err == nil {
		m.view.Store(view)
	}
	return err
}

// listRounds is how often the index is brought to a view. Once is enough, but for looks at the
// running unit that were under way.
const listRounds = 4

// listView makes the listing of the unit that of the view, and announces it as a point.
func (m *pointMaker) listView(ctx context.Context, view *point.View, at time.Time) (signature.VersionVector, error) {
	t := m.t
	t.post(ctx, replica.Quiesce{Folder: view.Folder, On: true})
	defer t.deliver(replica.Quiesce{Folder: view.Folder})
	for round := 0; ; round++ {
		var differ []signature.Path
		var unread error
		if err := t.until(ctx, func() string {
			part := t.core.Progress(view.Folder, nil)
			if i := slices.IndexFunc(part.Stuck, func(s replica.Stuck) bool { return s.Unreadable && s.Err != nil && s.Since.After(at) }); i >= 0 {
				unread = part.Stuck[i].Err
			} else if part.Uninspected > 0 && round > 0 {
				return fmt.Sprintf("%d looks", part.Uninspected)
			}
			differ = slices.DeleteFunc(view.Differs(t.records(view.Folder)), func(p signature.Path) bool {
				is, _ := t.core.StatusOf(at, p)
				return is == replica.Ignored
			})
			return ""
		}); err != nil {
			return nil, err
		}
		switch {
		case unread != nil:
			return nil, unread
		case len(differ) == 0 && round > 0:
			return m.announce(ctx, at)
		case round == listRounds:
			return nil, fmt.Errorf("no version can be made of %s here", differ[0].Quote())
		}
		if _, err := t.submit(ctx, replica.Hinted{Paths: differ}); err != nil {
			return nil, err
		}
	}
}

// listFrozen lists all of a unit that stands frozen since at, and announces that as a point if the
// unit has any. It returns what this node then knows.
func (m *pointMaker) listFrozen(ctx context.Context, at time.Time) (signature.VersionVector, error) {
	m.reread(ctx)
	if k, err := m.t.settle(ctx, m.unit, true); err != nil || !m.isActive() {
		return k, err
	}
	return m.announce(ctx, at)
}

func (m *pointMaker) announce(ctx context.Context, at time.Time) (signature.VersionVector, error) {
	ev := replica.PointMade{Unit: string(m.unit), Age: clock.Now().Sub(at)}
	m.locked(func() {
		m.interval = m.pace.Interval(m.wanted())
		ev.Interval = m.interval
	})
	return m.t.submit(ctx, ev)
}

// closeView has looks go to the live unit again, and removes the copies.
func (m *pointMaker) closeView(view *point.View) {
	m.view.Store(nil)
	flat, deep := view.Close()
	m.t.deliver(replica.Hinted{Paths: flat})
	m.t.deliver(replica.Hinted{Paths: deep, Deep: true})
	m.t.jobs.push(func(ctx context.Context) { m.t.release(ctx, view.Batch) })
}

// viewOf returns the view from which looks at p are answered now, if there is one.
func (t *tree) viewOf(p signature.Path) *point.View {
	u, ok := t.cfg.Load().Units.Of(p)
	if !ok {
		return nil
	}
	t.points.mu.Lock()
	defer t.points.mu.Unlock()
	if m := t.points.of[u]; m != nil {
		return m.view.Load()
	}
	return nil
}

// viewed says where a view has the copy of a wanted content.
func (t *tree) viewed(it message.Item) (disk.Source, bool) {
	if v := t.viewOf(it.Path); v != nil {
		return v.Source(it.Hash)
	}
	return disk.Source{}, false
}

// look looks at one path: in the view of its unit while there is one, else on the disk. A big
// file is left to lookLarge, with its size, unless large.
func (t *tree) look(ctx context.Context, r *inspect.Root, task replica.InspectTask, large bool) (s replica.InspectResult, left int64) {
	for {
		v := t.viewOf(task.Path)
		if v == nil {
			// If a view has come meanwhile, this may have seen the unit after its thaw.
			if s, left = t.lookLive(ctx, r, task, large); t.viewOf(task.Path) == nil {
				return s, left
			}
			continue
		}
		if size := v.Unread(task.Path); size >= bigLook && !large {
			return s, size
		}
		l := v.Look(task.Path, func(name string) (signature.Hash, error) { return t.hashStaged(ctx, r, v.Batch, name) })
		if v.Postpone(task.Path, false) { // what has asked for this look may be newer than the view
			return replica.InspectResult{Task: task, Found: l, Changed: t.hands.changed(r, l)}, 0
		}
	}
}

func (t *tree) hashStaged(ctx context.Context, r *inspect.Root, batch, name string) (signature.Hash, error) {
	d, err := t.openDisk(r)
	if err != nil {
		return signature.Hash{}, err
	}
	defer d.Close()
	staged := d.Staging()
	defer staged.Close()
	h, _, err := staged.Hash(ctx, batch, signature.Path(name))
	return h, err
}
