package gossip

import (
	"net"
	"syscall"
	"testing"

	"github.com/hashicorp/memberlist"
)

func TestRememberedPeerIsFound(t *testing.T) {
	a, b := start(t, config(1)), start(t, config(2))
	b.Remember(nodeID(1), a.Addr())
	b.until("it has found the other", b.members(1))
	if got := b.Port(nodeID(1)); got != a.Addr().Port() {
		t.Errorf("port %d, want that of %v", got, a.Addr())
	}
}

func TestForgottenPeerIsNotLookedFor(t *testing.T) {
	c, err := New(config(1))
	if err != nil {
		t.Fatal(err)
	}
	c.Remember(nodeID(2), addrPort("127.0.0.3:7371"))
	c.Forget(nodeID(2))
	c.startOver()
	if len(c.seek.targets) > 0 {
		t.Errorf("looks for %v", c.seek.targets)
	}
}

// A timer of the list before may declare a member dead that the next list has found alive.
func TestEndedListTakesNoMember(t *testing.T) {
	node := &memberlist.Node{
		Name: nodeID(2).String(), Addr: net.IPv4(127, 0, 0, 3), Port: 7371,
		Meta: meta{id: nodeID(2), port: 7002, name: "node-2", version: "v-test"}.encode(),
	}
	c, err := New(config(1))
	if err != nil {
		t.Fatal(err)
	}
	before, next := &membership{delegate: delegate{c}}, &membership{delegate: delegate{c}}
	before.NotifyJoin(node)
	before.end()
	c.startOver()
	if len(c.Members()) != 0 || len(c.seek.targets) != 1 {
		t.Errorf("between the lists: members %v, looks for %v", c.Members(), c.seek.targets)
	}
	next.NotifyJoin(node)
	before.NotifyLeave(node)
	if len(c.Members()) != 1 {
		t.Errorf("members: %v", c.Members())
	}
}

func TestForwardedPortIsAdvertised(t *testing.T) {
	cfg := config(1)
	cfg.ForwardedPort = 17370
	a := start(t, cfg)
	cfg = config(2)
	cfg.Seeds = seeds(a)
	b := start(t, cfg)
	b.until("it has found the other", b.members(1))
	if at := b.Members()[0].SessionAddr; at != "127.0.0.2:17370" {
		t.Errorf("is to be dialled at %s", at)
	}
}

func TestNextListWaitsForItsPort(t *testing.T) {
	c, err := New(config(1))
	if err != nil {
		t.Fatal(err)
	}
	tries := 0
	c.listen = func() (link, error) {
		if tries++; tries < 4 {
			return nil, syscall.EADDRINUSE
		}
		return nil, nil
	}
	if _, err := c.open(t.Context()); err == nil {
		t.Error("the first list waits for a port that another program has")
	}
	c.at.Store(new(addrPort("127.0.0.2:7371")))
	if _, err := c.open(t.Context()); err != nil {
		t.Error(err)
	}
}
