package gossip

import (
	"context"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"
)

// askRoutes is the timeout for finding a route to the seeds. They may be host names, and
// DNS may not work yet after a boot.
const askRoutes = 2 * time.Second

// ownAddr finds the address by which others are most likely to reach this machine: the one
// from which it reaches a seed, or else the likeliest that it has.
func ownAddr(seeds []string) (netip.Addr, error) {
	ctx, cancel := context.WithTimeout(context.Background(), askRoutes)
	defer cancel()
	for _, seed := range seeds {
		if a := sourceTo(ctx, seed); a.IsValid() && !a.IsLoopback() {
			return a, nil
		}
	}
	links, err := net.Interfaces()
	if err != nil {
		return netip.Addr{}, err
	}
	routed := defaultRoutes()
	var all []ownLink
	for _, l := range links {
		addrs, err := l.Addrs()
		if err != nil {
			return netip.Addr{}, err
		}
		_, err = os.Stat("/sys/class/net/" + l.Name + "/bridge")
		own := ownLink{inner: err == nil && !routed[l.Name]}
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				own.addrs = append(own.addrs, p.Addr().Unmap())
			}
		}
		all = append(all, own)
	}
	return likeliest(all), nil
}

// sourceTo returns the address from which the kernel would send to a seed. Connecting a
// datagram socket sends nothing.
func sourceTo(ctx context.Context, seed string) netip.Addr {
	var d net.Dialer
	c, err := d.DialContext(ctx, "udp", seed)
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
