package inspect

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

func TestNoStatIsSettledWhileTheKernelsClockStands_I1(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "f"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	r, err := OpenRoot(dir, RootConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	first, err := r.Stat("f")
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(2 * first.Tick()) // by the exact clock alone the stat would now be settled
	defer func(was func() int64) { coarseNow = was }(coarseNow)
	for _, passed := range []int64{0, int64(first.Tick())} {
		coarseNow = func() int64 { return first.CTime + passed }
		lastCoarse.Store(0)
		stats := []signature.Stat{r.Inspect(t.Context(), "f", signature.Signature{}, signature.Stat{}).Stat}
		if err := r.Walk(t.Context(), "", func(e Entry) error { stats = append(stats, e.Stat); return nil }); err != nil {
			t.Fatal(err)
		}
		for _, m := range stats {
			if m.Settled() != (passed > 0) {
				t.Errorf("%v after its ctime by the kernel's clock: settled is %v for %+v", time.Duration(passed), m.Settled(), m)
			}
		}
	}
}

// A large file is read twice if its stat was not settled the first time.
func TestAwaitSettledOutlastsAFewWrites(t *testing.T) {
	defer func(now func() int64, wait func(time.Duration)) { coarseNow, sleep = now, wait }(coarseNow, sleep)
	for _, tt := range []struct{ writes, waits int }{{0, 1}, {1, 2}, {100, settleTicks}} {
		r, dir := openTestRoot(t)
		var last signature.Stat
		write := func() {
			for before := last; last.CTime == before.CTime; last, _ = r.Stat("f") {
				must(t, os.WriteFile(filepath.Join(dir, "f"), []byte("x"), 0o600))
			}
		}
		write()
		coarseNow = func() int64 { return last.CTime } // so nothing settles, however slow the test is
		lastCoarse.Store(0)
		waits := 0
		sleep = func(time.Duration) {
			if waits++; waits <= tt.writes {
				write()
			}
		}
		if r.AwaitSettled("f"); waits != tt.waits {
			t.Errorf("%d further writes: %d waits, want %d", tt.writes, waits, tt.waits)
		}
	}
}
