package replica

import (
	"testing"

	"github.com/clsync/clsync/signature"
)

func TestCopyWithoutTheLastPointIsOutdated_I2(t *testing.T) {
	for name, tt := range map[string]struct{ lands, running, failed, want bool }{
		"it does not land":            {want: true},
		"it has landed":               {lands: true},
		"its node has failed":         {failed: true},
		"its node made no last point": {running: true},
	} {
		f := newIdleCopy()
		f.refuses = !tt.lands
		f.change("a")
		cs := f.changeset()
		cs.Runs = []signature.Run{{Unit: wholeTree, Node: benchPeer.Node, Round: uint64(f.seq), Running: tt.running, Point: cs.Known}}
		f.do(ChangesetIn{From: benchPeer.Node, Changeset: cs})
		sound := []signature.NodeID{{99}}
		if !tt.failed {
			sound = append(sound, benchPeer.Node)
		}
		if by, why := f.Outdated(wholeTree, sound); (why != "") != tt.want || tt.want && by != benchPeer.Node {
			t.Errorf("%s: outdated by %v: %q", name, by, why)
		}
	}
}
