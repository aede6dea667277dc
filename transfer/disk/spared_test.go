package disk

import (
	"context"
	"os"
	"slices"
	"testing"

	"github.com/clsync/clsync/signature"
)

// TestUndelete deletes a folder with what is in it, in two runs, and has it back as it was.
func TestUndelete(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		b.tree.cfg.Spare = true
		must(t, os.Mkdir(b.at("d"), 0o750))
		b.write("d/f", "one")
		b.write("d/g", "two")
		must(t, os.Chmod(b.at("d/f"), 0o640))
		must(t, os.Link(b.at("d/g"), b.at("d/h")))
		must(t, os.Symlink("f", b.at("d/l")))
		b.write("other", "meant")
		names := []signature.Path{"d", "d/f", "d/g", "d/h", "d/l", "other"}
		was := map[signature.Path]signature.Inspection{}
		for _, p := range names {
			was[p] = b.inspectPath(string(p))
		}
		remove := func(names ...signature.Path) {
			var batch []Apply
			for _, p := range names {
				batch = append(batch, Apply{Path: p, Target: gone, Expect: was[p].Sig, Stat: b.inspectPath(string(p)).Stat})
			}
			for _, r := range b.apply(batch...) {
				if r.Outcome != Done {
					t.Fatalf("%s: %v", r.Path, r.Err)
				}
			}
		}
		remove("other", "d/f", "d/g")
		b.write("d/f", "made again")
		must(t, os.Remove(b.at("d/f")))
		remove("d/h", "d/l", "d")
		b.clean()
		all, err := b.tree.Spared()
		must(t, err)
		if len(all) != 2 || all[0].Files != 3 || all[0].Bytes != 11 || all[1].Files != 3 {
			t.Errorf("spared are %+v", all)
		}
		must(t, os.WriteFile(b.at(SparedFolder+"/stray"), nil, 0o600))
		back, err := b.tree.Undelete(context.Background(), func(p signature.Path) bool {
			if mode := b.inspectPath("d").Sig.Mode; p.In("d") && mode != was["d"].Sig.Mode {
				t.Errorf("a crash before %s would leave its folder with mode %o", p, mode)
			}
			return p != "other"
		})
		must(t, err)
		must(t, os.Remove(b.at(SparedFolder+"/stray")))
		slices.Sort(back)
		if !slices.Equal(back, names[:5]) {
			t.Errorf("back are %q", back)
		}
		for _, p := range names[:5] {
			if l := b.inspectPath(string(p)); l.Sig != was[p].Sig || l.Stat.Ino != was[p].Stat.Ino && l.Sig.Type != signature.Folder {
				t.Errorf("%s is %+v, was %+v", p, l, was[p])
			}
		}
		if l := b.inspectPath("other"); l.Sig.Exists() {
			t.Error("what was meant to be deleted is back")
		}
		for _, s := range all {
			must(t, b.tree.DropSpared(s))
		}
		if all, err := b.tree.Spared(); err != nil || len(all) > 0 {
			t.Errorf("left are %+v, %v", all, err)
		}

		// What was made again stays.
		l := b.inspectPath("d/f")
		b.one(Done, Apply{Path: "d/f", Target: gone, Expect: l.Sig, Stat: l.Stat})
		b.write("d/f", "newer")
		back, err = b.tree.Undelete(context.Background(), func(signature.Path) bool { return true })
		if k := b.kept(); err != nil || len(back) > 0 || b.read("d/f") != "newer" || len(k) != 1 || k[0].Path != "d/f" || k[0].Sig != l.Sig.Bare() {
			t.Errorf("back %q, kept %+v, %v", back, k, err)
		}
	})
}

func TestUndeleteAfterACrash_I10(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		rest(t, 0)
		b.tree.cfg.Spare = true
		must(t, os.Mkdir(b.at("d"), 0o750))
		b.write("d/f", "the only copy")
		b.write("d/late", "old")
		b.write("last", "stays")
		var batch []Apply
		for _, p := range []string{"d/f", "d/late", "d", "last"} {
			l := b.inspectPath(p)
			batch = append(batch, Apply{Path: l.Path, Target: gone, Expect: l.Sig, Stat: l.Stat})
		}
		batch[3].Target, batch[3].Content = file("new"), b.stage("x", "new")
		b.crash("exchange", batch...)
		runs, err := list(b.tree.dirs[grace])
		must(t, err)
		b.write(".clsync/grace/"+runs[0]+"/1", "written since")

		swept, err := b.tree.SweepGrace(context.Background())
		if err != nil || len(swept.Kept) != 1 || swept.Kept[0].Path != "d/late" {
			t.Errorf("swept %+v, %v", swept, err)
		}
		b.clean()
		back, err := b.tree.Undelete(context.Background(), func(signature.Path) bool { return true })
		if err != nil || len(back) != 2 || b.read("d/f") != "the only copy" || b.inspectPath("d").Sig != batch[2].Expect {
			t.Errorf("back are %q, %v", back, err)
		}
	})
}

// The manifest of a small run is not synced, so a power cut may leave it empty.
func TestUndeleteKeepsWhatHasNoPath_I2(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		b.tree.cfg.Spare = true
		b.write("f", "the only copy")
		l := b.inspectPath("f")
		b.one(Done, Apply{Path: "f", Target: gone, Expect: l.Sig, Stat: l.Stat})
		all, err := b.tree.Spared()
		must(t, err)
		must(t, os.Truncate(b.at(SparedFolder+"/"+all[0].name+"/"+manifest), 0))
		back, err := b.tree.Undelete(context.Background(), func(signature.Path) bool { return true })
		if k := b.kept(); err != nil || len(back) > 0 || len(k) != 1 || k[0].Sig != l.Sig.Bare() {
			t.Errorf("back %q, kept %+v, %v", back, k, err)
		}
	})
}

func TestSparedSizeListsOnlyWhenItMust(t *testing.T) {
	var s SparedSize
	for i, step := range []struct {
		left, add    int64 // on the disk; of the new run
		fits, listed bool
	}{
		{60, 30, true, true},
		{90, 10, true, false},
		{100, 1, false, true},
		{20, 70, true, true}, // most has expired
		{90, 10, true, false},
	} {
		listed := false
		fits, err := s.add(step.add, 100, func() ([]Spared, error) {
			listed = true
			return []Spared{{Bytes: step.left - 1}, {Bytes: 1}}, nil
		})
		if err != nil || fits != step.fits || listed != step.listed {
			t.Errorf("step %d: fits %v, listed %v, %v", i, fits, listed, err)
		}
	}
}
