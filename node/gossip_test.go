package node

import (
	"net/netip"
	"testing"

	"github.com/clsync/clsync/node/config"
)

func TestForwardedPort(t *testing.T) {
	for advertise, want := range map[string]int{"": 0, "192.0.2.1:17370": 17370, "[2001:db8::1]:7370": 7370, "192.0.2.1:7371": 0} {
		if got := forwardedPort(&config.Config{Advertise: advertise, Gossip: config.Gossip{Listen: ":7371"}}); got != want {
			t.Errorf("%q: %d, want %d", advertise, got, want)
		}
	}
}

func TestAdvertisedHost(t *testing.T) {
	for _, tc := range []struct{ advertise, listen, gossip, want string }{
		{"", "[::]:7370", ":7371", ""},
		{"", "192.0.2.1:7370", "0.0.0.0:7371", "192.0.2.1"},
		{"", "192.0.2.1:7370", "192.0.2.2:7371", ""},
		{"", "127.0.0.1:7370", ":7371", ""},
		{"", "198.51.100.1:7370", ":7371", ""},
		{"203.0.113.5:7370", "192.0.2.1:7370", ":7371", "203.0.113.5"},
	} {
		if got := advertisedHost(&config.Config{Advertise: tc.advertise, Listen: tc.listen, Gossip: config.Gossip{Listen: tc.gossip, CIDRs: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24"), netip.MustParsePrefix("127.0.0.0/8")}}}); got != tc.want {
			t.Errorf("%+v: %q", tc, got)
		}
	}
}
