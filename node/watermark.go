package node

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

// The watermark stands in the tree's private folder and says how far the index had got. It
// is raised at the start, at the end, and now and then in between, and only then does the
// index note that it was. So one of the two that is put back to an earlier state without
// the other is told from both that were, and from neither.
//
// WINDOW: where a tree or an index is put back to a state less than watermarkEvery before
// a kill or power cut, nothing may tell: what has changed since the image is then taken for
// changed back by a user.

const (
	watermarkName  = "watermark"
	watermarkLen   = 8 + 4 // generation, CRC-32C
	watermarkEvery = 10 * time.Second
)

// errAdrift is why a tree is begun again when its root comes, or comes back.
var errAdrift = errors.New("the tree and its index are of different times: one of them was put back to an earlier state")

// readWatermark returns what the tree says, and when it was told; 0 if it says nothing that
// can be read.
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
	if len(b) == watermarkLen && crc32.Checksum(b[:8], witnessTable) == binary.BigEndian.Uint32(b[8:]) {
		w.Generation = binary.BigEndian.Uint64(b)
	}
	return w, nil
}

// writeWatermark returns once it is on disk.
func writeWatermark(r *inspect.Root, generation uint64) error {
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
	_, err = f.WriteAt(binary.BigEndian.AppendUint32(b, crc32.Checksum(b, witnessTable)), 0) // within a sector: whole or not at all
	return errors.Join(err, f.Sync(), f.Close(), dir.Sync())
}

// A watermarking is how far the tree's goroutine has got with it.
type watermarking struct {
	told    index.Watermark // what the tree says at least
	counted uint64          // generation of the index with which that was noted
	last    time.Time
	writes  bool
	failed  bool // and it was said
}

// tells notes what the tree says now. When it was told does not go back with the clock: of a
// tree that is put back, what was changed before that would seem newer than it is.
func (m *watermarking) tells(w index.Watermark) {
	w.When = max(w.When, m.told.When)
	m.told = w
}

// drifted finds out whether the index or the tree was put back without the other, and
// has the index go on from there.
func (t *tree) drifted(found index.Found, meta index.Meta, at rootFound) (drift signature.Mismatch, older bool) {
	drift = meta.Mismatch
	told, got := meta.Watermark, t.store.Generation()
	if at.spared {
		at.watermark = told
	}
	switch {
	case !at.marked || found.State != index.Continued:
	case at.watermark.Generation > got:
		t.log.Warn("the index was put back to an earlier state, the tree was not: what stands there is kept, nothing is deleted, and the other nodes are heard first", "index", got, "tree", at.watermark.Generation)
		drift, older = signature.Mismatch{Is: true}, true
	case at.watermark.Generation < told.Generation:
		t.log.Warn("the tree was put back to an earlier state, the index was not: newer states of other nodes replace what stands there, which goes into the conflict store", "index", told.Generation, "tree", at.watermark.Generation, "since", time.Unix(0, told.When))
		drift = replica.PutBack(t.store, at.watermark.When, max(told.When, drift.Old), time.Now().UnixNano())
	}
	if drift.Is && drift != meta.Mismatch {
		var begun []signature.Path // applies, on another disk so to speak
		t.store.Journal(func(e signature.JournalEntry) bool {
			begun = append(begun, e.Path)
			return true
		})
		t.store.ClearJournal(begun)
	}
	if at.marked {
		t.store.Reach(at.watermark.Generation)
		told.Generation = at.watermark.Generation
	}
	t.mark.told = meta.Watermark
	t.root.between(told.Generation, max(got, at.watermark.Generation))
	return drift, older
}

// raise has the watermark raised if the index has got further, and it is time.
func (t *tree) raise(now time.Time) {
	m, generation := &t.mark, t.store.Generation()
	if m.writes || generation == m.counted || now.Sub(m.last) < watermarkEvery {
		return
	}
	m.writes, m.last = true, now
	t.root.upTo(generation)
	t.jobs.push(func(ctx context.Context) {
		var err error
		when := time.Now().UnixNano()
		if t.root.with(ctx, func(r *inspect.Root) { err = writeWatermark(r, generation) }) {
			_ = t.call(ctx, func() { t.raised(index.Watermark{Generation: generation, When: when}, err) }) // at the end it is raised once more
		}
	})
}

// raised notes in the index what the tree says now.
func (t *tree) raised(w index.Watermark, err error) {
	t.mark.writes = false
	if err == nil {
		t.mark.tells(w)
		t.root.from(w.Generation)
		err = t.commit()
	}
	if err != nil {
		if !t.mark.failed {
			t.log.Warn("the tree does not say how far its index has got: should one of them be put back to an earlier state, that may not be noticed", "err", err)
		}
		t.mark.failed = true
		return
	}
	t.mark.failed = false
	t.mark.counted = t.store.Generation()
}

// raiseLast does all of that at the end.
func (t *tree) raiseLast(kept int64) error {
	w := index.Watermark{Generation: t.store.Generation(), When: time.Now().UnixNano()}
	if _, _, reason := t.root.state(); reason != nil || w.Generation == t.mark.counted {
		return nil
	}
	t.root.upTo(w.Generation)
	t.root.keeps(kept)
	var err error
	if !t.root.once(func(r *inspect.Root) { err = writeWatermark(r, w.Generation) }) {
		return nil // it has gone just now
	}
	if err != nil {
		return fmt.Errorf("write watermark: %w", err)
	}
	t.mark.tells(w)
	return t.commit()
}

// watermark returns what the index is to store of the watermark. It runs in the loop.
func (t *tree) watermark() index.Watermark { return t.mark.told }

// watermarkDue returns in how long the watermark is to be raised, if at all. It runs in the loop.
func (t *tree) watermarkDue(now time.Time) (time.Duration, bool) {
	return watermarkEvery - now.Sub(t.mark.last), !t.mark.writes && t.store.Generation() != t.mark.counted
}
