package sim

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// Units, and what becomes of one that two sides of a partition changed.

// A unit is a folder with what is in it, or all that there is. A folder may have a neighbour.
const (
	folderUnit    = "d"
	neighbourUnit = "f"
	wholeUnit     = "."
)

// lossBound is how long there must be no sign of a node before it is unreachable.
const lossBound = 200 * time.Millisecond

// folder is empty for the whole tree. Where there is no unit, it is the folder that would be one.
func (u *simUnit) folder() signature.Path {
	if u.name == wholeUnit {
		return ""
	}
	return signature.Path(cmp.Or(u.name, folderUnit))
}

func (u *simUnit) has(p signature.Path) bool {
	return u.name == wholeUnit || p == u.folder() || p.In(u.folder())
}

// unitAt is the unit that p lies in, or nil.
func (s *sim) unitAt(p signature.Path) *simUnit {
	for _, u := range s.units {
		if u.has(p) {
			return u
		}
	}
	return nil
}

// anyUnit draws nothing where there is no choice, so the seeds of histories with one unit keep their meaning.
func (s *sim) anyUnit(rng *rand.Rand) *simUnit {
	if len(s.units) == 1 {
		return s.units[0]
	}
	return s.units[rng.IntN(len(s.units))]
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

// A simUnit follows which contents belong to which branch of a unit (I9), and who has held it.
type simUnit struct {
	tenants  []*tenant                         // by node
	name     string                            // empty: there is no unit
	valid    map[signature.Dot]map[string]bool // by branch: what users wrote on its disks
	diverged []divergentChange
	runs     map[signature.Case]programRun

	watcher vote // of the observer
	terms   termOracle
	moments []map[signature.Path]string // what a copy may show
}

// A programRun is the last one about a case.
type programRun struct{ node, starts, disconnects int }

// A divergentChange was made in the unit while nodes were lost.
type divergentChange struct {
	dot         signature.Dot
	unreachable []signature.NodeID
	known       signature.VersionVector
	absent      bool // its daemon did not run; known is from its start
}

func newUnit(name string) *simUnit {
	return &simUnit{name: name, runs: map[signature.Case]programRun{}, valid: map[signature.Dot]map[string]bool{}}
}

func (u *simUnit) note(branch signature.Dot, content string) {
	if u.valid[branch] == nil {
		u.valid[branch] = map[string]bool{}
	}
	u.valid[branch][content] = true
}

// noted says that a user has put a content at a path of a node.
func (s *sim) noted(n *simNode, p signature.Path, content string) {
	if t := n.tenantAt(p); t != nil {
		t.unit.note(t.branch, content)
	}
}

// unitContents are what a node's disk shows in the unit, by path.
func (n *tenant) unitContents() map[signature.Path]string {
	onDisk := map[signature.Path]string{}
	for p, at := range n.disk.names {
		if n.unit.has(p) && at.kind != signature.Folder && !n.s.ignorable.touch(p) {
			onDisk[p] = at.content
		}
	}
	return onDisk
}

// judgeUnit: a disk shows nothing in the unit but what belongs to one variant (I9). Where there
// is no unit, the folder that would be one shows nothing but what users have put there.
func (n *tenant) judgeUnit() {
	for p, c := range n.unitContents() {
		if !n.unit.valid[n.branch][c] {
			n.s.fail("mixture: node %d, in branch %s, shows %q at %s\n%s", n.id, showDot(n.branch), c, p, n.s.records())
		}
	}
}

// record is the unit's state in the node's core.
func (n *tenant) record() signature.UnitRecord {
	for _, r := range n.core.Units() {
		if r.Name == n.unit.name {
			return r
		}
	}
	return signature.UnitRecord{}
}

func (n *simNode) unitRecords() (all []signature.UnitRecord) {
	for _, t := range n.tenants {
		all = append(all, t.record())
	}
	return all
}

// followUnit notes what a step has made of the unit, whose state before is was.
func (n *tenant) followUnit(was, u signature.UnitRecord) {
	if u.Branch != was.Branch {
		// Versions that have left the index no longer count.
		for _, p := range slices.Sorted(maps.Keys(n.ix.puts)) {
			if !n.unit.has(p) {
				continue
			}
			puts := n.ix.puts[p]
			last := puts[len(puts)-1]
			for _, v := range puts[0].Versions {
				if _, still := last.Find(v.Dot); !still {
					n.s.voided[v.Dot] = true
					n.s.voided[n.s.of(v.Dot)] = true
				}
			}
		}
	}
	if u.Branch.Actor == n.actor && u.Branch != was.Branch && was.Verdict.Branch != u.Branch { // enacted here
		// What replaced it until now is void, even if a verdict has since taken that out of the index (seed 301563).
		for p, c := range n.unitContents() {
			n.unit.note(u.Branch, c)
			if n.s.past[pair{p, c}].Actor.Node != n.node {
				delete(n.s.past, pair{p, c})
			}
		}
		n.ix.Ascend("", func(r signature.Record) bool {
			if n.unit.has(r.Path) {
				for _, v := range r.Versions {
					delete(n.s.dead, n.s.of(v.Dot))
				}
			}
			return true
		})
		// A user may have changed the path again since its last inspection.
		for at := range n.s.puts {
			if r, ok := n.ix.Get(at.path); ok && n.unit.has(at.path) && len(r.Versions) > 0 && (r.Versions[0].Sig.Target == at.content || r.Versions[0].Sig.Hash == hashOf(at.content)) {
				n.unit.note(u.Branch, at.content)
			}
		}
	}
	if !u.Swap && u.Branch != n.branch {
		n.say("goes on in branch %s", showDot(u.Branch))
		n.branch = u.Branch
		for _, c := range n.unitContents() {
			n.unit.note(u.Branch, c) // it had that variant already; users' other changes are new
		}
	}
	n.judgeUnit()
}

// startsBranch reports whether a step has made this node's variant a new branch.
func (n *tenant) startsBranch(was, u signature.UnitRecord) bool {
	return u.Branch != was.Branch && u.Branch.Actor == n.actor && was.Verdict.Branch != u.Branch
}

// diverge notes a change made while others were unreachable.
func (n *simNode) diverge(p signature.Path, v signature.Version) {
	switch t := n.tenantAt(p); {
	case t == nil:
	case t.absence.hasMade(p, v):
		t.diverging = append(t.diverging, divergentChange{v.Dot, n.others(), t.absence.known, true})
	case len(n.unreachable) > 0:
		t.diverging = append(t.diverging, divergentChange{v.Dot, slices.Clone(n.unreachable), n.core.Known().Clone(), false})
	}
}

// listen tells the cores whom they have lost.
func (s *sim) listen(rng *rand.Rand) {
	if s.units[0].name == "" {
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
			for _, t := range n.tenants {
				t.tend(rng)
			}
		}
	}
}

// mayDecide tells whether a decision that is due can be made: its node is the one that
// decides, and every party answers it.
func (n *tenant) mayDecide() bool {
	t := n.decides[0]
	if n.core.SplitCase(t.Unit) != t.Case || !n.core.Undecided(t.Unit) {
		return true // to be forgotten
	}
	for _, p := range n.record().Split.Parties {
		if o := n.s.index(p.Actor.Node); o != n.id {
			if l, _ := n.s.link(n.id, o); !l.up || n.s.nodes[o].down || !n.s.nodes[o].core.Undecided(t.Unit) || !n.s.nodes[o].core.LeavesTo(t.Unit, n.node) {
				return false
			}
		}
	}
	return n.core.PartyWithoutSession(t.Unit).IsZero() && n.core.Decides(t.Unit)
}

// decide is what a program says, and an operator where it says nothing. It is run once for
// a case, but where the node that ran it has died or was cut off since (I8).
func (n *tenant) decide(rng *rand.Rand) {
	t, u := n.decides[0], n.record()
	n.decides = n.decides[1:]
	if n.core.SplitCase(t.Unit) != t.Case || u.Split.Round <= u.Verdict.Round {
		return
	}
	if last, ran := n.unit.runs[t.Case]; ran {
		if by := n.s.nodes[last.node]; by.starts == last.starts && !by.down && by.disconnects == last.disconnects {
			n.s.fail("twice: the program was run about case %x on node %d, and is on node %d", t.Case, last.node, n.id)
		}
	}
	n.unit.runs[t.Case] = programRun{n.id, n.starts, n.disconnects}
	n.say("runs the program about case %x", t.Case)
	ev := replica.Decided{Unit: t.Unit, Case: t.Case, Winner: u.Split.Parties[rng.IntN(len(u.Split.Parties))].Actor.Node, Why: "drawn"}
	if !n.s.calm && rng.IntN(5) == 0 {
		n.inbox = append(n.inbox, replica.Decided{Unit: t.Unit, Case: t.Case, Why: "in doubt"})
	}
	n.inbox = append(n.inbox, ev)
}

// buildSteps is how many turns it takes on average to build a unit, so that much happens meanwhile.
const buildSteps = 8

// buildSwap makes the winning variant ready beside the unit's folder, and queues the exchange.
func (n *tenant) buildSwap(rng *rand.Rand) {
	if rng.IntN(buildSteps) > 0 {
		return
	}
	t := *n.building
	n.building = nil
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
		case n.blocked[a.Path] || n.full:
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
			if at := n.disk.names[a.Name]; at != nil && at.kind == signature.File && n.disk.read(at).Hash == hashOf(at.content) {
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
	if ev.Err != nil || len(ev.NoContent) > 0 {
		n.inbox = append(n.inbox, ev)
		return
	}
	n.jobs = append(n.jobs, func(rng *rand.Rand) { n.exchange(ev, fresh, rng) })
}

// exchange puts a variant that was made ready in the place of the unit's folder.
func (n *tenant) exchange(ev replica.Swapped, fresh map[signature.Path]*inode, rng *rand.Rand) {
	t := ev.Task
	if !n.s.calm && rng.IntN(4) == 0 {
		n.s.use(n.simNode, rng)
	}
	if n.dying && rng.IntN(2) == 0 {
		n.crash()
		return
	}
	if n.s.leases.is && n.closed() || n.core.HasHold(t.Unit) {
		ev.Err = errRuns
		n.inbox = append(n.inbox, ev)
		return
	}
	n.carryIgnored(fresh)
	for _, p := range n.disk.all() {
		if n.unit.has(p) {
			if at := n.disk.names[p]; at.kind != signature.Folder {
				n.store[at.content] = true
			}
			delete(n.disk.names, p)
		}
	}
	maps.Copy(n.disk.names, fresh)
	n.branch = t.Branch
	n.say("exchanges the unit: branch %s\n%s", showDot(n.branch), n.disk)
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

// judgeSplits holds the promises about a unit against a cluster at rest: one verdict
// (I8), one variant (I9), a split for every pair of changes that were made apart and
// noticed, and none where nobody was lost.
func (s *sim) judgeSplits(unit *simUnit) {
	first, splits := unit.tenants[0].record(), 0
	for _, n := range unit.tenants {
		u := n.record()
		if u.Branch != first.Branch || u.Verdict != first.Verdict || u.Swap || u.Split.Round > u.Verdict.Round || u.Branch != u.Verdict.Branch || !slices.Equal(u.Decisions, first.Decisions) {
			s.fail("verdicts: node 0 has %+v, node %d %+v", first, n.id, u)
		}
		n.judgeUnit()
		splits += int(n.core.Counters().Splits)
	}
	busy := slices.ContainsFunc(s.units, func(u *simUnit) bool { return u.terms.busy })
	late := s.leases.is && (s.anyDiskFailed() || len(s.ignorable) > 0) // a term may begin without a change, or end before it is found
	if s.healthy && !s.leases.failing && !s.leases.beside && !busy && !late && splits > 0 {
		s.fail("false alarm: a split in a cluster of which nobody was lost")
	}
	for i, x := range unit.diverged {
		for _, y := range unit.diverged[:i] {
			_, xs := s.told[x.dot]
			_, ys := s.told[y.dot]
			apart := slices.Contains(x.unreachable, y.dot.Actor.Node) && slices.Contains(y.unreachable, x.dot.Actor.Node) && !x.known.Covers(y.dot) && !y.known.Covers(x.dot)
			if x.absent || y.absent { // the other change may have come first and left nothing to apply
				apart = apart && unit.shows(x.dot) && unit.shows(y.dot)
			}
			if xs && ys && apart && first.Verdict.Round == 0 {
				s.fail("missed: %s and %s were made apart, and merged\n%s", showDot(x.dot), showDot(y.dot), s.records())
			}
		}
	}
}

func (s *sim) unitOf() func(signature.Path) (string, bool) {
	if s.units[0].name == "" {
		return nil
	}
	return func(p signature.Path) (string, bool) {
		if u := s.unitAt(p); u != nil {
			return u.name, true
		}
		return "", false
	}
}

func unitsOf(meta index.Meta) (all []signature.UnitRecord) {
	for _, u := range meta.Units {
		all = append(all, signature.UnitRecord(u))
	}
	return all
}
