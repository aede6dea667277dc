package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// A busy log grows between its inspection and the peer's want. Here it does so through a link outside the tree, of
// which inotify tells nothing, so no later version comes by itself.
func TestGrownFileIsStillServed(t *testing.T) {
	t.Parallel()
	for name, k := range map[string]struct {
		old, added int  // the version has both, and the peer the first
		overwrites int  // so many of its last bytes are changed too
		byRsync    bool // which would send the longer file, in vain
	}{
		"whole":          {0, 1000, 0, false},
		"patch":          {5 << 20, 1000, 0, false},
		"patch file":     {5 << 20, 2 << 20, 0, false},
		"a small one":    {1 << 20, 2 << 20, 0, false},
		"it gets large":  {3 << 20, 3 << 20, 0, false},
		"not only grown": {5 << 20, 1000, 1, false},
		"too large":      {0, 5 << 20, 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := connected(t, cluster.Options{Monitor: "fsnotify", TreeConfig: "inline_max = \"1MiB\"\nscrub_rate = 0\n"})
			a, b := c.Nodes[0], c.Nodes[1]
			version, outside := noiseOf(k.old+k.added), filepath.Join(a.Beside(), "log")
			must(t, errors.Join(os.WriteFile(outside, version[:k.old], 0o644), os.Link(outside, a.Path("log"))))
			c.WaitIdentical(wait)
			received := bytesReceived(t, b)
			b.Stop()
			must(t, os.WriteFile(a.Path("log"), version, 0o644))
			c.WaitAtRest(wait)

			later := append(bytes.Clone(version), "one more line\n"...)
			want := version
			if k.overwrites > 0 {
				later[len(version)-k.overwrites]++
			}
			if k.overwrites > 0 || k.byRsync {
				want = later
			}
			must(t, os.WriteFile(outside, later, 0o644))
			before := c.Counters()[a.Name]["contents_sent"]
			b.Start()
			c.Until("the peer has a new content", wait, func() string {
				if got := read(t, b.Path("log")); len(got) == k.old {
					return fmt.Sprint(len(got), " bytes")
				}
				return ""
			})
			c.WaitAtRest(wait)
			if got, sent := read(t, b.Path("log")), c.Counters()[a.Name]["contents_sent"]-before; got != string(want) || sent != 1 {
				t.Errorf("the peer has %d bytes, want %d; %d contents were sent", len(got), len(want), sent)
			}
			if got := bytesReceived(t, b) - received; got > k.added+1<<20 {
				t.Errorf("%d bytes have travelled for %d", got, k.added)
			}
		})
	}
}
