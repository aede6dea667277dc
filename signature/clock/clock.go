// Package clock is where the daemon reads the time. The only exceptions are times that are
// compared with the kernel's timestamps of files.
//
// With the build tag clocktest, the clock can be stepped for one process, as an operator or a time
// service may step a machine's: see stepped.go. Timers and durations are not affected.
package clock

import "time"

// Now is the time, with a monotonic reading that no step changes.
func Now() time.Time { return shifted(time.Now()) }
