// Package root guards a tree's folder. It checks that the folder is the right one and answers (guard.go,
// reclaim.go), and that neither the disk nor the index was rolled back (watermark.go, continuity.go).
// It finds new device numbers (renumber.go). All work on the disk goes through it, and it accounts for free space.
package root

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// A Disk gives access to a tree's folder for as long as it is the right one.
type Disk struct {
	*guard
	tree   *shell.Tree
	commit func() error // commits the index; runs in the loop

	watermark  watermarkState
	numberedAt int // the epoch that Renumbering has looked at; the loop owns it
	spared     disk.SparedSize
	arriving   atomic.Int64             // bytes that were asked for and are not here yet
	keptSize   atomic.Pointer[keptSize] // as of the last reading of the conflict store
	scratch    atomic.Uint64            // the number of the latest scratch batch
	cleared    chan struct{}            // closed when ClearStaging has ended
}

// New returns the Disk of a tree. It is unusable until Check has accepted the root.
func New(t *shell.Tree, commit func() error) *Disk {
	c := t.Config()
	return &Disk{guard: newGuard(c.Path, inspect.RootConfig{SELinux: c.SELinux, Blocks: new(blocks.Cache)}), tree: t, commit: commit, cleared: make(chan struct{})}
}

// Blocks has the block sums of the contents that were last hashed on this disk.
func (dk *Disk) Blocks() *blocks.Cache { return dk.config.Blocks }

// Open opens the private folder of a root for one piece of work.
func (dk *Disk) Open(r *inspect.Root) (*disk.Tree, error) {
	c := dk.tree.Config()
	spare := c.BrakePercent < 100 // keep what peers delete, in case the brake is pulled
	cfg := disk.Config{Ignored: dk.tree.Ignored, Node: dk.tree.Node.Name(), Spare: spare, SparedSize: &dk.spared, RefuseSpecial: c.Special == config.SpecialRefuse}
	d, err := disk.Open(r, cfg)
	if errors.Is(err, inspect.ErrPrivate) && dk.Check() == nil { // Check has repaired the private folder
		return disk.Open(r, cfg)
	}
	return d, err
}

// WithPrivate is With, but also opens the private folder. err comes from that or from f.
func (dk *Disk) WithPrivate(ctx context.Context, f func(*inspect.Root, *disk.Tree) error) (ok bool, err error) {
	ok = dk.With(ctx, func(r *inspect.Root) {
		var d *disk.Tree
		if d, err = dk.Open(r); err == nil {
			defer d.Close()
			err = f(r, d)
		}
	})
	return ok, err
}

// Use is WithPrivate for callers to which the end of ctx is an error like any other.
func (dk *Disk) Use(ctx context.Context, f func(*inspect.Root, *disk.Tree) error) error {
	ok, err := dk.WithPrivate(ctx, f)
	if !ok {
		return context.Cause(ctx)
	}
	return err
}

// UseOnce is Use for work that cannot be repeated if the root was replaced meanwhile.
func (dk *Disk) UseOnce(ctx context.Context, f func(*inspect.Root, *disk.Tree) error) error {
	again := false
	return dk.Use(ctx, func(r *inspect.Root, d *disk.Tree) error {
		if again {
			return inspect.ErrRootChanged
		}
		again = true
		return f(r, d)
	})
}

// WhyStopped says why the tree's folder cannot be used, or nil.
func (dk *Disk) WhyStopped() error {
	if _, _, why := dk.State(); why != nil {
		return fmt.Errorf("tree %s is stopped on %s: %w", dk.tree.Name, dk.tree.Node.Name(), why)
	}
	return nil
}

// RefuseIfStopped keeps a command from waiting for a folder that may never come back.
func (dk *Disk) RefuseIfStopped() error {
	if err := dk.WhyStopped(); err != nil && !errors.Is(err, errUnchecked) {
		return fmt.Errorf("%w: %w; see: clsync status", control.ErrRefused, err)
	}
	return nil
}

// HasFolder reports whether a unit's folder is on this disk. A new one may not be in the index yet,
// because it was not inspected or because the holder of its lease is not known.
func (dk *Disk) HasFolder(ctx context.Context, u unit.Name) bool {
	return query(ctx, dk.guard, func(r *inspect.Root) bool {
		m, err := r.Stat(u.Folder())
		return err == nil && m.Mode&unix.S_IFMT == unix.S_IFDIR
	})
}

// UnitFolders lists the units whose folders can be seen on this disk.
func (dk *Disk) UnitFolders(ctx context.Context) []unit.Name {
	units := dk.tree.Config().Units
	if units.None() || units.Names(unit.Whole) {
		return nil
	}
	return query(ctx, dk.guard, func(r *inspect.Root) (names []unit.Name) {
		_ = r.Walk(ctx, "", func(e inspect.Entry) error { // the scan reports what cannot be read
			switch u := unit.Name(e.Path); {
			case e.Type != signature.Folder:
				return nil
			case dk.tree.Ignored(e.Path, true):
			case units.LeadsToUnits(e.Path):
				return nil
			case units.Names(u):
				names = append(names, u)
			}
			return fs.SkipDir
		})
		return names
	})
}

// Sync syncs the file system of the tree.
func (dk *Disk) Sync(ctx context.Context) (err error) {
	if !dk.With(ctx, func(r *inspect.Root) { err = SyncFS(r) }) {
		return context.Cause(ctx)
	}
	return err
}

// SyncFS syncs the file system of a root.
func SyncFS(r *inspect.Root) error {
	if err := unix.Syncfs(int(r.Handle().Fd())); err != nil {
		return fmt.Errorf("sync file system of %s: %w: %w", signature.Quote(r.Dir()), signature.ErrWriteback, err)
	}
	return nil
}

// LogLimits logs what the root's file system or this process cannot do, so that people do not have to
// find it out path by path.
func (dk *Disk) LogLimits(r *inspect.Root) {
	d, err := r.OpenPrivate()
	if err != nil {
		return // reported by the work that needs the folder
	}
	defer d.Close()
	limits, err := disk.Limits(d)
	if err != nil {
		dk.tree.Log.Debug("the file system was not tried", "err", err)
	}
	for _, l := range limits {
		dk.tree.Log.Warn("limited", "why", l)
	}
}

// FinishInterrupted completes what a crash has interrupted: swaps of units, and changes in read-only folders.
func (dk *Disk) FinishInterrupted(ctx context.Context) {
	if err := dk.insist(ctx, (*disk.Tree).RestoreModes); err != nil {
		dk.tree.Log.Error("a crash may have left a read-only folder writable for its owner", "err", err)
	}
	if err := dk.insist(ctx, (*disk.Tree).EndSwaps); err != nil {
		dk.tree.Log.Error("an exchange of a unit that a crash has cut short cannot be brought to its end", "err", err)
	}
}

// insistFor is how long a start waits for a disk or machine to recover. A fault that lasts must not stop the whole tree.
const insistFor = 5 * time.Second

// insist is WithPrivate for a step that is done only at the start. It repeats f after a passing fault, and returns nil if ctx ends.
func (dk *Disk) insist(ctx context.Context, f func(*disk.Tree) error) error {
	for pause := insistFor / 32; ; pause *= 2 {
		ok, err := dk.WithPrivate(ctx, func(_ *inspect.Root, d *disk.Tree) error { return f(d) })
		if ok && (!signature.IsTransient(err) || pause >= insistFor) {
			return err
		}
		if !ok || !shell.Sleep(ctx, pause) {
			return nil
		}
	}
}
