package exchange

import "testing"

// A log that looked patched because it was rotated is soon taken for a log again.
func TestWrongGuessIsForgiven(t *testing.T) {
	var f patchedFiles
	f.add("log")
	skipped := 0
	for range 2 * patchedFor {
		if f.skips("log") || f.skips("other") {
			skipped++
		}
	}
	if skipped != patchedFor || len(f.left) > 0 {
		t.Errorf("%d guesses were left out, and %v is remembered", skipped, f.left)
	}
}
