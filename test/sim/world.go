package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// A sim drives the cores of a small cluster, with all that surrounds them, in one
// goroutine and in virtual time. Everything is drawn from the history's seeds.
type sim struct {
	nodes   []*simNode
	links   []*link // see link
	eager   bool
	outruns bool
	now     time.Time
	delay   time.Duration
	tight   int        // 1: the cores shelve paths, see crowds and floods, copy beside batches and plan those ahead as they would in a large tree
	unlinks bool       // the monitors call every event a deletion, which may cost a transfer but no data
	pairs   bool       // they call each two events in a row the names of a rename, which they are only at times
	rng     *rand.Rand // of the move at hand
	faults  fault
	names   []signature.Path // that users work on
	habits  []int
	calm    bool // nothing fails any more
	forgone bool // a person has let the cluster go on without contents that nobody has
	still   bool // and nobody changes anything
	asTold  bool // users do what they are told to, no more
	cloned  bool // a machine was copied

	patterns    patterns // the latest, which not all nodes need have yet
	ignorable   patterns // all from which they are drawn
	patternKind patternKind

	rotten map[signature.Hash]bool // what hashing a rotten file has given

	oldCopy *fakeDisk // that a newcomer is to bring
	removed [2]int    // who has taken out whom, unless both are zero
	trace   *strings.Builder
	steps   int

	units  []*simUnit // without a unit, one that has no name
	leases leaseRule
	voided map[signature.Dot]bool // versions of a side that has lost

	contents  int
	written   map[pair]bool
	replaced  map[pair]bool          // by a user, on a node that showed it
	puts      map[pair]int           // how often users have put it there
	past      map[pair]signature.Dot // and by which version, as far as saved
	origin    map[signature.Dot]signature.Dot
	dead      map[signature.Dot]signature.Dot // replaced by that change, on a node that had applied it
	overruled map[signature.Dot]bool          // dropped by a verdict that chose a lesser one
	outdone   map[signature.Dot]signature.Dot // dropped by a verdict that chose that newer one
	opened    map[signature.Dot]opening       // the versions of renames, until their author has saved them
	verdicts  int
	followed  int                       // renames of whole folders, by peers
	judges    map[signature.Case]int    // who decided
	restored  map[signature.NodeID]bool // machines that were put back
	healthy   bool                      // no session has ended, and nobody was down
	told      map[signature.Dot]signature.Version
	versions  map[versionContent]bool
	alone     map[signature.Path]map[signature.Dot]bool // changes that nobody has replaced
	failure   string
}

// A pair is a content at a path.
type pair struct {
	path    signature.Path
	content string
}

// maxSteps bounds how long a cluster may take to become quiet.
const maxSteps = 30000

// failed ends a run from wherever it is.
type failed struct{}

func (s *sim) fail(format string, args ...any) {
	s.failure = fmt.Sprintf(format, args...)
	panic(failed{})
}

func (s *sim) say(format string, args ...any) {
	if s.trace != nil {
		fmt.Fprintf(s.trace, "%6dms ", s.now.UnixMilli()-epoch.UnixMilli())
		fmt.Fprintf(s.trace, format, args...)
		s.trace.WriteByte('\n')
	}
}

// newSim makes a cluster of nodes with empty trees and a session between any two, as a
// history wants them.
func newSim(h history, rng *rand.Rand, trace *strings.Builder) *sim {
	s := &sim{
		units: []*simUnit{newUnit(h.unit)}, voided: map[signature.Dot]bool{},
		leases: h.leases, eager: h.eager, outruns: h.outruns,
		faults: h.faults, names: simNames, habits: habits[0],
		now: epoch, trace: trace, written: map[pair]bool{}, replaced: map[pair]bool{}, puts: map[pair]int{}, past: map[pair]signature.Dot{},
		opened: map[signature.Dot]opening{}, judges: map[signature.Case]int{}, restored: map[signature.NodeID]bool{}, healthy: true, versions: map[versionContent]bool{},
		told: map[signature.Dot]signature.Version{}, alone: map[signature.Path]map[signature.Dot]bool{},
		origin: map[signature.Dot]signature.Dot{}, dead: map[signature.Dot]signature.Dot{}, overruled: map[signature.Dot]bool{}, outdone: map[signature.Dot]signature.Dot{}, rng: rng,
	}
	if s.unlinks, s.pairs = h.seed%5 == 4, h.seed%7 == 4; h.seed%3 == 2 {
		s.tight = 1
	}
	if rng.IntN(2) == 0 {
		s.delay = 10 * time.Millisecond
	}
	if h.faults != 0 {
		s.habits = habits[rng.IntN(len(habits))]
		if rng.IntN(2) == 0 {
			s.names = s.names[:1+rng.IntN(len(s.names))]
		}
	}
	if h.leases.is {
		s.names = leasedNames
	}
	if h.neighbour {
		if s.units = append(s.units, newUnit(neighbourUnit)); h.leases.is {
			s.names = neighbourNames
		}
	}
	if h.patterns {
		s.drawIgnorable(h.seed)
		s.patternKind = h.patternKind
	}
	for i := range h.nodes {
		n := s.newNode(i)
		n.clock.skew = time.Duration(rng.IntN(3)-1) * time.Duration(rng.IntN(1000)) * time.Millisecond
		s.nodes = append(s.nodes, n)
		if s.has(clocks) && rng.IntN(2) == 0 {
			s.misset(n, rng)
		}
		if s.has(coarseDisks) {
			n.disk.coarse = []int64{1, 1e3, 1e6}[rng.IntN(3)]
		}
		if s.has(seconds) && rng.IntN(2) == 0 {
			n.disk.coarse = 1e9
		}
		if s.has(unsynced) {
			n.disk.sync()
			n.disk.lazy = true
		}
		if h.backup && i == backupNode {
			n.receiveOnly, n.strays = true, h.seed%3 > 0
		}
		n.start()
	}
	s.join()
	return s
}

// join ends all partitions.
func (s *sim) join() {
	for a := range s.nodes {
		for b := range a {
			l, _ := s.link(a, b)
			l.cut = false
			s.connect(a, b)
		}
	}
}

func (s *sim) restart(n *simNode, rng *rand.Rand) {
	if !n.down {
		return
	}
	if rng.IntN(3) == 0 || n.lost {
		n.actor.Incarnation++
	}
	n.lost = false
	if s.has(lostMemory) && rng.IntN(3) == 0 {
		n.forget(nil)
	} else if s.has(oldMemory) && n.backup.ix != nil && rng.IntN(3) == 0 {
		n.forget(n.backup.ix)
	} else if s.has(oldTree) && n.backup.disk != nil && rng.IntN(3) == 0 {
		n.rollBack(n.backup.disk, rng)
	} else if s.has(oldMachine) && n.backup.disk != nil && rng.IntN(3) == 0 {
		n.restore(n.backup)
	}
	if s.has(oldMemory|oldTree|oldMachine) && rng.IntN(2) == 0 {
		n.backup = imageOf(n)
	}
	n.disk.endRot()
	if s.has(clones) && !s.cloned && !s.calm && rng.IntN(2) == 0 {
		s.clone(n)
	}
	s.say("n%d starts as %v", n.id, n.actor)
	n.start()
	for o := range s.nodes {
		if o != n.id {
			s.connect(n.id, o)
		}
	}
}

// one lets one thing happen, and tells whether anything could.
func (s *sim) one(rng *rand.Rand) bool {
	s.rng = rng
	s.steps++
	s.listen(rng)
	can := make([]func(), 0, 32)
	for _, n := range s.nodes {
		if !s.still && n.maySave() {
			can = append(can, func() { s.save(n) })
		}
		if n.down {
			continue
		}
		if len(n.inbox) > 0 {
			can = append(can, func() {
				n.step(n.next(rng), rng)
			})
		}
		if len(n.inspections) > 0 {
			can = append(can, func() { n.inspectStep(rng) })
		}
		if len(n.jobs) > 0 {
			can = append(can, func() {
				f := n.jobs[0]
				n.jobs = n.jobs[1:]
				f(rng)
			})
		}
		if n.building != nil {
			can = append(can, func() { n.tenantOf(n.building.Unit).buildSwap(rng) })
		}
		for _, t := range n.tenants {
			if len(t.decides) > 0 && t.mayDecide() {
				can = append(can, func() { t.decide(rng) })
			}
		}
		for i := range n.scans {
			if sc := &n.scans[i]; sc.running() {
				can = append(can, func() { n.scanOne(sc) })
			}
		}
		if len(n.hints) > 0 {
			can = append(can, func() { n.hint(rng) })
		}
		if len(n.pool) > 0 {
			can = append(can, func() { n.lateStep(rng) })
		}
		if len(n.serve) > 0 && !n.slow {
			can = append(can, func() { n.serveStep(rng) })
		}
		for _, c := range n.courses {
			if c.at.over(s.now) {
				can = append(can, func() { n.goOn(c) })
			}
		}
		if !n.wake.IsZero() && !n.wake.After(n.time()) {
			can = append(can, func() { n.step(replica.Tick{}, rng) })
		}
	}
	for a := range s.nodes {
		for b := a + 1; b < len(s.nodes); b++ {
			l, _ := s.link(a, b)
			for side, w := range l.way {
				if ends := [2]int{a, b}; len(w) > 0 && !l.stalled[side] {
					can = append(can, func() { s.deliver(ends[side], ends[1-side], rng) })
				}
			}
		}
	}
	if len(can) == 0 {
		return s.sleep()
	}
	s.now = s.now.Add(time.Duration(rng.IntN(1500)) * time.Microsecond)
	can[rng.IntN(len(can))]()
	return true
}

// sleep goes to the next moment at which time alone changes something.
func (s *sim) sleep() bool {
	var next time.Duration = -1
	by := func(d time.Duration) {
		if d = max(0, d); next < 0 || d < next {
			next = d
		}
	}
	for _, n := range s.nodes {
		if n.down {
			continue
		}
		if !n.wake.IsZero() {
			by(n.wake.Sub(n.time()))
		}
		for _, at := range n.leaseWakes() {
			by(at.Sub(s.now))
		}
	}
	if next < 0 {
		return false
	}
	s.now = s.now.Add(next)
	return true
}

func (n *simNode) hint(rng *rand.Rand) {
	k := 1 + rng.IntN(len(n.hints))
	ev := replica.Hinted{Paths: slices.Clone(n.hints[:k]), Now: true}
	if n.s.unlinks {
		ev.Unlinked = ev.Paths
	}
	for i := 1; n.s.pairs && i < k; i++ {
		ev.Renamed = append(ev.Renamed, replica.Renamed{From: n.hints[i-1], To: n.hints[i]})
	}
	n.hints = n.hints[k:]
	n.inbox = append(n.inbox, ev)
}

func (s *sim) settle(rng *rand.Rand) {
	s.calm = true
	s.mend(rng)
	for _, what := range []string{"heal", "scan once more"} {
		s.say("%s", what)
		s.still = what != "heal"
		for _, n := range s.nodes {
			n.inbox = append(n.inbox, replica.Hinted{Paths: []signature.Path{""}, Deep: true})
		}
		for end := s.steps + maxSteps; s.one(rng) || s.lift() || s.letAllGo(); {
			if s.steps == end-maxSteps+2000 {
				s.lift()
			}
			if s.steps%2000 == 0 {
				s.letAllGo()
			}
			if s.steps > end-maxSteps+1000 && s.resting() {
				s.forgo()
			}
			if s.steps > end {
				s.fail("never quiet: %s", s.busy())
			}
		}
		s.judge()
	}
	s.still = false
}
