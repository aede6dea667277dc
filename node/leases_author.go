package node

import (
	"context"
	"sync"
	"time"

	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// freeFor is how long it counts that nobody holds a unit.
const freeFor = time.Second

// A poll is one question to all voters who holds a unit.
type poll struct {
	answers map[string]lease.Answer
	asked   int           // of the voters; the others are not connected
	done    chan struct{} // closed when all of these have answered
}

// authority is what was last heard of a unit that this node does not hold.
type authority struct {
	is    replica.Authority
	until time.Duration // since boot; then it is not known any more
}

// authorities keep who may author in the units of a tree.
type authorities struct {
	telling sync.Mutex // held until the core has been told, so that it hears the latest last
	asking  map[string]bool
	mu      sync.Mutex // guards asking
}

// query asks all voters who holds a unit, and waits for what they say. alone is the
// operator's word that no majority is needed.
func (l *leases) query(ctx context.Context, u lease.Unit, alone bool) (*poll, error) {
	p := &poll{answers: map[string]lease.Answer{}, done: make(chan struct{})}
	var id uint64
	if err := l.call(ctx, func(context.Context) {
		l.lastPoll++
		id = l.lastPoll
		l.polls[id] = p
		a := lease.Ask{Verb: lease.Query, Unit: u, TTL: l.ttl, Members: l.members, Alone: alone}
		for _, m := range l.members {
			if m != l.node.name && l.sendAs(m, a, leaseWait{unit: u, round: id, poll: true}) {
				p.asked++
			}
		}
		if l.votes(l.node.name) { // last, when it is known how many answers there will be
			p.asked++
			ans, _ := l.voter.Answer(clock.SinceBoot(), l.node.id, a) // a query promises nothing
			l.polled(id, l.node.name, ans)
		}
	}); err != nil {
		return nil, err
	}
	select {
	case <-p.done:
	case <-time.After(min(2*time.Second, l.ttl/4)):
	case <-ctx.Done():
	}
	return p, l.call(ctx, func(context.Context) { delete(l.polls, id) }) // no answer is taken in any more
}

// freed has the answers as if a node had let go what it holds.
func (p *poll) freed(by signature.NodeID) {
	for m, a := range p.answers {
		if a.Why == lease.Held && a.Holder == by {
			a.Yes, a.Why = true, lease.Granted
			p.answers[m] = a
		}
	}
}

// result is what a claim would have come to.
func (p *poll) result(members []string) lease.Result {
	r := lease.Result{Refused: map[string]lease.Answer{}}
	yes := 0
	for _, m := range members {
		switch a, ok := p.answers[m]; {
		case !ok:
			r.Silent = append(r.Silent, m)
		case a.Yes:
			yes++
		default:
			r.Refused[m] = a
		}
		r.Epoch = max(r.Epoch, p.answers[m].Epoch)
	}
	r.OK = yes >= lease.Majority(len(members))
	return r
}

// poll asks all voters, and notes what a majority makes of it.
func (l *leases) poll(ctx context.Context, u lease.Unit) error {
	p, err := l.query(ctx, u, false)
	if err != nil {
		return err
	}
	r, is := p.result(l.members), replica.AuthorityUnknown
	for _, a := range r.Refused {
		if a.Why == lease.Held {
			is = replica.Foreign
		}
	}
	if r.OK {
		is = replica.Author
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	v := l.views[u]
	v.polled = authority{is, clock.SinceBoot() + freeFor}
	l.views[u] = v
	return nil
}

// polled is run by the goroutine that owns the leases.
func (l *leases) polled(id uint64, from string, a lease.Answer) {
	p := l.polls[id]
	if p == nil {
		return
	}
	if p.answers[from] = a; len(p.answers) == p.asked {
		close(p.done)
		delete(l.polls, id)
	}
}

// authority says whether versions may be made in a unit now.
func (l *leases) authority(u lease.Unit) replica.Authorities {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := replica.Authorities{Unit: u.Name}
	if v := l.views[u]; v.held {
		a.Is, a.Held, a.Epoch, a.Alone = replica.Author, true, v.term.epoch, v.term.alone
	} else if v.polled.is == replica.Foreign || clock.SinceBoot() < v.polled.until {
		a.Is = v.polled.is
	}
	return a
}

// tellAuthority tells the core whether it may author in a unit.
func (t *tree) tellAuthority(ctx context.Context, unit string) replica.Authority {
	t.authors.telling.Lock()
	defer t.authors.telling.Unlock()
	a := t.node.leases.authority(lease.Unit{Tree: t.name, Name: unit})
	t.post(ctx, a)
	return a.Is
}

// findAuthority finds out, until it is known, whether versions may be made in a unit; and
// where another holds it, until nobody does.
func (t *tree) findAuthority(ctx context.Context, unit string) {
	t.authors.mu.Lock()
	if t.authors.asking == nil {
		t.authors.asking = map[string]bool{}
	}
	busy := t.authors.asking[unit]
	t.authors.asking[unit] = true
	t.authors.mu.Unlock()
	if busy {
		return
	}
	t.background.Go(func() error {
		l, u := t.node.leases, lease.Unit{Tree: t.name, Name: unit}
		was := replica.AuthorityUnknown
		for {
			if l.authority(u).Is != replica.Author {
				if err := l.poll(ctx, u); err != nil {
					return ended(ctx, err)
				}
			}
			if l.authority(u).Is != was {
				if was = t.tellAuthority(ctx, unit); was == replica.Author {
					break
				}
			}
			if !wait(ctx, pollEvery) {
				return nil
			}
		}
		wait(ctx, freeFor)
		// From here on the next change asks anew, unless the unit is held here.
		t.authors.mu.Lock()
		delete(t.authors.asking, unit)
		t.authors.mu.Unlock()
		t.tellAuthority(ctx, unit)
		return nil
	})
}

// pollEvery is how often it is asked who holds a unit while a change waits for that.
const pollEvery = time.Second

func wait(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// tellOwn tells a tree of a unit that has become this node's, or is in a new term.
func (l *leases) tellOwn(ctx context.Context, u lease.Unit) {
	l.background.Go(func() error {
		if t := l.node.tree(u.Tree); t != nil && t.cfg.Load().Lease {
			t.tellAuthority(ctx, u.Name)
		}
		return nil
	})
}

func (t *tree) leaseKey(u unit.Name) lease.Unit { return lease.Unit{Tree: t.name, Name: string(u)} }

// leaseHeld reports whether this node has a term of the unit that it has not ended.
func (t *tree) leaseHeld(u unit.Name) bool { return t.node.leases.authority(t.leaseKey(u)).Held }
