package exchange

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/rsync"
)

func TestRoute(t *testing.T) {
	const size, part = blocks.MarkedSize, 1 << 20
	random := rand.NewChaCha8([32]byte{})
	noise := func(n int) []byte {
		b := make([]byte, n)
		random.Read(b)
		return b
	}
	var known blocks.Cache
	hash := func(content []byte) signature.Hash {
		h, sums := signature.HashOf(content), blocks.NewSums(int64(len(content)))
		sums.Write(content)
		known.Add(h, sums)
		return h
	}
	old, folder := noise(size), t.TempDir()
	basis, forgotten := blocks.IDOf(hash(old), size), blocks.ID{Size: size}
	var items []message.Item
	add := func(basis blocks.ID, parts ...[]byte) int {
		p, content := string(rune('a'+len(items))), slices.Concat(parts...)
		if err := os.WriteFile(filepath.Join(folder, p), content, 0o644); err != nil {
			t.Fatal(err)
		}
		items = append(items, message.Item{Path: signature.Path(p), Hash: hash(content), Size: int64(len(content)), Basis: basis})
		return len(items) - 1
	}
	line, grown, grownToo := add(basis, old, noise(100)), add(basis, old, noise(part)), add(basis, old, noise(part))
	shifted, replaced, fresh := add(basis, old[:size-part], []byte{1}, old[size-part:]), add(basis, noise(size)), add(blocks.ID{}, noise(size))
	guessed, unknown := add(forgotten, old, noise(100)), add(forgotten, old, noise(part))
	asked := blocks.ID{Prefix: 1, Size: size} // forgotten too, but the receiver tells its marks
	marks := func(_ context.Context, it message.Item) (m blocks.Marks) {
		if it.Basis == asked {
			m = known.Get(basis).Marks()
		}
		return m
	}
	askedLine, askedGrown := add(asked, old, noise(100)), add(asked, old, noise(part))
	askedShifted, askedReplaced := add(asked, []byte{1}, old), add(asked, noise(size+100))
	begun := noise(size)
	renamed := func(former []byte, basis blocks.ID, parts ...[]byte) int {
		i := add(basis, parts...)
		items[i].Former = blocks.IDOf(hash(former), int64(len(former)))
		return i
	}
	ofFormer := map[int]bool{
		renamed(begun, blocks.ID{}, begun, noise(100)): true,
		renamed(begun, basis, begun, noise(100)):       true,
		renamed(begun, asked, begun, noise(100)):       true,
		renamed(begun, basis, old, noise(100)):         false, // a database and its journal
		// An update by rsync, of which the receiver has the beginning twice.
		renamed(old[:3*part], basis, old, noise(100)):                      false,
		renamed(old[:3*part], asked, old, noise(100)):                      false,
		renamed(append([]byte{1}, old[:3*part]...), basis, []byte{1}, old): false,
	}
	dir, err := os.Open(folder)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()

	for name, c := range map[string]struct {
		patchFile int64
		which     []int
		want      routes
	}{
		"each its own":                  {4 * part, []int{line, grown, shifted, replaced}, routes{inline: []int{line}, filed: []int{grown}, delta: []int{shifted}, whole: []int{replaced}}},
		"a full patch file":             {2*part - 1, []int{grown, grownToo}, routes{filed: []int{grown}, delta: []int{grownToo}}},
		"no patch file":                 {0, []int{grown}, routes{delta: []int{grown}}},
		"without sums":                  {4 * part, []int{guessed, unknown}, routes{inline: []int{guessed}, delta: []int{unknown}}},
		"with the receiver's marks":     {4 * part, []int{askedLine, askedShifted, askedReplaced}, routes{inline: []int{askedLine}, delta: []int{askedShifted}, whole: []int{askedReplaced}}},
		"a new file beside a search":    {0, []int{fresh, shifted}, routes{delta: []int{shifted, fresh}}},
		"a new file beside a whole one": {0, []int{fresh, replaced}, routes{whole: []int{replaced, fresh}}},
	} {
		w := plan{Lane: uint8(rsync.LargeCompare), Items: items, Inline: 1000, PatchFile: c.patchFile, marks: marks, inline: make([]*inlined, len(items))}
		c.want.lane = rsync.LargeCompare
		if got := w.route(context.Background(), &known, dir, c.which); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
	for i, want := range ofFormer {
		w := plan{Lane: uint8(rsync.LargeCompare), Items: items, Inline: 1000, PatchFile: 4 * part, marks: marks, inline: make([]*inlined, len(items))}
		if w.route(context.Background(), &known, dir, []int{i}); (w.inline[i] != nil && w.inline[i].ofFormer) != want {
			t.Errorf("item %d, which has a former file: %+v", i, w.inline[i])
		}
	}
	for i, lane := range map[int]rsync.Lane{shifted: rsync.LargeCompare, unknown: rsync.LargeCompare, grown: rsync.LargeReflink, askedGrown: rsync.LargeReflink} {
		w := plan{Lane: uint8(rsync.LargeReflink), Items: items, Inline: 1000, marks: marks, inline: make([]*inlined, len(items))}
		if got := w.route(context.Background(), &known, dir, []int{i}); got.lane != lane {
			t.Errorf("item %d, of which the receiver has a clone: lane %v", i, got.lane)
		}
	}
}

// A preallocated file that is larger than the page cache has holes only where it has not been read lately.
func TestZerosBesideAHoleAreNoData(t *testing.T) {
	const size = disk.SparseFrom
	content, folder := append([]byte{1}, make([]byte, size-1)...), t.TempDir()
	name := filepath.Join(folder, "image")
	if err := errors.Join(os.WriteFile(name, content[:size-size/8], 0o644), os.Truncate(name, size)); err != nil {
		t.Fatal(err)
	}
	var known blocks.Cache
	h, sums := signature.HashOf(content), blocks.NewSums(size)
	sums.Write(content)
	known.Add(h, sums)
	dir, err := os.Open(folder)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	w := plan{Items: []message.Item{{Path: "image", Hash: h, Size: size}}, Inline: 4096, PatchFile: size, inline: make([]*inlined, 1)}
	w.route(t.Context(), &known, dir, []int{0})
	if want := (inlined{Size: size, Sparse: true, Blank: true, Extents: blocks.Extents{{End: 4096}}}); !reflect.DeepEqual(w.inline[0], &want) {
		t.Errorf("%+v, want %+v", w.inline[0], want)
	}
}
