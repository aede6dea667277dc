package tree

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// writerOf names a visible process that has a file open for writing, as "nginx (812)", or returns "".
// It reads the descriptors of all processes, so use it rarely.
func writerOf(file string) string {
	var want, got unix.Stat_t
	if unix.Lstat(file, &want) != nil {
		return ""
	}
	all, err := filepath.Glob("/proc/[0-9]*/fd/*")
	if err != nil {
		return ""
	}
	for _, fd := range all {
		// Stat through the link: its text may be a path in another mount namespace.
		if unix.Stat(fd, &got) != nil || got.Ino != want.Ino || got.Dev != want.Dev || !writes(fd) {
			continue
		}
		process := filepath.Dir(filepath.Dir(fd))
		name, err := os.ReadFile(filepath.Join(process, "comm"))
		if err != nil || filepath.Base(process) == strconv.Itoa(os.Getpid()) {
			continue
		}
		return fmt.Sprintf("%s (%s)", strings.TrimSpace(string(name)), filepath.Base(process))
	}
	return ""
}

// writes reports whether a descriptor in /proc is open for writing.
func writes(fd string) bool {
	info, err := os.ReadFile(filepath.Join(filepath.Dir(filepath.Dir(fd)), "fdinfo", filepath.Base(fd)))
	if err != nil {
		return false
	}
	for line := range strings.Lines(string(info)) {
		if text, ok := strings.CutPrefix(line, "flags:"); ok {
			flags, err := strconv.ParseUint(strings.TrimSpace(text), 8, 64)
			return err == nil && flags&unix.O_ACCMODE != unix.O_RDONLY
		}
	}
	return false
}
