package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// cpu is what a process and its ended children have used: utime, stime, cutime and
// cstime, which Linux counts in hundredths of a second for everybody.
func cpu(b *testing.B, pid int) time.Duration {
	b.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0 // it has ended, and counts for its parent
	}
	f := strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:]))
	var sum time.Duration
	for _, s := range f[11:15] {
		n, err := strconv.ParseInt(s, 10, 64)
		must(b, err)
		sum += time.Duration(n) * 10 * time.Millisecond
	}
	return sum
}

// used is the processor time of all processes that the benchmarks have started.
func used(b *testing.B) time.Duration {
	var ended unix.Rusage
	must(b, unix.Getrusage(unix.RUSAGE_CHILDREN, &ended))
	sum := time.Duration(ended.Utime.Nano() + ended.Stime.Nano())
	for parents := []int{os.Getpid()}; len(parents) > 0; parents = parents[1:] {
		lists, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", parents[0]))
		must(b, err)
		for _, list := range lists {
			text, _ := os.ReadFile(list) // a thread that has ended has none
			for child := range strings.FieldsSeq(string(text)) {
				pid, err := strconv.Atoi(child)
				must(b, err)
				sum, parents = sum+cpu(b, pid), append(parents, pid)
			}
		}
	}
	return sum
}

// ran is for how long the threads of a process were run, to the nanosecond. One that has
// ended is not counted: this is for a process at rest, which cpu would round to nothing.
func ran(b *testing.B, pid int) (sum time.Duration) {
	b.Helper()
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	must(b, err)
	for _, name := range threads {
		text, err := os.ReadFile(name)
		must(b, err)
		n, err := strconv.ParseInt(strings.Fields(string(text))[0], 10, 64)
		must(b, err)
		sum += time.Duration(n)
	}
	return sum
}

// memory is what a process has in memory: all of it, and what is its own alone.
func memory(b *testing.B, pid int) (all, own float64) {
	b.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	must(b, err)
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		if len(f) < 2 {
			continue
		}
		kib, err := strconv.ParseFloat(f[1], 64)
		switch {
		case err != nil:
		case f[0] == "VmRSS:":
			all = kib / 1024
		case f[0] == "RssAnon:":
			own = kib / 1024
		}
	}
	return all, own
}

// machine says on what this was measured.
func machine() string {
	var u unix.Utsname
	kernel := "unknown"
	if unix.Uname(&u) == nil {
		kernel = unix.ByteSliceToString(u.Release[:])
	}
	load, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		load = []byte("unknown")
	}
	return fmt.Sprintf("%d cores, kernel %s, disk %s, load %s", runtime.NumCPU(), kernel, fsType(os.TempDir()), strings.Join(strings.Fields(string(load))[:1], ""))
}

func fsType(dir string) string {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) != nil {
		return "unknown"
	}
	switch st.Type {
	case unix.EXT4_SUPER_MAGIC:
		return "ext4"
	case unix.XFS_SUPER_MAGIC:
		return "xfs"
	case unix.BTRFS_SUPER_MAGIC:
		return "btrfs"
	case unix.TMPFS_MAGIC:
		return "tmpfs"
	case unix.OVERLAYFS_SUPER_MAGIC:
		return "overlayfs"
	}
	return fmt.Sprintf("%#x", st.Type)
}
