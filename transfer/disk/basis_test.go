package disk

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/clsync/clsync/signature"
)

// A large file can be read after it was deleted, kept or replaced by a small one. Only a deleted one is undeleted.
func TestDisplacedBasis(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		b.tree.cfg.Spare = true
		b.write("small", "x")
		large := func(name string) {
			b.write(name, strings.Repeat(name[:1], sampleSize))
			must(t, os.Truncate(b.at(name), LeastBasis))
		}
		large("large")
		copyOf := func(name signature.Path) Apply {
			return Apply{Target: b.inspectPath(string(name)).Sig, Content: Content{CopyFrom: name}}
		}
		kept := copyOf("large")
		kept.Keep = "case"
		var batch []Apply
		for p, a := range map[signature.Path]Apply{"d": {Target: gone}, "k": kept, "s": copyOf("small"), "r": copyOf("large")} {
			large(string(p))
			found := b.inspectPath(string(p))
			a.Path, a.Expect, a.Stat = p, found.Sig, found.Stat
			batch = append(batch, a)
		}
		for _, res := range b.apply(batch...) {
			must(t, res.Err)
			if at := res.Displaced(); (at == "") != (res.Path == "r") {
				t.Errorf("%s is displaced to %q", res.Path, at)
			} else if at != "" {
				f, err := b.tree.OpenDisplaced(at)
				must(t, err)
				h, err := Sample(f, 2*sampleSize)
				must(t, errors.Join(err, f.Close()))
				if h != signature.HashOf([]byte(strings.Repeat(string(res.Path), sampleSize))) {
					t.Errorf("%s has another content at %s", res.Path, at)
				}
			}
		}
		b.clean()
		must(t, os.Remove(b.at("s")))
		all, err := b.tree.Spared()
		must(t, err)
		back, err := b.tree.Undelete(context.Background(), func(signature.Path) bool { return true })
		must(t, err)
		if len(back) != 1 || back[0] != "d" || len(all) != 1 || all[0].Files != 1 || all[0].Bytes != 2*LeastBasis {
			t.Errorf("of %+v, %q are back", all, back)
		}
	})
}

func TestSampleOfZerosProvesNothing(t *testing.T) {
	f, err := os.Create(t.TempDir() + "/sparse")
	must(t, err)
	defer f.Close()
	must(t, f.Truncate(LeastBasis))
	if _, err := Sample(f, LeastBasis); !errors.Is(err, ErrBlank) {
		t.Error(err)
	}
}

// Large files that each take the name of the next keep their inodes. One that cannot be replaced is copied.
func TestRotationRenames(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		b.write("new", "x")
		was := map[signature.Path]signature.Inspection{"new": b.inspectPath("new")}
		for _, name := range []string{"a", "b", "c", "d"} {
			b.write(name, name)
			must(t, os.Truncate(b.at(name), LeastBasis))
			was[signature.Path(name)] = b.inspectPath(name)
		}
		writer, err := os.OpenFile(b.at("c"), os.O_WRONLY, 0)
		must(t, err)
		defer writer.Close()
		steps := []struct {
			path, from signature.Path
			moved      bool
		}{{"a", "new", false}, {"b", "a", true}, {"c", "b", false}, {"d", "c", false}, {"e", "d", true}, {"f", "d", false}}
		var batch []Apply
		for _, s := range steps {
			target := was[s.from].Sig
			target.Mode = 0o640
			batch = append(batch, Apply{Path: s.path, Target: target, Expect: was[s.path].Sig, Stat: was[s.path].Stat, Content: Content{CopyFrom: s.from}})
		}
		for i, res := range b.apply(batch...) {
			want := batch[i].Target
			if res.Path == "c" {
				want = was["c"].Sig
			}
			if found := b.inspectPath(string(res.Path)); found.Sig != want || (found.Stat.Ino == was[steps[i].from].Stat.Ino) != steps[i].moved {
				t.Errorf("%s is %+v: %v", res.Path, found, res.Err)
			}
		}
		b.clean()
	})
}
