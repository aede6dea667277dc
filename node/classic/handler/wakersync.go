package handler

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"
)

// At its end rsync tells its receiving process by a signal to exit, and sleeps until that has. In 3.5.0
// the receiver misses the signal if it comes just before a poll, about once in 5 000 runs on a busy
// machine. No change is copied until that poll times out. Any further signal ends it.

// The pause between two searches doubles, because each reads all of /proc.
const (
	wakeFirst = time.Second
	wakeLast  = 30 * time.Second
)

// wakeRsync wakes such receivers among the descendants of a handler, until ctx ends. It signals no
// other process, since a signal makes calls on some file systems fail.
func wakeRsync(ctx context.Context, handler int) {
	for pause := wakeFirst; ; pause = min(2*pause, wakeLast) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		for _, p := range descendants(handler, nil) {
			if rsyncWaitsIn(p.pid, "poll") && rsyncWaitsIn(p.parent, "nanosleep") {
				_ = syscall.Kill(p.pid, syscall.SIGCHLD) // it may have exited
			}
		}
	}
}

func rsyncWaitsIn(pid int, call string) bool {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)) // empty if it has exited
	where, _ := os.ReadFile(fmt.Sprintf("/proc/%d/wchan", pid))
	return string(name) == "rsync\n" && strings.Contains(string(where), call)
}
