package node

import (
	"strings"
	"testing"

	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
	"github.com/clsync/clsync/transfer/trust"
)

// TestGreeted meets nodes of other releases. Leases go on as long as these have a version in
// common, whatever has become of the rest.
func TestGreeted(t *testing.T) {
	later := message.Hello{Versions: []uint64{98, 99}, Leases: message.LeaseVersions, Release: "9.0"}
	stranger := message.Hello{Versions: []uint64{99}, Leases: []uint64{99}}
	for _, tt := range []struct {
		name, protocol string
		hello          []byte
		apart, votes   bool
	}{
		{"this release", trust.ALPN, message.Hello{Versions: message.Versions, Leases: message.LeaseVersions}.Encode(), false, true},
		{"the first release", trust.FirstALPN, message.EncodeFirst(), false, true},
		{"before the first release", trust.FirstALPN, []byte{0x91, 6}, true, false},
		{"much later", trust.ALPN, later.Encode(), true, true},
		{"later still", trust.ALPN, stranger.Encode(), true, false},
	} {
		s, err := readHello(session.Peer{Name: "b", Protocol: tt.protocol, Hello: tt.hello})
		if err != nil || (s.incompatible != nil) != tt.apart || s.votes != tt.votes {
			t.Errorf("%s: %+v, %v", tt.name, s, err)
			continue
		}
		if tt.apart && !strings.Contains(s.incompatible.Error(), "this node 7") {
			t.Errorf("%s: %v", tt.name, s.incompatible)
		}
	}
	if _, err := readHello(session.Peer{Protocol: trust.ALPN, Hello: []byte("noise")}); err == nil {
		t.Error("noise is taken for a hello")
	}
}
