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

var want = message.Want{Inline: 4, Items: []message.Item{{Path: "a", Size: 3}, {Path: "large", Size: 5}, {Path: "c", Size: 4}, {Path: "db", Size: 9, Basis: blocks.ID{Size: 8}}}}

var live = strings.NewReader("........")

func stream(t testing.TB, i int, content string) string {
	return patch(t, i, int64(len(content)), content, 0, int64(len(content)))
}

// patch is stream for the extents with those bounds.
func patch(t testing.TB, i int, size int64, data string, bounds ...int64) string {
	p := blocks.Patch{Size: size, Data: []byte(data)}
	for e := range slices.Chunk(bounds, 2) {
		p.Extents = append(p.Extents, blocks.Extent{At: e[0], End: e[1]})
	}
	var b strings.Builder
	if err := writeInline(&b, i, p); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestReadInline(t *testing.T) {
	type contents = map[signature.Path]string
	for name, c := range map[string]struct {
		streams []string
		got     contents
		err     error
	}{
		"nothing":           {[]string{""}, nil, nil},
		"in any order":      {[]string{stream(t, 2, "cccc") + stream(t, 0, "aaa")}, contents{"a": "aaa", "c": "cccc"}, nil},
		"above the limit":   {[]string{stream(t, 1, "large")}, nil, errUnasked},
		"beyond the want":   {[]string{stream(t, 4, "x")}, nil, errUnasked},
		"twice":             {[]string{stream(t, 0, "aaa"), stream(t, 0, "bbb")}, contents{"a": "aaa"}, errUnasked},
		"cut short":         {[]string{stream(t, 0, "aa")}, nil, io.ErrUnexpectedEOF},
		"a place alone":     {[]string{stream(t, 0, "")}, nil, io.EOF},
		"a patch":           {[]string{patch(t, 3, 9, "xyz", 1, 3, 8, 9)}, contents{"db": ".xy.....z"}, nil},
		"without a basis":   {[]string{patch(t, 1, 5, "")}, nil, errUnasked},
		"too large a patch": {[]string{patch(t, 3, 9, "vwxyz", 0, 5)}, nil, errUnasked},
		"overlapping":       {[]string{patch(t, 3, 9, "xyz", 1, 3, 2, 3)}, nil, errUnasked},
		"backwards":         {[]string{patch(t, 3, 9, "", 3, 1)}, nil, errUnasked},
		"before the file":   {[]string{patch(t, 3, 9, "x", -1, 0)}, nil, errUnasked},
		"behind the file":   {[]string{patch(t, 3, 9, "x", 9, 10)}, nil, errUnasked},
		"an unknown form":   {[]string{"\x03" + patch(t, 3, 9, "x", 8, 9)[1:]}, nil, errUnasked},
	} {
		r, got := newInlineReader(want), contents{}
		var err error
		for _, s := range c.streams {
			err = r.read(strings.NewReader(s), func(i int, p blocks.Patch) error {
				b, err := io.ReadAll(p.Over(live))
				got[want.Items[i].Path] = string(b)
				return err
			})
		}
		if !errors.Is(err, c.err) || !maps.Equal(got, c.got) {
			t.Errorf("%s: got %v, %v; want %v, %v", name, got, err, c.got, c.err)
		}
	}
}

// Whatever comes, no more is taken than the want allows.
func FuzzRead(f *testing.F) {
	f.Add([]byte(stream(f, 2, "cccc") + stream(f, 0, "aaa")))
	f.Add([]byte(patch(f, 3, 9, "xyz", 1, 3, 8, 9)))
	f.Fuzz(func(t *testing.T, b []byte) {
		left := map[signature.Path]int{"a": 3, "c": 4, "db": 9}
		_ = newInlineReader(want).read(bytes.NewReader(b), func(i int, p blocks.Patch) error {
			it := want.Items[i]
			content, err := io.ReadAll(p.Over(strings.NewReader(".........")))
			if size, ok := left[it.Path]; !ok || err != nil || size != len(content) || int64(len(p.Data)) > want.Inline {
				t.Fatalf("%d bytes for %s", len(content), it.Path)
			}
			delete(left, it.Path)
			return nil
		})
	})
}
