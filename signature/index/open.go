package index

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"
	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
)

// ErrLocked is returned by Open where another process has the index open.
var ErrLocked = errors.New("another daemon uses it")

// The files in an index's folder. A new index is built as newName or compactName, and then renamed.
const (
	FileName    = "index.db"
	newName     = "index.new"
	compactName = "index.compact"
	lockName    = "index.lock"
	asideName   = "index.damaged-" // and a number
	keptAside   = 3
	lockWait    = time.Second
	rereadWait  = time.Second
	lockPoll    = 20 * time.Millisecond
	privateDir  = 0o700
	private     = 0o600
)

// State says in which state Open found the index.
type State uint8

const (
	Fresh     State = iota + 1 // there was none
	Continued                  // all of it is sound
	Damaged                    // it was set aside, and a fresh one begun
)

func (s State) String() string {
	switch s {
	case Fresh:
		return "fresh"
	case Continued:
		return "continued"
	case Damaged:
		return "damaged"
	}
	return "invalid"
}

// Found describes what Open found.
type Found struct {
	State State
	// Continuous means that boot, mount, and the file's inode and birth time are those last
	// written. Only then may Meta.Actor be used again.
	Continuous bool
	Clean      bool            // the last process that wrote to it closed it properly
	Actor      signature.Actor // the actor stored in the index
	Reason     error           // Damaged: why
	Aside      string          // Damaged: where the file is now; the latest three are kept
	Upgraded   string          // the earlier format that it was rebuilt from
}

// Open opens the index in dir, or begins one. It waits a second for another process
// that has it open, then returns ErrLocked. An index that an earlier program wrote is
// rebuilt in this one's format; one that a later program wrote is an error and stays as
// it is.
func Open(dir string, proof Proof) (*Store, error) {
	s, err := open(dir, proof)
	if err != nil {
		return nil, fmt.Errorf("open index %s: %w", dir, err)
	}
	return s, nil
}

func open(dir string, proof Proof) (_ *Store, err error) {
	if err := os.MkdirAll(dir, privateDir); err != nil {
		return nil, err
	}
	lock, err := acquire(filepath.Join(dir, lockName))
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			lock.Close()
		}
	}()
	path := filepath.Join(dir, FileName)
	var found Found
	for {
		found.State, err = examine(dir, path, proof, &found)
		if err == nil {
			var s *Store
			if s, err = start(path, proof); err == nil {
				s.dir, s.lock = dir, lock
				s.setFound(found)
				return s, nil
			}
		}
		if found.Reason != nil { // the next Open finds no index, and cannot tell why
			return nil, fmt.Errorf("%w; the old one is set aside as %s: %v", err, found.Aside, found.Reason)
		}
		if !isDamage(err, path) {
			return nil, err
		}
		aside, aerr := setAside(dir, path)
		if aerr != nil {
			return nil, errors.Join(err, aerr)
		}
		found = Found{Reason: err, Aside: aside}
	}
}

// isDamage reports whether err condemns the index at path. An I/O error does only if the file cannot be read a second
// time either. It may have come from another file, or from a disk that was away for a moment, and without its index a
// node brings back what was deleted meanwhile.
func isDamage(err error, path string) bool {
	if errors.Is(err, unix.EIO) && !errors.Is(err, ErrDamaged) {
		time.Sleep(rereadWait)
		err = verifyPath(path)
	}
	return errors.Is(err, ErrDamaged) || errors.Is(err, unix.EIO)
}

// acquire takes a lock of our own rather than bbolt's alone: the file is read, set
// aside and replaced under it, and no panic can leave it held.
func acquire(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, private)
	if err != nil {
		return nil, err
	}
	for end := time.Now().Add(lockWait); ; time.Sleep(lockPoll) {
		err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		switch {
		case err == nil:
			return f, nil
		case err == unix.EINTR:
		case err != unix.EWOULDBLOCK:
			f.Close()
			return nil, &os.PathError{Op: "lock", Path: path, Err: err}
		case time.Now().After(end):
			f.Close()
			return nil, ErrLocked
		}
	}
}

// examine makes sure that a sound index is at path: it creates one, or verifies the present
// one and upgrades it.
func examine(dir, path string, proof Proof, found *Found) (State, error) {
	// Remove an index that an earlier process did not finish.
	for _, name := range []string{newName, compactName} {
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return 0, err
		}
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		if err := create(dir, path); err != nil {
			return 0, fmt.Errorf("begin: %w", err)
		}
		fail.Point(fail.IndexBegun)
		if found.Reason != nil {
			return Damaged, nil
		}
		return Fresh, nil
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	sound, err := verify(f)
	if err != nil {
		return 0, err
	}
	if got := string(sound.fields[fieldFormat]); got != format {
		if err := upgrade(dir, path, f, sound, proof); err != nil {
			return 0, err
		}
		found.Upgraded = got
	}
	return Continued, nil
}

// create builds an empty index under another name and renames it, so a file at path is complete.
func create(dir, path string) error {
	fresh := filepath.Join(dir, newName)
	if err := begin(fresh); err != nil {
		return err
	}
	fail.Point(fail.IndexBegin)
	return replace(dir, fresh, path)
}

// begin makes an empty index.
func begin(fresh string) error {
	db, err := bbolt.Open(fresh, private, &bbolt.Options{Timeout: lockWait})
	if err != nil {
		return err
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		for _, name := range bucketNames {
			if _, err := tx.CreateBucket([]byte(name)); err != nil {
				return err
			}
		}
		b := tx.Bucket([]byte(bucketNames[metas]))
		sealed := seal(fieldFormat, []byte(format))
		if err := b.Put([]byte(fieldFormat), sealed); err != nil {
			return err
		}
		t := tally{sum: weigh(metas, sealed)}
		return b.Put([]byte(fieldSum), seal(fieldSum, t.encode()))
	})
	if cerr := db.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return errors.Join(err, os.Remove(fresh))
	}
	return nil
}

// replace renames and makes that durable.
func replace(dir, from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return syncFolder(dir)
}

func syncFolder(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

// start opens a sound file with bbolt, keeping its handle: if bbolt panics all the
// same, closing the handle frees its lock.
func start(path string, proof Proof) (*Store, error) {
	s := &Store{}
	db, file, err := openBolt(path, bbolt.Options{})
	if err != nil {
		return nil, err
	}
	s.layers, s.file, s.as = newLayers(db), file, proof
	s.proof, err = proof.encode(file)
	if err == nil {
		s.readFields()
		err = s.err
	}
	if err != nil {
		s.release()
		return nil, errors.Join(err, closeBolt(db, file, s.torn))
	}
	return s, nil
}

func openBolt(path string, o bbolt.Options) (db *bbolt.DB, file *os.File, err error) {
	o.Timeout = lockWait
	o.FreelistType = bbolt.FreelistArrayType // the other kind is sorted for each commit
	o.OpenFile = func(name string, flag int, mode os.FileMode) (*os.File, error) {
		var err error
		file, err = os.OpenFile(name, flag, mode)
		return file, err
	}
	torn, err := guard(func() (err error) {
		db, err = bbolt.Open(path, private, &o)
		return err
	})
	if torn {
		return nil, nil, errors.Join(err, file.Close())
	}
	if errors.Is(err, berrors.ErrTimeout) {
		err = ErrLocked
	}
	return db, file, err
}

// setFound completes found from the stored fields and keeps it.
func (s *Store) setFound(found Found) {
	if found.State == Continued {
		found.Actor = s.meta.Actor
		last := s.fields[fieldProof]
		found.Continuous = s.proof != nil && string(last) == string(seal(fieldProof, s.proof))
		found.Clean = string(s.fields[fieldClean]) == string(seal(fieldClean, []byte{1}))
	}
	s.found = found
}

// Gone reports whether the open file is no longer the one in the folder, as after that was deleted or restored.
func (s *Store) Gone() bool {
	file := s.file
	if s.original != nil {
		file = s.original.file
	}
	open, err := file.Stat()
	if err != nil {
		return false
	}
	named, err := os.Stat(filepath.Join(s.dir, FileName))
	return errors.Is(err, fs.ErrNotExist) || err == nil && !os.SameFile(open, named)
}
