package exchange

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/transfer/message"
)

var want = message.Want{Inline: 4, PatchFile: 6, Items: []message.Item{{Path: "a", Size: 3}, {Path: "large", Size: 5}, {Path: "c", Size: 4, Former: blocks.ID{Size: 2}}, {Path: "db", Size: 9, Basis: blocks.ID{Size: 8}}}}

func stream(t testing.TB, i int, content string) string {
	return patch(t, i, int64(len(content)), content, 0, int64(len(content)))
}

// patch is stream for the extents with those bounds.
func patch(t testing.TB, i int, size int64, data string, bounds ...int64) string {
	c := inlined{Size: size, data: []byte(data)}
	for e := range slices.Chunk(bounds, 2) {
		c.Extents = append(c.Extents, blocks.Extent{At: e[0], End: e[1]})
	}
	var b strings.Builder
	if err := writeInline(&b, i, c); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// cleared is a patch for db with those zeros, and an x at 4.
func cleared(t testing.TB, zeros ...blocks.Extent) string {
	var b strings.Builder
	if err := writeInline(&b, 3, inlined{Size: 9, Zeros: zeros, Extents: blocks.Extents{{At: 4, End: 5}}, data: []byte("x")}); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// in gives a patch another form.
func in(f form, patch string) string { return string([]byte{byte(f)}) + patch[1:] }

// result applies a content. The patch file is all F, and a former file all o. Zeros are _ in a blank patch with holes.
func result(c inlined) (string, error) {
	basis := strings.Repeat(".", 9)
	if c.ofFormer {
		basis = strings.Repeat("o", 9)
	}
	if c.Data = bytes.NewReader(c.data); c.filed {
		c.Data = strings.NewReader(strings.Repeat("F", int(want.PatchFile)))
	}
	b, err := io.ReadAll(c.Over(strings.NewReader(basis)))
	if c.Blank && c.Sparse {
		b = bytes.ReplaceAll(b, []byte{0}, []byte("_"))
	}
	return string(b), err
}

func TestReadInline(t *testing.T) {
	type contents = map[signature.Path]string
	for name, c := range map[string]struct {
		streams []string
		got     contents
		err     error
	}{
		"nothing":              {[]string{""}, nil, nil},
		"in any order":         {[]string{stream(t, 2, "cccc") + stream(t, 0, "aaa")}, contents{"a": "aaa", "c": "cccc"}, nil},
		"above the limit":      {[]string{stream(t, 1, "large")}, nil, errUnasked},
		"beyond the want":      {[]string{stream(t, 4, "x")}, nil, errUnasked},
		"twice":                {[]string{stream(t, 0, "aaa"), stream(t, 0, "bbb")}, contents{"a": "aaa"}, errUnasked},
		"cut short":            {[]string{stream(t, 0, "aa")}, nil, io.ErrUnexpectedEOF},
		"a place alone":        {[]string{stream(t, 0, "")}, nil, io.EOF},
		"a patch":              {[]string{patch(t, 3, 9, "xyz", 1, 3, 8, 9)}, contents{"db": ".xy.....z"}, nil},
		"without a basis":      {[]string{patch(t, 1, 5, "")}, nil, errUnasked},
		"too large a patch":    {[]string{patch(t, 3, 9, "vwxyz", 0, 5)}, nil, errUnasked},
		"overlapping":          {[]string{patch(t, 3, 9, "xyz", 1, 3, 2, 3)}, nil, errUnasked},
		"backwards":            {[]string{patch(t, 3, 9, "", 3, 1)}, nil, errUnasked},
		"before the file":      {[]string{patch(t, 3, 9, "x", -1, 0)}, nil, errUnasked},
		"behind the file":      {[]string{patch(t, 3, 9, "x", 9, 10)}, nil, errUnasked},
		"zeros":                {[]string{cleared(t, blocks.Extent{End: 1}, blocks.Extent{At: 3, End: 8})}, contents{"db": "\x00..\x00x\x00\x00\x00."}, nil},
		"zeros behind":         {[]string{cleared(t, blocks.Extent{At: 8, End: 10})}, nil, errUnasked},
		"an unknown form":      {[]string{in(16+densePatch, patch(t, 3, 9, "x", 8, 9))}, nil, errUnasked},
		"of the former":        {[]string{in(ofFormer+densePatch, patch(t, 2, 4, "x", 3, 4))}, contents{"c": "ooox"}, nil},
		"of no former":         {[]string{in(ofFormer+densePatch, patch(t, 3, 9, "x", 8, 9))}, nil, errUnasked},
		"a former is no basis": {[]string{patch(t, 2, 4, "x", 3, 4)}, nil, errUnasked},
		"blank, of the former": {[]string{in(ofFormer+blankPatch, patch(t, 2, 4, "x", 3, 4))}, nil, errUnasked},
		"blank":                {[]string{in(blankPatch, patch(t, 1, 5, "x", 1, 2))}, contents{"large": "_x___"}, nil},
		"blank, without holes": {[]string{in(blankPatch, cleared(t, blocks.Extent{End: 4}))}, contents{"db": "\x00\x00\x00\x00x\x00\x00\x00\x00"}, nil},
		"filed":                {[]string{in(inPatchFile+densePatch, patch(t, 3, 9, "", 1, 7))}, contents{"db": ".FFFFFF.."}, nil},
		"filed and whole":      {[]string{in(inPatchFile, patch(t, 3, 9, "", 1, 2))}, nil, errUnasked},
		"filed, no basis":      {[]string{in(inPatchFile+sparsePatch, patch(t, 1, 5, "", 1, 2))}, nil, errUnasked},
		"filed, too much": {[]string{in(inPatchFile+blankPatch, patch(t, 1, 5, "", 1, 5)) + in(inPatchFile+densePatch, patch(t, 3, 9, "", 0, 3))},
			contents{"large": "_FFFF"}, errUnasked},
		"two patch files": {[]string{in(inPatchFile+blankPatch, patch(t, 1, 5, "", 1, 5)), in(inPatchFile+densePatch, patch(t, 3, 9, "", 0, 3))},
			contents{"large": "_FFFF", "db": "FFF......"}, nil},
	} {
		r, got := newInlineReader(want), contents{}
		var err error
		for _, s := range c.streams {
			err = r.read(strings.NewReader(s), func(i int, c inlined) (err error) {
				got[want.Items[i].Path], err = result(c)
				return err
			})
		}
		if !errors.Is(err, c.err) || !maps.Equal(got, c.got) {
			t.Errorf("%s: got %v, %v; want %v, %v", name, got, err, c.got, c.err)
		}
	}
}

func TestNoPatchFileUnlessWanted(t *testing.T) {
	plain := want
	plain.PatchFile = 0
	for _, f := range []form{blankPatch, inPatchFile + densePatch, inPatchFile + blankPatch} {
		if err := newInlineReader(plain).read(strings.NewReader(in(f, patch(t, 3, 9, ""))), func(int, inlined) error { return nil }); !errors.Is(err, errUnasked) {
			t.Errorf("form %d: %v", f, err)
		}
	}
}

// Whatever comes, no more is taken than the want allows.
func FuzzRead(f *testing.F) {
	f.Add([]byte(stream(f, 2, "cccc") + stream(f, 0, "aaa")))
	f.Add([]byte(patch(f, 3, 9, "xyz", 1, 3, 8, 9)))
	f.Add([]byte(in(inPatchFile+blankPatch, patch(f, 1, 5, "", 1, 5))))
	f.Add([]byte(cleared(f, blocks.Extent{At: 3, End: 8})))
	f.Fuzz(func(t *testing.T, b []byte) {
		left := map[signature.Path]int{"a": 3, "large": 5, "c": 4, "db": 9}
		_ = newInlineReader(want).read(bytes.NewReader(b), func(i int, c inlined) error {
			it := want.Items[i]
			content, err := result(c)
			if size, ok := left[it.Path]; !ok || err != nil || size != len(content) || int64(len(c.data)) > want.Inline {
				t.Fatalf("%d bytes for %s", len(content), it.Path)
			}
			delete(left, it.Path)
			return nil
		})
	})
}
