package exchange

import (
	"slices"
	"testing"

	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/transfer/message"
)

// Lane 3 lets rsync read the tree, and the others let it write. A sender gets none that the want has no use for.
func TestAllowedLanes_I7(t *testing.T) {
	based := []message.Item{{}, {Basis: blocks.ID{Size: 1}}}
	for name, c := range map[string]struct {
		want  message.Want
		lanes []uint8
	}{
		"as the first release asks": {message.Want{Lane: 3}, []uint8{3}},
		"small files with a basis":  {message.Want{Lane: 1, Inline: 1, Items: based}, []uint8{1, 4}},
		"a new large file":          {message.Want{Lane: 1, Inline: 1, PatchFile: 1}, []uint8{1, 4, 6}},
		"a clone":                   {message.Want{Lane: 2, Inline: 1, Items: based}, []uint8{1, 2, 3, 4}},
		"a partial file":            {message.Want{Lane: 5}, []uint8{5}},
	} {
		for lane := range uint8(message.MaxLane + 2) {
			if got := allowsLane(c.want, lane); got != slices.Contains(c.lanes, lane) {
				t.Errorf("%s: lane %d is allowed: %v", name, lane, got)
			}
		}
	}
}
