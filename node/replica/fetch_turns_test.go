package replica

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// No point is announced yet, as during a hot pass.
func TestRunningUnitPassesTheBacklogOfFetches_I12(t *testing.T) {
	for name, tt := range map[string]struct {
		bulk, own int
		size      int64
		running   []string
		within    int // so many fetched contents
	}{
		"the shelf":           {3000, 2 * expressPaths, 1, []string{"c2"}, 400},
		"large files":         {40, 2, fetchBytes, []string{"c2"}, 5},
		"a running neighbour": {40, 2, fetchBytes, []string{"c1", "c2"}, 9},
	} {
		g := newRig(t)
		g.cfg.Window = 100
		g.cfg.Unit = func(p signature.Path) (string, bool) {
			name, _, _ := strings.Cut(string(p), "/")
			return name, true
		}
		g.play(g.nextChangeset(signature.Folder, "c1", "c2"))
		own := numbered("c2/%d-%d", tt.own)
		plain := g.nextChangeset(signature.File, append(numbered("c1/%d-%d", tt.bulk), own...)...).Changeset
		cs := signature.Changeset{Known: plain.Known}
		for pv := range plain.All {
			pv.Versions[0].Sig.Size = tt.size
			cs.Add(pv)
		}
		for _, u := range tt.running {
			cs.Runs = append(cs.Runs, signature.Run{Unit: u, Node: benchPeer.Node, Round: 1, Running: true})
		}
		var fetched []signature.Path
		g.seen = func(fx Effects) {
			for _, f := range fx.Fetch {
				for _, it := range f.Items {
					fetched = append(fetched, it.Path)
				}
			}
		}
		g.play(ChangesetIn{From: benchPeer.Node, Changeset: cs})
		g.wait(time.Minute)
		if len(fetched) != tt.bulk+tt.own || slices.ContainsFunc(own, func(p signature.Path) bool { return !slices.Contains(fetched[:tt.within], p) }) {
			t.Errorf("%s: of %d, %s is number %d", name, len(fetched), own[0], slices.Index(fetched, own[0]))
		}
	}
}
