package failover

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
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
	"github.com/clsync/clsync/signature/index"
)

// Nobody waits for the answer of a voter that was not asked, since it is not connected.
func TestQueryWithoutVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := loneLeases(t, "a", "b")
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

// A busyLoop takes no calls before a certain time. It notes the core's authority.
type busyLoop struct {
	shelltest.Loop
	until time.Time
	told  atomic.Uint32
}

func (l *busyLoop) Go(f func() error) { go f() }

func (l *busyLoop) Post(_ context.Context, ev replica.Event) {
	l.told.Store(uint32(ev.(replica.Authorities).Is))
}

func (l *busyLoop) Call(ctx context.Context, f func()) error {
	if !shell.Sleep(ctx, time.Until(l.until)) {
		return context.Cause(ctx)
	}
	return l.Loop.Call(ctx, f)
}

// All times are virtual, except those since boot. So the test lets an answer expire itself.
func TestFreeUnitIsPolledWhileItIsRecorded_I9(t *testing.T) {
	const busy = 10 * time.Second
	u := lease.Unit{Tree: "w", Name: "c1"}
	for name, tt := range map[string]struct {
		then func(*Leases)
		want replica.Authority
	}{
		"more is to be recorded": {func(*Leases) {}, replica.Author},
		"the poll hangs":         {func(*Leases) { time.Sleep(2 * freeFor) }, replica.AuthorityUnknown},
		"another node claims it": {func(l *Leases) {
			l.voter.Answer(clock.SinceBoot(), signature.NodeID{2}, lease.Ask{Verb: lease.Claim, Unit: u, Epoch: 1, TTL: l.ttl, Members: l.voters})
		}, replica.Foreign},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, loop := loneLeases(t, "a"), &busyLoop{until: time.Now().Add(busy)}
				loop.Replica = replica.New(replica.Config{}, index.NewMemory(), replica.Start{})
				tree := shell.NewTree(loop, shelltest.Node{}, &config.Tree{Name: u.Tree, Lease: true}, slog.New(slog.DiscardHandler))
				us := NewUnits(tree, nil, l, nil)
				us.FindAuthority(t.Context(), u.Name)
				time.Sleep(busy / 2)
				l.calls <- func(context.Context) {
					l.mu.Lock()
					clear(l.views)
					l.mu.Unlock()
					tt.then(l)
				}
				time.Sleep(freeFor)
				if got := replica.Authority(loop.told.Load()); got != tt.want || l.authority(u).Is != tt.want {
					t.Errorf("the core was told %v of %v", got, l.authority(u).Is)
				}
				time.Sleep(busy)
				synctest.Wait()
				if us.authors.asking[u.Name] != (tt.want == replica.Foreign) {
					t.Errorf("at rest it polls for %v", us.authors.asking)
				}
			})
		})
	}
}

// Changes lose until the core hears of the release.
func TestReleaseEndsAForeignLeaseAtOnce_I2(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u, holder := lease.Unit{Tree: "w", Name: "c1"}, signature.NodeID{2}
		l, loop := loneLeases(t, "a"), &busyLoop{}
		loop.Replica = replica.New(replica.Config{}, index.NewMemory(), replica.Start{})
		us := NewUnits(shell.NewTree(loop, shelltest.Node{}, &config.Tree{Name: u.Tree, Lease: true}, slog.New(slog.DiscardHandler)), nil, l, nil)
		l.calls <- func(context.Context) {
			l.voter.Answer(clock.SinceBoot(), holder, lease.Ask{Verb: lease.Claim, Unit: u, Epoch: 1, TTL: l.ttl, Members: l.voters})
		}
		us.FindAuthority(t.Context(), u.Name)
		synctest.Wait()
		before := replica.Authority(loop.told.Load())
		l.calls <- func(context.Context) {
			l.vote(clock.SinceBoot(), holder, lease.Ask{Verb: lease.Release, Unit: u, Epoch: 1}, func(lease.Answer) {})
		}
		synctest.Wait()
		if after := replica.Authority(loop.told.Load()); before != replica.Foreign || after != replica.Author {
			t.Errorf("the core was told %v, then %v", before, after)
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

func loneLeases(t *testing.T, voters ...string) *Leases {
	l := &Leases{
		node: loneNode{}, voters: voters, ttl: 15 * time.Second,
		calls: make(chan func(context.Context)), polls: map[uint64]*poll{}, waits: map[uint64]leaseWait{}, views: map[lease.Unit]leaseView{},
		watched: map[lease.Unit]chan struct{}{},
	}
	l.voter = lease.NewVoter(clock.SinceBoot()-2*l.ttl, lease.VoterConfig{Self: l.node.ID(), Name: "a", Members: l.voters, TTL: l.ttl},
		lease.Memory{Known: true, Members: l.voters})
	go func() {
		for f := range l.calls {
			f(t.Context())
			l.commit()
		}
	}()
	t.Cleanup(func() { synctest.Wait(); close(l.calls) })
	return l
}
