package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// A claim does without what cannot be had. What only waits behind another unit on a slow link can be had,
// although it takes longer than the 10 s for which a claim bears a standstill.
func TestClaimWaitsBehindOtherUnits_I2(t *testing.T) {
	t.Parallel()
	const rate, backlog = "4mbit", 7 << 20 // 15 s
	for name, fill := range map[string]func(t *testing.T, dir string) (entries int64){
		"contents": func(t *testing.T, dir string) int64 {
			must(t, os.WriteFile(dir+"/large", noiseOf(backlog), 0o644))
			return 1
		},
		"records": func(t *testing.T, dir string) int64 {
			const each = 4000
			for i := range backlog / each {
				must(t, os.Symlink(strings.Repeat("x", each), fmt.Sprint(dir, "/", i)))
			}
			return backlog / each
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLeased(t, 3, 1, `big_delay = "0s"`)
			a, b := l.Nodes[0], l.Nodes[1]
			_, before := treeOf(a)
			b.Stop()
			latest := "latest\n"
			if name == "contents" { // a large file that has changed takes the same lane, in a fetch of its own
				latest = strings.Repeat("\x00", 4<<20) + latest
			}
			write(t, a.Path("c1", "file"), latest)
			must(t, os.Mkdir(a.Path("c0"), 0o755))
			entries := before.Files + 1 + fill(t, a.Path("c0"))
			l.Until("a has recorded all", wait, func() string {
				if _, s := treeOf(a); s.Files != entries || s.Queue > 0 {
					return fmt.Sprint(s.Files, " of ", entries)
				}
				return ""
			})
			throttle(t, l.Cluster, rate)
			b.Start()
			l.claim(b, "--wait", "120s")
			if got, err := os.ReadFile(b.Path("c1", "file")); err != nil || string(got) != latest {
				t.Errorf("c1 is held without its latest change: %d bytes, %v", len(got), err)
			}
		})
	}
}
