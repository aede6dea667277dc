package node

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// Nobody waits for the answer of a voter that was not asked, since it is not connected.
func TestQueryWithoutVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &leases{
			node: &Node{name: "a", id: signature.NodeID{1}}, members: []string{"a", "b"}, ttl: 15 * time.Second,
			calls: make(chan func(context.Context)), polls: map[uint64]*poll{}, waits: map[uint64]leaseWait{},
		}
		l.voter = lease.NewVoter(clock.SinceBoot(), lease.VoterConfig{Self: l.node.id, Name: "a", Members: l.members, TTL: l.ttl},
			lease.Memory{Known: true, Members: l.members})
		go func() {
			for f := range l.calls {
				f(t.Context())
			}
		}()
		defer close(l.calls)
		began := time.Now()
		p, err := l.query(t.Context(), lease.Unit{Tree: "lxc", Name: "c1"}, false)
		if err != nil {
			t.Fatal(err)
		}
		if r := p.result(l.members); r.OK || len(r.Silent) != 1 || !p.answers["a"].Yes {
			t.Errorf("came to %+v of %+v", r, p.answers)
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("took %v", took)
		}
	})
}

// Before a unit is looked through, the core hears of the term in which it was changed: after a
// restart it may not have asked. Simulated with seed 11886298757781075148.
func TestSettleTellsOfTheTerm_I9(t *testing.T) {
	l := &leases{views: map[lease.Unit]leaseView{{Tree: "w", Name: "c1"}: {held: true, term: heldNote{epoch: 3}}}}
	tr := newTree(&Node{name: "a", leases: l, log: slog.New(slog.DiscardHandler)}, &config.Tree{Name: "w", Path: "/w", Lease: true})
	close(tr.loopDone) // nobody takes the events but this test
	if _, err := tr.settle(t.Context(), "c1", true); !errors.Is(err, errTreeEnded) {
		t.Fatal(err)
	}
	want := replica.Authorities{Unit: "c1", Is: replica.Author, Held: true, Epoch: 3}
	if ev := <-tr.events; ev != replica.Event(want) {
		t.Errorf("first it is told %#v, and not %#v", ev, want)
	}
}
