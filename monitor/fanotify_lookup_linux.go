package monitor

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// A place is where a file system shows within the tree: the root, or a mount
// beneath it.
type place struct {
	path string // absolute
	rel  string // relative to the root
	fsid [2]int32
}

// lookup turns handles into paths. It keeps a descriptor per place only during one batch
// of events: a descriptor keeps a file system mounted, a fanotify mark does not.
//
// WINDOW: umount says "busy" if it comes during a batch.
//
// Answers are cached until an event says that a folder was renamed, or the mounts change. Until that event is
// read they may be out of date, but it gives deep hints for both names.
type lookup struct {
	places []place
	open   []opened
	known  map[string]answer
	unsure bool     // an answer holds for this batch only
	stale  []string // keys that do too: a folder that is just being made can look deleted
}

type opened struct {
	tried bool
	fd    int
	real  string // the place's path as the kernel gives it now
}

// An answer lists the relative paths of a folder; more than one if its file system
// shows in several places, none if in none.
type answer struct {
	state     state
	rels      []string
	truncated bool // the path is too long: rels are folders above
}

type state uint8

const (
	lost  state = iota // exists, or may, but cannot be named
	stale              // was deleted
	found
)

func newLookup(places []place) *lookup {
	return &lookup{places: places, open: make([]opened, len(places)), known: make(map[string]answer)}
}

// maxKnown bounds the answers that are kept from one batch to the next.
const maxKnown = 1024

// close ends a batch.
func (l *lookup) close() {
	defer clear(l.open)
	if len(l.known) > maxKnown || l.unsure {
		l.forget()
	}
	for _, key := range l.stale {
		delete(l.known, key)
	}
	l.stale = nil
	for _, o := range l.open {
		if o.tried && o.fd >= 0 {
			_ = unix.Close(o.fd) // of a folder opened for reading: nothing to lose
		}
	}
}

func (l *lookup) forget() { l.known, l.unsure = map[string]answer{}, false }

// folder resolves the folder of i.
func (l *lookup) folder(i *info) answer {
	key := i.key()
	if a, ok := l.known[key]; ok {
		return a
	}
	a := l.resolve(i, fdPath)
	l.known[key], l.unsure = a, l.unsure || a.state == lost
	if a.state == stale {
		l.stale = append(l.stale, key)
	}
	return a
}

// object resolves an object that came without its folder, because it was opened by handle,
// as NFS servers do. The kernel may know no name for it.
func (l *lookup) object(i *info) answer { return l.resolve(i, objectPath) }

type pathOf func(fd int) (path string, truncated bool, err error)

func (l *lookup) resolve(i *info, path pathOf) (a answer) {
	a.state = stale
	matched := false
	for n := range l.places {
		if l.places[n].fsid == i.fsid {
			matched = true
			l.resolveIn(n, i, path, &a)
		}
	}
	// A btrfs subvolume may name itself in events by another ID than in statfs.
	for n := 0; n < len(l.places) && !matched; n++ {
		l.resolveIn(n, i, path, &a)
	}
	if len(a.rels) > 0 {
		a.state = found
	}
	return a
}

func (l *lookup) resolveIn(n int, i *info, path pathOf, a *answer) {
	o := l.at(n)
	if o.fd < 0 {
		l.unsure = true
		if a.state == stale {
			a.state = lost
		}
		return
	}
	fd, err := unix.OpenByHandleAt(o.fd, i.fileHandle(), unix.O_PATH|unix.O_CLOEXEC)
	if err == nil {
		defer unix.Close(fd)
		var p string
		var truncated bool
		if p, truncated, err = path(fd); err == nil {
			a.state = found // and, unless it is within the place, of no interest
			a.truncated = a.truncated || truncated
			a.add(l.places[n].rel, o.real, p)
			return
		}
	}
	if !errors.Is(err, unix.ESTALE) && a.state == stale {
		a.state = lost
	}
}

// add adds an absolute path if it is within the place. For a removed folder that is still open, the
// kernel appends " (deleted)". A real name may end like that too, so both readings are added.
func (a *answer) add(prefix, real, path string) {
	if rel, ok := beneath(real, path); ok {
		a.rels = append(a.rels, join(prefix, rel))
	}
	if was, ok := strings.CutSuffix(path, " (deleted)"); ok {
		if rel, ok := beneath(real, was); ok {
			a.rels = append(a.rels, join(prefix, rel))
		}
	}
}

// at opens the n-th place, once per batch.
func (l *lookup) at(n int) opened {
	o := &l.open[n]
	if o.tried {
		return *o
	}
	o.tried, o.fd = true, -1
	fd, fsid, err := openPlace(l.places[n].path)
	if err != nil {
		return *o
	}
	real, _, err := fdPath(fd)
	if err != nil || fsid != l.places[n].fsid { // something else is mounted there, or nothing
		_ = unix.Close(fd)
		return *o
	}
	o.fd, o.real = fd, real
	return *o
}

// openPlace opens a folder and tells which file system it is on.
func openPlace(path string) (fd int, fsid [2]int32, err error) {
	fd, err = unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, fsid, &os.PathError{Op: "open", Path: path, Err: err}
	}
	var st unix.Statfs_t
	if err := unix.Fstatfs(fd, &st); err != nil {
		_ = unix.Close(fd)
		return -1, fsid, &os.PathError{Op: "statfs", Path: path, Err: err}
	}
	return fd, st.Fsid.Val, nil
}

// fdPath returns the current path of a folder. If that is too long for the kernel to
// report, it returns the path of the nearest ancestor that fits.
func fdPath(fd int) (path string, truncated bool, err error) {
	buf := make([]byte, unix.PathMax+1)
	for at := fd; ; {
		n, err := unix.Readlink(fmt.Sprintf("/proc/self/fd/%d", at), buf)
		if err == nil {
			path = string(buf[:n])
		}
		var up int
		if errors.Is(err, unix.ENAMETOOLONG) {
			up, err = unix.Openat(at, "..", unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		}
		if at != fd {
			_ = unix.Close(at)
		}
		if err != nil || path != "" {
			return path, at != fd, err
		}
		at = up
	}
}

var errNameless = errors.New("object without a name")

// objectPath returns the path of any object, if the one that the kernel gives
// leads back to it.
func objectPath(fd int) (path string, truncated bool, err error) {
	var st, there unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return "", false, err
	}
	if st.Nlink == 0 {
		return "", false, unix.ESTALE
	}
	path, truncated, err = fdPath(fd)
	if err != nil || truncated || st.Mode&unix.S_IFMT == unix.S_IFDIR {
		return path, truncated, err
	}
	if err := unix.Lstat(path, &there); err != nil || there.Ino != st.Ino || there.Dev != st.Dev {
		return "", false, errNameless
	}
	return path, false, nil
}
