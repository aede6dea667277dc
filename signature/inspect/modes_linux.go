package inspect

import (
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// modes is locked while a folder has a mode that is not its own. It is the process's, because
// a Root lasts for one piece of work only.
var modes struct {
	sync.RWMutex
	used atomic.Bool // as root it never is, and no stat pays for it
}

// HideModes calls f, which may change the modes of folders if it changes them back. No inspection
// sees them meanwhile, and SetMode waits. f must not call this package's Fstat or SetMode.
func HideModes(f func() error) error {
	modes.used.Store(true)
	modes.Lock()
	defer modes.Unlock()
	return f()
}

// SetMode sets the mode of a pinned inode.
func SetMode(pin *os.File, mode uint32) error {
	modes.RLock()
	defer modes.RUnlock()
	return unix.Chmod(ProcPath(pin), mode)
}

// fstat is freshStat, but returns no mode that HideModes hides.
func fstat(fd int, st *unix.Stat_t) (signature.Flags, error) {
	if flags, err := freshStat(fd, st); err != nil || st.Mode&unix.S_IFMT != unix.S_IFDIR || !modes.used.Load() {
		return flags, err
	}
	modes.RLock()
	defer modes.RUnlock()
	return freshStat(fd, st)
}
