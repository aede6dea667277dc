package sim

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// A termOracle follows what the unit is by the rule that one node at a time changes it: what
// the disk of the latest holder shows.
type termOracle struct {
	epoch  uint64 // the latest in which anything ran by a majority's word; 0: none
	holder int
	shows  map[signature.Path]string // what the holder's disk did as that ended; nil: it goes on
	undone map[signature.Path]string // what it did before it began in vain: that may go on elsewhere
	alone  bool                      // somebody has held the unit without a majority
	unread bool                      // somebody has let go without changes that could not be read
	short  bool                      // somebody has begun without what nobody could give
	busy   bool                      // that was because a program kept a file open there; a split is right then
}

// latest is the current content of the unit.
func (u *simUnit) latest() map[signature.Path]string {
	if u.terms.shows != nil {
		return u.terms.shows
	}
	return u.tenants[u.terms.holder].unitContents()
}

func (u *simUnit) isLatest(onDisk map[signature.Path]string) bool {
	t := &u.terms
	return maps.Equal(onDisk, u.latest()) || t.undone != nil && maps.Equal(onDisk, t.undone)
}

// followTerm notes what a step has made of a node's term.
func (n *tenant) followTerm(ev replica.Event) {
	// The lease may have got its majority while the event waited.
	if a, ok := ev.(replica.Authorities); ok && a.Unit == n.unit.name && a.Held && a.Alone {
		n.unit.terms.alone = true
	}
	epoch, held := n.core.Term(n.unit.name)
	if h := &n.lease; held != h.inTerm || epoch != h.term {
		h.inTerm, h.term = held, epoch
		if held {
			n.noteTerm(epoch)
		}
	}
}

// noteTerm notes that a node's core goes by a new term. What the last holder could tell of, who
// begins has.
func (n *tenant) noteTerm(epoch uint64) {
	s, t := n.s, &n.unit.terms
	t.alone = t.alone || epoch == 0
	l, _ := s.link(n.id, t.holder)
	there := n.id == t.holder || l.up && n.lease.heard[t.holder] == l.session
	if t.epoch > 0 && t.shows != nil && there && !t.alone && !t.short && !t.unread && !n.wasFull && !n.hadEIO && !s.mayCede(t) && !s.leases.beside && !n.unit.isLatest(n.unitContents()) {
		s.fail("handed on: node %d begins epoch %d with %v, and node %d had %v\n%s", n.id, epoch, n.unitContents(), t.holder, t.shows, s.records())
	}
	if epoch > t.epoch {
		t.epoch, t.holder, t.shows, t.undone = epoch, n.id, n.unitContents(), nil
		if n.lease.runs { // and goes on
			t.shows = nil
		}
	}
}

// noteRuns notes that what is in the unit runs on a node from now on, in its term.
func (n *tenant) noteRuns() {
	switch t, a := &n.unit.terms, n.authority(); {
	case !a.Held || a.Epoch < t.epoch: // it is late
	case t.holder != n.id && !t.alone:
		n.s.fail("unheard: node %d runs what is in the unit by epoch %d, and its core has not begun that", n.id, a.Epoch)
	default:
		t.epoch, t.shows = a.Epoch, nil
	}
}

// noteEnd notes that nothing runs on a node any more.
func (n *tenant) noteEnd() {
	if t := &n.unit.terms; t.epoch > 0 && t.holder == n.id && t.shows == nil {
		t.shows = n.unitContents()
	}
}

// mayCede reports whether the latest holder had nothing of the unit, and has restarted. It may then take its disk for a new one.
func (s *sim) mayCede(t *termOracle) bool {
	return s.nodes[t.holder].starts > 1 && t.shows != nil && len(t.shows) == 0
}

// judgeTerms: in the end the unit is as the latest holder had it.
func (s *sim) judgeTerms(u *simUnit) {
	t := &u.terms
	if !s.leases.is || t.epoch == 0 || t.alone || s.leases.beside {
		return
	}
	if s.mayCede(t) || s.promotedWithChanges() || t.unread {
		return
	}
	for _, n := range u.tenants {
		if !n.strays && !u.isLatest(n.unitContents()) {
			s.fail("term: node %d shows %v, and node %d had %v in the latest, of epoch %d\n%s", n.id, n.unitContents(), t.holder, u.latest(), t.epoch, s.records())
		}
	}
}

// leasedNames lie in the unit, most of them.
var leasedNames = []signature.Path{"a", "d/x", "d/y", "d/e", "d/e/z"}

// drawLeases draws a history of a unit that one node at a time shall run.
func drawLeases(seed uint64) history {
	rng := rand.New(rand.NewPCG(seed, 31))
	h := history{seed: seed, nodes: 2 + rng.IntN(3), unit: folderUnit}
	if rng.IntN(3) == 0 {
		h.unit = wholeUnit
	}
	h.leases = leaseRule{is: true, alone: rng.IntN(4) == 0, observer: rng.IntN(2) == 0, hooked: rng.IntN(4) > 0, failing: rng.IntN(4) == 0}
	h.leases.word = rand.New(rand.NewPCG(seed, 32)).IntN(2) == 0
	h.leases.dying = rand.New(rand.NewPCG(seed, 33)).IntN(4) == 0
	h.leases.points = h.leases.hooked && rand.New(rand.NewPCG(seed, 34)).IntN(2) == 0
	rough := rng.IntN(4) // how rough it is
	for range 20 + rng.IntN(60) {
		m := move{seed: rng.Uint64()}
		switch k := rng.IntN(100); {
		case k < 32:
			m.kind = useMove
		case k < 42:
			m.kind = runMove
		case k < 58:
			m.kind = waitMove
		case k < 70:
			m.kind = claimMove
		case k < 73:
			m.kind = yieldMove
		case k < 79:
			m.kind = handMove
		case k < 87 && rough > 0:
			m.kind = groupMove
		case k < 89 && rough > 0:
			m.kind = cutMove
		case k < 93 && rough > 0:
			m.kind = healMove
		case k < 96 && rough > 1:
			m.kind = crashMove
		case k < 99 && rough > 1:
			m.kind = startMove
		case k < 100 && rough > 1:
			m.kind = scanMove
		default:
			m.kind = runMove
		}
		h.moves = append(h.moves, m)
		if h.leases.points && m.kind == useMove && m.seed%2 == 0 {
			h.moves = append(h.moves, move{pointMove, m.seed + 1}, move{runMove, m.seed + 2})
		}
		if m.kind == groupMove && rng.IntN(2) == 0 { // long enough for another to take over
			for _, k := range []moveKind{useMove, waitMove, claimMove, useMove} {
				h.moves = append(h.moves, move{k, rng.Uint64()})
			}
		}
	}
	return h
}

// drawBeside draws such a history in which users of all nodes change the unit.
func drawBeside(seed uint64) history {
	h := drawLeases(seed)
	h.leases.beside = true
	return h
}

// withFullDisks lets disks fill up, so that a term may begin without changes that its node has heard of.
func withFullDisks(h history) history {
	h.moves, h.full = h.interspersed(fullMove, 8, 54), true
	return h
}

func (s *sim) anyDiskFailed() bool {
	return slices.ContainsFunc(s.nodes, func(n *simNode) bool { return n.wasFull || n.hadEIO })
}

// lease lets an operator have a node take the unit, let it go or hand it over.
func (s *sim) lease(kind moveKind, n *tenant, o int) {
	switch h := &n.lease; {
	case n.down || h.busy || n.receiveOnly:
	case kind == claimMove:
		n.say("shall run the unit")
		n.operate(func(wait waiter) {
			if n.claim(wait) && !h.runs {
				n.run()
			}
		})
	case kind == yieldMove && h.runs && !h.losing:
		n.operate(n.stopAll)
	case kind == handMove && o != n.id && !s.nodes[o].receiveOnly:
		n.operate(func(wait waiter) { n.handOver(wait, n.unit.tenants[o]) })
	}
}

// operate has an operator of a node do something: one thing at a time.
func (n *tenant) operate(f func(waiter)) {
	n.lease.busy = true
	n.begin(func(wait waiter) {
		f(wait)
		n.lease.busy = false
	})
}

// stopAll ends what runs in the unit, and lets it go.
func (n *tenant) stopAll(wait waiter) {
	turn := n.lease.turn
	n.end()
	n.letGo(wait, turn)
}

// letAllGo ends what runs anywhere, and tells whether anything did.
func (s *sim) letAllGo() (some bool) {
	for _, u := range s.units {
		for _, n := range u.tenants {
			if h := &n.lease; s.leases.is && !n.down && !h.busy && h.starting == 0 && !h.losing && !h.entering && h.note.epoch > 0 {
				n.operate(n.stopAll)
				some = true
			}
		}
	}
	return some
}

// busiest is a node whose users change a unit, more often than not.
func (s *sim) busiest(n *simNode, rng *rand.Rand) *simNode {
	if s.leases.is && !s.leases.beside && rng.IntN(3) > 0 {
		for _, o := range s.anyUnit(rng).tenants {
			if o.lease.runs && !o.lease.frozen {
				return o.simNode
			}
		}
	}
	return n
}

// leaseWakes is when time alone changes something about leases or courses.
func (n *simNode) leaseWakes() (at []time.Time) {
	for _, t := range n.tenants {
		if d := t.due(); !d.IsZero() {
			at = append(at, d)
		}
	}
	for _, c := range n.courses {
		if !c.at.by.IsZero() {
			at = append(at, c.at.by)
		}
	}
	return at
}
