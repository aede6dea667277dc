package failover

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// A Node is what Leases needs of the daemon.
type Node interface {
	shell.Node
	Voter(name string) (signature.NodeID, bool)
	TreeUnits() map[string]*Units
}

// Leases votes on leases and holds those of this node, by driving the pure machines of node/lease. Run
// is "the lease goroutine": it owns the voter, the units and leases.json, and publishes under mu what
// other goroutines often read.
type Leases struct {
	node   Node
	log    *slog.Logger
	path   string
	voters []string // sorted
	ttl    time.Duration

	calls       chan func(context.Context) // run with Run's ctx; a frame that finds it full is dropped
	steps       []step                     // what waits for the next commit
	callers     []chan struct{}            // closed after it
	voter       *lease.Voter
	unwritten   map[lease.Unit]bool // grants that the file lacks; the zero unit, that of a Learn, stands for what was learned
	units       map[lease.Unit]*unitLease
	watched     map[lease.Unit]chan struct{} // see watchGrant
	written     map[lease.Unit]time.Duration // the expiries as last written for the guard
	expiriesDue bool                         // one of them may have changed
	waits       map[uint64]leaseWait
	lastAsk     uint64
	polls       map[uint64]*poll
	lastPoll    uint64
	background  errgroup.Group // all end with Run's ctx
	ended       chan struct{}  // closed when no call is taken any more

	mu            sync.Mutex
	views         map[lease.Unit]leaseView
	minoritySince time.Time // since when there is no majority; zero: there is one
	lastMinority  time.Time // the last time without a majority
	outageBegan   time.Time // minoritySince, but it stays afterwards
	isolated      bool      // without a majority for a whole ttl
	writeErr      error     // why the file cannot be written
	notVoting     string    // why this node does not vote
}

// A unitLease is this node's state of one unit's lease. The lease goroutine owns it.
type unitLease struct {
	holder    *lease.Holder       // nil until the unit is first claimed or released
	saved     bool                // leases.json says that the unit is held here,
	term      savedTerm           // and in which term
	oldExpiry time.Duration       // of the lease held before the daemon restarted; 0: long ago
	turn      uint64              // counts the claims and releases here
	startTurn uint64              // the turn in which the daemon runs the hook start; 0: it does not
	claims    []chan lease.Result // callers that wait for the result of a claim

	entering    *pendingClaim // granted, and still catching up
	leaving     bool          // being released
	losing      bool          // not renewed; the workload is being stopped
	ended       bool          // the workload of the saved term has ended
	rivalLogged bool
}

// unit returns the state of a unit's lease. It runs in the lease goroutine.
func (l *Leases) unit(u lease.Unit) *unitLease {
	if l.units[u] == nil {
		l.units[u] = &unitLease{}
	}
	return l.units[u]
}

// holders yields the units that have a holder.
func (l *Leases) holders(yield func(lease.Unit, *lease.Holder) bool) {
	for u, s := range l.units {
		if s.holder != nil && !yield(u, s.holder) {
			return
		}
	}
}

const (
	RetryEvery  = 250 * time.Millisecond
	quorumEvery = time.Second
	// maxCalls has room for the frames of all units, which are claimed together after a restart.
	maxCalls = 2 * lease.MaxGrants
)

// NewLeases loads the voter's memory and the saved terms. Their units stay blocked until Run resumes them.
func NewLeases(n Node, c *config.Config, log *slog.Logger) (*Leases, error) {
	l := &Leases{
		node: n, log: log, path: filepath.Join(c.StateDir, "leases.json"), voters: c.Voters, ttl: time.Duration(c.LeaseTTL),
		calls: make(chan func(context.Context), maxCalls), ended: make(chan struct{}), minoritySince: clock.Now(), lastMinority: clock.Now(),
		unwritten: map[lease.Unit]bool{}, units: map[lease.Unit]*unitLease{}, views: map[lease.Unit]leaseView{}, waits: map[uint64]leaseWait{}, polls: map[uint64]*poll{},
		watched: map[lease.Unit]chan struct{}{},
	}
	if len(l.voters) == 0 {
		return l, nil
	}
	mem, notes, err := readLeases(l.path, log)
	if err != nil {
		return nil, err
	}
	if err := l.readExpiries(); err != nil {
		l.log.Warn("when the leases end that were held here is not known", "err", err)
	}
	l.voter = lease.NewVoter(clock.SinceBoot(), lease.VoterConfig{Self: n.ID(), Name: n.Name(), Members: l.voters, TTL: l.ttl}, mem)
	for u, term := range notes {
		if !term.alone {
			l.voter.Supersede(clock.SinceBoot(), u, term.epoch)
		}
		s := l.unit(u)
		s.saved, s.term = true, term
		l.views[u] = leaseView{held: true, term: l.termOf(u, term), blocked: heldBefore}
	}
	if err := l.write(); err != nil && !l.voter.Votes() { // it must remember that it misses grants
		return nil, err
	} else if err != nil { // it may still have workloads to stop; what was read need not be durable
		l.unwritten[lease.Unit{}] = true
		for u := range mem.Grants {
			l.unwritten[u] = true
		}
	}
	return l, nil
}

// Run is the lease goroutine. It returns when ctx ends, or at once if there are no voters.
func (l *Leases) Run(ctx context.Context) error {
	if len(l.voters) == 0 {
		return nil
	}
	l.writeExpiries(clock.SinceBoot()) // which tells the guard how long leases last
	l.resume(ctx)
	quorum := time.NewTicker(quorumEvery)
	defer quorum.Stop()
	timer := time.NewTimer(0)
	defer timer.Stop()
	var learned time.Duration
	for {
		select {
		case <-ctx.Done():
			close(l.ended)
			return l.background.Wait()
		case f := <-l.calls:
			f(ctx)
		case <-quorum.C:
			l.checkQuorum(ctx)
			l.writeAgain()
			l.forgetWaits(clock.SinceBoot())
		case <-timer.C:
		}
		for range len(l.calls) { // nobody else receives
			(<-l.calls)(ctx)
		}
		now := clock.SinceBoot()
		for u, h := range l.holders {
			if at, ok := h.Wake(); ok && now >= at {
				l.perform(ctx, u, h, h.Tick(now))
			}
		}
		l.commit()
		now = clock.SinceBoot()
		next := l.learn(now, &learned)
		l.mu.Lock()
		l.notVoting = l.whyNotVoting()
		l.mu.Unlock()
		for _, h := range l.holders {
			if at, ok := h.Wake(); ok {
				next = min(next, at-now)
			}
		}
		timer.Reset(max(next, time.Millisecond))
	}
}

var errLeasesEnded = errors.New("the daemon is ending")

// call runs f in the lease goroutine, with Run's context, and waits until its effects are carried out.
func (l *Leases) call(ctx context.Context, f func(run context.Context)) error {
	done := make(chan struct{})
	select {
	case l.calls <- func(run context.Context) { f(run); l.callers = append(l.callers, done) }:
	case <-l.ended:
		return errLeasesEnded
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case <-done:
		return nil
	case <-l.ended:
		return errLeasesEnded
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// holder returns a unit's holder, creating it if need be. It runs in the lease goroutine.
func (l *Leases) holder(u lease.Unit) *lease.Holder {
	h := l.unit(u).holder
	if h == nil {
		c := lease.Config{Self: l.node.ID(), Name: l.node.Name(), Members: l.voters, TTL: l.ttl}
		if t, ok := l.node.Config().Tree(u.Tree); ok {
			c.Alone = t.Alone == config.AloneClaim
		}
		h = lease.NewHolder(c, u)
		l.unit(u).holder = h
	}
	return h
}

// turn returns a counter that changes whenever a unit is claimed or released here. See release.
func (l *Leases) turn(ctx context.Context, u lease.Unit) (turn uint64, err error) {
	if len(l.voters) == 0 {
		return 0, nil
	}
	err = l.call(ctx, func(context.Context) {
		if s := l.units[u]; s != nil {
			turn = s.turn
		}
	})
	return turn, err
}

// Holds reports whether this node holds a unit now.
func (l *Leases) Holds(ctx context.Context, tree string, u unit.Name) (holds bool, err error) {
	if len(l.voters) == 0 {
		return false, nil
	}
	err = l.call(ctx, func(context.Context) {
		h := l.unit(lease.Unit{Tree: tree, Name: string(u)}).holder
		holds = h != nil && h.Holds(clock.SinceBoot()) && h.Phase() == lease.Holding
	})
	return holds, err
}

// contested reports whether another node also holds a unit that is held here.
func (l *Leases) contested(ctx context.Context, u lease.Unit) (rival bool, err error) {
	err = l.call(ctx, func(context.Context) {
		if h := l.unit(u).holder; h != nil {
			_, rival = h.Rival()
		}
	})
	return rival, err
}

// Status says who holds a unit, as far as this node knows.
func (l *Leases) Status(ctx context.Context, tree string, u unit.Name) (s *control.Lease, err error) {
	if len(l.voters) == 0 {
		return nil, nil
	}
	key := lease.Unit{Tree: tree, Name: string(u)}
	err = l.call(ctx, func(context.Context) {
		now := clock.SinceBoot()
		s = &control.Lease{}
		if h := l.unit(key).holder; h != nil && h.Holds(now) {
			epoch, _ := h.Note()
			s.Here, s.Holder, s.Epoch, s.Alone = true, l.node.Name(), epoch, h.Alone()
			s.Losing = h.Phase() == lease.Losing
			if !s.Alone {
				s.Seconds = h.Left(now).Seconds()
			}
			if r, ok := h.Rival(); ok {
				s.Rival, s.RivalEpoch = l.node.KnownName(r.Holder), r.Epoch
			}
			return
		}
		if old := l.unit(key); old.saved && now < old.oldExpiry { // a restart does not end a lease
			s.Here, s.Holder, s.Epoch, s.Alone = true, l.node.Name(), old.term.epoch, old.term.alone
			s.Losing = old.losing
			if !s.Alone {
				s.Seconds = (old.oldExpiry - now).Seconds()
			}
			return
		}
		if g, left, ok := l.voter.Grant(now, key); ok {
			s.Epoch = g.Epoch
			if left > 0 && g.Holder != l.node.ID() {
				s.Holder, s.Seconds = l.node.KnownName(g.Holder), left.Seconds()
			}
		}
	})
	return s, err
}
