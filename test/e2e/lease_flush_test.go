package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A stopped container is restored on one node, and started on another at once.
func TestClaimHasChangesThatWereNotRecordedYet_I2(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 1, "big_size = \"2MiB\"\nbig_delay = \"2s\"")
	for round, from := range l.Nodes[:2] { // in the second, it was held before
		to := l.Nodes[1-round]
		want := map[string]string{"c1/image": strings.Repeat(from.Name, 5<<20)}
		for i := range 300 {
			want[fmt.Sprintf("c1/rootfs/%d/%d", i%10, i)] = from.Name
		}
		for p, text := range want {
			must(t, os.MkdirAll(filepath.Dir(from.Path(p)), 0o755))
			must(t, put(from, p, text))
		}
		l.claim(to, "--wait", "60s")
		for p, text := range want {
			if got, err := os.ReadFile(to.Path(p)); string(got) != text {
				t.Fatalf("%s starts without the latest %s: %v", to.Name, p, err)
			}
		}
		must(t, os.Remove(l.note(to, "runs")))
		l.says(to, "all of it is on", "units", "yield", "c1")
	}
}
