// Package rig lets tests crash a daemon at a chosen instant, and step its clock. Only the build tag rigged links it in.
//
// CLSYNC_FAIL is NAME:COUNT:ACTION: the COUNTth time that the point NAME of package fail is reached, the process ends
// as if by kill -9. ACTION is kill, or says how the file system of CLSYNC_FAIL_DISK is shut down at that instant: default
// (after a sync), logflush (its log is written, data is not) or nologflush (nothing is written). With the ACTION hang
// the process lives on, and the goroutine never returns from the point.
//
// The clock is stepped for this process alone, as an operator or a time service may step a machine's.
// Timers and durations are not affected.
package rig

import (
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/fail"
)

// Install must be called before the program starts a goroutine.
func Install() {
	clock.Shift = shifted
	if o := readOrder(); o != nil {
		fail.Hook = o.reach
	}
}
