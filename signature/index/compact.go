package index

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

// bbolt never shortens its file, and writes the whole list of free pages with each commit. So an index with
// much free space is copied, while it stays in use:
//
//  1. The owner reads the committed entries part by part, and another goroutine writes them into the copy.
//     What was committed since the last part comes along. After the last part the copy equals the index.
//  2. That goroutine verifies and syncs the copy.
//  3. The owner adds what was committed since, and renames the copy over the index.

// compactFrom is the free space up to which an index is not compacted.
const compactFrom = 8 << 20

// compactPart is about how many bytes of entries the owner reads at a time. Tests lower it.
var compactPart = 256 << 10

// ErrBusy ends a compaction that cannot keep up with the commits.
var ErrBusy = errors.New("the index changes too fast")

// An Owner runs f in the goroutine that owns the index, outside of any iteration. It returns when f has ended,
// or with an error if f will never run.
type Owner func(f func()) error

// Wasteful tells whether Compact is worthwhile, as after a mass delete.
func (s *Store) Wasteful() bool {
	used, free := s.space()
	return free > max(compactFrom, used/3)
}

// space returns the bytes in used and in free pages.
func (s *Store) space() (used, free int64) {
	s.read(metas, func(b *bbolt.Bucket) error {
		st := s.db.Stats()
		free = int64(st.FreePageN+st.PendingPageN) * int64(s.db.Info().PageSize)
		used = b.Tx().Size() - free
		return nil
	})
	return used, free
}

// Compact replaces the file with a smaller one. It runs beside the owner, once at a time, and must end before Close.
// If it fails and Err is nil, as on a full disk, the index goes on in its old file.
func (s *Store) Compact(ctx context.Context, owner Owner) error {
	c := compaction{from: s, owner: owner, path: filepath.Join(s.dir, compactName)}
	if err := errors.Join(c.run(ctx), c.close()); err != nil {
		return fmt.Errorf("compact index: %w", err)
	}
	return nil
}

// A compaction is one run of Compact.
type compaction struct {
	from, to *Store // in the end they have exchanged their files
	owner    Owner
	path     string
	source   *bbolt.DB // that of from at the beginning; a spill replaces it

	// Where the next part begins.
	bucket bucket
	key    string
}

func (c *compaction) run(ctx context.Context) (err error) {
	if err := c.asOwner(c.begin); err != nil {
		return err
	}
	if err := begin(c.path); err != nil {
		return err
	}
	if c.to, err = start(c.path, c.from.as); err != nil {
		return err
	}
	c.to.db.NoSync, c.to.dense = true, true
	for c.bucket < buckets {
		if err := c.copyPart(ctx); err != nil {
			return err
		}
	}
	if _, err := verify(c.to.file); err != nil {
		return err
	}
	// One more part, so that the owner is left with little to write and sync.
	if err := errors.Join(c.copyPart(ctx), c.to.file.Sync()); err != nil {
		return err
	}
	return c.asOwner(c.finish)
}

func (c *compaction) asOwner(f func() error) (err error) {
	if err := c.owner(func() { err = f() }); err != nil {
		return err
	}
	return err
}

// begin starts the log of commits. It refuses a copy that could take the room which they need.
func (c *compaction) begin() error {
	s := c.from
	var fs unix.Statfs_t
	if err := unix.Statfs(s.dir, &fs); err != nil {
		return &os.PathError{Op: "statfs", Path: s.dir, Err: err}
	}
	if used, _ := s.space(); fs.Blocks > 0 && int64(fs.Bavail)*int64(fs.Bsize) < 2*used {
		return fmt.Errorf("it needs %d MiB free in %s: %w", 2*used>>20+1, s.dir, unix.ENOSPC)
	}
	c.source, s.log = s.db, &commitLog{}
	return s.err
}

func (c *compaction) copyPart(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	var part []entry
	if err := c.asOwner(func() (err error) { part, err = c.read(); return err }); err != nil {
		return err
	}
	return c.write(part)
}

// read returns what was committed since the last part, and then the file's next entries.
func (c *compaction) read() (part []entry, err error) {
	s := c.from
	if s.db != c.source || s.original != nil || s.log.overflowed {
		return nil, ErrBusy
	}
	part, s.log.entries = s.log.entries, nil
	for size := 0; c.bucket < buckets; c.bucket, c.key = c.bucket+1, "" {
		at := s.cursor(c.bucket)
		for ok := at.seekFile(c.key); ok && !at.eof; ok = at.step() {
			if size >= compactPart {
				c.key = at.low.key
				return part, nil
			}
			part, size = append(part, entry{c.bucket, at.low}), size+len(at.low.key)+len(at.low.sealed)
		}
	}
	return part, s.err
}

func (c *compaction) write(part []entry) error {
	for _, e := range part {
		c.to.put(e.bucket, e.key, e.sealed)
	}
	return c.to.commit()
}

// finish makes the copy the index. Its continuity proof is renewed before, so either file is proven after a crash.
func (c *compaction) finish() error {
	s, to := c.from, c.to
	part, err := c.read()
	if err == nil {
		err = c.write(part)
	}
	if err != nil {
		return err
	}
	to.readFields()
	to.renewProof(s.proof, to.proof)
	s.release()
	if err := errors.Join(s.err, to.commit(), to.file.Sync()); err != nil {
		return err
	}
	if err := os.Rename(c.path, filepath.Join(s.dir, FileName)); err != nil {
		return err
	}
	s.renewProof(s.proof, to.proof)
	s.db, s.file, to.db, to.file = to.db, to.file, s.db, s.file
	s.db.NoSync = false
	if err := syncFolder(s.dir); err != nil {
		s.fail(fmt.Errorf("adopt the compacted index: %w", err)) // a power cut could take back later commits
	}
	return s.err
}

// renewProof goes over to the proof of another file. A stored proof that was not valid stays as it is.
func (s *Store) renewProof(old, renewed []byte) {
	if s.proof = renewed; old != nil && bytes.Equal(s.fields[fieldProof], seal(fieldProof, old)) {
		s.setField(fieldProof, renewed)
		s.setField(fieldSum, s.tally.encode())
	}
}

// close drops the file that is not the index. The kernel may take long to free it, so the owner does not.
func (c *compaction) close() (err error) {
	_ = c.owner(func() { c.from.log = nil }) // an owner that has ended commits no more
	if c.to != nil {
		c.to.release()
		err = closeBolt(c.to.db, c.to.file, c.to.torn)
	}
	return errors.Join(err, os.RemoveAll(c.path))
}

// An entry is a pair with its bucket.
type entry struct {
	bucket bucket
	pair
}

// A commitLog has what was committed, in order, until a compaction takes it.
type commitLog struct {
	entries    []entry
	overflowed bool // there were more than memory should hold
}

// add notes the upper layer, which was just committed.
func (g *commitLog) add(l *layers) {
	if g.overflowed || len(g.entries)+l.pending() > spillFrom {
		*g = commitLog{overflowed: true}
		return
	}
	for b, over := range l.over {
		over.Ascend(func(p pair) bool {
			g.entries = append(g.entries, entry{bucket(b), p})
			return true
		})
	}
}
