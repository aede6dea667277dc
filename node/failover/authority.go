package failover

import (
	"context"
	"sync"
	"time"

	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// freeFor is how long the voters' answer that nobody holds a unit stays valid.
const freeFor = time.Second

// A poll asks all voters who holds a unit.
type poll struct {
	answers map[string]lease.Answer
	asked   int           // of the voters; the others are not connected
	done    chan struct{} // closed when all of these have answered
	quick   bool          // or as soon as it is decided
}

// A polledAuthority is the result of the last poll about a unit.
type polledAuthority struct {
	is    replica.Authority
	until time.Duration // when it expires, since boot
}

// authorities tracks the polls that find out whether a tree may record changes in its units.
type authorities struct {
	posting sync.Mutex // locked from reading to posting, so that the core gets them in order
	asking  map[string]bool
	mu      sync.Mutex // guards asking
}

// query asks all voters who holds a unit, and waits for their answers. alone is as in claimOptions.
func (l *Leases) query(ctx context.Context, u lease.Unit, alone bool) (*poll, error) {
	return l.runPoll(ctx, u, alone, &poll{})
}

// quickQuery returns the result that a claim would have had. It does not wait for a voter that has just died.
func (l *Leases) quickQuery(ctx context.Context, u lease.Unit) (lease.Result, error) {
	p, err := l.runPoll(ctx, u, false, &poll{quick: true})
	if err != nil {
		return lease.Result{}, err
	}
	return p.result(l.voters), nil
}

func (l *Leases) runPoll(ctx context.Context, u lease.Unit, alone bool, p *poll) (*poll, error) {
	p.answers, p.done = map[string]lease.Answer{}, make(chan struct{})
	var id uint64
	if err := l.call(ctx, func(context.Context) {
		l.lastPoll++
		id = l.lastPoll
		l.polls[id] = p
		a := lease.Ask{Verb: lease.Query, Unit: u, TTL: l.ttl, Members: l.voters, Alone: alone}
		for _, m := range l.voters {
			if m != l.node.Name() && l.sendAs(m, a, leaseWait{unit: u, round: id, poll: true}) {
				p.asked++
			}
		}
		if l.votes(l.node.Name()) { // last, when it is known how many answers there will be
			p.asked++
			ans, _ := l.voter.Answer(clock.SinceBoot(), l.node.ID(), a) // a query promises nothing
			l.polled(id, l.node.Name(), ans)
		}
	}); err != nil {
		return nil, err
	}
	select {
	case <-p.done:
	case <-time.After(min(2*time.Second, l.ttl/4)):
	case <-ctx.Done():
	}
	return p, l.call(ctx, func(context.Context) { delete(l.polls, id) }) // later answers are dropped
}

// freed rewrites the answers as if a node had released its lease.
func (p *poll) freed(by signature.NodeID) {
	for m, a := range p.answers {
		if a.Why == lease.Held && a.Holder == by {
			a.Yes, a.Why = true, lease.Granted
			p.answers[m] = a
		}
	}
}

// result returns the result that a claim would have had.
func (p *poll) result(members []string) lease.Result {
	r := lease.Result{Refused: map[string]lease.Answer{}}
	yes := 0
	for _, m := range members {
		switch a, ok := p.answers[m]; {
		case !ok:
			r.Unanswered = append(r.Unanswered, m)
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

// isDecided reports whether further answers cannot change the result.
func (p *poll) isDecided(members []string) bool {
	r := p.result(members)
	return r.OK || len(members)-len(r.Refused) < lease.Majority(len(members))
}

// poll queries the voters and publishes whether the unit is free, held by another node, or unknown.
func (l *Leases) poll(ctx context.Context, u lease.Unit) error {
	p, err := l.query(ctx, u, false)
	if err != nil {
		return err
	}
	r, is := p.result(l.voters), replica.AuthorityUnknown
	for _, a := range r.Refused {
		if a.Why == lease.Held && !a.Assumed { // a change must not lose to a lease that may be long over
			is = replica.Foreign
		}
	}
	if r.OK {
		is = replica.Author
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if v := l.views[u]; !v.held {
		v.polled = polledAuthority{is, clock.SinceBoot() + freeFor}
		l.views[u] = v
	}
	return nil
}

// polled adds an answer to a poll. It runs in the lease goroutine.
func (l *Leases) polled(id uint64, from string, a lease.Answer) {
	p := l.polls[id]
	if p == nil {
		return
	}
	if p.answers[from] = a; len(p.answers) == p.asked || p.quick && p.isDecided(l.voters) {
		close(p.done)
		delete(l.polls, id)
	}
}

// authority says whether this node may record changes in a unit: if it holds the lease, or nobody does.
func (l *Leases) authority(u lease.Unit) replica.Authorities {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := replica.Authorities{Unit: u.Name}
	if v := l.views[u]; v.held {
		a.Is, a.Held, a.Epoch, a.Alone = replica.Author, true, v.term.epoch, v.term.alone
		a.Live = v.live
	} else if v.polled.is == replica.Foreign || clock.SinceBoot() < v.polled.until {
		a.Is = v.polled.is
	}
	return a
}

// PostAuthority tells the core whether it may record changes in a unit.
func (us *Units) PostAuthority(ctx context.Context, unit string) replica.Authority {
	us.authors.posting.Lock()
	defer us.authors.posting.Unlock()
	a := us.Leases.authority(lease.Unit{Tree: us.tree.Name, Name: unit})
	us.tree.Post(ctx, a)
	return a.Is
}

// FindAuthority polls the voters in the background until this node may record changes in a unit. It
// posts every change of their answer to the core, and renews it while changes keep coming.
func (us *Units) FindAuthority(ctx context.Context, unit string) {
	us.authors.mu.Lock()
	if us.authors.asking == nil {
		us.authors.asking = map[string]bool{}
	}
	busy := us.authors.asking[unit]
	us.authors.asking[unit] = true
	us.authors.mu.Unlock()
	if busy {
		return
	}
	us.tree.Go(func() error {
		u := lease.Unit{Tree: us.tree.Name, Name: unit}
		for told, needed := replica.AuthorityUnknown, true; needed; {
			err := us.awaitAuthor(ctx, u, told)
			if err == nil {
				told, needed, err = us.renewAuthor(ctx, u)
			}
			if err != nil {
				return shell.UnlessDone(ctx, err)
			}
		}
		// The answer has expired. The next change polls again, unless the unit is held here.
		us.authors.mu.Lock()
		delete(us.authors.asking, unit)
		us.authors.mu.Unlock()
		us.PostAuthority(ctx, unit)
		return nil
	})
}

// awaitAuthor polls until the core was told that it may record. told is what it was told last. A release makes it poll at once,
// or an edit right after a yield would lose to that lease.
func (us *Units) awaitAuthor(ctx context.Context, u lease.Unit, told replica.Authority) error {
	for l := us.Leases; told != replica.Author; {
		var released <-chan struct{}
		if l.authority(u).Is != replica.Author {
			if err := l.call(ctx, func(context.Context) { _, released = l.watchGrant(clock.SinceBoot(), u) }); err != nil {
				return err
			}
			if err := l.poll(ctx, u); err != nil {
				return err
			}
		}
		if l.authority(u).Is != told {
			told = us.PostAuthority(ctx, u.Name)
		}
		if told == replica.Author {
			break
		}
		select {
		case <-time.After(pollEvery):
		case <-released:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// renewAuthor polls once more before the answer expires, or else waits for that. In a gap between two answers, all
// that was inspected would be postponed and read again. It returns what the core was told last.
func (us *Units) renewAuthor(ctx context.Context, u lease.Unit) (told replica.Authority, needed bool, err error) {
	valid, cancel := context.WithTimeout(ctx, freeFor)
	defer cancel()
	if !shell.Sleep(valid, freeFor/2) || us.Leases.authority(u).Held || !us.needsAuthority(valid, u.Name) {
		<-valid.Done()
		return replica.Author, false, context.Cause(ctx)
	}
	polled := make(chan error, 1)
	go func() { polled <- us.Leases.poll(ctx, u) }()
	select {
	case err = <-polled:
		return us.PostAuthority(ctx, u.Name), true, err
	case <-valid.Done():
		told = us.PostAuthority(ctx, u.Name)
		return told, true, <-polled
	}
}

// needsAuthority asks the core. If that is too busy to answer, it is taken to say yes.
func (us *Units) needsAuthority(ctx context.Context, unit string) bool {
	ctx, cancel := context.WithTimeout(ctx, freeFor/5)
	defer cancel()
	needs := false
	return us.tree.Call(ctx, func() { needs = us.tree.Core().NeedsAuthority(unit) }) != nil || needs
}

// pollEvery is the interval of awaitAuthor.
const pollEvery = time.Second

// postOwnAuthority tells a tree's core that this node has a new term of a unit.
func (l *Leases) postOwnAuthority(ctx context.Context, u lease.Unit) {
	l.background.Go(func() error {
		if us := l.node.TreeUnits()[u.Tree]; us != nil && us.tree.Config().Lease {
			us.PostAuthority(ctx, u.Name)
		}
		return nil
	})
}
