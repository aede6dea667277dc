package index

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"go.etcd.io/bbolt"
)

// One commit may have millions of entries, as when a node joins. Neither our upper layer nor a
// transaction of bbolt should hold them all in memory. So they spill into a copy of the file, and
// Commit renames that over the index. After a crash Open removes the copy.

// spillFrom is the number of uncommitted entries from which they spill. Tests lower it.
var spillFrom = 100_000

// spillParts is about how many transactions they take.
const spillParts = 40

// copyPerEntry is how many bytes of the file are worth copying for each uncommitted entry.
const copyPerEntry = 4096

// An original is the index's own file, while a copy takes what is put.
type original struct {
	db    *bbolt.DB
	file  *os.File
	proof []byte
}

// spillIfLarge moves the upper layer into the copy. If that fails, as on a full disk, the entries
// stay in memory, and it is tried again when they have doubled.
func (s *Store) spillIfLarge() {
	n := s.pending()
	if n < max(spillFrom, 2*s.unspilled) || s.err != nil {
		return
	}
	s.unspilled = n
	if s.original == nil {
		if st, err := s.file.Stat(); err != nil || st.Size() > int64(n)*copyPerEntry || s.beginCopy(st.Size()) != nil {
			return
		}
	}
	if s.spill() == nil {
		s.unspilled = 0
	}
}

// spill writes the upper layer into the copy in many transactions, since each holds all the pages that
// it touches in memory. On an error all of it still waits: to write an entry again changes nothing.
func (s *Store) spill() (err error) {
	part := make([]pair, 0, spillFrom/spillParts+1)
	for b, over := range s.over {
		left := over.Len()
		over.Ascend(func(p pair) bool {
			if part, left = append(part, p), left-1; len(part) == cap(part) || left == 0 {
				err = s.update(func(tx *bbolt.Tx) error { return s.write(tx, bucket(b), len(part), slices.Values(part)) })
				part = part[:0]
			}
			return err == nil
		})
		if err != nil {
			return err
		}
	}
	s.clear()
	return nil
}

func (s *Store) beginCopy(size int64) (err error) {
	path := filepath.Join(s.dir, newName)
	to, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, private)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(path))
		}
	}()
	_, err = io.Copy(to, io.NewSectionReader(s.file, 0, size))
	if err = errors.Join(err, to.Close()); err != nil {
		return err
	}
	db, file, err := openBolt(path, bbolt.Options{NoSync: true})
	if err != nil {
		return err
	}
	proof, err := s.as.encode(file)
	if err != nil {
		return errors.Join(err, db.Close())
	}
	s.release()
	s.original = &original{s.db, s.file, s.proof}
	s.db, s.file, s.proof = db, file, proof
	return nil
}

// adoptCopy makes the copy, if there is one, the index. A failure is final, since a second sync would
// falsely report success.
func (s *Store) adoptCopy() error {
	s.unspilled = 0
	if s.original == nil {
		return nil
	}
	err := s.file.Sync()
	if err == nil {
		err = replace(s.dir, filepath.Join(s.dir, newName), filepath.Join(s.dir, FileName))
	}
	if err == nil {
		err = closeBolt(s.original.db, s.original.file, false)
		s.original, s.db.NoSync = nil, false
	}
	if err != nil {
		s.fail(fmt.Errorf("commit index: %w", err))
	}
	return s.err
}

// dropCopy goes back to the index's own file.
func (s *Store) dropCopy() {
	s.unspilled = 0
	if s.original == nil {
		return
	}
	s.release()
	if err := errors.Join(closeBolt(s.db, s.file, s.torn), os.RemoveAll(filepath.Join(s.dir, newName))); err != nil {
		s.fail(fmt.Errorf("discard: %w", err))
	}
	s.db, s.file, s.proof, s.original = s.original.db, s.original.file, s.original.proof, nil
}
