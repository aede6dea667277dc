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

// processes are the handlers of late. With --modification-signature what they do
// to the watched folder is no change to hand over: a handler that repairs owners
// would see its own work. Only fanotify says who did something.
type processes struct {
	mu   sync.Mutex
	pids [maxProcesses]int
	next int
}

// starting keeps the answer to who did something back until the process that is
// started is known: it may be done before its start has been told of.
func (ps *processes) starting() (started func(pid int)) {
	ps.mu.Lock()
	return func(pid int) {
		ps.pids[ps.next%maxProcesses] = pid
		ps.next++
		ps.mu.Unlock()
	}
}

func (ps *processes) has(pid int) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.pids {
		if p == pid && p != 0 {
			return true
		}
	}
	return false
}

// self is what the monitor asks about a process; nil leaves the question to it. What a
// handler has started is known by its process group, which the handler leads, or, in the
// foreground of a terminal, by who has started it.
func (ps *processes) self() func(pid int) bool {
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
