package session

import (
	"bufio"
	"crypto/tls"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/clsync/clsync/transfer/trust"
)

// TestFirstProtocol meets a node of the first release, which knows one name of the
// protocol, and one of this release, which prefers the newer one.
func TestFirstProtocol(t *testing.T) {
	keys := clusterKey(t)
	a := newHost(t, nodeIdentity(t, "alpha", keys), func(c *Config) {
		c.Hello = func(protocol string) []byte { return []byte("in " + protocol) }
	})
	b := newHost(t, nodeIdentity(t, "beta", keys))
	b.Meet(a.id.ID(), a.Addr().String())
	b.waitUp(a)
	if p := b.peer(a); p.Protocol != trust.ALPN || string(p.Hello) != "in "+trust.ALPN {
		t.Errorf("%s: %q", p.Protocol, p.Hello)
	}

	raw, err := net.Dial("tcp", a.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	old := nodeIdentity(t, "old", keys)
	cfg := old.TLSClient(a.id.ID())
	cfg.NextProtos = []string{trust.FirstALPN}
	c := tls.Client(newConn(raw), cfg)
	defer func() { _ = raw.Close() }()
	if err := c.SetDeadline(time.Now().Add(testTimeout)); err != nil {
		t.Fatal(err)
	}
	me := hello{instance: instance{1}, listen: netip.MustParseAddrPort("127.0.0.1:1")}
	if _, err := c.Write(appendFrame([]byte{prefaceControl}, frame{typeHello, me.encode()})); err != nil {
		t.Fatal(err)
	}
	f, err := readFrame(bufio.NewReader(c), maxFrame)
	if err != nil || f.typ != typeHello {
		t.Fatalf("%#x, %v", f.typ, err)
	}
	if h, err := decodeHello(f.payload); err != nil || string(h.payload) != "in "+trust.FirstALPN {
		t.Errorf("%q, %v", h.payload, err)
	}
}
