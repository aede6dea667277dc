package failover

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/shell/shelltest"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

type endlessLoop struct{ shelltest.Loop }

func (*endlessLoop) Done() <-chan struct{} { return nil }

// Timers are virtual here, and times since boot are not. So a grant runs until the test dates it back.
func TestStandbyWaitsWhileItsVoterKnowsAHolder(t *testing.T) {
	u, holder := lease.Unit{Tree: "w", Name: "c1"}, signature.NodeID{2}
	grant := func(l *Leases, at time.Duration) {
		l.voter.Answer(at, holder, lease.Ask{Verb: lease.Claim, Unit: u, Epoch: 1, TTL: l.ttl, Members: l.voters})
	}
	release := func(epoch uint64) func(*Leases) {
		return func(l *Leases) {
			l.vote(clock.SinceBoot(), holder, lease.Ask{Verb: lease.Release, Unit: u, Epoch: epoch}, func(lease.Answer) {})
		}
	}
	outvote := func(l *Leases) {
		h := lease.NewHolder(lease.Config{Self: l.node.ID(), Name: "a", Members: l.voters, TTL: l.ttl}, u)
		l.units, l.log = map[lease.Unit]*unitLease{u: {holder: h}}, slog.New(slog.DiscardHandler)
		for asks := h.Claim(clock.SinceBoot(), false).Asks; len(asks) > 0; asks = asks[1:] {
			if o := asks[0]; o.To != "a" {
				fx := h.Answered(clock.SinceBoot(), o.To, o.Round, lease.Answer{Yes: true, Epoch: max(1, o.Ask.Epoch)})
				if asks = append(asks, fx.Asks...); fx.Result != nil {
					l.answerClaims(u, h, *fx.Result, nil)
				}
			}
		}
	}
	for name, tt := range map[string]struct {
		then  func(*Leases)
		after time.Duration
		ends  bool
	}{
		"it is renewed":             {func(*Leases) {}, time.Hour, false},
		"it is released":            {release(1), 0, true},
		"the others grant it here":  {outvote, 0, true},
		"an older term is released": {release(0), time.Hour, false},
		"it runs out":               {func(l *Leases) { grant(l, clock.SinceBoot()-l.ttl) }, time.Hour, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := loneLeases(t, "a", "b", "c")
				l.ttl = 10 * time.Minute
				l.voter = lease.NewVoter(0, lease.VoterConfig{Name: "a", Members: l.voters, TTL: l.ttl}, lease.Memory{Known: true, Members: l.voters})
				us := NewUnits(shell.NewTree(&endlessLoop{}, shelltest.Node{}, &config.Tree{Name: u.Tree, Lease: true}, slog.New(slog.DiscardHandler)), nil, l, nil)
				if waited, err := us.AwaitVacancy(t.Context(), "c1"); waited || err != nil {
					t.Fatalf("for a free unit: waited %t, %v", waited, err)
				}
				l.calls <- func(context.Context) { grant(l, clock.SinceBoot()) }
				ended := make(chan bool, 1)
				go func() {
					waited, err := us.AwaitVacancy(t.Context(), "c1")
					ended <- waited && err == nil
				}()
				synctest.Sleep(time.Second)
				l.calls <- func(context.Context) { tt.then(l) }
				synctest.Sleep(tt.after)
				if is := len(ended) > 0; is != tt.ends || is && !<-ended {
					t.Errorf("it has ended: %t", is)
				}
			})
		})
	}
}

// The other voters may have seen that lease run out while this node was down.
func TestStandbyDoesNotWaitForAnAssumedGrant(t *testing.T) {
	u := lease.Unit{Tree: "w", Name: "c1"}
	l := &Leases{node: loneNode{}, voters: []string{"a", "b"}, ttl: time.Minute, watched: map[lease.Unit]chan struct{}{}}
	l.voter = lease.NewVoter(0, lease.VoterConfig{Name: "a", Members: l.voters, TTL: l.ttl},
		lease.Memory{Known: true, Members: l.voters, Grants: map[lease.Unit]lease.Grant{u: {Epoch: 1, Holder: signature.NodeID{2}, TTL: l.ttl}}})
	if left, _ := l.watchGrant(time.Second, u); left != 0 {
		t.Errorf("it waits for %v", left)
	}
}
