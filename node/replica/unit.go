package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// The unitSet keeps units whole: it blocks them, and finds and ends their splits.
type unitSet struct {
	*Core
	splits         map[string]*splitUnit // durable, shared with the peers, at most maxUnits
	crowded        bool                  // maxUnits was reached, and that was reported
	authorities    map[string]Authority
	doubts         map[string]bool
	terms          map[string]term
	blockedByOwner map[string]string // the reasons of the last BlockUnits
}

func newUnitSet(c *Core, s Start) *unitSet {
	us := &unitSet{
		Core:        c,
		splits:      map[string]*splitUnit{},
		authorities: map[string]Authority{},
		doubts:      map[string]bool{},
		terms:       map[string]term{},
	}
	for _, r := range s.Units {
		us.ensure(r.Name).load(r)
	}
	return us
}

// Split brain of a unit. A change made while a member is lost leaves a mark. A unit is
// split where two nodes have marks that name each other and neither knew of the other's
// change. Who is first to know both records the split, and the record goes wherever that
// knowledge goes: so nobody who knows both sides' changes is without it.
//
// A split unit is held: its listing is merged as any other, and nothing of it is applied
// anywhere, so that each side's variant stays what its disks show. The verdict names a
// node. That node makes what its own disk holds the unit's listing, the first of a new
// line. A node takes over a line whole, listing for listing, in one cut; what it has
// listed until then, and whatever still arrives of another line, is void. Its disk follows
// by one exchange of the unit's folder (swap.go), which keeps the variant it had.

// wholeTree is the unit that is the tree itself.
const wholeTree = "."

// maxUnits bounds the units of which anything is remembered beside their listings.
const maxUnits = 4096

// A splitUnit is what is known of a unit beside its listing.
type splitUnit struct {
	name        string
	divergences map[divergenceKey]divergence
	split       signature.Split
	verdict     signature.Verdict
	history     []signature.Decision
	branch      signature.Dot
	swap        bool   // listed in a new line, and the disk has not followed
	hold        bool   // by an operator of this node
	switchedAt  uint64 // looks that began before are of another line

	since    time.Time // when anything was last heard of its split
	asked    bool      // the program was, about this split
	why      string    // nothing came of it, or of the last swap
	swapping bool      // under way
	retry    time.Time // of a swap that failed
	rest     time.Duration
}

func (u *splitUnit) load(r signature.UnitRecord) {
	for _, m := range r.Divergences {
		u.divergences[divergenceKey{m.Actor, m.Unreachable}] = divergence{m.Seq, m.Announced, m.Epoch, m.Alone}
	}
	s := r.UnitState.Clone()
	u.split, u.verdict, u.branch, u.swap, u.hold, u.history = s.Split, s.Verdict, s.Branch, r.Swap, r.Hold, s.Decisions
}

func (u *splitUnit) state() signature.UnitState {
	s := signature.UnitState{Name: u.name, Branch: u.branch, Split: u.split, Verdict: u.verdict, Decisions: u.history}
	for k, m := range u.divergences {
		s.Divergences = append(s.Divergences, signature.Divergence{Actor: k.actor, Unreachable: k.unreachable, Seq: m.seq, Announced: m.announced, Epoch: m.epoch, Alone: m.alone})
	}
	slices.SortFunc(s.Divergences, signature.CompareDivergences)
	return s.Clone()
}

func (u *splitUnit) empty() bool {
	return len(u.divergences) == 0 && u.split.Round == 0 && u.verdict.Round == 0 && !u.hold
}

// light tells whether nothing but marks is known of the unit.
func (u *splitUnit) onlyDivergences() bool {
	return !u.hold && u.split.Round == 0 && u.verdict.Round == 0
}

// undecided tells whether a split waits for its verdict.
func (u *splitUnit) undecided() bool { return u.split.Round > u.verdict.Round }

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

func (us *unitSet) ensure(name string) *splitUnit {
	u := us.splits[name]
	if u == nil {
		u = &splitUnit{name: name, divergences: map[divergenceKey]divergence{}}
		us.splits[name] = u
	}
	return u
}

// unitOf returns what is known of the unit that a path lies in, if anything is.
func (us *unitSet) at(p signature.Path) *splitUnit {
	if len(us.splits) == 0 {
		return nil
	}
	if name, ok := us.cfg.Unit(p); ok {
		return us.splits[name]
	}
	return nil
}

// giveWay forgets the marks of one unit of which nothing else is known.
func (us *unitSet) evictOne() bool {
	for _, name := range slices.Sorted(maps.Keys(us.splits)) {
		if us.splits[name].onlyDivergences() {
			delete(us.splits, name)
			return true
		}
	}
	return false
}

// Units is what must be durable of the units, by name.
func (c *Core) Units() []signature.UnitRecord {
	var all []signature.UnitRecord
	for _, name := range slices.Sorted(maps.Keys(c.units.splits)) {
		if u := c.units.splits[name]; !u.empty() {
			all = append(all, signature.UnitRecord{UnitState: u.state(), Swap: u.swap, Hold: u.hold})
		}
	}
	return all
}

// disownUnit has what this node has said of a unit by such dots be said by new ones: it
// was lost with nothing that the disk shows. A line is made anew from that.
func (us *unitSet) disown(u *splitUnit, a signature.Actor, seq uint64) {
	var fx Effects // who tells the heads saves as well
	twice := func(d signature.Dot) bool { return d.Actor == a && d.Seq > seq }
	for k, m := range maps.Clone(u.divergences) {
		if k.actor == a && m.announced > seq {
			delete(u.divergences, k)
			anew := us.announceSeq(&fx)
			u.diverge(divergenceKey{us.cfg.Self, k.unreachable}, divergence{anew, anew, m.epoch, m.alone})
		}
	}
	if found := u.split.Found; found[a] > seq {
		delete(found, a)
		found[us.cfg.Self] = us.announceSeq(&fx)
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
		u.verdict.Dot = signature.Dot{Actor: us.cfg.Self, Seq: us.announceSeq(&fx)}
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
