package tree

import (
	"strings"
	"testing"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// What takes a missing content's place is said as it is: only what stands here is here.
func TestWhatTakesAMissingContentsPlace(t *testing.T) {
	older, none := signature.Signature{Type: signature.File}, signature.Signature{Type: signature.Absent}
	tr := &Tree{node: namedNode{}}
	for want, m := range map[string]replica.Missing{
		"here it is still a file of 1970-01-01 00:00:00 UTC":           {Instead: older},
		"no other state is known here":                                 {Instead: none},
		"another version is listed: a file of 1970-01-01 00:00:00 UTC": {Instead: older, Sibling: true},
		"another change has deleted it":                                {Instead: none, Sibling: true},
		"this node may not change it now":                              {Instead: older, Blocked: true},
	} {
		if got := tr.missingNote(m).Reason; !strings.Contains(got, "; "+want) {
			t.Errorf("says %q, not %q", got, want)
		}
	}
}

type namedNode struct{ Node }

func (namedNode) PeerName(signature.NodeID) string { return "a" }
