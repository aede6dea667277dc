package cluster

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A Flaky makes system calls of a program and its children fail on one file system. Such a call has no effect.
// The test's own calls succeed. The kernel asks us about each call, through a seccomp filter.
type Flaky struct {
	Wrap []string // to be put before the program's command line

	folder, log string
	faults      atomic.Pointer[Faults]
	failed      atomic.Int64
}

// Faults say which calls fail.
type Faults struct {
	Errno  unix.Errno
	Writes bool    // only those that change the disk
	Own    bool    // only those of clsync itself
	Call   string  // only this one, unless empty
	Path   string  // only those whose path ends like this
	Spare  float64 // this share of them succeeds all the same

	// With Sites, calls fail only at one in so many places of the code; Seed chooses them. A place that is
	// rarely reached is then as likely to be chosen as one that always is.
	Sites, Seed uint64
}

// NewFlaky prepares faults on the file system of a folder. Each call that fails is noted in a log file.
func NewFlaky(t testing.TB, folder, log string) *Flaky {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	address := log + ".flaky"
	sock, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err == nil {
		err = unix.Bind(sock, &unix.SockaddrUnix{Name: address})
	}
	if err != nil {
		t.Fatal(err)
	}
	f := &Flaky{Wrap: []string{"env", flakyEnv + "=" + address, self}, folder: folder, log: log}
	go f.accept(sock) // ends with the socket and the programs
	t.Cleanup(func() { _ = unix.Shutdown(sock, unix.SHUT_RDWR) })
	return f
}

// MakeFlaky prepares faults on the node's disk, from the next Start on.
func (n *Node) MakeFlaky() *Flaky {
	n.flaky = NewFlaky(n.c.t, n.Tree(), n.logFile())
	n.Wrap = append(n.Wrap, n.flaky.Wrap...)
	return n.flaky
}

// Fail has calls fail from now on.
func (f *Flaky) Fail(faults Faults) { f.faults.Store(&faults) }

// Mend ends that.
func (f *Flaky) Mend() { f.faults.Store(nil) }

// Failed counts the calls that were made to fail.
func (f *Flaky) Failed() int { return int(f.failed.Load()) }

// decide returns the error of a call, or 0.
func (f *Flaky) decide(n notification) unix.Errno {
	faults, call := f.faults.Load(), fileCalls[n.call]
	if faults == nil || faults.Writes && !call.writes || faults.Call != "" && faults.Call != call.name || rand.Float64() < faults.Spare {
		return 0
	}
	base, path := operands(n, call)
	var on, disk unix.Stat_t
	if unix.Stat(base, &on) != nil || unix.Stat(f.folder, &disk) != nil || on.Dev != disk.Dev {
		return 0
	}
	folder, _ := os.Readlink(base) // an absolute path has none
	if path = filepath.Join(folder, path); !strings.HasSuffix(path, faults.Path) {
		return 0
	}
	from := callers(n.proc())
	from = from[:min(len(from), siteDepth)]
	if faults.Own && len(from) == 0 || !faults.hasSite(call, from) {
		return 0
	}
	f.failed.Add(1)
	if log, err := os.OpenFile(f.log, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600); err == nil {
		defer log.Close()
		fmt.Fprintf(log, "%s the test fails %s %q with %s < %s\n", time.Now().Format("15:04:05.000"), call.name, strings.TrimPrefix(path, f.folder), unix.ErrnoName(faults.Errno), strings.Join(from, " "))
	}
	return faults.Errno
}

// siteDepth is how many callers tell one place of the code from another.
const siteDepth = 6

func (faults *Faults) hasSite(call fileCall, from []string) bool {
	h := fnv.New64a()
	fmt.Fprint(h, faults.Seed, call.name, from)
	return faults.Sites == 0 || h.Sum64()>>20%faults.Sites == 0
}

// RandomFaults returns those of a disk that is full or about to die, or of a machine without memory.
func RandomFaults(rnd *rand.Rand) Faults {
	errnos := []unix.Errno{unix.EIO, unix.EIO, unix.EUCLEAN, unix.EUCLEAN, unix.ENOMEM, unix.EDQUOT, unix.EROFS}
	f := Faults{Errno: errnos[rnd.IntN(len(errnos))], Spare: 0.7 * float64(rnd.IntN(2)), Sites: 20 << rnd.IntN(3), Seed: rnd.Uint64()}
	if f.Writes = f.Errno == unix.EDQUOT || f.Errno == unix.EROFS; f.Writes {
		f.Sites /= 5 // fewer places write
	}
	return f
}
