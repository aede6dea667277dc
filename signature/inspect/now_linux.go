package inspect

import (
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// inspectedNow returns Stat.Inspected for a stat that is about to be taken. Files get their times from the kernel's
// coarse clock, which stands still while a virtual machine's timekeeping core does not run. A stat must not count as
// settled until that clock has passed its ctime.
func inspectedNow() int64 {
	now, coarse := time.Now().UnixNano(), lastCoarse.Load()
	if now < coarse || now > coarse+int64(signature.Tick) {
		coarse = coarseNow()
		lastCoarse.Store(coarse)
	}
	return min(now, coarse+int64(signature.Tick))
}

// lastCoarse is a recent reading of the coarse clock. A system call for each stat would slow scans.
var lastCoarse atomic.Int64

// coarseNow is replaced by tests.
var coarseNow = func() int64 {
	var ts unix.Timespec
	if unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &ts) != nil { // a sandbox may refuse it; then only the tick counts
		return time.Now().UnixNano()
	}
	return ts.Nano()
}
