package gossip

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// Run takes part until ctx ends, then says goodbye, which takes two seconds at the
// most. Events go to the channel, which stays the caller's. Seeds that do not
// answer are tried for ever; only sockets that cannot be opened are an error.
func (c *Cluster) Run(ctx context.Context, events chan<- Event) error {
	if c.started.Swap(true) {
		return errors.New("gossip was run before")
	}
	if c.cfg.findsAddress() {
		var err error
		if c.own, _, err = c.ownAddr(ctx); err != nil {
			return fmt.Errorf("find an address to advertise: %w", err)
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return c.box.run(ctx, events) })
	g.Go(func() error {
		for ctx.Err() == nil { // memberlist cannot change its address, so each one gets a list of its own
			if err := c.runList(ctx); err != nil {
				return err
			}
		}
		return nil
	})
	if c.cast != nil {
		g.Go(func() error {
			select {
			case <-c.listens: // beacons name its port
				return c.cast.run(ctx)
			case <-ctx.Done():
				return nil
			}
		})
	}
	return g.Wait()
}

// runList runs memberlist until ctx ends, or this node has another address.
func (c *Cluster) runList(ctx context.Context) error {
	t, err := c.open(ctx)
	if err != nil {
		return err
	}
	adv := t.advertised()
	if c.at.Swap(&adv) == nil {
		close(c.listens)
	}
	events := &membership{delegate: delegate{c}}
	list, err := memberlist.Create(c.listConfig(t, events))
	if err != nil {
		return errors.Join(fmt.Errorf("start memberlist: %w", err), t.Shutdown())
	}
	clock.Align() // with memberlist's ticks
	c.seek.port = adv.Port()
	c.seek.join = func(id signature.NodeID, addr netip.AddrPort) error {
		c.stats.tries.Add(1)
		// The name is for memberlist's log; that of a seed is not known yet.
		_, err := list.Join([]string{id.String() + "/" + addr.String()})
		if err != nil {
			return err
		}
		c.stats.joins.Add(1)
		if !c.isPresent(addr) { // on a second network, or at a new address that the list has yet to accept
			c.found(id, netip.AddrPortFrom(addr.Addr(), uint16(c.cfg.SessionPort)))
		}
		return nil
	}
	c.log.Info("gossip", "addr", adv.String(), "peer", c.cfg.ID.String())

	c.seek.retryAll()
	seeking, stop := context.WithCancel(ctx)
	var g errgroup.Group
	g.Go(func() error { return c.seek.run(seeking) })
	if c.cfg.findsAddress() {
		c.own = c.awaitMove(ctx)
	} else {
		<-ctx.Done()
	}
	stop()
	t.hangUp() // else a join that hangs would hold up the goodbye
	err = errors.Join(g.Wait(), c.leave(list))
	events.end()
	if ctx.Err() == nil {
		c.startOver()
	}
	return err
}

// reopenFor is how long the port of the list before may stay taken. A child process has a copy of each socket until it runs its program.
const reopenFor = 5 * time.Second

// open opens the sockets for a list.
func (c *Cluster) open(ctx context.Context) (link, error) {
	for began := clock.Now(); ; time.Sleep(reopenFor / 100) {
		t, err := c.listen()
		if !errors.Is(err, syscall.EADDRINUSE) || !c.Addr().IsValid() || ctx.Err() != nil || time.Since(began) > reopenFor {
			return t, err
		}
	}
}

// startOver has the next list look for all members and peers.
func (c *Cluster) startOver() {
	for id := range c.addresses() {
		c.lose(id)
	}
	c.mu.Lock()
	peers := maps.Clone(c.peers)
	c.mu.Unlock()
	for id, addr := range peers {
		c.seek.addUnreachable(id, addr)
	}
}

// leave tells every member directly, then lets memberlist spread it.
func (c *Cluster) leave(list *memberlist.Memberlist) error {
	bye := farewell{node: c.cfg.ID}.encode()
	left := make(chan struct{})
	var pings sync.WaitGroup
	for id, addr := range c.addresses() {
		a := memberlist.Address{Name: id.String(), Addr: addr.String()}
		if err := list.SendToAddress(a, bye); err != nil {
			c.log.Debug("say goodbye", "peer", id.String(), "err", err)
		}
		pings.Go(func() { c.pingUntil(left, list, id, addr) })
	}
	if c.allows(c.Addr().Addr()) { // else memberlist has refused this node itself, and would panic
		if err := list.Leave(c.pace.leave); err != nil {
			c.log.Debug("leave", "err", err) // the others will notice
		}
	}
	close(left)
	pings.Wait()
	if err := list.Shutdown(); err != nil {
		return fmt.Errorf("stop memberlist: %w", err)
	}
	return nil
}

// leavePing is the pause before each ping of a node that leaves. A message is repeated only so often, and
// without the pause the quickest member would get all repetitions.
const leavePing = 10 * time.Millisecond

// pingUntil pings a member until done is closed or it does not answer. Pings carry memberlist's leave
// message, which would otherwise wait for a tick that this node does not live to see.
func (c *Cluster) pingUntil(done <-chan struct{}, list *memberlist.Memberlist, id signature.NodeID, addr netip.AddrPort) {
	for {
		select {
		case <-done:
			return
		case <-time.After(leavePing):
		}
		if _, err := list.Ping(id.String(), net.UDPAddrFromAddrPort(addr)); err != nil {
			c.log.Debug("say goodbye", "peer", id.String(), "err", err)
			return
		}
	}
}

func (c *Cluster) listConfig(t memberlist.Transport, events *membership) *memberlist.Config {
	m := c.pace.list()
	d := delegate{c}
	m.Name = c.cfg.ID.String()
	m.Transport = t
	m.Label = c.cfg.label()
	m.Keyring = c.ring
	m.GossipVerifyIncoming, m.GossipVerifyOutgoing = true, true
	m.EnableCompression = false // little to gain; what members send compressed is unpacked all the same
	m.RequireNodeNames = true
	m.CIDRsAllowed = c.cidrs
	m.Delegate, m.Events, m.Alive, m.Conflict = d, events, d, d
	m.Logger = newBridge(c.log, c.names, c.stranger)
	return m
}
