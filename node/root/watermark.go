package root

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/signature/inspect"
)

// The watermark is a file in the tree's private folder with a generation of the index. It is raised at
// start, at shutdown and periodically, and afterwards the index stores its value. So if only one of
// the two is rolled back, comparing them shows which: see DetectRollback.
//
// WINDOW: a rollback to a state less than watermarkEvery before a kill or power cut may go unnoticed.
// The changes since that state then look as if a user had reverted them.

const (
	watermarkName  = "watermark"
	watermarkLen   = 8 + 4 // generation, CRC-32C
	watermarkEvery = 10 * time.Second
)

// ErrMismatch restarts a tree whose root appears with an unexpected watermark, so that DetectRollback runs.
var ErrMismatch = errors.New("the tree and its index are of different times: one of them was put back to an earlier state")

// readWatermark returns the watermark and when it was written. If it is absent or damaged, the
// generation is 0.
func readWatermark(r *inspect.Root) (w index.Watermark, err error) {
	dir, err := r.OpenPrivate()
	if err != nil {
		return w, err
	}
	defer dir.Close()
	fd, err := unix.Openat(int(dir.Fd()), watermarkName, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return w, nil
	}
	if err != nil {
		return w, &os.PathError{Op: "open", Path: watermarkName, Err: err}
	}
	f := os.NewFile(uintptr(fd), watermarkName)
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, watermarkLen+1))
	if err != nil {
		return w, err
	}
	info, err := f.Stat()
	if err != nil {
		return w, err
	}
	w.When = info.ModTime().UnixNano()
	if len(b) == watermarkLen && crc32.Checksum(b[:8], castagnoli) == binary.BigEndian.Uint32(b[8:]) {
		w.Generation = binary.BigEndian.Uint64(b)
	}
	return w, nil
}

// writeWatermark returns once it is on disk. The file gets the given mtime, unless that is zero.
func writeWatermark(r *inspect.Root, generation uint64, mtime time.Time) error {
	dir, err := r.OpenPrivate()
	if err != nil {
		return err
	}
	defer dir.Close()
	fd, err := unix.Openat(int(dir.Fd()), watermarkName, unix.O_WRONLY|unix.O_CREAT|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return &os.PathError{Op: "open", Path: watermarkName, Err: err}
	}
	f := os.NewFile(uintptr(fd), watermarkName)
	b := binary.BigEndian.AppendUint64(nil, generation)
	_, err = f.WriteAt(binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)), 0) // within a sector: whole or not at all
	if at := unix.NsecToTimeval(mtime.UnixNano()); !mtime.IsZero() {
		_ = unix.Futimes(fd, []unix.Timeval{at, at}) // a file system without times needs its watermark all the same
	}
	return errors.Join(err, f.Sync(), f.Close(), dir.Sync())
}

// storeWatermark is writeWatermark for those who do not hold g.checking.
func (g *guard) storeWatermark(r *inspect.Root, generation uint64, mtime time.Time) error {
	g.raising.Lock()
	defer g.raising.Unlock()
	return writeWatermark(r, generation, mtime)
}

// loadWatermark is readWatermark beside storeWatermark. Linux may show a reader half of a write, which looks
// damaged. Only then does it wait for the writer, whose sync may take long.
func (g *guard) loadWatermark(r *inspect.Root) (index.Watermark, error) {
	if w, err := readWatermark(r); err != nil || w.Generation > 0 {
		return w, err
	}
	g.raising.Lock()
	defer g.raising.Unlock()
	return readWatermark(r)
}

// A watermarkState tracks the raising of the watermark. The loop owns it.
type watermarkState struct {
	written   index.Watermark // the watermark on disk is at least this
	committed uint64          // the index's generation after it stored written
	last      time.Time
	marked    time.Time // see Found.Marked
	writing   bool
	failed    bool // the last try failed, and was logged
}

// wrote notes a new watermark. Its time never goes back with the clock: after a rollback of the tree,
// earlier changes would seem newer than they are.
func (m *watermarkState) wrote(w index.Watermark) {
	w.When = max(w.When, m.written.When)
	m.written = w
}

// mtime returns the time that the next watermark gets; zero: the present. A node without its index tells by that time whether
// a unit ran on this disk, and it may be restarted before it has heard the other nodes.
func (dk *Disk) mtime() time.Time {
	if len(dk.tree.Core().Joining()) == 0 {
		return time.Time{}
	}
	return dk.watermark.marked
}

// Marked returns when the watermark that was found had been written, or zero.
func (f Found) Marked() time.Time {
	if f.watermark.Generation == 0 {
		return time.Time{}
	}
	return time.Unix(0, f.watermark.When)
}

// DetectRollback compares a freshly opened index with the watermark on the disk. If the watermark is
// ahead of the index's generation, the index was rolled back, and older is true. If it is behind the
// value that the index has stored, the tree was rolled back. The core needs the mismatch so that it
// does not take the differences for a user's changes.
func (dk *Disk) DetectRollback(found index.Found, meta index.Meta, at Found) (mismatch signature.Mismatch, older bool) {
	mismatch = meta.Mismatch
	stored, got := meta.Watermark, dk.tree.Index().Generation()
	if at.watermarkDeleted {
		at.watermark = stored
	}
	switch {
	case !at.marked || found.State != index.Continued:
	case at.watermark.Generation > got:
		dk.tree.Log.Warn("the index was put back to an earlier state, the tree was not: what stands there is kept, nothing is deleted, and the other nodes are heard first", "index", got, "tree", at.watermark.Generation)
		mismatch, older = signature.Mismatch{Is: true}, true
	case at.watermark.Generation < stored.Generation:
		dk.tree.Log.Warn("the tree was put back to an earlier state, the index was not: newer states of other nodes replace what stands there, which goes into the conflict store", "index", stored.Generation, "tree", at.watermark.Generation, "since", time.Unix(0, stored.When))
		mismatch = replica.RolledBack(dk.tree.Index(), at.watermark.When, max(stored.When, mismatch.Old), time.Now().UnixNano())
	}
	if mismatch.Is && mismatch != meta.Mismatch {
		var begun []signature.Path // these applies were begun on another state of the disk
		dk.tree.Index().Journal(func(e signature.JournalEntry) bool {
			begun = append(begun, e.Path)
			return true
		})
		dk.tree.Index().ClearJournal(begun)
	}
	if at.marked {
		dk.tree.Index().Reach(at.watermark.Generation)
		stored.Generation = at.watermark.Generation
	}
	dk.watermark.written, dk.watermark.marked = meta.Watermark, at.Marked()
	dk.expectWatermark(stored.Generation, max(got, at.watermark.Generation))
	return mismatch, older
}

// RaiseWatermark queues a write of the watermark if the index has advanced and one is due. It runs in
// the loop.
func (dk *Disk) RaiseWatermark(now time.Time) {
	m, generation := &dk.watermark, dk.tree.Index().Generation()
	if m.writing || generation == m.committed || now.Sub(m.last) < watermarkEvery {
		return
	}
	m.writing, m.last = true, now
	dk.raiseHigh(generation)
	mtime := dk.mtime()
	dk.tree.QueueJob(func(ctx context.Context) {
		var err error
		when := time.Now().UnixNano()
		if dk.With(ctx, func(r *inspect.Root) { err = dk.storeWatermark(r, generation, mtime) }) {
			_ = dk.tree.Call(ctx, func() { dk.commitWatermark(index.Watermark{Generation: generation, When: when}, err) }) // at shutdown RaiseFinalWatermark does it
		}
	})
}

// commitWatermark stores in the index the watermark that was just written.
func (dk *Disk) commitWatermark(w index.Watermark, err error) {
	dk.watermark.writing = false
	if err == nil {
		dk.watermark.wrote(w)
		dk.raiseLow(w.Generation)
		err = dk.commit()
	}
	if err != nil {
		if !dk.watermark.failed {
			dk.tree.Log.Warn("the watermark cannot be saved: should one of them be put back to an earlier state, that may not be noticed", "err", err)
		}
		dk.watermark.failed = true
		return
	}
	dk.watermark.failed = false
	dk.watermark.committed = dk.tree.Index().Generation()
}

// RaiseFinalWatermark writes and commits the watermark at shutdown, when no job runs any more. It also
// stores kept, the number of entries in the conflict store.
func (dk *Disk) RaiseFinalWatermark(kept int64) error {
	w := index.Watermark{Generation: dk.tree.Index().Generation(), When: time.Now().UnixNano()}
	if _, _, reason := dk.State(); reason != nil || w.Generation == dk.watermark.committed {
		return nil
	}
	dk.raiseHigh(w.Generation)
	dk.SetKeptCount(kept)
	var err error
	mtime := dk.mtime()
	if !dk.once(func(r *inspect.Root) { err = dk.storeWatermark(r, w.Generation, mtime) }) {
		return nil // the root has just become unusable
	}
	if err != nil {
		return fmt.Errorf("write watermark: %w", err)
	}
	dk.watermark.wrote(w)
	return dk.commit()
}

// Watermark returns what the index is to store of the watermark. It runs in the loop.
func (dk *Disk) Watermark() index.Watermark { return dk.watermark.written }

// WatermarkDue returns in how long the watermark is to be raised, if at all. It runs in the loop.
func (dk *Disk) WatermarkDue(now time.Time) (time.Duration, bool) {
	return watermarkEvery - now.Sub(dk.watermark.last), !dk.watermark.writing && dk.tree.Index().Generation() != dk.watermark.committed
}
