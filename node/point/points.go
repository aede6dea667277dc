package point

import (
	"context"
	"sync"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/workload"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
)

// Units is what points need of failover.Units, which documents the methods.
type Units interface {
	LeaseHeld(unit.Name) bool
	PostAuthority(ctx context.Context, unit string) replica.Authority
	RecordChanges(ctx context.Context, u unit.Name, quiet bool) (Recorded, error)
	WhyBlocked(ctx context.Context, u unit.Name, maxAge time.Duration) string
	Releasing(unit.Name) bool
	Blocked() map[unit.Name]string
}

// Recorded says how far a unit's changes are in the index.
type Recorded struct {
	Known   signature.VersionVector // covers them
	Unread  error                   // names a path whose changes cannot be found, if there is one
	MayPass bool                    // that is the fault of the disk or the machine
}

// Points makes the points of one tree's units, and answers peers about theirs.
type Points struct {
	tree  *shell.Tree
	root  *root.Disk
	hooks *workload.Hooks
	units Units
	began time.Duration // since boot

	Staged  []disk.StagedFile // contents of the points that a restart interrupted; set by Resume
	saved   uint64            // Core.PointsChanged as of the last Save; owned by the loop
	encoder fileEncoder       // likewise

	mu     sync.Mutex
	makers map[unit.Name]*Maker
}

// New returns the Points of a tree.
func New(t *shell.Tree, dk *root.Disk, hooks *workload.Hooks, units Units) *Points {
	return &Points{tree: t, root: dk, hooks: hooks, units: units, began: clock.SinceBoot(), makers: map[unit.Name]*Maker{}}
}

const (
	runsEvery   = 2 * time.Second // how often the hook running is asked about a unit with points; see poll
	stopTimeout = time.Minute     // for the files of a stopped unit to stop changing
)

// Maker returns the maker of a unit, creating it if need be. Its note is read then, since a new index names no unit at the start.
func (ps *Points) Maker(u unit.Name) *Maker {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	m := ps.makers[u]
	if m == nil {
		m = &Maker{ps: ps, unit: u, clean: Now() - int64(clock.SinceBoot())}
		m.readNote()
		ps.makers[u] = m
	}
	return m
}

// whyOff says why the units of the tree have no points; empty: they have.
func (ps *Points) whyOff() string {
	switch c := ps.tree.Config(); {
	case c.Units.None() || c.PointInterval == 0:
		return "point_interval is 0"
	case c.ReceiveOnly:
		return "the tree is receive_only"
	case !ps.tree.HasHook(workload.Freeze) || !ps.tree.HasHook(workload.Thaw):
		return "the tree has no hooks freeze and thaw"
	case !c.Lease && !ps.tree.HasHook(workload.Running):
		return "the tree has neither leases nor the hook running"
	}
	return ""
}

// NoticeStarts checks whether the units in which changes were found have started to run. The core must
// know that before it records their first change.
func (ps *Points) NoticeStarts(ctx context.Context, seen []replica.InspectResult) {
	units := ps.tree.Config().Units
	if units.None() {
		return
	}
	changed := map[unit.Name]bool{}
	for _, s := range seen {
		l := s.Found
		differs := l.Err == nil && !l.Unchanged && l.Sig != s.Task.OnDisk && (l.Sig.Exists() || s.Task.OnDisk.Exists())
		if u, ok := units.Of(s.Task.Path); ok && (differs || s.Later > 0) {
			changed[u] = true
		}
	}
	if len(changed) == 0 || ps.whyOff() != "" {
		return
	}
	for u := range changed {
		m := ps.Maker(u)
		m.locked(func() { m.poll.changed = clock.SinceBoot() })
		m.noticeStart(ctx)
	}
}

// ViewOf returns the view that inspections of p must read now, or nil.
func (ps *Points) ViewOf(p signature.Path) *View {
	u, ok := ps.tree.Config().Units.Of(p)
	if !ok {
		return nil
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if m := ps.makers[u]; m != nil {
		return m.view.Load()
	}
	return nil
}

// SourceOf says where a view has the copy of a wanted content.
func (ps *Points) SourceOf(it message.Item) (disk.Source, bool) {
	if v := ps.ViewOf(it.Path); v != nil {
		return v.Source(it.Hash)
	}
	return disk.Source{}, false
}
