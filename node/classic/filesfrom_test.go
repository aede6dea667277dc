package classic

import "testing"

// TestDoubt: an rsync that accepts patterns but has never accepted --files-from gets no further
// list. One that has accepted a list, or fails with both, gets the next.
func TestDoubt(t *testing.T) {
	const broken = 12
	for _, tt := range []struct {
		codes    []int
		patterns bool // go well
		want     bool
	}{
		{[]int{0}, true, true},
		{[]int{broken}, true, false},
		{[]int{broken}, false, true},
		{[]int{0, broken}, true, true},
		{[]int{rsyncPartial}, true, true},
		{[]int{rsyncPartial, broken}, true, false},
	} {
		var l filesFromCache
		l.set("rsync", true)
		for _, code := range tt.codes {
			fallback := l.needsFallback("rsync", code, false)
			if fallback != (code != 0) {
				t.Errorf("%v: told in another way after code %d: %v", tt.codes, code, fallback)
			}
			if fallback && tt.patterns {
				l.fallbackWorked("rsync", code)
			}
		}
		if got := l.supports(t.Context(), "rsync"); got != tt.want {
			t.Errorf("%v, patterns go well: %v: takes lists: %v", tt.codes, tt.patterns, got)
		}
	}
}
