package handover

import (
	"testing"

	"github.com/clsync/clsync/signature"
)

// Under another name a restarted daemon would leave the unit frozen.
func TestNoteKeepsTheName(t *testing.T) {
	want := signature.NodeID{1, 2}
	b, err := encodeNote("caf\xe9", want, stageHanded)
	if err != nil {
		t.Fatal(err)
	}
	if n, peer, err := decodeNote(b); err != nil || n.Unit != "caf\xe9" || peer != want || n.Stage != stageHanded {
		t.Errorf("%s was read as %+v, %v", b, n, err)
	}
	first := `{"unit":"c1","peer":"` + want.String() + `","stage":"frozen"}`
	if n, peer, err := decodeNote([]byte(first)); err != nil || n.Unit != "c1" || peer != want || n.Stage != stageFrozen {
		t.Errorf("the first release's note was read as %+v, %v", n, err)
	}
}
