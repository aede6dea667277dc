package main

import (
	"strings"
	"testing"

	"github.com/clsync/clsync/node/control"
)

// TestRemovedText: what is to be done on the others names the very node by its key, since a
// new one may have its name there by now.
func TestRemovedText(t *testing.T) {
	all := []control.Node{{ID: "01", Name: "a", Self: true}, {ID: "aabbccddeeff", Name: "b"}, {ID: "03", Name: "c"}}
	for _, name := range []string{"b", "aabbccdd"} {
		removed := nodeOf(all, name)
		if got := removedText(all, removed, name); !strings.Contains(got, "removed b from this node") || !strings.Contains(got, "(c): clsync nodes remove aabbccdd") {
			t.Error(got)
		}
	}
	if got := removedText(all, nodeOf(all, "11223344"), "11223344"); got != "11223344 was removed from this node before" {
		t.Error(got)
	}
	if n := nodeOf(all, "aabb"); n.ID != "" {
		t.Errorf("a key cut too short names %s", n.Name)
	}
}
