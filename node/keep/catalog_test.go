package keep

import (
	"testing"

	"github.com/clsync/clsync/signature"
)

// What an operator has taken out of the conflict store is forgotten; another entry
// with the same content is not.
func TestCatalog(t *testing.T) {
	var k catalog
	a, b := signature.Hash{Algorithm: signature.SHA256, Sum: [32]byte{1}}, signature.Hash{Algorithm: signature.SHA256, Sum: [32]byte{2}}
	k.Add("c/1", a)
	k.Add("c/2", a)
	k.Add("c/3", b)
	k.Add("c/2", a) // as when the store is read again
	k.remove("c/2")
	if id, ok := k.Find(a); id != "c/1" || !ok || k.Count() != 2 {
		t.Errorf("found %q, %v; %d kept", id, ok, k.Count())
	}
	k.remove("c/3")
	if id, ok := k.Find(b); ok || k.Count() != 1 {
		t.Errorf("found %q; %d kept", id, k.Count())
	}
	before := k.changeCount()
	if k.Add("c/1", a); k.changeCount() != before {
		t.Error("a known entry counts as a change")
	}
	k.remove("c/1")
	if id, ok := k.Find(a); ok || k.changeCount() == before {
		t.Errorf("found %q after %d changes", id, k.changeCount()-before)
	}
}
