// Package clock is where the daemon reads the time. The only exceptions are times that are
// compared with the kernel's timestamps of files.
package clock

import "time"

// Shift steps the wall clock. It is nil in the shipped program; test/rig sets it.
var Shift func(time.Time) time.Time

// Now is the time, with a monotonic reading that no step changes.
func Now() time.Time {
	if Shift != nil {
		return Shift(time.Now())
	}
	return time.Now()
}
