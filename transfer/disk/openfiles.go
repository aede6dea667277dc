package disk

import (
	"fmt"
	"iter"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// openFifos lists the fifos that processes have open. That takes a stat of each descriptor on the
// machine, so one listing answers for many paths.
type openFifos struct {
	open  map[inode]bool
	until time.Time
}

// A listing is used fifosLast times as long as it took.
//
// WINDOW: a fifo that is opened meanwhile counts as unused.
const fifosLast = 4

func (o *openFifos) has(m signature.Stat) bool {
	if began := clock.Now(); !began.Before(o.until) {
		o.open = listOpenFifos()
		now := clock.Now()
		o.until = now.Add(fifosLast * now.Sub(began))
	}
	return o.open[inode{m.Dev, m.Ino}]
}

// listOpenFifos is replaced by tests.
var listOpenFifos = func() map[inode]bool {
	open := map[inode]bool{}
	for _, pid := range processIDs() {
		for d := range descriptorsOf(pid) {
			if d.kind == signature.Fifo && !open[d.inode] && !d.isPath() {
				open[d.inode] = true
			}
		}
	}
	return open
}

// processIDs lists the visible processes.
func processIDs() (pids []string) {
	entries, _ := os.ReadDir("/proc") // without it nothing can be told
	for _, e := range entries {
		if name := e.Name(); name[0] >= '1' && name[0] <= '9' {
			pids = append(pids, name)
		}
	}
	return pids
}

// WriterOf names another visible process that has a file open for writing, as "nginx (812)", or returns "".
// It reads the descriptors of all processes, so use it rarely.
func WriterOf(file string) string {
	var st unix.Stat_t
	if unix.Lstat(file, &st) != nil {
		return ""
	}
	for _, pid := range processIDs() {
		if pid == strconv.Itoa(os.Getpid()) {
			continue
		}
		for d := range descriptorsOf(pid) {
			if d.inode != (inode{uint64(st.Dev), st.Ino}) || d.flags()&unix.O_ACCMODE == unix.O_RDONLY {
				continue
			}
			if name, err := os.ReadFile("/proc/" + pid + "/comm"); err == nil {
				return fmt.Sprintf("%s (%s)", strings.TrimSpace(string(name)), pid)
			}
		}
	}
	return ""
}

// A descriptor is one that some process has open.
type descriptor struct {
	pid, fd string
	inode   inode
	kind    signature.Type
}

func descriptorsOf(pid string) iter.Seq[descriptor] {
	return func(yield func(descriptor) bool) {
		dir := "/proc/" + pid + "/fd/"
		files, _ := os.ReadDir(dir) // it has ended, or is not ours to see
		for _, f := range files {
			// Use cached attributes only: a network file system without its server would hang.
			var st unix.Statx_t
			const flags = unix.AT_NO_AUTOMOUNT | unix.AT_STATX_DONT_SYNC
			if unix.Statx(unix.AT_FDCWD, dir+f.Name(), flags, unix.STATX_TYPE|unix.STATX_INO, &st) != nil {
				continue
			}
			if !yield(descriptor{pid, f.Name(), inode{unix.Mkdev(st.Dev_major, st.Dev_minor), st.Ino}, signature.TypeOf(uint32(st.Mode))}) {
				return
			}
		}
	}
}

// isPath tells whether it was opened with O_PATH, as ours are.
func (d descriptor) isPath() bool { return d.flags()&unix.O_PATH != 0 }

// flags returns those with which it was opened.
func (d descriptor) flags() (flags int) {
	b, err := os.ReadFile("/proc/" + d.pid + "/fdinfo/" + d.fd)
	if err != nil {
		return unix.O_PATH // closed by now, so it neither reads nor writes
	}
	var pos int64
	_, _ = fmt.Sscanf(string(b), "pos:\t%d\nflags:\t%o", &pos, &flags) // else it counts as open for reading
	return flags
}
