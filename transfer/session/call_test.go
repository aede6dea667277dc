package session

import (
	"errors"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/transfer/trust"
)

// silent returns an address on which connecting hangs, as behind a firewall that drops
// packets: a listener whose queue is full.
func silent(t *testing.T) netip.AddrPort {
	t.Helper()
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(fd) })
	if err := errors.Join(unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}), unix.Listen(fd, 0)); err != nil {
		t.Fatal(err)
	}
	sa, err := unix.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	at := netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(sa.(*unix.SockaddrInet4).Port))
	for range 8 {
		c, err := net.DialTimeout("tcp", at.String(), 200*time.Millisecond)
		if err != nil {
			return at
		}
		t.Cleanup(func() { _ = c.Close() })
	}
	t.Fatal("the queue is never full")
	return at
}

// oneWay returns two hosts of which the second can dial the first, and not the other way.
func oneWay(t *testing.T, at netip.AddrPort) (a, b *host) {
	t.Helper()
	keys := clusterKey(t)
	a, b = newHost(t, nodeIdentity(t, "alpha", keys)), newHost(t, nodeIdentity(t, "beta", keys))
	a.serve, b.serve = echo, echo
	b.listen = at // where it says that it listens
	b.Meet(a.id.ID(), a.Addr().String())
	a.waitUp(b)
	b.waitUp(a)
	return a, b
}

// TestStreamOneWay sends both ways where connections can be made one way only.
func TestStreamOneWay(t *testing.T) {
	for name, at := range map[string]netip.AddrPort{"refused": netip.MustParseAddrPort("127.0.0.1:1"), "dropped": silent(t)} {
		t.Run(name, func(t *testing.T) {
			a, b := oneWay(t, at)
			data := make([]byte, 1<<20)
			for range 3 {
				if err := roundTrip(b, a, data); err != nil {
					t.Error(err)
				}
				if err := roundTrip(a, b, data); err != nil {
					t.Error(err)
				}
			}
			if _, err := a.DataConnError(b.id.ID()); err != nil {
				t.Error(err)
			}
			until(t, "the line free again", func() bool { return free(a.session(b.id.ID())) == 1 })
			// A second line comes without another try to dial.
			began := time.Now()
			s, err := a.OpenStream(t.Context(), b.id.ID(), []byte("echo"))
			if err != nil {
				t.Fatal(err)
			}
			if err := roundTrip(a, b, data); err != nil {
				t.Error(err)
			}
			if took := time.Since(began); name == "dropped" && took >= reachIn {
				t.Errorf("took %v", took)
			}
			s.Abort(nil)
		})
	}
}

// TestStreamShut has a peer of the first release, which cannot be asked to dial.
func TestStreamShut(t *testing.T) {
	a, b := oneWay(t, netip.MustParseAddrPort("127.0.0.1:1"))
	a.session(b.id.ID()).peer.Protocol = trust.FirstALPN
	for range 2 {
		if err := roundTrip(a, b, nil); !errors.Is(err, ErrNoDataConn) || !errors.Is(err, unix.ECONNREFUSED) {
			t.Errorf("%v", err)
		}
	}
	if addr, err := a.DataConnError(b.id.ID()); !errors.Is(err, ErrNoDataConn) || addr != "127.0.0.1:1" {
		t.Errorf("%s: %v", addr, err)
	}
	if err := roundTrip(b, a, nil); err != nil {
		t.Error(err)
	}
}

// TestLineNobodyAskedFor is refused, and the session goes on.
func TestLineNobodyAskedFor(t *testing.T) {
	a, b := oneWay(t, netip.MustParseAddrPort("127.0.0.1:1"))
	b.session(a.id.ID()).answerCall()
	until(t, "the refusal", func() bool { return a.Counts().Refused > 0 })
	if err := roundTrip(a, b, nil); err != nil {
		t.Error(err)
	}
}

// A listener that never accepts completes TCP's handshake, as a path does that loses large packets.
func TestStalledDialIsToldFromAClosedPort(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	a := newHost(t, nodeIdentity(t, "alpha", clusterKey(t)), func(c *Config) { c.HandshakeTimeout = time.Second })
	for addr, stalls := range map[string]bool{l.Addr().String(): true, silent(t).String(): false} {
		if _, err := a.dial(addr); err == nil || errors.Is(err, ErrStalled) != stalls {
			t.Errorf("%v; stalls: %v", err, stalls)
		}
	}
}
