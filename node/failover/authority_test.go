package failover

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/shell/shelltest"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// Nobody waits for the answer of a voter that was not asked, since it is not connected.
func TestQueryWithoutVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &Leases{
			node: loneNode{}, voters: []string{"a", "b"}, ttl: 15 * time.Second,
			calls: make(chan func(context.Context)), polls: map[uint64]*poll{}, waits: map[uint64]leaseWait{},
		}
		l.voter = lease.NewVoter(clock.SinceBoot(), lease.VoterConfig{Self: l.node.ID(), Name: "a", Members: l.voters, TTL: l.ttl},
			lease.Memory{Known: true, Members: l.voters})
		go func() {
			for f := range l.calls {
				f(t.Context())
				l.commit()
			}
		}()
		defer close(l.calls)
		began := time.Now()
		p, err := l.query(t.Context(), lease.Unit{Tree: "lxc", Name: "c1"}, false)
		if err != nil {
			t.Fatal(err)
		}
		if r := p.result(l.voters); r.OK || len(r.Unanswered) != 1 || !p.answers["a"].Yes {
			t.Errorf("came to %+v of %+v", r, p.answers)
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("took %v", took)
		}
	})
}

// Before a unit is scanned, the core hears of the term in which it was changed: after a
// restart it may not have asked. Simulated with seed 11886298757781075148.
func TestRecordChangesPostsTheTerm_I9(t *testing.T) {
	l := &Leases{views: map[lease.Unit]leaseView{{Tree: "w", Name: "c1"}: {held: true, term: savedTerm{epoch: 3}}}}
	var loop shelltest.Loop
	tr := NewUnits(loop.Tree(&config.Tree{Name: "w", Path: "/w", Lease: true}), nil, l, nil)
	if _, err := tr.RecordChanges(t.Context(), "c1", true); !errors.Is(err, shell.ErrTreeEnded) {
		t.Fatal(err)
	}
	want := replica.Authorities{Unit: "c1", Is: replica.Author, Held: true, Epoch: 3}
	if ev := loop.Events[0]; ev != replica.Event(want) {
		t.Errorf("first it is told %#v, and not %#v", ev, want)
	}
}

// A loneNode is connected to no voter.
type loneNode struct{ Node }

func (loneNode) Name() string                          { return "a" }
func (loneNode) ID() signature.NodeID                  { return signature.NodeID{1} }
func (loneNode) Voter(string) (signature.NodeID, bool) { return signature.NodeID{}, false }
