package exchange

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"strings"
	"testing"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

var want = message.Want{Inline: 4, Items: []message.Item{{Path: "a", Size: 3}, {Path: "large", Size: 5}, {Path: "c", Size: 4}}}

func stream(t testing.TB, i int, content string) string {
	var b strings.Builder
	if err := writeInline(&b, i, []byte(content)); err != nil {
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
		"nothing":         {[]string{""}, nil, nil},
		"in any order":    {[]string{stream(t, 2, "cccc") + stream(t, 0, "aaa")}, contents{"a": "aaa", "c": "cccc"}, nil},
		"above the limit": {[]string{stream(t, 1, "large")}, nil, errUnasked},
		"beyond the want": {[]string{stream(t, 3, "x")}, nil, errUnasked},
		"twice":           {[]string{stream(t, 0, "aaa"), stream(t, 0, "bbb")}, contents{"a": "aaa"}, errUnasked},
		"cut short":       {[]string{stream(t, 0, "aa")}, nil, io.ErrUnexpectedEOF},
		"a place alone":   {[]string{stream(t, 0, "")}, nil, io.EOF},
	} {
		r, got := newInlineReader(want), contents{}
		var err error
		for _, s := range c.streams {
			err = r.read(strings.NewReader(s), func(i int, b []byte) error {
				got[want.Items[i].Path] = string(b)
				return nil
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
	f.Fuzz(func(t *testing.T, b []byte) {
		left := map[signature.Path]int{"a": 3, "c": 4}
		_ = newInlineReader(want).read(bytes.NewReader(b), func(i int, content []byte) error {
			it := want.Items[i]
			if size, ok := left[it.Path]; !ok || size != len(content) {
				t.Fatalf("%d bytes for %s", len(content), it.Path)
			}
			delete(left, it.Path)
			return nil
		})
	})
}
