package inspect

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
)

var (
	// ErrSnapshot is the signature.ErrMount of a read-only snapshot.
	ErrSnapshot error = asMount("a read-only snapshot stands here")
	// ErrChanging is returned for a path that changed while it was inspected.
	ErrChanging = errors.New("changes while it is looked at")
	// ErrKind is returned for an open of anything but a regular file or a folder.
	ErrKind = errors.New("neither a file nor a folder")
)

// asMount is an error that wraps signature.ErrMount.
type asMount string

func (e asMount) Error() string { return string(e) }
func (asMount) Unwrap() error   { return signature.ErrMount }

// RootConfig says how a tree is read.
type RootConfig struct {
	SELinux bool              // security.selinux is replicated
	Folding Folding           // what ProbeFolding has found. With it, a path exists only as its folder spells it
	Dropped signature.Dropped // of the file system; inspections pass it on
	Blocks  *blocks.Cache     // remembers what is hashed; may be nil
}

// Dropped is that of the RootConfig.
func (r *Root) Dropped() signature.Dropped { return r.cfg.Dropped }

// Folding says which names a file system finds by other spellings too. The zero value is none.
type Folding uint8

// A Root is the opened root of a tree: everything beneath it is reached through
// it, through no symlink and across no mount: by openat2 on Linux, name by name
// elsewhere.
//
// It is a short-lived handle. An open descriptor makes umount of the tree's file
// system fail with EBUSY, so a Root is opened for a batch of work, which costs one
// open, and closed after it; between batches nothing of the tree is kept open.
// All methods may be called from several goroutines at once, but Close.
type Root struct {
	dir string
	f   *os.File
	cfg RootConfig
	own system

	plain atomic.Pointer[signature.Path] // see lockedAbove
}

// OpenRoot opens dir, an absolute path as the operator wrote it: symlinks on the
// way to the root are the operator's and are followed.
func OpenRoot(dir string, cfg RootConfig) (*Root, error) {
	if !filepath.IsAbs(dir) {
		return nil, fmt.Errorf("open tree: %s is not an absolute path", signature.Quote(dir))
	}
	fd, err := retry(func() (int, error) {
		return unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	})
	if err != nil {
		return nil, fmt.Errorf("open tree: %w", &os.PathError{Op: "open", Path: signature.Quote(dir), Err: err})
	}
	r := &Root{dir: dir, f: os.NewFile(uintptr(fd), dir), cfg: cfg}
	if r.own, err = systemOf(r.f); err != nil {
		return nil, errors.Join(fmt.Errorf("open tree: %w", err), r.Close())
	}
	return r, nil
}

// Close closes the root. Files opened through it stay open.
func (r *Root) Close() error { return r.f.Close() }

// Dir returns the root's path as it was opened.
func (r *Root) Dir() string { return r.dir }

// Config returns what the root was opened with.
func (r *Root) Config() RootConfig { return r.cfg }

// Handle returns the root's folder. It is the Root's to close.
func (r *Root) Handle() *os.File { return r.f }

// OpenParent opens the folder that holds p, for use with the *at calls only, and
// returns p's last name.
func (r *Root) OpenParent(p signature.Path) (*os.File, string, error) {
	dir, ok := p.Parent()
	if !ok {
		dir = "."
	}
	fd, err := r.openFolder(string(dir), false)
	if err != nil {
		return nil, "", &os.PathError{Op: "open folder of", Path: p.Quote(), Err: err}
	}
	if err := r.CheckSpelling(dir); err != nil {
		_ = unix.Close(fd)
		return nil, "", &os.PathError{Op: "open folder of", Path: p.Quote(), Err: err}
	}
	return os.NewFile(uintptr(fd), dir.Quote()), p.Base(), nil
}

// IsAbsent tells whether an error from opening a path beneath the root means that it does
// not exist. That includes a name on the way to it that is absent or not a folder.
func IsAbsent(err error) bool {
	return errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP)
}

func retry[T any](call func() (T, error)) (T, error) {
	for {
		v, err := call()
		if err != unix.EINTR {
			return v, err
		}
	}
}

// nanoseconds saturates at the bounds of int64: a file may carry any time that its file system can store.
func nanoseconds(sec, nsec int64) int64 {
	switch {
	case sec >= math.MaxInt64/int64(time.Second):
		return math.MaxInt64
	case sec <= math.MinInt64/int64(time.Second):
		return math.MinInt64
	}
	return sec*int64(time.Second) + nsec
}
