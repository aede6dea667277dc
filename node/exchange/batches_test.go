package exchange

import (
	"testing"

	"github.com/clsync/clsync/signature"
)

// What a peer still pushes of an earlier run of the tree was asked of it.
func TestBatchesOfAnEarlierRun(t *testing.T) {
	var f Batches
	f.ContinueFrom(7)
	peer := signature.NodeID{1}
	if !f.asked(peer, 7) || f.asked(peer, 8) || f.get(peer, 7) != nil {
		t.Error("batch 7 was asked for, 8 was not, and neither is under way")
	}
	f.add(8, &receiving{from: peer})
	if !f.asked(peer, 8) || f.get(peer, 8) == nil || f.asked(signature.NodeID{2}, 8) || f.Latest() != 8 {
		t.Error("batch 8 is under way, from one peer")
	}
}
