package gossip

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/clsync/clsync/signature/clock"
)

// askRoutes is the timeout for finding a route to the seeds. They may be host names, and
// DNS may not work yet after a boot.
const askRoutes = 2 * time.Second

// awaitAddress is how often a machine without a network looks whether that has come. Whoever joins before that learns a useless address.
const awaitAddress = 200 * time.Millisecond

// awaitMove returns when ctx ends, or with a better address than c.own. The network may come up after
// clsync, as with DHCP or a VPN. The choice is made anew only if what it depends on has changed, since
// it asks DNS, and the kernel may vary the source address where it has several routes.
func (c *Cluster) awaitMove(ctx context.Context) netip.Addr {
	var last string
	var networked, again bool
	for {
		wait := awaitAddress
		if networked {
			wait = clock.OnBeat(c.pace.rescan)
		}
		select {
		case <-ctx.Done():
			return c.own
		case <-time.After(wait):
		}
		addrs, err := net.InterfaceAddrs()
		if err != nil {
			continue
		}
		addrs = slices.DeleteFunc(addrs, func(a net.Addr) bool { // each container that starts brings a link-local one
			ip, ok := a.(*net.IPNet)
			return ok && !ip.IP.IsGlobalUnicast()
		})
		var hosts []string
		for _, s := range c.Seeds() {
			hosts = append(hosts, s.Hosts...)
		}
		now := fmt.Sprint(addrs, hosts, c.peerAddrs())
		if now == last && !again {
			continue
		}
		own, hasNetwork, err := c.ownAddr(ctx)
		if err != nil {
			continue
		}
		if own != c.own {
			return own
		}
		last, networked, again = now, hasNetwork, now != last // the routes of a new address may follow it
	}
}

// ownAddr finds the address by which others are most likely to reach this machine, and tells whether the machine has a network.
// The way to the first seed counts; without one, choose decides.
func (c *Cluster) ownAddr(ctx context.Context) (own netip.Addr, networked bool, err error) {
	c.mu.Lock()
	seeds := c.seeds
	c.mu.Unlock()
	asking, cancel := context.WithTimeout(ctx, askRoutes)
	defer cancel()
	for _, seed := range seeds {
		if a := sourceTo(asking, seed); a.IsValid() && !a.IsLoopback() && c.allows(a) {
			return a, true, nil
		}
	}
	var toPeers []netip.Addr
	for _, peer := range c.peerAddrs() {
		if a := sourceTo(ctx, peer.String()); a.IsGlobalUnicast() && a != peer.Addr() && c.allows(a) {
			toPeers = append(toPeers, a)
		}
	}
	links, err := c.ownLinks()
	own = choose(c.own, toPeers, links)
	return own, len(toPeers) > 0 || isOuter(links, own), err
}

// choose returns an address from which this machine reaches a peer, or else the likeliest that it has.
// The current one stays if it is as good.
func choose(current netip.Addr, toPeers []netip.Addr, links []ownLink) netip.Addr {
	if best := likeliest(links); !current.IsValid() || !isOuter(links, current) && isOuter(links, best) {
		current = best
	}
	if len(toPeers) == 0 || slices.Contains(toPeers, current) {
		return current
	}
	return toPeers[0]
}

// isOuter reports whether this machine has the address, and other machines may reach it.
func isOuter(links []ownLink, a netip.Addr) bool {
	return a.IsGlobalUnicast() && slices.ContainsFunc(links, func(l ownLink) bool { return !l.inner && slices.Contains(l.addrs, a) })
}

// allows reports whether a member may have the address.
func (c *Cluster) allows(a netip.Addr) bool {
	return (&memberlist.Config{CIDRsAllowed: c.cidrs}).IPAllowed(a.AsSlice()) == nil
}

// ownLinks returns the machine's interfaces, with the addresses that a member may have.
func (c *Cluster) ownLinks() ([]ownLink, error) {
	links, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	routed := defaultRoutes()
	var all []ownLink
	for _, l := range links {
		addrs, err := l.Addrs()
		if err != nil {
			return nil, err
		}
		_, err = os.Stat("/sys/class/net/" + l.Name + "/bridge")
		own := ownLink{inner: err == nil && !routed[l.Name]}
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil && c.allows(p.Addr().Unmap()) {
				own.addrs = append(own.addrs, p.Addr().Unmap())
			}
		}
		all = append(all, own)
	}
	return all, nil
}

// sourceTo returns the address from which the kernel would send to a host and port. Connecting a
// datagram socket sends nothing.
func sourceTo(ctx context.Context, to string) netip.Addr {
	var d net.Dialer
	c, err := d.DialContext(ctx, "udp", to)
	if err != nil {
		return netip.Addr{}
	}
	defer c.Close()
	return c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
}

// An ownLink is one of this machine's network interfaces. An inner one is a bridge that leads
// nowhere but to containers and virtual machines: lxcbr0, docker0 and virbr0 have the same
// address on every host.
type ownLink struct {
	addrs []netip.Addr
	inner bool
}

// likeliest prefers private IPv4 to other IPv4 to IPv6, all of these to inner addresses, and
// anything to loopback.
func likeliest(links []ownLink) netip.Addr {
	best, rank := netip.AddrFrom4([4]byte{127, 0, 0, 1}), 0
	for _, l := range links {
		for _, ip := range l.addrs {
			r := 0
			switch {
			case !ip.IsGlobalUnicast():
			case ip.Is4() && ip.IsPrivate():
				r = 6
			case ip.Is4():
				r = 5
			default:
				r = 4
			}
			if l.inner && r > 0 {
				r -= 3
			}
			if r > rank {
				best, rank = ip, r
			}
		}
	}
	return best
}

// defaultRoutes returns the interfaces that have a default route, as far as /proc tells.
func defaultRoutes() map[string]bool {
	routed := map[string]bool{}
	v4, _ := os.ReadFile("/proc/net/route") // exists only on Linux
	for line := range strings.Lines(string(v4)) {
		if f := strings.Fields(line); len(f) > 7 && f[1] == "00000000" && f[7] == "00000000" {
			routed[f[0]] = true
		}
	}
	v6, _ := os.ReadFile("/proc/net/ipv6_route")
	for line := range strings.Lines(string(v6)) {
		if f := strings.Fields(line); len(f) > 9 && f[1] == "00" && strings.Trim(f[0], "0") == "" {
			routed[f[9]] = true
		}
	}
	return routed
}
