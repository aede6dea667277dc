package rig

import (
	"os"
	"strings"
	"sync"
	"time"
	"unsafe"
)

// clockEnv names the file that holds the offset, as ParseDuration reads it: "-87600h".
// No file, or nothing that can be read in it, is no offset.
const clockEnv = "CLSYNC_TEST_CLOCK"

// freshFor is how long the offset is cached.
const freshFor = 20 * time.Millisecond

var step struct {
	sync.Mutex
	read   time.Time
	offset time.Duration
}

func offset(now time.Time) time.Duration {
	step.Lock()
	defer step.Unlock()
	if now.Sub(step.read) < freshFor {
		return step.offset
	}
	step.read, step.offset = now, 0
	// A file that is not there, or is being written, is no offset.
	if text, err := os.ReadFile(os.Getenv(clockEnv)); err == nil {
		if d, err := time.ParseDuration(strings.TrimSpace(string(text))); err == nil {
			step.offset = d
		}
	}
	return step.offset
}

// instant is how package time lays out a Time (Go 1.27, time.go): ext is the monotonic
// reading where the top bit of wall is set.
type instant struct {
	wall uint64
	ext  int64
	loc  *time.Location
}

const _ = -uint(unsafe.Sizeof(instant{}) - unsafe.Sizeof(time.Time{})) // asserts equal sizes

// shifted moves the wall clock alone. Add would move the monotonic reading with it, and
// every timer that was set before would be off by the step.
func shifted(t time.Time) time.Time {
	s := t.Add(offset(t))
	if (*instant)(unsafe.Pointer(&s)).wall>>63 == 1 {
		(*instant)(unsafe.Pointer(&s)).ext = (*instant)(unsafe.Pointer(&t)).ext
	}
	return s
}
