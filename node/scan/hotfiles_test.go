package scan

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/clsync/clsync/node/replica"
)

// A file gives snapshots once no peer could have it for long: it moves while it is fetched, or
// has changed again before what was fetched can have been applied.
func TestHotFiles(t *testing.T) {
	const fetch = 100 * time.Millisecond
	for name, tt := range map[string]struct {
		every time.Duration // a line is written, and inspected
		hit   int           // each how many-th fetch meets no line; 0: none
		want  bool
	}{
		"never lies still":             {every: 50 * time.Millisecond, want: true},
		"lies still for a fetch":       {every: 150 * time.Millisecond, hit: 1, want: true},
		"now and then for a fetch":     {every: 150 * time.Millisecond, hit: 7, want: true},
		"lies still for long enough":   {every: 500 * time.Millisecond, hit: 1},
		"now and then for long enough": {every: 500 * time.Millisecond, hit: 7},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var s HotFiles
				s.Missed("p")
				got := false
				for i := 1; time.Duration(i)*tt.every < 2*replica.MaxChanging; i++ {
					if tt.hit > 0 && i%tt.hit == 0 {
						time.Sleep(fetch)
						s.Pushed("p", fetch)
						time.Sleep(tt.every - fetch)
					} else {
						s.Missed("p")
						time.Sleep(tt.every)
					}
					_, hot := s.changingFor("p")
					got = got || hot
				}
				if got != tt.want {
					t.Errorf("gives snapshots: %v", got)
				}
			})
		})
	}
}
