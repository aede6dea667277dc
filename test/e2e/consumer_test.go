package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
)

// A consumer takes up a path the moment that a change of it arrives, keeps changing it for a while,
// and removes it. Nothing comes back, and nothing is a conflict.
func TestConsumerTakesWhatArrives_I5(t *testing.T) {
	t.Parallel()
	const rounds = 15
	write := func(p string) error { return os.WriteFile(p, []byte(p), 0o644) }
	exists := func(fi os.FileInfo) bool { return fi != nil }
	for name, tt := range map[string]struct {
		before  func(p string) error // on both nodes before the change
		change  func(p string) error
		arrived func(os.FileInfo) bool
	}{
		"file":      {nil, func(p string) error { return errors.Join(write(p+".new"), os.Rename(p+".new", p)) }, exists},
		"folder":    {nil, func(p string) error { return os.Mkdir(p, 0o755) }, exists},
		"symlink":   {nil, func(p string) error { return os.Symlink("to", p) }, exists},
		"rename":    {func(p string) error { return write(p + ".old") }, func(p string) error { return os.Rename(p+".old", p) }, exists},
		"hard link": {func(p string) error { return write(p + ".old") }, func(p string) error { return os.Link(p+".old", p) }, exists},
		"chmod":     {write, func(p string) error { return os.Chmod(p, 0o600) }, func(fi os.FileInfo) bool { return fi.Mode() == 0o600 }},
		"edit":      {write, func(p string) error { return os.Truncate(p, 1) }, func(fi os.FileInfo) bool { return fi.Size() == 1 }},
	} {
		t.Run(name, func(t *testing.T) {
			c := connected(t, cluster.Options{})
			at := func(node, i int) string { return filepath.Join(c.Nodes[node].Tree(), fmt.Sprint("job", i)) }
			for i := 0; i < rounds && tt.before != nil; i++ {
				must(t, tt.before(at(0, i)))
			}
			c.WaitIdentical(wait)
			for i := range rounds {
				must(t, tt.change(at(0, i)))
				for began := time.Now(); ; { // a pause would miss the moment
					if fi, _ := os.Lstat(at(1, i)); tt.arrived(fi) {
						break
					} else if time.Since(began) > wait {
						t.Fatalf("change %d does not arrive", i)
					}
				}
				for began := time.Now(); time.Since(began) < 8*time.Millisecond; {
					must(t, unix.Lutimes(at(1, i), nil))
				}
				must(t, os.Remove(at(1, i)))
				time.Sleep(50 * time.Millisecond) // a faster stream would be gathered
			}
			c.WaitIdentical(longWait)
			c.WaitDecided(wait)
			for i := range rounds {
				if _, err := os.Lstat(at(1, i)); err == nil {
					t.Errorf("job%d is back", i)
				}
			}
			for _, n := range c.Nodes {
				if kept, _ := filepath.Glob(filepath.Join(n.Store(), "*", "*", "content")); len(kept) > 0 {
					t.Errorf("%s has kept %v", n.Name, kept)
				}
			}
		})
	}
}
