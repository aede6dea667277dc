package sim

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// Units, and what becomes of one that two sides of a partition changed.

// The one unit is a folder with what is in it, or all that there is.
const (
	folderUnit = "d"
	wholeUnit  = "."
)

// lossBound is how long there must be no sign of a node before it is unreachable.
const lossBound = 200 * time.Millisecond

func (o *unitOracle) has(p signature.Path) bool {
	return o.name == wholeUnit || p == folderUnit || p.In(folderUnit)
}

// drawUnits draws a history of partitions long enough to be noticed.
func drawUnits(seed uint64) history {
	rng := rand.New(rand.NewPCG(seed, 21))
	h := history{seed: seed, nodes: 2 + rng.IntN(3), unit: folderUnit}
	if rand.New(rand.NewPCG(seed, 22)).IntN(3) == 0 {
		h.unit = wholeUnit
	}
	rough := rng.IntN(3)
	for range 15 + rng.IntN(60) {
		m := move{seed: rng.Uint64()}
		switch k := rng.IntN(100); {
		case k < 45:
			m.kind = useMove
		case k < 62:
			m.kind = runMove
		case k < 75:
			m.kind = waitMove
		case k < 83 && rough > 0:
			m.kind = groupMove
		case k < 86 && rough > 0:
			m.kind = cutMove
		case k < 92 && rough > 0:
			m.kind = healMove
		case k < 94 && rough > 1:
			m.kind = crashMove
		case k < 96 && rough > 1:
			m.kind = startMove
		case k < 97 && rough > 1:
			m.kind = blockMove
		case k < 98 && rough > 1:
			m.kind = scanMove
		default:
			m.kind = runMove
		}
		h.moves = append(h.moves, m)
	}
	return h
}

// unitOracle follows which contents belong to which branch of the unit (I9).
type unitOracle struct {
	name     string                            // empty: there is no unit
	valid    map[signature.Dot]map[string]bool // by branch: what users wrote on its disks
	voided   map[signature.Dot]bool            // versions of a side that has lost
	diverged []divergentChange
	splits   int
	runs     map[signature.Case]programRun
}

// A programRun is the last one about a case.
type programRun struct{ node, starts, disconnects int }

// A divergentChange was made in the unit while nodes were lost.
type divergentChange struct {
	dot         signature.Dot
	unreachable []signature.NodeID
	known       signature.VersionVector
}

func newUnitOracle(name string) unitOracle {
	return unitOracle{name: name, runs: map[signature.Case]programRun{}, valid: map[signature.Dot]map[string]bool{}, voided: map[signature.Dot]bool{}}
}

func (o *unitOracle) note(branch signature.Dot, content string) {
	if o.valid[branch] == nil {
		o.valid[branch] = map[string]bool{}
	}
	o.valid[branch][content] = true
}

// noted says that a user has put a content at a path of a node.
func (s *sim) noted(n *simNode, p signature.Path, content string) {
	if s.unit.has(p) {
		s.unit.note(n.branch, content)
	}
}

// unitContents are what a node's disk shows in the unit, by path.
func (n *simNode) unitContents() map[signature.Path]string {
	onDisk := map[signature.Path]string{}
	for p, at := range n.disk.names {
		if n.s.unit.has(p) && at.kind != signature.Folder {
			onDisk[p] = at.content
		}
	}
	return onDisk
}

// judgeUnit: a disk shows nothing in the unit but what belongs to one variant (I9). Where there
// is no unit, the folder that would be one shows nothing but what users have put there.
func (n *simNode) judgeUnit() {
	for p, c := range n.unitContents() {
		if !n.s.unit.valid[n.branch][c] {
			n.s.fail("mixture: node %d, in branch %s, shows %q at %s\n%s", n.id, showDot(n.branch), c, p, n.s.records())
		}
	}
}

func unitRecord(c *replica.Core) (u signature.UnitRecord) {
	for _, r := range c.Units() {
		u = r // there is no other
	}
	return u
}

// followUnit notes what a step has made of the unit, whose state before is was.
func (n *simNode) followUnit(was, u signature.UnitRecord) {
	if u.Branch != was.Branch {
		// Versions that have left the index no longer count.
		for _, p := range slices.Sorted(maps.Keys(n.ix.puts)) {
			if !n.s.unit.has(p) {
				continue
			}
			puts := n.ix.puts[p]
			last := puts[len(puts)-1]
			for _, v := range puts[0].Versions {
				if _, still := last.Find(v.Dot); !still {
					n.s.unit.voided[v.Dot] = true
					n.s.unit.voided[n.s.of(v.Dot)] = true
				}
			}
		}
	}
	if u.Branch.Actor == n.actor && u.Branch != was.Branch && was.Verdict.Branch != u.Branch { // enacted here
		// What replaced it until now is void, even if a verdict has since taken that out of the index (seed 301563).
		for p, c := range n.unitContents() {
			n.s.unit.note(u.Branch, c)
			if n.s.past[pair{p, c}].Actor.Node != n.node {
				delete(n.s.past, pair{p, c})
			}
		}
		n.ix.Ascend("", func(r signature.Record) bool {
			if n.s.unit.has(r.Path) {
				for _, v := range r.Versions {
					delete(n.s.dead, n.s.of(v.Dot))
				}
			}
			return true
		})
		// A user may have changed the path again since its last inspection.
		for at := range n.s.puts {
			if r, ok := n.ix.Get(at.path); ok && n.s.unit.has(at.path) && len(r.Versions) > 0 && (r.Versions[0].Sig.Target == at.content || r.Versions[0].Sig.Hash == hashOf(at.content)) {
				n.s.unit.note(u.Branch, at.content)
			}
		}
	}
	if !u.Swap && u.Branch != n.branch {
		n.s.say("n%d goes on in branch %s", n.id, showDot(u.Branch))
		n.branch = u.Branch
		for _, c := range n.unitContents() {
			n.s.unit.note(u.Branch, c) // it had that variant already; users' other changes are new
		}
	}
	n.judgeUnit()
}

// startsBranch reports whether a step has made this node's variant a new branch.
func (n *simNode) startsBranch(was, u signature.UnitRecord) bool {
	return u.Branch != was.Branch && u.Branch.Actor == n.actor && was.Verdict.Branch != u.Branch
}

// diverge notes a change made while others were unreachable.
func (n *simNode) diverge(p signature.Path, d signature.Dot) {
	if len(n.unreachable) > 0 && n.s.unit.has(p) {
		n.diverging = append(n.diverging, divergentChange{d, slices.Clone(n.unreachable), n.core.Known().Clone()})
	}
}

// listen tells the cores whom they have lost.
func (s *sim) listen(rng *rand.Rand) {
	if s.unit.name == "" {
		return
	}
	for _, n := range s.nodes {
		if n.down {
			continue
		}
		var reach [maxNodes]bool
		reach[n.id] = true
		for queue := append(make([]int, 0, 8), n.id); len(queue) > 0; queue = queue[1:] {
			for o := range s.nodes {
				if o == queue[0] || reach[o] || s.nodes[o].down {
					continue
				}
				if l, _ := s.link(queue[0], o); l.up {
					reach[o] = true
					queue = append(queue, o)
				}
			}
		}
		var unreachable []signature.NodeID
		for o := range s.nodes {
			if reach[o] {
				n.heard[o] = s.now
			} else if s.now.Sub(n.heard[o]) >= lossBound {
				unreachable = append(unreachable, s.nodes[o].node)
			}
		}
		if !slices.Equal(unreachable, n.unreachable) {
			n.unreachable = unreachable
			n.step(replica.Unreachable{IDs: unreachable}, rng)
		}
		if s.leases.is {
			n.tend(rng)
		}
	}
}

// mayDecide tells whether a decision that is due can be made: its node is the one that
// decides, and every party answers it.
func (n *simNode) mayDecide() bool {
	t := n.decides[0]
	if n.core.SplitCase(t.Unit) != t.Case || !n.core.Undecided(t.Unit) {
		return true // to be forgotten
	}
	for _, p := range unitRecord(n.core).Split.Parties {
		if o := n.s.index(p.Actor.Node); o != n.id {
			if l, _ := n.s.link(n.id, o); !l.up || n.s.nodes[o].down || !n.s.nodes[o].core.Undecided(t.Unit) || !n.s.nodes[o].core.LeavesTo(t.Unit, n.node) {
				return false
			}
		}
	}
	return n.core.Decides(t.Unit)
}

// decide is what a program says, and an operator where it says nothing. It is run once for
// a case, but where the node that ran it has died or was cut off since (I8).
func (n *simNode) decide(rng *rand.Rand) {
	t, u := n.decides[0], unitRecord(n.core)
	n.decides = n.decides[1:]
	if n.core.SplitCase(t.Unit) != t.Case || u.Split.Round <= u.Verdict.Round {
		return
	}
	if last, ran := n.s.unit.runs[t.Case]; ran {
		if by := n.s.nodes[last.node]; by.starts == last.starts && !by.down && by.disconnects == last.disconnects {
			n.s.fail("twice: the program was run about case %x on node %d, and is on node %d", t.Case, last.node, n.id)
		}
	}
	n.s.unit.runs[t.Case] = programRun{n.id, n.starts, n.disconnects}
	n.s.say("n%d runs the program about case %x", n.id, t.Case)
	ev := replica.Decided{Unit: t.Unit, Case: t.Case, Winner: u.Split.Parties[rng.IntN(len(u.Split.Parties))].Actor.Node, Why: "drawn"}
	if !n.s.calm && rng.IntN(5) == 0 {
		n.inbox = append(n.inbox, replica.Decided{Unit: t.Unit, Case: t.Case, Why: "in doubt"})
	}
	n.inbox = append(n.inbox, ev)
}

// swap exchanges the unit's folder for one that is made ready beside it.
func (n *simNode) swap(t replica.SwapTask, rng *rand.Rand) {
	ev := replica.Swapped{Task: t}
	if n.s.leases.is && n.closed() {
		ev.Err = errRuns
		n.inbox = append(n.inbox, ev)
		return
	}
	fresh := map[signature.Path]*inode{}
	for _, a := range t.Tasks {
		c := a.Target.Target
		switch {
		case n.blocked[a.Path]:
			ev.Err = errFull
		case a.Source == replica.FromLink:
			fresh[a.Path] = fresh[a.Name]
			continue
		case a.Source == replica.FromStaging:
			c = n.staged[a.Staged]
			delete(n.staged, a.Staged)
			ev.Spent = append(ev.Spent, a.Path)
		case a.Source == replica.FromCopy:
			c = ""
			if at := n.disk.names[a.Name]; at != nil && at.kind == signature.File {
				c = at.content
			}
		}
		if a.Target.Type == signature.File && hashOf(c) != a.Target.Hash {
			ev.NoContent = append(ev.NoContent, a.Path)
			continue
		}
		at := n.disk.make(a.Target.Type, a.Target.Mode, c)
		at.mtime = n.disk.keeps(a.Target.MTime)
		fresh[a.Path] = at
	}
	if !n.s.calm && rng.IntN(4) == 0 {
		n.s.use(n, rng)
	}
	if n.dying && rng.IntN(2) == 0 {
		n.crash()
		return
	}
	if ev.Err != nil || len(ev.NoContent) > 0 {
		n.inbox = append(n.inbox, ev)
		return
	}
	for _, c := range n.unitContents() {
		n.store[c] = true
	}
	for _, p := range n.disk.all() {
		if n.s.unit.has(p) {
			delete(n.disk.names, p)
		}
	}
	for p, at := range fresh {
		n.disk.names[p] = at
	}
	n.branch = t.Branch
	n.s.say("n%d exchanges the unit: branch %s\n%s", n.id, showDot(n.branch), n.disk)
	n.judgeUnit()
	if n.dying {
		n.crash()
		return
	}
	for _, a := range t.Tasks {
		ev.Found = append(ev.Found, n.disk.inspect(a.Path, signature.Signature{}, signature.Stat{}))
		n.hints = append(n.hints, a.Path)
	}
	ev.Done = true
	n.inbox = append(n.inbox, ev)
}

// judgeUnits holds the promises about the unit against a cluster at rest: one verdict
// (I8), one variant (I9), a split for every pair of changes that were made apart and
// noticed, and none where nobody was lost.
func (s *sim) judgeUnits() {
	first := unitRecord(s.nodes[0].core)
	for _, n := range s.nodes {
		u := unitRecord(n.core)
		if u.Branch != first.Branch || u.Verdict != first.Verdict || u.Swap || u.Split.Round > u.Verdict.Round || u.Branch != u.Verdict.Branch || !slices.Equal(u.Decisions, first.Decisions) {
			s.fail("verdicts: node 0 has %+v, node %d %+v", first, n.id, u)
		}
		n.judgeUnit()
		s.unit.splits += int(n.core.Counters().Splits)
	}
	if s.healthy && !s.leases.failing && !s.leases.beside && !s.terms.busy && s.unit.splits > 0 {
		s.fail("false alarm: a split in a cluster of which nobody was lost")
	}
	for i, x := range s.unit.diverged {
		for _, y := range s.unit.diverged[:i] {
			_, xs := s.told[x.dot]
			_, ys := s.told[y.dot]
			apart := slices.Contains(x.unreachable, y.dot.Actor.Node) && slices.Contains(y.unreachable, x.dot.Actor.Node) && !x.known.Covers(y.dot) && !y.known.Covers(x.dot)
			if xs && ys && apart && first.Verdict.Round == 0 {
				s.fail("missed: %s and %s were made apart, and merged\n%s", showDot(x.dot), showDot(y.dot), s.records())
			}
		}
	}
}

func (s *sim) unitOf() func(signature.Path) (string, bool) {
	if s.unit.name == "" {
		return nil
	}
	return func(p signature.Path) (string, bool) { return s.unit.name, s.unit.has(p) }
}

func unitsOf(meta index.Meta) (all []signature.UnitRecord) {
	for _, u := range meta.Units {
		all = append(all, signature.UnitRecord(u))
	}
	return all
}
