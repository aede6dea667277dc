package classic

import (
	"os"
	"sync"
	"syscall"

	"github.com/clsync/clsync/node/classic/handler"
)

// maxProcesses is how many handlers are remembered: events of one that has ended
// may still be on their way.
const maxProcesses = 64

// handlerPIDs are the process IDs of recent handlers. With --modification-signature their changes to
// the watched folder are ignored, or a handler that repairs owners would trigger itself. Only fanotify
// reports who made a change.
type handlerPIDs struct {
	mu   sync.Mutex
	pids [maxProcesses]int
	next int
}

// starting blocks lookups until the new handler's ID is recorded. Its events may arrive before its
// start has returned.
func (ps *handlerPIDs) starting() (started func(pid int)) {
	ps.mu.Lock()
	return func(pid int) {
		ps.pids[ps.next%maxProcesses] = pid
		ps.next++
		ps.mu.Unlock()
	}
}

func (ps *handlerPIDs) has(pid int) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.pids {
		if p == pid && p != 0 {
			return true
		}
	}
	return false
}

// self returns the monitor's test for our own processes; nil selects the monitor's default. A
// handler's descendants are recognised by its process group or, in the foreground of a terminal, by
// their ancestors.
func (ps *handlerPIDs) self() func(pid int) bool {
	if ps == nil {
		return nil
	}
	own := os.Getpid()
	return func(pid int) bool {
		if pid == own || ps.has(pid) {
			return true
		}
		if group, err := syscall.Getpgid(pid); err == nil && ps.has(group) {
			return true
		}
		for up := handler.Parent(pid); up > 1 && up != own; up = handler.Parent(up) {
			if ps.has(up) {
				return true
			}
		}
		return false
	}
}
