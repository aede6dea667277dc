package main

import (
	"strings"
	"testing"

	"github.com/clsync/clsync/node/control"
)

// TestVerifiedAlone: a comparison with nobody has found nothing out.
func TestVerifiedAlone(t *testing.T) {
	one := control.VerifiedNode{Name: "a", Paths: 3}
	away := control.VerifiedNode{Name: "b", Unreachable: "not connected"}
	for _, nodes := range [][]control.VerifiedNode{{one}, {one, away}} {
		v := control.Verification{Tree: "w", Nodes: nodes}
		if got := codeOf(verifyExit([]control.Verification{v})); got != exitAgain {
			t.Errorf("%v: exit code %d", nodes, got)
		}
		if text := verificationText(v); strings.Contains(text, "the same") || !strings.Contains(text, "compared with NO other node") {
			t.Errorf("%v:\n%s", nodes, text)
		}
	}
	if v := (control.Verification{Nodes: []control.VerifiedNode{one, one}}); verifyExit([]control.Verification{v}) != nil {
		t.Error("two nodes that are the same")
	}
}
