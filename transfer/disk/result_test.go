package disk

import (
	"os"
	"testing"

	"github.com/clsync/clsync/signature"
)

// A consumer of a spool removes what has just arrived. Without a result, the path would be applied again.
func TestRemovedWhileTheResultIsInspected_I5(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		failpoint = func(step string, p signature.Path) {
			if step == "inspect" {
				must(t, os.Remove(b.at(string(p))))
			}
		}
		r := b.apply(Apply{Path: "job", Target: kind(signature.Symlink)})[0]
		if r.Outcome != Done || r.Found.Err != nil || r.Found.Sig.Type != signature.Absent {
			t.Errorf("%v, found %v, %v", r.Outcome, r.Found.Sig.Type, r.Found.Err)
		}
	})
}
