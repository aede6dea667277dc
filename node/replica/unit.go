package replica

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/signature"
)

// The unitSet keeps units whole: it blocks them, and finds and ends their splits.
type unitSet struct {
	*Core
	splits         map[string]*splitUnit // durable, shared with the peers, at most maxUnits
	byName         []*splitUnit          // the same units, sorted: each step goes through them
	wasFull        bool                  // after the last step
	anyAlone       bool                  // a divergence may be alone
	newIndex       bool                  // it knew nothing of the disk at the start
	absence        absence
	leases         map[string]unitLease // as the owner has told; not durable
	blockedByOwner map[string]string    // the reasons of the last BlockUnits
}

func newUnitSet(c *Core, s Start) *unitSet {
	us := &unitSet{Core: c, anyAlone: true, newIndex: s.Unscanned, absence: absence{atStart: s.Absent}, splits: map[string]*splitUnit{}, leases: map[string]unitLease{}}
	for _, r := range s.Units {
		u := us.ensure(r.Name)
		u.load(r)
		u.lostTerm = r.Swap && c.cfg.Leased && len(s.Journal) == 0 // not stored; a journal says that the swap had begun
	}
	return us
}

// wholeTree is the unit that is the tree itself.
const wholeTree = "."

// maxUnits bounds the units with split state, and separately those with points.
const maxUnits = 4096

// A splitUnit is the split-brain state of one unit.
type splitUnit struct {
	name        string
	divergences map[divergenceKey]divergence
	split       signature.Split
	verdict     signature.Verdict
	history     []signature.Decision
	branch      signature.Dot
	swap        bool   // the index has a new branch, and the disk has not followed
	hold        bool   // by an operator of this node
	switchedAt  uint64 // inspections of an earlier gen are of another branch

	forgotten uint64 // see forgottenTerm; 0 again after reclaim, or when a new term begins

	since    time.Time // when its case or verdict last changed
	asked    bool      // the policy was asked about this case
	why      string    // why the decision, the new branch or the last swap failed
	lostTerm bool      // this node held the lease on the branch that has lost, and has not swapped since
	swapping bool      // under way
	retry    time.Time // of a swap that failed
	rest     time.Duration
}

func (u *splitUnit) load(r signature.UnitRecord) {
	for _, m := range r.Divergences {
		u.divergences[divergenceKey{m.Actor, m.Unreachable}] = newDivergence(m.Seq, m.Announced, m.Epoch, m.Alone)
	}
	s := r.UnitState.Clone()
	u.split, u.verdict, u.branch, u.swap, u.hold, u.history = s.Split, s.Verdict, s.Branch, r.Swap, r.Hold, s.Decisions
}

// state returns a copy of the unit's state.
func (u *splitUnit) state() signature.UnitState {
	s := signature.UnitState{Name: u.name, Branch: u.branch, Split: u.split, Verdict: u.verdict, Decisions: u.history}.Clone()
	s.Divergences = slices.Grow(s.Divergences, len(u.divergences))
	for k, m := range u.divergences {
		s.Divergences = append(s.Divergences, signature.Divergence{Actor: k.actor, Unreachable: k.unreachable, Seq: m.seq, Announced: m.announced, Epoch: m.epoch, Alone: m.isAlone()})
	}
	slices.SortFunc(s.Divergences, signature.CompareDivergences)
	return s
}

func (u *splitUnit) empty() bool { return len(u.divergences) == 0 && u.onlyDivergences() }

// onlyDivergences reports whether the unit has no split, verdict or hold.
func (u *splitUnit) onlyDivergences() bool {
	return !u.hold && u.split.Round == 0 && u.verdict.Round == 0
}

// undecided reports whether a split waits for its verdict.
func (u *splitUnit) undecided() bool { return u.split.Round > u.verdict.Round }

// unsettled reports whether a split has yet to be decided or carried out.
func (u *splitUnit) unsettled() bool { return u.undecided() || u.awaitsBranch() || u.swap }

// awaitsBranch reports whether there is a verdict whose branch is not in the index yet.
func (u *splitUnit) awaitsBranch() bool {
	return u.verdict.Round > 0 && (u.verdict.Branch.IsZero() || u.branch != u.verdict.Branch)
}

// unitFolder is the folder of a unit.
func unitFolder(name string) signature.Path {
	if name == wholeTree {
		return ""
	}
	return signature.Path(name)
}

func (c *Core) inUnit(p signature.Path, name string) bool {
	of, ok := c.cfg.Unit(p)
	return ok && of == name
}

// ensure finds or makes the split state of a unit.
func (us *unitSet) ensure(name string) *splitUnit {
	u := us.splits[name]
	if u == nil {
		u = &splitUnit{name: name, divergences: map[divergenceKey]divergence{}}
		us.splits[name] = u
		i, _ := slices.BinarySearchFunc(us.byName, name, func(u *splitUnit, name string) int { return strings.Compare(u.name, name) })
		us.byName = slices.Insert(us.byName, i, u)
	}
	return u
}

// drop forgets the units that match.
func (us *unitSet) drop(match func(*splitUnit) bool) {
	us.byName = slices.DeleteFunc(us.byName, func(u *splitUnit) bool {
		if !match(u) {
			return false
		}
		delete(us.splits, u.name)
		return true
	})
}

// at returns the split state of the unit that p lies in, or nil.
func (us *unitSet) at(p signature.Path) *splitUnit {
	if len(us.splits) == 0 {
		return nil
	}
	if name, ok := us.cfg.Unit(p); ok {
		return us.splits[name]
	}
	return nil
}

// UnitsFull reports whether no further unit can have split state. A split of such a unit is not found.
func (c *Core) UnitsFull() bool { return len(c.units.splits) >= maxUnits }

// noRoomFor reports whether split state for this unit would exceed maxUnits.
func (us *unitSet) noRoomFor(unit string) bool { return us.UnitsFull() && us.splits[unit] == nil }

// noticeFull reports when the limit is reached, whatever has taken the room.
func (us *unitSet) noticeFull(fx *Effects) {
	if us.UnitsFull() && !us.wasFull {
		fx.Notices = append(fx.Notices, Notice{Kind: NoticeTooManyUnits, Text: fmt.Sprintf("%d units are remembered: a split brain of any other is not found, and its paths are decided one by one; see clsync status", maxUnits)})
	}
	us.wasFull = us.UnitsFull()
}

// evictOne forgets one unit that has only divergences.
func (us *unitSet) evictOne() bool {
	i := slices.IndexFunc(us.byName, (*splitUnit).onlyDivergences)
	if i < 0 {
		return false
	}
	first := us.byName[i]
	us.drop(func(u *splitUnit) bool { return u == first })
	return true
}

// Units returns what must be saved for Start.Units, sorted by name.
func (c *Core) Units() []signature.UnitRecord {
	all := slices.Grow([]signature.UnitRecord(nil), len(c.units.byName))
	for _, u := range c.units.byName {
		if !u.empty() {
			all = append(all, signature.UnitRecord{UnitState: u.state(), Swap: u.swap, Hold: u.hold})
		}
	}
	return all
}

// IsUnit reports whether the configuration makes a name a unit. The split state of a former one rests until it does again.
func (c *Core) IsUnit(name string) bool { return c.inUnit(unitFolder(name), name) }

// disown repeats under new dots what actor a said of a unit beyond seq, since no inspection could
// recover it. A disowned branch is made again from the verdict.
func (us *unitSet) disown(u *splitUnit, a signature.Actor, seq uint64) {
	var fx Effects // discarded: headsDue makes the first step save
	twice := func(d signature.Dot) bool { return d.Actor == a && d.Seq > seq }
	for k, m := range maps.Clone(u.divergences) {
		if k.actor == a && m.announced > seq {
			delete(u.divergences, k)
			anew := us.newDot(&fx).Seq
			u.diverge(divergenceKey{us.cfg.Self, k.unreachable}, newDivergence(anew, anew, m.epoch, m.isAlone()))
		}
	}
	if found := u.split.Found; found[a] > seq {
		delete(found, a)
		found[us.cfg.Self] = us.newDot(&fx).Seq
	}
	for i, p := range u.split.Parties {
		if p.Actor == a {
			u.split.Parties[i].Base = min(p.Base, seq)
			if len(u.split.Parties) < signature.MaxParties && !slices.ContainsFunc(u.split.Parties, func(q signature.Party) bool { return q.Actor == us.cfg.Self }) {
				u.split.Parties = append(u.split.Parties, signature.Party{Actor: us.cfg.Self})
			}
		}
	}
	slices.SortFunc(u.split.Parties, func(p, q signature.Party) int { return p.Actor.Compare(q.Actor) })
	said := u.history
	u.history = slices.DeleteFunc(slices.Clone(said), func(d signature.Decision) bool { return twice(d.Dot) })
	if was := u.verdict.Dot; twice(was) {
		u.verdict.Dot = us.newDot(&fx)
		for _, d := range said {
			if d.Dot == was {
				d.Dot = u.verdict.Dot
				u.remember(d)
			}
		}
	}
	if twice(u.verdict.Branch) {
		u.verdict.Branch = signature.Dot{}
	}
	if twice(u.branch) {
		u.branch = signature.Dot{}
	}
}
