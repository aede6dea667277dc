package point

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// A Sync is one sync of a unit's file system. Times are nanoseconds since 1970.
//
// A write through a shared mapping updates a file's times only if the page was clean. So a hash is
// valid only if the file was unchanged between a sync, which cleans all pages, and the inspection.
type Sync struct {
	Clean      int64 // the hashes of files last changed before this are valid
	Began, End int64
}

// Now is the time by the clock that gives files their ctimes.
func Now() int64 { return time.Now().UnixNano() }

// Trusts reports whether a file whose stat is still m has the content that was hashed with m.
func (s Sync) Trusts(m signature.Stat) bool {
	return m.Settled() && (m.CTime < s.Clean || m.CTime+int64(m.Tick()) < s.Began && m.Inspected > s.End)
}

// Cleaned returns Clean for the next sync, once a view was recorded after this one. It allows for the
// coarsest tick of a ctime.
func (s Sync) Cleaned() int64 { return s.Began - int64(signature.Stat{}.Tick()) }

// A View is the state of a unit during a freeze. Inspections read it while the unit runs again, so the
// freeze lasts only while the changed files are cloned or copied. Hashing and sending come later.
//
// Walk and Copy build it, in this order and in one goroutine. From then on it is safe for
// concurrent use.
type View struct {
	Folder signature.Path
	Batch  string // of staging, for the copies
	Bytes  int64  // that Copy has to copy

	base    *baseline                 // nil: the view has copies of all files, and is only for Items
	entries map[signature.Path]*entry // what base lacks
	changed []inspect.Entry
	mounts  []signature.Path
	missing []signature.Path // of base; owned by the loop
	names   int

	mu     sync.Mutex
	copies map[signature.Hash]string
	hints  map[signature.Path]bool
}

type entry struct {
	sig    signature.Signature // guarded by mu
	stat   signature.Stat
	copy   string
	walked bool
}

// NewView begins the view of a unit's folder.
func NewView(folder signature.Path, batch string) *View {
	return &View{Folder: folder, Batch: batch, entries: map[signature.Path]*entry{}, copies: map[signature.Hash]string{}, hints: map[signature.Path]bool{}}
}

// Walk finds what differs in the frozen unit from what is known.
func (v *View) Walk(ctx context.Context, root *inspect.Root, ignored func(signature.Path, bool) bool) error {
	v.changed, v.mounts, v.Bytes = nil, nil, 0
	err := root.WalkParallel(ctx, v.Folder, func(e inspect.Entry) error {
		folder := e.Type == signature.Folder
		switch known := v.entries[e.Path]; {
		case signature.IsMount(e.Err):
			v.mu.Lock()
			defer v.mu.Unlock()
			v.mounts = append(v.mounts, e.Path)
		case ignored(e.Path, folder):
			if folder {
				return fs.SkipDir
			}
		case e.Path.IsTooLong() && v.base != nil:
			// No peer can ever get it, so a point lacks nothing that they could have. A snapshot would.
		case e.Err != nil:
			return fmt.Errorf("%s: %w; mend it, or ignore it", e.Path.Quote(), e.Err)
		case v.base != nil && v.base.confirm(e.Path, e.Stat):
		case known != nil && known.stat.Same(e.Stat):
			v.mu.Lock()
			defer v.mu.Unlock()
			known.walked = true
		default:
			v.noteChanged(ctx, root, e)
		}
		return nil
	})
	maps.DeleteFunc(v.entries, func(_ signature.Path, e *entry) bool { return !e.walked })
	return err
}

func (v *View) noteChanged(ctx context.Context, root *inspect.Root, e inspect.Entry) {
	var size int64
	if e.Type == signature.File {
		size = disk.CopySize(ctx, root, e.Path, e.Stat.Size)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.changed, v.Bytes = append(v.changed, e), v.Bytes+size
}

// Copy reads what Walk has found, and clones or copies the files among it.
func (v *View) Copy(ctx context.Context, root *inspect.Root, d *disk.Tree) error {
	linked := map[[2]uint64]*entry{}
	for _, e := range v.changed {
		inode := [2]uint64{e.Stat.Dev, e.Stat.Ino}
		if v.entries[e.Path] = linked[inode]; linked[inode] != nil {
			continue
		}
		if err := outlastTick(ctx, e.Stat); err != nil {
			return err
		}
		var l signature.Inspection
		name := ""
		if e.Type == signature.File {
			name = v.nextName()
			var err error
			l, err = d.CopyFrozen(ctx, e.Path, v.Batch, name)
			l.Err = err
		} else {
			l = root.Inspect(ctx, e.Path, signature.Signature{}, signature.Stat{})
		}
		if errors.Is(l.Err, inspect.ErrChanging) || l.Err == nil && !l.Stat.Same(e.Stat) {
			return fmt.Errorf("%s is changed while the unit stands frozen: have the hook freeze stop what writes it, or leave it out by ignore", e.Path.Quote())
		}
		if l.Err != nil {
			return fmt.Errorf("copy %s: %w", e.Path.Quote(), l.Err)
		}
		v.entries[e.Path] = &entry{sig: l.Sig, stat: l.Stat, copy: name}
		linked[inode] = v.entries[e.Path]
	}
	return nil
}

// CopyAhead copies the files that Walk found in a running unit, except those that are changing. It
// is for a view without a baseline.
func (v *View) CopyAhead(ctx context.Context, d *disk.Tree, s Sync) error {
	linked := map[[2]uint64]*entry{}
	for _, e := range v.changed {
		inode := [2]uint64{e.Stat.Dev, e.Stat.Ino}
		if e.Type == signature.File && linked[inode] == nil && s.Trusts(e.Stat) {
			name := v.nextName()
			if l, err := d.CopyFrozen(ctx, e.Path, v.Batch, name); err == nil && l.Stat.Same(e.Stat) {
				linked[inode] = &entry{sig: l.Sig, stat: l.Stat, copy: name}
			}
		}
		if first := linked[inode]; first != nil {
			v.entries[e.Path] = new(*first)
		}
	}
	return context.Cause(ctx)
}

func (v *View) nextName() string {
	v.names++
	return strconv.Itoa(v.names)
}

// Items lists a view that has copies of all files, parents first.
func (v *View) Items() (items []disk.SwapItem) {
	first := map[[2]uint64]signature.Path{}
	for _, p := range slices.Sorted(maps.Keys(v.entries)) {
		e := v.entries[p]
		inode := [2]uint64{e.stat.Dev, e.stat.Ino}
		items = append(items, disk.SwapItem{Path: p, Target: e.sig, LinkTo: first[inode], Content: disk.Content{Batch: v.Batch, Staged: e.copy}})
		first[inode] = p
	}
	return items
}

// outlastTick waits until any further change would show in a ctime.
func outlastTick(ctx context.Context, m signature.Stat) error {
	left := time.Until(time.Unix(0, m.CTime)) + m.Tick() + time.Millisecond
	if left <= 0 || left > m.Tick()+3*time.Second { // the latter: the clock was set back
		return nil
	}
	select {
	case <-time.After(left):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Unread returns how many bytes an inspection of p has to read.
func (v *View) Unread(p signature.Path) int64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	if e := v.entries[p]; e != nil && e.unhashed() {
		return e.sig.Size
	}
	return 0
}

func (e *entry) unhashed() bool { return e.copy != "" && e.sig.Hash == signature.Hash{} }

// Inspect returns the state of p during the freeze. hash reads one of the copies.
func (v *View) Inspect(ctx context.Context, p signature.Path, hash func(name string) (signature.Hash, error)) signature.Inspection {
	e, err := v.entryOf(ctx, p)
	if err != nil {
		return signature.Inspection{Path: p, Err: err}
	}
	if e == nil {
		return signature.Inspection{Path: p, Sig: signature.Signature{Type: signature.Absent}, Unchanged: v.mounted(p)}
	}
	v.mu.Lock()
	l, unhashed := signature.Inspection{Path: p, Sig: e.sig, Stat: e.stat}, e.unhashed()
	v.mu.Unlock()
	if unhashed {
		if l.Sig.Hash, l.Err = hash(e.copy); l.Err != nil {
			return signature.Inspection{Path: p, Err: l.Err}
		}
		v.mu.Lock()
		e.sig, v.copies[l.Sig.Hash] = l.Sig, e.copy
		v.mu.Unlock()
	}
	return l
}

func (v *View) entryOf(ctx context.Context, p signature.Path) (*entry, error) {
	if e := v.entries[p]; e != nil {
		return e, nil
	}
	return v.base.entryOf(ctx, p)
}

func (v *View) mounted(p signature.Path) bool {
	return slices.ContainsFunc(v.mounts, func(m signature.Path) bool { return p == m || p.In(m) })
}

// findMissing prepares differs. The loop calls ignored.
func (v *View) findMissing(ctx context.Context, ignored func(signature.Path) bool) error {
	return v.base.eachMissing(ctx, func(p signature.Path) {
		if !v.mounted(p) && !ignored(p) {
			v.missing = append(v.missing, p)
		}
	})
}

// differs lists the paths at which the records of the unit are not as the view has them. It runs in the loop.
func (v *View) differs() []signature.Path {
	paths := slices.AppendSeq(append(v.base.keptPaths(), v.missing...), maps.Keys(v.entries))
	slices.Sort(paths)
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.DeleteFunc(slices.Compact(paths), func(p signature.Path) bool {
		r, _ := v.base.owner.Index().Get(p)
		kept, _ := v.base.lookUp(p)
		if e := cmp.Or(v.entries[p], kept); e != nil {
			return r.OnDisk == e.sig && r.Stat.Same(e.stat)
		}
		return !r.OnDisk.Exists() || v.mounted(p)
	})
}

// Source says where the copy of a content lies, if there is one.
func (v *View) Source(h signature.Hash) (disk.Source, bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	name, ok := v.copies[h]
	return disk.Source{Snapshot: v.Batch, Name: name}, ok
}

// maxHints bounds the hints that wait. More of them make a scan of the unit.
const maxHints = 1 << 16

// Postpone keeps a hint until the view is closed. It returns false if the view is closed already.
func (v *View) Postpone(p signature.Path, deep bool) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.hints == nil {
		return false
	}
	if len(v.hints) >= maxHints {
		p, deep = v.Folder, true
	}
	v.hints[p] = v.hints[p] || deep
	return true
}

// Close returns the postponed hints.
func (v *View) Close() (flat, deep []signature.Path) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for p, all := range v.hints {
		if all {
			deep = append(deep, p)
		} else {
			flat = append(flat, p)
		}
	}
	v.hints = nil
	return flat, deep
}
