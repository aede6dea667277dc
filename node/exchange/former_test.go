package exchange

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
)

func TestGuessFormers(t *testing.T) {
	const k = formerFrom
	type sizes = map[signature.Path]int64
	type names = map[signature.Path]signature.Path
	for name, c := range map[string]struct {
		gone, growing []recentFile
		wanted        sizes
		want          names
	}{
		"any name":             {files("tmp/x1", 2*k), nil, sizes{"a": 3 * k}, names{"a": "tmp/x1"}},
		"the shortest":         {files("x", 2*k), nil, sizes{"a": 4 * k, "b": 3 * k, "c": k}, names{"b": "x"}},
		"its name first":       {files("x", 2*k, ".a.Xy12zA", 2*k), nil, sizes{"a": 3 * k, "b": 4 * k}, names{"a": ".a.Xy12zA", "b": "x"}},
		"far too short":        {files("a.part", k), nil, sizes{"a": 9 * k}, names{}},
		"one that is replaced": {files("x", 2*k), nil, sizes{"old": 3 * k}, names{"old": "x"}},
		"a new one first":      {files("x", 2*k), nil, sizes{"old": 3 * k, "a": 4 * k}, names{"a": "x"}},
		"gone before growing":  {files("x", k), files("a.part", 2*k), sizes{"a": 3 * k, "b": 4 * k}, names{"a": "x", "b": "a.part"}},
		"logs get none":        {nil, files("old", 2*k, "log", k), sizes{"old": 3 * k}, names{}},
	} {
		var items []replica.FetchItem
		for p, size := range c.wanted {
			items = append(items, replica.FetchItem{Path: p, Size: size, Basis: p == "old"})
		}
		got := names{}
		for p, f := range guessFormers(items, c.gone, c.growing, nil) {
			got[p] = f.path
		}
		if !maps.Equal(got, c.want) {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// A file that was deleted a while ago must not keep the upload's own from being tried.
func TestLongGoneComesLast(t *testing.T) {
	const k = formerFrom
	got := guessFormers([]replica.FetchItem{{Path: "a", Size: 2 * k}, {Path: "b", Size: 3 * k}}, nil, files("x", k), files("y", k))
	if got["a"].path != "x" || got["b"].path != "y" {
		t.Errorf("%v", got)
	}
}

// files takes paths and sizes in turn.
func files(args ...any) (all []recentFile) {
	for ; len(args) > 0; args = args[2:] {
		all = append(all, recentFile{path: signature.Path(args[0].(string)), content: blocks.ID{Size: int64(args[1].(int))}})
	}
	return all
}

func TestRecentFilesAreBounded_I12(t *testing.T) {
	var l recentFiles
	for i := range 3 * maxRecent {
		l.add("log", blocks.ID{}, time.Time{})
		l.add(signature.Path(fmt.Sprint(i)), blocks.ID{}, time.Time{})
		if i == 0 {
			l.update("log", func(f *recentFile) { f.displaced = "somewhere" })
		}
		l.update("never", func(*recentFile) { t.Error("it was never added") })
	}
	if all := l.latestFirst(); len(all) != maxRecent || all[1].path != "log" || l.displacedFrom("log") != "somewhere" {
		t.Errorf("%v", all)
	}
}
