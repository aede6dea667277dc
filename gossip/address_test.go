package gossip

import (
	"net/netip"
	"testing"
)

func parseAddrs(addrs ...string) (all []netip.Addr) {
	for _, a := range addrs {
		all = append(all, netip.MustParseAddr(a))
	}
	return all
}

func outerLink(addrs ...string) ownLink { return ownLink{addrs: parseAddrs(addrs...)} }

var (
	lo     = outerLink("127.0.0.1", "::1")
	docker = ownLink{addrs: parseAddrs("172.17.0.1"), inner: true}
	lxc    = ownLink{addrs: parseAddrs("10.0.3.1", "fe80::1"), inner: true}
)

func TestLikeliestAddress(t *testing.T) {
	for want, links := range map[string][]ownLink{
		"203.0.113.5": {lo, lxc, docker, outerLink("203.0.113.5", "2001:db8::5")},
		"10.1.2.3":    {lo, lxc, outerLink("203.0.113.5"), outerLink("10.1.2.3"), docker},
		"2001:db8::5": {docker, lo, outerLink("2001:db8::5")},
		"172.17.0.1":  {lo, docker},
		"127.0.0.1":   {lo, outerLink("169.254.1.1")},
	} {
		if got := likeliest(links); got.String() != want {
			t.Errorf("%v, want %s", got, want)
		}
	}
}

func TestChooseAddress(t *testing.T) {
	const public, private = "203.0.113.5", "10.1.2.3"
	none, both := []ownLink{lo, lxc}, []ownLink{lo, lxc, outerLink(public), outerLink(private)}
	for name, tc := range map[string]struct {
		current, want string
		toPeers       []netip.Addr
		links         []ownLink
	}{
		"no network yet":                 {want: "10.0.3.1", links: none},
		"the network has come":           {current: "10.0.3.1", want: private, links: both},
		"it has gone":                    {current: private, want: private, links: none},
		"the address is replaced":        {current: "10.1.2.2", want: private, links: both},
		"a likelier one is added":        {current: public, want: public, links: both},
		"the way to a peer counts":       {current: private, want: public, toPeers: parseAddrs(public), links: both},
		"a bridge leads to the peer":     {current: private, want: "10.0.3.1", toPeers: parseAddrs("10.0.3.1"), links: both},
		"and a link to another":          {current: "10.0.3.1", want: private, toPeers: parseAddrs("10.0.3.1", private), links: both},
		"the likeliest of ways to peers": {want: private, toPeers: parseAddrs(public, private), links: both},
	} {
		current, _ := netip.ParseAddr(tc.current) // invalid if empty
		if got := choose(current, tc.toPeers, tc.links); got.String() != tc.want {
			t.Errorf("%s: %v, want %s", name, got, tc.want)
		}
	}
}

// The way to a seed or peer counts, unless it leads no further than this machine.
func TestAddressTowardSeed(t *testing.T) {
	if a := sourceTo(t.Context(), "127.0.0.1:9"); !a.IsLoopback() {
		t.Errorf("%v", a)
	}
	c, err := New(config(1))
	if err != nil {
		t.Fatal(err)
	}
	alone, _, aloneErr := c.ownAddr(t.Context())
	c.Remember(nodeID(2), addrPort("127.0.0.1:9"))
	c.seeds = []string{"127.0.0.1:9", "no port"}
	a, _, err := c.ownAddr(t.Context())
	if err != nil || aloneErr != nil || a != alone {
		t.Errorf("%v, %v; without seeds %v, %v", a, err, alone, aloneErr)
	}
}

// No address of this machine is allowed, as before its network has come.
func TestOwnAddressOutsideTheCIDRs(t *testing.T) {
	cfg := config(1)
	cfg.CIDRs = []string{"198.51.100.77/32"}
	r := start(t, cfg)
	if err := r.stop(); err != nil {
		t.Error(err)
	}
	if own, networked, err := r.ownAddr(t.Context()); !own.IsLoopback() || networked || err != nil {
		t.Errorf("%v, networked: %v, %v", own, networked, err)
	}
}
