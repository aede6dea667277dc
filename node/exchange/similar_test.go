package exchange

import (
	"slices"
	"testing"

	"github.com/clsync/clsync/signature"
)

func TestRelatedPaths(t *testing.T) {
	for p, from := range map[signature.Path]signature.Path{
		"log/app.log.1": "log/app.log", "app.log-20260101": "app.log", "app-2026-01-01.log": "app.log", "d/.disk.img.Xy12zA": "d/disk.img",
		"db~": "db", "system@0005-1.journal": "system.journal", ".hidden.bak": ".hidden", "film copy.mkv": "film.mkv",
	} {
		if got := relatedPaths(p); !slices.Contains(got, from) || slices.Contains(got, p) {
			t.Errorf("%s is derived from %q", p, got)
		}
	}
	for _, p := range []signature.Path{"plain", "d/...", "d/..x", "a.b/c", "d/-", ".clsync.1"} {
		up, _ := p.Parent()
		for _, q := range relatedPaths(p) {
			if other, _ := q.Parent(); other != up || q.Base() == "." || q.Base() == ".." || q == signature.Private {
				t.Errorf("%s is derived from %s", p, q)
			}
		}
	}
}
