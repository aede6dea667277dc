package replica

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/clsync/clsync/signature"
)

// topFolders makes each name in the root a unit, except "plain". It counts how often it is asked.
func topFolders(matches *int) func(signature.Path) (string, bool) {
	return func(p signature.Path) (string, bool) {
		*matches++
		name, _, _ := strings.Cut(string(p), "/")
		return name, name != "plain"
	}
}

// A unitMap says the same as a map that is gone through.
func TestUnitMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m, plain := newUnitMap[int](&Core{cfg: Config{Unit: topFolders(new(int))}}), map[signature.Path]int{}
		for i := range rapid.IntRange(1, 30).Draw(t, "steps") {
			p := rapid.SampledFrom([]signature.Path{"a", "a/f", "ab/f", "plain", "plain/f"}).Draw(t, "path")
			if rapid.Bool().Draw(t, "put") {
				m.put(p, i)
				plain[p] = i
			} else {
				m.drop(p)
				delete(plain, p)
			}
			want, has := plain[p]
			if got, ok := m.get(p); got != want || ok != has || m.len() != len(plain) || !slices.Equal(slices.Sorted(m.paths), slices.Sorted(maps.Keys(plain))) {
				t.Fatalf("%v, want %v", m.units, plain)
			}
			inA := maps.Clone(plain)
			if maps.DeleteFunc(inA, func(q signature.Path, _ int) bool { return !within(q, "a") }); !maps.Equal(m.in("a"), inA) || m.in("plain") != nil {
				t.Fatalf("%v, want %v in a", m.units, inA)
			}
		}
	})
}

func benchFiles(dir signature.Path, n int) (paths []signature.Path) {
	for i := range n {
		paths = append(paths, signature.Path(fmt.Sprintf("%s/%04d", dir, i)))
	}
	return paths
}

// On a first start all changes wait for the voters. Their answers about one unit must not go through those of the others.
func TestVotersAnswerPassesOtherUnits_I12(t *testing.T) {
	b, matches := newBench(t), 0
	b.cfg.Unit, b.cfg.Leased = topFolders(&matches), true
	paths := benchFiles("big", 1000)
	b.put("big", signature.Signature{Type: signature.Folder}, 1, 1)
	for i, p := range paths {
		b.put(p, file(string(p), 0o644), uint64(i+2), 1)
	}
	b.step(Hinted{Paths: paths})
	if b.wait(time.Second); b.Progress("big", nil).Waiting < len(paths) {
		t.Fatalf("they do not wait: %+v", b.Progress("big", nil))
	}
	matches = 0
	if b.step(Authorities{Unit: "small", Is: Author}); matches > 10 {
		t.Errorf("%d paths were matched", matches)
	}
	b.step(Authorities{Unit: "big", Is: Author})
	b.wait(time.Second)
	b.made(uint64(len(paths)+1), "once the unit is free")
}

// Many changes wait for the next point of their unit. The points of another must not stir them.
func TestPointPassesOtherUnits_I12(t *testing.T) {
	g, matches := newRig(t), 0
	g.cfg.Unit = topFolders(&matches)
	send := g.runner()
	send([]signature.Path{"big", "small"}, signature.Folder)
	send(nil, signature.File, "big", "small")
	send(benchFiles("big", 1000), signature.File)
	matches = 0
	send([]signature.Path{"small/f"}, signature.File, "small")
	if work := matches; work > 200 || g.Progress("small", nil).Pending > 0 || g.Progress("big", nil).Pending != 1000 {
		t.Errorf("%d paths were matched; %+v", work, g.State())
	}
}

// A list of units reads what a peer lacks once, and again after each change.
func TestUnsharedOfManyUnits(t *testing.T) {
	b := newBench(t)
	b.cfg.Unit = topFolders(new(int))
	counter := &readCounter{Index: b.Core.ix}
	b.Core.ix = counter
	b.step(HeadIn{ID: other.Node})
	var changed []string
	for i, name := range []string{"a", "b"} {
		b.put(signature.Path(name), file(name, 0o644), uint64(i+1), 1)
		b.step(Hinted{Paths: []signature.Path{signature.Path(name)}})
		b.wait(time.Second)
		changed, counter.read = append(changed, name), 0
		behind := slices.DeleteFunc([]string{"a", "b", "c"}, func(u string) bool { return b.Unshared(u).IsZero() })
		if !slices.Equal(behind, changed) || counter.read > len(changed) {
			t.Errorf("after changes in %v, %v are behind; %d records were read", changed, behind, counter.read)
		}
	}
}
