package replica

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// A listedIndex counts how often the records of a folder are read.
type listedIndex struct {
	Index
	listings int
}

func (l *listedIndex) Children(dir signature.Path, yield func(signature.Record) bool) {
	l.listings++
	l.Index.Children(dir, yield)
}

// Whatever was written before or since the start, a scan reads a folder's records exactly if it has something to inspect there.
func TestScanReadsOnlyChangedFolders_I1_I12(t *testing.T) {
	names := []signature.Path{"d/a", "d/b", "d/a-long-name-1", "d/a-long-name-2"}
	statOf := func(p signature.Path, field int) signature.Stat {
		s := signature.Stat{CTime: 1, Ino: uint64(10 * (1 + slices.Index(names, p))), Inspected: int64(time.Second)}
		[]func(){func() {}, func() { s.CTime++ }, func() { s.MTime++ }, func() { s.Ino++ }, func() { s.Dev++ }, func() { s.Size++ }, func() { s.Mode++ }, func() { s.Links++ }}[field]()
		return s
	}
	mostly := func(t *rapid.T, others int) int { return max(0, rapid.IntRange(-4*others, others).Draw(t, "variant")) }
	rapid.Check(t, func(t *rapid.T) {
		ix := &listedIndex{Index: index.NewMemory()}
		c := New(Config{Self: duoA}, ix, Start{})
		for range rapid.IntRange(0, 8).Draw(t, "writes") {
			p := rapid.SampledFrom(names).Draw(t, "path")
			r := signature.Record{Path: p, OnDisk: file("content", 0o644), Stat: statOf(p, mostly(t, 7)), Applied: signature.Applied{Form: signature.Plain}}
			[]func(){func() {}, func() { r.Stat.Inspected = 0 }, func() { r.Applied.Form = signature.Nothing }, func() { r = signature.Record{Path: p} }}[mostly(t, 3)]()
			if c.write(r); rapid.Bool().Draw(t, "restart") {
				c = New(Config{Self: duoA}, ix, Start{})
			}
		}
		ev, changed := Scanned{Folder: "d"}, map[signature.Path]bool{}
		for _, p := range slices.Sorted(slices.Values(names)) {
			r := c.get(p)
			if present := r.OnDisk.Exists() != (mostly(t, 1) == 1); present {
				ev.Entries = append(ev.Entries, Entry{p, statOf(p, 0)})
				changed[p] = r.Applied.Form == signature.Nothing || !r.Stat.Settled() || !r.Stat.Same(statOf(p, 0))
			} else {
				changed[p] = r.OnDisk.Exists()
			}
		}
		ix.listings = 0
		c.inspector.scannedFolder(epoch, ev)
		for p, is := range changed {
			if is && !c.inspector.dirty.has(p) {
				t.Errorf("%s is not inspected", p)
			}
		}
		if want := slices.Contains(slices.Collect(maps.Values(changed)), true); (ix.listings > 0) != want {
			t.Errorf("read %d times, changed: %v", ix.listings, changed)
		}
	})
}

// Names that change places keep their stats on some file systems.
func TestSwappedStatsShowInTheSum_I1(t *testing.T) {
	var s statSums
	x, y := signature.Stat{Ino: 1}, signature.Stat{Ino: 2}
	if s.of("a", x)+s.of("b", y) == s.of("a", y)+s.of("b", x) {
		t.Error("the same sum")
	}
}

// A record that is put past Core.write could hide a change from all later scans.
func TestOnlyWritePutsRecords_I1(t *testing.T) {
	files, _ := filepath.Glob("*.go") // the pattern is valid
	files = slices.DeleteFunc(files, func(name string) bool {
		text, err := os.ReadFile(name)
		return err == nil && (strings.HasSuffix(name, "_test.go") || !bytes.Contains(text, []byte(".ix.Put(")))
	})
	if !slices.Equal(files, []string{"index_stats.go"}) {
		t.Errorf("records are put in %v", files)
	}
}
