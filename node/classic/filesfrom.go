package classic

import (
	"context"
	"path/filepath"
	"sync"
)

// A filesFromCache remembers which rsync programs accept --files-from. Concurrent jobs share it.
type filesFromCache struct {
	mu     sync.Mutex
	known  map[string]bool // by the handler's name: both ends take --files-from, as far as we know
	worked map[string]bool // a run with --files-from has succeeded
}

// supports tells whether program is an rsync that can be given --files-from.
func (l *filesFromCache) supports(ctx context.Context, program string) bool {
	if filepath.Base(program) != "rsync" { // a wrapper may know only the traditional arguments
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, asked := l.known[program]; !asked {
		l.set(program, probeFilesFrom(ctx, program))
	}
	return l.known[program]
}

// needsFallback records the exit code of a run with --files-from, and tells whether to repeat the run
// with patterns. A full pass (whole) that failed in part is better started afresh.
func (l *filesFromCache) needsFallback(program string, code int, whole bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch code {
	case 0:
		l.worked[program] = true
	case rsyncPartial: // a path led through a link, say
		return !whole
	case 1, 2, 4, 12: // syntax, protocol, action not supported, the other end gave up
		return true
	}
	return false
}

// fallbackWorked records that patterns succeeded after --files-from failed with code. If --files-from
// has never worked, one of the two rsyncs does not support it, and it is not used again. Otherwise the
// cause was the connection, or a folder that was replaced during the run.
func (l *filesFromCache) fallbackWorked(program string, code int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if code != rsyncPartial {
		l.set(program, l.worked[program])
	}
}

// set records whether program supports --files-from.
func (l *filesFromCache) set(program string, can bool) {
	if l.known == nil {
		l.known, l.worked = map[string]bool{}, map[string]bool{}
	}
	l.known[program] = can
}
