package keep

import (
	"testing"
	"time"

	"github.com/clsync/clsync/transfer/disk"
)

func TestRunClockCatchesUp(t *testing.T) {
	const day = 24 * time.Hour
	entry := func(ran, ago time.Duration) disk.Conflict {
		return disk.Conflict{Note: disk.Note{Ran: ran, When: time.Now().Add(-ago).UnixNano()}}
	}
	old := []disk.Conflict{entry(690*day, 20*day), entry(700*day, 10*day), entry(0, day), {}}
	for name, c := range map[string]struct {
		stored        time.Duration
		behind, dated bool
		kept          []disk.Conflict
		want          time.Duration
	}{
		"lost":                          {behind: true, kept: old, want: 700 * day},
		"lost, and nothing is kept":     {behind: true},
		"lost for the second time":      {behind: true, kept: append(old, entry(2*day, day)), want: 3 * day},
		"lost, and an entry is dated":   {behind: true, dated: true, kept: old},
		"rolled back":                   {stored: 695 * day, behind: true, kept: old, want: 700 * day},
		"rolled back, after the latest": {stored: 705 * day, behind: true, kept: old, want: 705 * day},
		"continued":                     {stored: day, kept: old, want: day},
	} {
		var clock runClock
		clock.StartClock(c.stored, c.behind)
		if c.dated {
			clock.EntryTime()
		}
		clock.catchUp(c.kept)
		if got := clock.RunTime().Truncate(time.Hour); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
