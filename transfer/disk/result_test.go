package disk

import (
	"os"
	"strings"
	"testing"

	"github.com/clsync/clsync/signature"
)

// A consumer of a spool takes what has just arrived. With an error for a result, the path would be applied again.
func TestChangedWhileTheResultIsInspected_I5(t *testing.T) {
	for name, user := range map[string]func(at string, n int) error{
		"removed":         func(at string, _ int) error { return os.Remove(at) },
		"always changing": func(at string, n int) error { return os.Chmod(at, 0o700+os.FileMode(n)) },
	} {
		t.Run(name, func(t *testing.T) {
			eachFS(t, func(t *testing.T, b *bench) {
				n := 0
				failpoint = func(step string, p signature.Path) {
					if step == "inspect" {
						n++
						must(t, user(b.at(string(p)), n))
					}
				}
				want := kind(signature.Fifo)
				r := b.apply(Apply{Path: "job", Target: want})[0]
				if f := r.Found; r.Outcome != Done || f.Err != nil || f.Sig.Type != signature.Unknown || f.Sig.MTime != want.MTime || f.Stat.Ino == 0 {
					t.Errorf("%v, found %+v", r.Outcome, f)
				}
			})
		})
	}
}

// Otherwise the user's change would take from all nodes the attributes that this disk cannot keep.
func TestChangingResultTellsWhichAttributesAreKept(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		failpoint = func(step string, p signature.Path) {
			if step == "inspect" {
				must(t, os.Chmod(b.at(string(p)), 0o601))
			}
		}
		kept := signature.Xattr{Name: "trusted.t", Value: "kept"}
		want := file("one")
		want.Xattrs = signature.EncodeXattrs([]signature.Xattr{kept, {Name: "user.large", Value: strings.Repeat("u", 8000)}})
		r := b.apply(Apply{Path: "f", Target: want, Content: b.stage("x", "one")})[0]
		if r.Outcome != Done || r.Found.Err != nil || r.Found.Sig.Type != signature.Unknown {
			t.Fatalf("%v, found %+v", r.Outcome, r.Found)
		}
		if r.XattrsDropped != nil && r.Found.Sig.Xattrs != signature.EncodeXattrs([]signature.Xattr{kept}) { // ext4
			t.Errorf("found the attributes %q", r.Found.Sig.Xattrs)
		}
	})
}

// All other applies would wait while it is hashed, which takes hours.
func TestUsersLargeFileIsNotRead_I12(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		b.write("image", "")
		must(t, os.Truncate(b.at("image"), 1<<40))
		for _, size := range []int64{3, 1 << 40} {
			old := file("old")
			old.Size = size
			r := b.apply(Apply{Path: "image", Expect: old, Target: gone})[0]
			if r.Outcome != Changed || r.Found.Err != nil || r.Found.Sig.Type != signature.Unknown {
				t.Errorf("%v, found %+v", r.Outcome, r.Found)
			}
		}
	})
}
