package disk

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// TestBesideDirOfAMovedFolder_I2: a file rests in a besideDir and is written to, while a user moves its folder.
func TestBesideDirOfAMovedFolder_I2(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		rest(t, 0)
		must(t, os.Mkdir(b.at("d"), 0o755))
		b.write("d/f", "held")
		l := b.inspectPath("d/f")
		b.crash("exchanged", Apply{Path: "d/f", Target: file("new"), Expect: l.Sig, Stat: l.Stat, Content: b.stage("x", "new")})
		resting, err := filepath.Glob(b.at("d/" + signature.Beside + "*/0"))
		if must(t, err); len(resting) == 0 {
			if inPool, _ := filepath.Glob(b.at(".clsync/grace/*/0")); len(inPool) == 0 {
				t.Fatal("the displaced file is nowhere")
			}
			return // this tree has no boundary
		}
		name := signature.Path(filepath.Base(filepath.Dir(resting[0])))
		must(t, os.WriteFile(resting[0], []byte("written late"), 0o644))
		b.adopt("d/"+name, false)
		must(t, os.Rename(b.at("d"), b.at("moved")))
		b.adopt("moved/"+name, true)
		b.adopt("moved/"+name, false)
		b.sweepKeeps("d/f", "written late")
	})
}

// TestStrayBesideDir_I2: no run knows a besideDir that was copied with its folder.
func TestStrayBesideDir_I2(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		rest(t, 0)
		long := time.Now().Add(-2 * strayAfter)
		stray := signature.Beside + randomName()
		for _, tt := range []struct {
			name    string
			mode    os.FileMode
			owner   int
			changed time.Time
		}{
			{stray, 0o700, 0, time.Now()},
			{stray, 0o700, 1000, long},
			{stray, 0o770, 0, long},
			{signature.Beside + "mine", 0o700, 0, long},
		} {
			at := b.at(tt.name)
			must(t, os.Mkdir(at, 0o700))
			must(t, os.Chmod(at, tt.mode))
			must(t, os.Chown(at, tt.owner, 0))
			must(t, os.Chtimes(at, tt.changed, tt.changed))
			b.adopt(signature.Path(tt.name), false)
			must(t, os.Remove(at))
		}
		b.adopt(signature.Path(stray), false)
		b.clean()

		must(t, os.Mkdir(b.at(stray), 0o700))
		b.write(stray+"/0", "whose?")
		must(t, os.Chtimes(b.at(stray), long, long))
		b.adopt(signature.Path(stray), true)
		b.sweepKeeps("", "whose?")
	})
}

func (b *bench) adopt(p signature.Path, want bool) {
	b.t.Helper()
	if got, err := b.tree.AdoptBeside(p); got != want || err != nil {
		b.t.Fatalf("%s adopted: %v, %v; want %v", p, got, err, want)
	}
}

// sweepKeeps wants a sweep to keep one content, and to leave nothing.
func (b *bench) sweepKeeps(p signature.Path, content string) {
	b.t.Helper()
	s, err := b.tree.SweepGrace(b.t.Context())
	must(b.t, err)
	if len(s.Kept) != 1 || s.Kept[0].Path != p || b.read(".clsync/conflicts/"+s.Kept[0].ID+"/content") != content {
		b.t.Fatalf("swept %+v, want %s kept", s, content)
	}
	b.clean()
}

// The copy into a subvolume or a quota folder takes long enough for a user to move its folder away.
func TestFolderLeavesDuringTheCopy_I7(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		must(t, os.Mkdir(b.at("d"), 0o755))
		copied := false
		failpoint = func(step string, _ signature.Path) {
			if step == "copied" {
				copied = true
				must(t, os.Rename(b.at("d"), b.at("left")))
			}
		}
		defer func() { failpoint = func(string, signature.Path) {} }()
		r := b.apply(Apply{Path: "d/f", Target: file("one"), Content: b.stage("x", "one")})[0]
		if names, _ := os.ReadDir(b.at("left")); len(names) > 0 || (r.Outcome == Changed) != copied {
			t.Errorf("%s, %v; the folder has %v", r.Outcome, r.Err, names)
		}
	})
}
