package disk

import (
	"fmt"
	"iter"
	"os"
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
	processes, _ := os.ReadDir("/proc") // without it nothing can be told
	for _, p := range processes {
		if p.Name()[0] < '1' || p.Name()[0] > '9' {
			continue
		}
		for d := range descriptorsOf(p.Name()) {
			if d.kind == signature.Fifo && !open[d.inode] && !d.isPath() {
				open[d.inode] = true
			}
		}
	}
	return open
}

// isOpenIn tells whether a process has the inode open.
func isOpenIn(pid string, m signature.Stat) bool {
	for d := range descriptorsOf(pid) {
		if d.inode == (inode{m.Dev, m.Ino}) && !d.isPath() {
			return true
		}
	}
	return false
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
func (d descriptor) isPath() bool {
	b, err := os.ReadFile("/proc/" + d.pid + "/fdinfo/" + d.fd)
	if err != nil {
		return true // closed by now
	}
	var pos int64
	var flags int
	_, err = fmt.Sscanf(string(b), "pos:\t%d\nflags:\t%o", &pos, &flags)
	return err == nil && flags&unix.O_PATH != 0
}
