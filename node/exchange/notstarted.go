package exchange

import (
	"sync"
	"time"

	"github.com/clsync/clsync/signature/clock"
)

// startFailures counts how often in a row the sending rsync did not start. Times are since boot.
type startFailures struct {
	mu    sync.Mutex
	count int
	last  time.Duration
	err   error
}

const (
	startFailuresFrom = 3                // fewer may have met a package upgrade, or a folder that was just removed
	startFailureLasts = 15 * time.Second // longer than a peer waits before it asks again
)

func (f *startFailures) add(now time.Duration, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now-f.last >= startFailureLasts {
		f.count = 0
	}
	f.count, f.last, f.err = f.count+1, now, err
}

func (f *startFailures) reset() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.count = 0
}

func (f *startFailures) why(now time.Duration) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.count < startFailuresFrom || now-f.last >= startFailureLasts {
		return ""
	}
	return f.err.Error()
}

// WhyNoRsync says why rsync does not start while peers ask for contents. They cannot know the cause.
func (x *Exchange) WhyNoRsync() string { return x.notStarted.why(clock.SinceBoot()) }
