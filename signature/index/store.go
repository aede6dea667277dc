package index

import (
	"encoding/binary"
	"fmt"
	"os"

	"go.etcd.io/bbolt"

	"github.com/clsync/clsync/signature"
)

// A Store is an index in a file. See the package's comment for how it answers.
type Store struct {
	*layers
	dir    string
	lock   *os.File
	file   *os.File // bbolt's own handle: closing it frees its lock, whatever has happened
	found  Found
	as     Proof
	proof  []byte // the encoded proof that this process would write
	closed bool
	wrote  bool // this process has committed

	meta   Meta              // as last committed
	units  encodedUnits      // as last encoded
	fields map[string][]byte // sealed, including uncommitted changes
	tally  tally             // including uncommitted changes
	count  uint64            // of commits, as last committed
	cache  cache

	watches []watch

	original  *original // nil unless entries have spilled
	unspilled int       // how many entries could not spill at the last try
}

// A tally sums up all entries except the one that stores it.
type tally struct {
	sum  uint64 // of the weights
	live uint64 // records with a version that is not a tombstone
}

func (t tally) encode() []byte {
	b := binary.BigEndian.AppendUint64(nil, t.sum)
	return binary.BigEndian.AppendUint64(b, t.live)
}

func decodeTally(b []byte) (t tally, ok bool) {
	if len(b) != 16 {
		return t, false
	}
	return tally{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}, true
}

// Get returns the record of p.
func (s *Store) Get(p signature.Path) (signature.Record, bool) {
	c := s.load(p)
	return c.record, c != noRecord
}

// load returns noRecord if p has none, or the Store has failed.
func (s *Store) load(p signature.Path) *cached {
	if s.err != nil {
		return noRecord
	}
	c := s.cache.get(p)
	if c != nil {
		return c
	}
	c = noRecord
	if sealed, ok := s.get(records, string(p)); ok {
		if r, ok := s.decode(p, sealed); ok {
			c = &cached{r, weigh(records, sealed)}
		}
	}
	s.cache.put(p, c)
	return c
}

// decode reads a value whose checksum is right.
func (s *Store) decode(p signature.Path, sealed []byte) (signature.Record, bool) {
	r, err := signature.DecodeRecord(p, sealed[:len(sealed)-crcLen])
	if err != nil {
		s.damaged(records, string(p), err.Error())
		return signature.Record{}, false
	}
	return r, true
}

// Put replaces the record of r.Path. An empty record is removed. A record that could not be
// decoded again sets Err.
func (s *Store) Put(r signature.Record) {
	old, now := s.load(r.Path), noRecord
	if s.err != nil || old == noRecord && r.Empty() {
		return
	}
	if r.Empty() {
		s.drop(records, string(r.Path))
	} else {
		b := signature.EncodeRecord(r)
		back, err := signature.DecodeRecord(r.Path, b)
		if err != nil || len(r.Path) > signature.MaxPath {
			s.fail(fmt.Errorf("put record %s: %w", r.Path.Quote(), err))
			return
		}
		sealed := seal(string(r.Path), b)
		s.put(records, string(r.Path), sealed)
		now = &cached{back, weigh(records, sealed)}
	}
	s.cache.put(r.Path, now)
	s.tellWatchers(r.Path, old, now)
	s.tally.sum += now.weight - old.weight
	s.tally.live += one(live(now.record)) - one(live(old.record))
	derivedKeys(&old.record, &now.record, func(b bucket, key string) {
		s.drop(b, key)
		s.tally.sum -= weight(b, checksum(bytesOf(key), nil))
	})
	derivedKeys(&now.record, &old.record, func(b bucket, key string) {
		sealed := seal(key, nil)
		s.put(b, key, sealed)
		s.tally.sum += weigh(b, sealed)
	})
	s.spillIfLarge()
}

func one(is bool) uint64 {
	if is {
		return 1
	}
	return 0
}

// Len counts the records that have a version which is not a tombstone.
func (s *Store) Len() int {
	if s.err != nil {
		return 0
	}
	return int(s.tally.live)
}

// Err returns the first error that any method met.
func (s *Store) Err() error { return s.err }

// Found tells what Open found.
func (s *Store) Found() Found { return s.found }

// Continuous tells whether this index has been proven to be the one this machine
// last wrote. Otherwise its dots may have been used by another copy: the actor must
// be a new one.
func (s *Store) Continuous() bool { return s.found.Continuous }

// Meta returns what was last committed.
func (s *Store) Meta() Meta { return s.meta.clone() }

// Generation counts all commits that the index has ever had, so that a rollback can be detected.
func (s *Store) Generation() uint64 { return s.count }

// Reach raises the generation to at least n, for an index that is behind a generation noted elsewhere.
func (s *Store) Reach(n uint64) { s.count = max(s.count, n) }

// Waiting tells whether anything was put since the last Commit.
func (s *Store) Waiting() bool { return s.pending() > 0 || s.original != nil }

// Uncommitted counts the entries that wait in memory for the next Commit.
func (s *Store) Uncommitted() int { return s.pending() }

// Commit makes what was put durable, with meta, in one transaction. If it fails and Err is nil,
// everything is still pending and a later Commit may succeed: a full disk is no reason to stop.
//
// An unproven index gets its continuity proof only together with a new actor. Otherwise a
// crash in between would make the old actor appear proven.
func (s *Store) Commit(meta Meta) error {
	if s.err != nil {
		return s.err
	}
	if err := meta.check(); err != nil {
		return fmt.Errorf("commit index: %w", err)
	}
	units, err := s.units.next(meta.Units)
	if err != nil {
		return fmt.Errorf("commit index: %w", err)
	}
	s.units = units
	fields := meta.fields(units)
	if s.found.Continuous || meta.Actor != s.found.Actor {
		fields[fieldProof] = s.proof
	}
	for name := range s.fields {
		if isPeer(name) && fields[name] == nil {
			s.setField(name, nil)
		}
	}
	for name, b := range fields {
		s.setField(name, b)
	}
	if !s.Waiting() {
		return nil
	}
	if s.original != nil {
		if err := s.spill(); err != nil {
			return err
		}
	}
	s.setField(fieldClean, []byte{0})
	s.setField(fieldCount, binary.BigEndian.AppendUint64(nil, s.count+1))
	s.setField(fieldSum, s.tally.encode())
	if err := s.commit(); err != nil {
		return err
	}
	if err := s.adoptCopy(); err != nil {
		return err
	}
	s.meta, s.wrote = meta.cloneWith(units), true
	s.count++
	return nil
}

// setField puts a field if its value has changed; nil removes it.
func (s *Store) setField(name string, b []byte) {
	var sealed []byte
	if b != nil {
		sealed = seal(name, b)
	}
	old := s.fields[name]
	if string(old) == string(sealed) {
		return
	}
	counts := name != fieldSum
	if old != nil && counts {
		s.tally.sum -= weigh(metas, old)
	}
	if sealed == nil {
		delete(s.fields, name)
		s.drop(metas, name)
		return
	}
	if counts {
		s.tally.sum += weigh(metas, sealed)
	}
	s.fields[name] = sealed
	s.put(metas, name, sealed)
}

// Discard forgets what was put since the last Commit.
func (s *Store) Discard() {
	s.release()
	s.clear()
	s.dropCopy()
	s.cache = cache{}
	if s.err == nil {
		s.readFields()
	}
}

// readFields loads the meta bucket.
func (s *Store) readFields() {
	s.meta, s.fields, s.count = Meta{}.clone(), map[string][]byte{}, 0
	c := s.cursor(metas)
	for ok := c.seek(""); ok; ok = c.next() {
		s.fields[c.key] = c.sealed
		b := c.sealed[:len(c.sealed)-crcLen]
		if err := s.meta.read(c.key, b); err != nil {
			s.damaged(metas, c.key, err.Error())
			return
		}
		if c.key == fieldCount {
			if len(b) != 8 {
				s.damaged(metas, c.key, "length")
				return
			}
			s.count = binary.BigEndian.Uint64(b)
		}
		if c.key == fieldSum {
			t, ok := decodeTally(b)
			if !ok {
				s.damaged(metas, c.key, "length")
				return
			}
			s.tally = t
		}
	}
}

// PutJournal keeps entries, one per path.
func (s *Store) PutJournal(es []signature.JournalEntry) {
	for _, e := range es {
		if s.err != nil {
			return
		}
		b := encodeEntry(e)
		if _, err := decodeEntry(e.Path, b); err != nil {
			s.fail(fmt.Errorf("put journal entry %s: %w", e.Path.Quote(), err))
			return
		}
		s.unweigh(e.Path)
		sealed := seal(string(e.Path), b)
		s.put(journal, string(e.Path), sealed)
		s.tally.sum += weigh(journal, sealed)
	}
}

// ClearJournal removes the entries of those paths.
func (s *Store) ClearJournal(ps []signature.Path) {
	for _, p := range ps {
		if s.unweigh(p) {
			s.drop(journal, string(p))
		}
	}
}

func (s *Store) unweigh(p signature.Path) bool {
	sealed, ok := s.get(journal, string(p))
	if ok {
		s.tally.sum -= weigh(journal, sealed)
	}
	return ok
}

// Journal yields the entries in byte order of the path.
func (s *Store) Journal(yield func(signature.JournalEntry) bool) {
	c := s.cursor(journal)
	for ok := c.seek(""); ok; ok = c.next() {
		e, err := decodeEntry(signature.Path(c.key), c.sealed[:len(c.sealed)-crcLen])
		if err != nil {
			s.damaged(journal, c.key, err.Error())
			return
		}
		if !yield(e) {
			return
		}
	}
}

// Close ends the Store. What was not committed is lost. If nothing went wrong, the
// file says that it was closed in order.
func (s *Store) Close() error {
	if s.closed {
		return nil
	}
	s.closed = true
	s.Discard()
	var err error
	if s.err == nil && s.wrote {
		s.setField(fieldClean, []byte{1})
		if s.pending() > 0 {
			s.setField(fieldSum, s.tally.encode())
			err = s.commit()
		}
	}
	s.release()
	if cerr := closeBolt(s.db, s.file, s.torn); err == nil {
		err = cerr
	}
	if cerr := s.lock.Close(); err == nil {
		err = cerr
	}
	s.fail(os.ErrClosed)
	return err
}

// closeBolt closes db. After a panic bbolt may hold its locks for ever. Then only the file
// is closed, and the mapping stays until the process ends.
func closeBolt(db *bbolt.DB, file *os.File, torn bool) error {
	if !torn {
		panicked, err := guard(db.Close)
		if !panicked {
			return err
		}
	}
	return file.Close()
}
