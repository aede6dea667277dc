package failover

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// A leaseWait is a question to another voter whose answer has not come.
type leaseWait struct {
	to    signature.NodeID
	name  string
	unit  lease.Unit
	round uint64
	learn bool
	poll  bool
	at    time.Duration
}

// learn asks the other voters for their memory while this voter has none, and returns when to ask again.
func (l *Leases) learn(now time.Duration, last *time.Duration) (next time.Duration) {
	ask := l.voter.Learning(now)
	if len(ask) == 0 && l.voter.Memory().Known {
		return time.Hour
	}
	if now < *last+RetryEvery {
		return *last + RetryEvery - now
	}
	*last = now
	for _, m := range ask {
		l.send(m, lease.Unit{}, 0, lease.Ask{Verb: lease.Learn})
	}
	if l.voter.Settle(now) {
		l.saveLearned()
	}
	return RetryEvery
}

func (l *Leases) saveLearned() {
	if l.unwritten[lease.Unit{}] = true; l.write() == nil {
		l.log.Info("votes on leases", "voters", l.voters)
	}
}

// Receive queues a frame of the lease protocol, which tolerates lost frames.
func (l *Leases) Receive(from signature.NodeID, typ byte, payload []byte) error {
	var f func(context.Context)
	switch typ {
	case message.TypeLeaseAsk:
		a, err := message.DecodeLeaseAsk(payload)
		if err != nil {
			return err
		}
		f = func(context.Context) { l.asked(from, a) }
	case message.TypeLeaseAnswer:
		a, err := message.DecodeLeaseAnswer(payload)
		if err != nil {
			return err
		}
		f = func(ctx context.Context) { l.answered(ctx, from, a) }
	}
	if len(l.voters) == 0 { // the sender takes us for a voter, but we are none
		if typ == message.TypeLeaseAsk {
			a, _ := message.DecodeLeaseAsk(payload) // read once already
			l.reply(from, message.LeaseAnswer{ID: a.ID, Why: uint8(lease.NoVote)})
		}
		return nil
	}
	select {
	case l.calls <- f:
	default:
		l.log.Debug("frame about leases dropped", "peer", l.node.PeerName(from))
	}
	return nil
}

// PeerUp repeats the renewals that a voter may have missed. If the queue is full, they wait for their time.
func (l *Leases) PeerUp(name string) {
	if !l.votes(name) {
		return
	}
	select {
	case l.calls <- func(context.Context) {
		for _, h := range l.holders {
			h.Hasten()
		}
	}:
	default:
	}
}

// vote calls answer with the answer to a request once that is durable, or never if the write fails. A request that is
// repeated then finds its grant in memory, so it must write again. Leases that were granted before are still renewed.
func (l *Leases) vote(now time.Duration, from signature.NodeID, a lease.Ask, answer func(lease.Answer)) {
	ans, save := l.voter.Answer(now, from, a)
	if save {
		l.unwritten[a.Unit] = true
	}
	if a.Verb == lease.Release {
		l.wakeWatchers(a.Unit)
	}
	if !ans.Yes || !l.unwritten[a.Unit] {
		answer(ans)
		return
	}
	l.steps = append(l.steps, step{
		before: func() bool { return true },
		after: func(err error) {
			if err == nil {
				answer(ans)
			}
		},
	})
}

// asked votes on another node's request.
func (l *Leases) asked(from signature.NodeID, a message.LeaseAsk) {
	ask := lease.Ask{
		Verb: lease.Verb(a.Verb), Unit: lease.Unit{Tree: a.Tree, Name: a.Unit}, Epoch: a.Epoch, TTL: a.TTL, Members: a.Members, Heir: a.Heir,
	}
	l.releaseOutrun(ask)
	l.vote(clock.SinceBoot(), from, ask, func(ans lease.Answer) {
		l.reply(from, message.LeaseAnswer{
			ID: a.ID, Yes: ans.Yes, Why: uint8(ans.Why), Epoch: ans.Epoch, Holder: ans.Holder, Left: min(ans.Left, lease.MaxTTL),
			Assumed: ans.Assumed, Known: ans.Known, Adopted: ans.Adopted, Configured: ans.Configured,
		})
	})
}

// releaseOutrun ends this voter's grant to its own node if the workload has ended here and another node claims a later epoch.
// After a restart that grant would last until the last changes are recorded, and the new holder would see a rival in it.
func (l *Leases) releaseOutrun(a lease.Ask) {
	now := clock.SinceBoot()
	if s := l.units[a.Unit]; s == nil || !s.saved || !s.ended || a.Verb != lease.Claim {
		return
	}
	if g, _, ok := l.voter.Grant(now, a.Unit); ok && g.Epoch < a.Epoch {
		l.voter.Answer(now, l.node.ID(), lease.Ask{Verb: lease.Release, Unit: a.Unit, Epoch: g.Epoch}) // without an heir there is nothing to save
	}
}

func (l *Leases) reply(to signature.NodeID, a message.LeaseAnswer) {
	if err := l.node.Hub().SendUrgent(to, message.TypeLeaseAnswer, a.Encode()); err != nil {
		l.log.Debug("lease not answered", "peer", l.node.PeerName(to), "err", err) // it asks again
	}
}

func (l *Leases) answered(ctx context.Context, from signature.NodeID, m message.LeaseAnswer) {
	w, ok := l.waits[m.ID]
	if !ok || w.to != from {
		return // too late, or never asked
	}
	delete(l.waits, m.ID)
	a := lease.Answer{
		Yes: m.Yes, Why: lease.Why(m.Why), Epoch: m.Epoch, Holder: m.Holder, Left: m.Left,
		Assumed: m.Assumed, Known: m.Known, Adopted: m.Adopted, Configured: m.Configured,
	}
	now := clock.SinceBoot()
	if w.learn {
		if m.Yes && l.voter.Learned(now, w.name, w.at, a) {
			l.saveLearned()
		}
		return
	}
	if w.poll {
		l.polled(w.round, w.name, a)
		return
	}
	if h := l.unit(w.unit).holder; h != nil {
		l.perform(ctx, w.unit, h, h.Answered(now, w.name, w.round, a))
	}
}

// send asks another voter. A question that cannot be sent is lost.
func (l *Leases) send(to string, u lease.Unit, round uint64, a lease.Ask) {
	l.sendAs(to, a, leaseWait{unit: u, round: round, learn: a.Verb == lease.Learn})
}

// sendAs sends a question whose answer is routed by w, and reports whether it was sent.
func (l *Leases) sendAs(to string, a lease.Ask, w leaseWait) bool {
	id, ok := l.node.Voter(to)
	if !ok {
		return false
	}
	for l.lastAsk == 0 { // start at random, so that answers from before a restart match no question
		l.lastAsk = rand.Uint64() >> 1
	}
	l.lastAsk++
	w.to, w.name, w.at = id, to, clock.SinceBoot()
	l.waits[l.lastAsk] = w
	err := l.node.Hub().SendUrgent(id, message.TypeLeaseAsk, message.LeaseAsk{
		Tree: w.unit.Tree, ID: l.lastAsk, Verb: uint8(a.Verb), Unit: w.unit.Name, Epoch: a.Epoch, TTL: a.TTL, Members: a.Members, Heir: a.Heir,
	}.Encode())
	if err != nil {
		l.log.Debug("lease not asked for", "peer", to, "err", err)
	}
	return err == nil
}

// forgetWaits forgets the questions whose answers would come too late.
func (l *Leases) forgetWaits(now time.Duration) {
	maps.DeleteFunc(l.waits, func(_ uint64, w leaseWait) bool { return now-w.at > l.ttl })
}

// whyNotVoting says why this node does not vote though it should.
func (l *Leases) whyNotVoting() string {
	switch m := l.voter.Memory(); {
	case !l.voter.Votes():
		return ""
	case l.voter.Leaps():
		return fmt.Sprintf("does not vote: its voters were %s and are now %s. Change one at a time, on all nodes", strings.Join(m.Members, ", "), strings.Join(l.voters, ", "))
	case !m.Known:
		return "does not vote yet: it is new or has lost its memory of leases, and learns from a majority of the other voters, or, where none of them knows anything either, from all"
	case !slices.Equal(m.Members, l.voters):
		return fmt.Sprintf("does not vote yet: its voters were %s and are now %s, which a majority of the former must have too", strings.Join(m.Members, ", "), strings.Join(l.voters, ", "))
	}
	return ""
}

func (l *Leases) votes(name string) bool { return slices.Contains(l.voters, name) }
