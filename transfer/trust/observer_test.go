package trust

import (
	"bytes"
	"errors"
	"path/filepath"
	"testing"

	"github.com/clsync/clsync/signature"
)

func TestObserverKey(t *testing.T) {
	all := keys(t, key(t), key(t))
	file := filepath.Join(t.TempDir(), "key")
	if err := WriteKeyFile(file, all.ForObserver("c")); err != nil {
		t.Fatal(err)
	}
	few, err := ReadClusterKeys(file)
	if err != nil || !few.Observer() || !bytes.Equal(few.Gossip("c")[1], all.Gossip("c")[1]) {
		t.Fatalf("read back: %v, %v", few, err)
	}
	member, observer := identity(t, "c", "a", all), identity(t, "c", "o", few)
	for _, ends := range [][2]*Identity{{member, observer}, {observer, member}} {
		s, c, serr, cerr := shake(t, ends[0].TLSServer(), ends[1].TLSClient(signature.NodeID{}))
		if serr != nil || cerr != nil || IsObserver(s) != (ends[1] == observer) || IsObserver(c) != (ends[0] == observer) {
			t.Errorf("%s accepts: %v, %v; observers: %v, %v", ends[0].Name(), serr, cerr, IsObserver(s), IsObserver(c))
		}
	}

	// It signs with its own secret in the name of the members' authority.
	a := observer.state.Load().authorities[0]
	forged := *a.cert
	forged.PublicKey = nil
	if a.own, err = issue(&forged, few.authorities("c")[0].observers, observer.key, "o"); err != nil {
		t.Fatal(err)
	}
	if _, _, err, _ := shake(t, member.TLSServer(), observer.TLSClient(signature.NodeID{})); !errors.Is(err, ErrStranger) {
		t.Errorf("an observer that poses as a member: %v", err)
	}
}
