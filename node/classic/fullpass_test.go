//go:build linux

package classic

import (
	"maps"
	"slices"
	"testing"

	"github.com/clsync/clsync/node/classic/rules"
)

// A file that the rules leave out needs no protection only if the destination is seen to lack it.
func TestSourceOnly(t *testing.T) {
	source, destination := t.TempDir(), t.TempDir()
	put(t, source, map[string]string{"copied": "", "here.o": "", "both.o": "", "d.o/in": ""})
	put(t, destination, map[string]string{"both.o": "", "there.o": ""})
	rs, err := rules.Parse([]byte("-*\\.o$\n"))
	if err != nil {
		t.Fatal(err)
	}
	for to, want := range map[string][]string{destination: {"/here.o"}, "": nil} {
		l := inspectorOf(t, source, RsyncDirect)
		l.destination = to
		l.setRules(rs)
		got := l.listAll(t.Context())
		if only := slices.Sorted(maps.Keys(got.sourceOnly)); got.err != nil || !slices.Equal(only, want) {
			t.Errorf("destination %q: %q, %v; want %q", to, only, got.err, want)
		}
	}
}
