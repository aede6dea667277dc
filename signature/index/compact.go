package index

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"
)

// maxLive is the most live data with which an open index is compacted; that takes about a
// second. A larger index is compacted when it is opened.
const maxLive = 64 << 20

// Wasteful tells whether Compact is worthwhile, as after a mass delete, and quick enough to wait for.
func (s *Store) Wasteful() bool {
	if s.err != nil || s.torn {
		return false
	}
	st, err := s.file.Stat()
	if err != nil || st.Size() <= compactFrom {
		return false
	}
	used := int64(0)
	torn, err := guard(func() error {
		return s.db.View(func(tx *bbolt.Tx) error {
			free := s.db.Stats()
			used = tx.Size() - int64(free.FreePageN+free.PendingPageN)*int64(s.db.Info().PageSize)
			return nil
		})
	})
	s.torn = s.torn || torn
	if err != nil {
		s.fail(fmt.Errorf("read index: %w", err))
		return false
	}
	return used < maxLive && used*3 < st.Size()
}

// Compact replaces a mostly free file with a smaller one. Nothing may be uncommitted, and
// no iteration under way. If the copy fails, as on a full disk, the file stays and the
// error is returned. If Err is set afterwards, the Store is unusable.
func (s *Store) Compact() error {
	switch {
	case s.err != nil:
		return s.err
	case s.Waiting():
		return fmt.Errorf("compact index: %d entries wait for a commit", s.pending())
	}
	s.release()
	if err := closeBolt(s.db, s.file, s.torn); err != nil {
		s.torn = true // its resources are freed when the process ends
		s.fail(fmt.Errorf("compact index: %w", err))
		return s.err
	}
	path := filepath.Join(s.dir, FileName)
	cerr := s.compactFile(path)
	db, file, err := openBolt(path, bbolt.Options{})
	if err != nil {
		s.torn = true // nothing is open: there is nothing to close
		s.fail(fmt.Errorf("open the compacted index: %w", err))
		return s.err
	}
	s.db, s.file = db, file
	s.age++
	proof, err := s.as.encode(file)
	if err == nil {
		s.proof = proof
		s.readFields()
		err = s.err
	}
	if err != nil {
		s.fail(fmt.Errorf("read the compacted index: %w", err))
		return s.err
	}
	return cerr
}

func (s *Store) compactFile(path string) (err error) {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	sound, err := verify(f)
	if err != nil {
		return err
	}
	return compact(s.dir, path, f, sound, s.as)
}
