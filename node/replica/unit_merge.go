package replica

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// taking says what becomes of a unit's listings in a cut.
type mergeMode uint8

const (
	merge mergeMode = iota // both sides list the unit in one line
	void                   // they are of a line that is closed, or not ours to judge yet
	adopt                  // they are all of the line that counts
)

// A takeover is a cut's word on units, as it is being taken in.
type unitMerge struct {
	c     *Core
	how   map[string]mergeMode
	whole map[string]map[signature.Path][]signature.Version // of units to be adopted
}

// of says what becomes of a listing at p.
func (t *unitMerge) of(p signature.Path) mergeMode {
	if t.how == nil || withoutVoid {
		return merge
	}
	name, ok := t.c.cfg.Unit(p)
	if !ok {
		return merge
	}
	if how, told := t.how[name]; told {
		return how
	}
	if u := t.c.units.splits[name]; u != nil && !u.branch.IsZero() {
		return void // the sender lists it in no line
	}
	return merge
}

// put notes a listing of a unit that is to be adopted.
func (t *unitMerge) put(pv signature.PathVersions) {
	name, _ := t.c.cfg.Unit(pv.Path)
	t.whole[name][pv.Path] = pv.Versions
}

// finish makes the listings of adopted units what the cut says.
func (t *unitMerge) finish(fx *Effects) {
	for _, name := range slices.Sorted(maps.Keys(t.whole)) {
		theirs := t.whole[name]
		for _, r := range t.c.recordsOf(name) {
			if _, named := theirs[r.Path]; !named && !withoutWholeLine {
				theirs[r.Path] = nil
			}
		}
		for _, p := range slices.Sorted(maps.Keys(theirs)) {
			r := t.c.get(p)
			r.Versions = theirs[p]
			t.c.put(r)
		}
		t.c.links.relink(name)
		t.c.headsDue, fx.Save = true, true
	}
}

// takeUnits takes in what a cut says of units, before its listings.
func (us *unitSet) mergeStates(now time.Time, cs signature.Changeset, fx *Effects) unitMerge {
	t := unitMerge{c: us.Core}
	if len(cs.Units)+len(us.splits) == 0 {
		return t
	}
	t.how, t.whole = map[string]mergeMode{}, map[string]map[signature.Path][]signature.Version{}
	for _, s := range cs.Units {
		if name, ok := us.cfg.Unit(unitFolder(s.Name)); !ok || name != s.Name {
			continue // this node has other units
		}
		if !us.makeRoom(s, fx) {
			continue
		}
		u := us.ensure(s.Name)
		before := u.whyBlocked()
		us.mergeVerdict(now, u, s.Verdict)
		u.remember(s.Decisions...)
		later := u.laterTerms(s)
		switch {
		case s.Branch == u.branch:
			t.how[s.Name] = merge
			us.detectSplit(now, u, s, cs.Known, fx)
		case s.Branch == u.verdict.Branch && s.Whole:
			t.how[s.Name] = adopt
			t.whole[s.Name] = map[signature.Path][]signature.Version{}
			clear(u.divergences)
			us.mergeDivergences(u, s)
			u.branch, u.swap, u.why = s.Branch, true, ""
			u.split = signature.Split{}
			us.mergeSplit(now, u, s.Split)
		default:
			t.how[s.Name] = void
		}
		us.overturn(now, u, later, fx)
		us.noticeBlocked(u, before, fx)
		fx.Save = true
	}
	return t
}

func onlyDivergences(s signature.UnitState) bool { return s.Split.Round == 0 && s.Verdict.Round == 0 }

// room makes room for what a cut says of a unit. Beyond the bound marks are not taken in,
// and give way to splits and verdicts: what is changed apart in those units is an ordinary
// conflict of each path then.
func (us *unitSet) makeRoom(s signature.UnitState, fx *Effects) bool {
	if us.splits[s.Name] != nil || len(us.splits) < maxUnits {
		return true
	}
	if !us.crowded {
		us.crowded = true
		fx.Notices = append(fx.Notices, Notice{Kind: NoticeTooManyUnits, Text: fmt.Sprintf("%d units are changed while nodes are lost: a split brain of any more is not seen, each path in them is decided by itself", maxUnits)})
	}
	return !onlyDivergences(s) && us.evictOne()
}

// joinVerdict takes in a verdict that others know: the greatest counts. Each has a line of
// its own, also two for one winner: a line that was left is never gone back to, for who
// left it knows of it and would not be told it whole again.
func (us *unitSet) mergeVerdict(now time.Time, u *splitUnit, v signature.Verdict) {
	switch n := v.Compare(u.verdict); {
	case n > 0 || n != 0 && withoutVerdictOrder:
		u.asked, u.why, u.since, u.verdict = false, "", now, v
	case n == 0 && u.verdict.Branch.IsZero():
		u.verdict.Branch = v.Branch
	}
}

// joinSplit looks for a split between what is known here and what a cut brings, and
// takes in what its sender knows of one.
func (us *unitSet) detectSplit(now time.Time, u *splitUnit, s signature.UnitState, theirs signature.VersionVector, fx *Effects) {
	us.mergeSplit(now, u, s.Split)
	var parties []signature.Party
	for k, m := range u.divergences {
		if theirs[k.actor] >= m.seq {
			continue
		}
		for _, o := range s.Divergences {
			if k.unreachable == o.Actor.Node && o.Unreachable == k.actor.Node && us.known[o.Actor] < o.Seq {
				parties = append(parties, signature.Party{Actor: k.actor, Base: theirs[k.actor]}, signature.Party{Actor: o.Actor, Base: us.known[o.Actor]})
			}
		}
	}
	us.mergeDivergences(u, s)
	if len(parties) == 0 || u.verdict.Round > 0 && (u.verdict.Branch.IsZero() || u.branch != u.verdict.Branch) {
		return // where a verdict is not carried out yet it will do for these as well
	}
	us.recordSplit(now, u, parties, fx)
}

// findSplit records a split between such parties, after the verdict that counts, unless it is known.
func (us *unitSet) recordSplit(now time.Time, u *splitUnit, parties []signature.Party, fx *Effects) {
	round := u.verdict.Round + 1
	known := func(p signature.Party) bool {
		return u.split.Round == round && slices.ContainsFunc(u.split.Parties, func(q signature.Party) bool { return q.Actor == p.Actor && q.Base <= p.Base })
	}
	if !slices.ContainsFunc(parties, func(p signature.Party) bool { return !known(p) }) {
		return
	}
	us.mergeSplit(now, u, signature.Split{Round: round, Parties: parties, Found: signature.VersionVector{us.cfg.Self: us.announceSeq(fx)}})
	us.count.Splits++
}

// takeSplit joins what others have found of a split: of the latest round.
func (us *unitSet) mergeSplit(now time.Time, u *splitUnit, s signature.Split) {
	if s.Round == 0 || s.Round < u.split.Round || s.Round <= u.verdict.Round {
		return
	}
	if s.Round > u.split.Round {
		u.split = signature.Split{Round: s.Round}
	}
	was := caseOfSplit(u)
	base := map[signature.Actor]uint64{}
	for _, p := range slices.Concat(u.split.Parties, s.Parties) {
		if b, ok := base[p.Actor]; !ok && len(base) < signature.MaxParties || ok && p.Base < b { // actors are never more
			base[p.Actor] = p.Base
		}
	}
	u.split.Parties = nil
	for a, b := range base {
		u.split.Parties = append(u.split.Parties, signature.Party{Actor: a, Base: b})
	}
	slices.SortFunc(u.split.Parties, func(a, b signature.Party) int { return a.Actor.Compare(b.Actor) })
	u.split.Found = u.split.Found.Clone()
	news := u.split.Found.Join(s.Found)
	if caseOfSplit(u) != was || news && withoutSameCase {
		u.since, u.asked, u.why = now, false, ""
	}
}

// tellUnits adds to a cut what its receiver does not know of units, and the line of each
// unit that it lists anything of.
func (us *unitSet) addStates(cs *signature.Changeset, known signature.VersionVector) {
	if len(us.splits) == 0 {
		return
	}
	named, there := map[string]bool{}, make(map[signature.Path]bool, len(cs.Paths))
	for _, pv := range cs.Paths {
		there[pv.Path] = true
		if name, ok := us.cfg.Unit(pv.Path); ok {
			named[name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(us.splits)) {
		u := us.splits[name]
		s := u.state()
		if withoutTelling {
			s.Split = signature.Split{}
		}
		if u.empty() || known.CoversAll(s.Dots()) && (s.Branch.IsZero() || !named[name] && cs.Whole == nil) {
			continue
		}
		if s.Whole = !s.Branch.IsZero() && !known.Covers(s.Branch); s.Whole {
			for _, r := range us.recordsOf(name) {
				if len(r.Versions) > 0 && !there[r.Path] {
					cs.Paths = append(cs.Paths, signature.PathVersions{Path: r.Path, Versions: r.Versions})
				}
			}
		}
		cs.Units = append(cs.Units, s)
	}
}
