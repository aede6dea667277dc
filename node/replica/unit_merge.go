package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A mergeMode says what to do with a unit's versions in a changeset.
type mergeMode uint8

const (
	merge mergeMode = iota // both sides are on the same branch
	void                   // their branch has lost, or cannot be judged yet
	adopt                  // they are the whole winning branch
)

// A unitMerge has the modes of the units while one changeset is merged.
type unitMerge struct {
	c     *Core
	how   map[string]mergeMode
	whole map[string]map[signature.Path][]signature.Version // of units to be adopted
}

// of returns the mode for p.
func (t *unitMerge) of(p signature.Path) mergeMode {
	if t.how == nil {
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
		return void // the sender is still on the first branch
	}
	return merge
}

// put collects a path of a branch that is being adopted.
func (t *unitMerge) put(pv signature.PathVersions) {
	name, _ := t.c.cfg.Unit(pv.Path)
	t.whole[name][pv.Path] = pv.Versions
}

// finish replaces all versions of the adopted units by those collected.
func (t *unitMerge) finish(fx *Effects) {
	for _, name := range slices.Sorted(maps.Keys(t.whole)) {
		theirs := t.whole[name]
		for r := range t.c.recordsOf(name) {
			if _, named := theirs[r.Path]; !named {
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

// mergeStates merges the unit states of a changeset. It runs before the paths are merged.
func (us *unitSet) mergeStates(now time.Time, cs signature.Changeset, fx *Effects) unitMerge {
	t := unitMerge{c: us.Core}
	if len(cs.Units)+len(us.splits) == 0 {
		return t
	}
	t.how, t.whole = map[string]mergeMode{}, map[string]map[signature.Path][]signature.Version{}
	for _, s := range cs.Units {
		if !us.IsUnit(s.Name) {
			us.followBranch(now, s, cs.Known, fx)
			continue
		}
		if !us.makeRoom(s) {
			continue
		}
		u := us.ensure(s.Name)
		before := u.whyBlocked()
		u.forgotten = max(u.forgotten, us.forgottenTerm(u, s))
		u.mergeVerdict(now, s.Verdict)
		u.remember(s.Decisions...)
		later := u.laterTerms(s)
		switch {
		case s.Branch == u.branch:
			t.how[s.Name] = merge
			us.detectSplit(now, u, s, cs.Known, fx)
		case s.Branch == u.verdict.Branch && s.Whole:
			t.how[s.Name] = adopt
			t.whole[s.Name] = map[signature.Path][]signature.Version{}
			for k, d := range u.divergences {
				u.lostTerm = u.lostTerm || k.actor.Node == us.cfg.Self.Node && d.epoch > 0 && d.epoch < u.verdict.Epoch
			}
			clear(u.divergences)
			us.mergeDivergences(u, s.Divergences)
			u.branch, u.swap, u.why = s.Branch, true, ""
			u.split = signature.Split{}
			u.mergeSplit(now, s.Split)
		default:
			t.how[s.Name] = void
			if u.undecided() && u.verdict.Branch.IsZero() && s.Split.Round == u.split.Round {
				us.joinAcrossBranches(now, u, s.Split, fx)
			}
		}
		us.overturn(now, u, later, fx)
		us.noticeBlocked(u, before, fx)
		fx.Save = true
	}
	return t
}

// followBranch notes the branch of what is a unit only elsewhere, as while the setting is being changed. The peers would
// ignore this node's changes there otherwise, and it theirs once it has that unit too. Changes of its own that have lost must
// not get into the branch, so the sender has to know them first.
func (us *unitSet) followBranch(now time.Time, s signature.UnitState, theirs signature.VersionVector, fx *Effects) {
	if s.Branch.IsZero() || s.Branch != s.Verdict.Branch || !us.makeRoom(s) {
		return
	}
	u := us.ensure(s.Name)
	for k, d := range u.divergences {
		if theirs[k.actor] < d.seq {
			return
		}
	}
	if u.branch == s.Branch || s.Verdict.Compare(u.verdict) < 0 {
		return
	}
	u.mergeVerdict(now, s.Verdict)
	u.remember(s.Decisions...)
	u.branch, u.split, fx.Save = s.Branch, signature.Split{}, true
	clear(u.divergences)
}

// joinAcrossBranches merges a split of a node on another branch. No branch will bring the two together, and with other
// parties each would wait for another decider. The sender may have ignored our record before it had one, so it is told again.
func (us *unitSet) joinAcrossBranches(now time.Time, u *splitUnit, theirs signature.Split, fx *Effects) {
	if u.mergeSplit(now, theirs); !slices.Equal(u.split.Parties, theirs.Parties) {
		u.split.Found[us.cfg.Self] = us.newDot(fx).Seq
	}
}

func onlyDivergences(s signature.UnitState) bool { return s.Split.Round == 0 && s.Verdict.Round == 0 }

// makeRoom reports whether the state of a unit can be kept. Beyond maxUnits, divergences are dropped in
// favour of splits and verdicts. Concurrent changes in such units become ordinary conflicts.
func (us *unitSet) makeRoom(s signature.UnitState) bool {
	return !us.noRoomFor(s.Name) || !onlyDivergences(s) && us.evictOne()
}

// mergeVerdict keeps the greater verdict. Each verdict has its own branch, even for the same winner. No
// branch is ever returned to, because a node that knows it would not be sent it whole again.
func (u *splitUnit) mergeVerdict(now time.Time, v signature.Verdict) {
	switch n := v.Compare(u.verdict); {
	case n > 0:
		u.asked, u.why, u.since, u.verdict = false, "", now, v
	case n == 0 && u.verdict.Branch.IsZero():
		u.verdict.Branch = v.Branch
	}
}

// detectSplit merges the sender's split and divergences, and records a split if its divergences and
// ours make one.
func (us *unitSet) detectSplit(now time.Time, u *splitUnit, s signature.UnitState, theirs signature.VersionVector, fx *Effects) {
	u.mergeSplit(now, s.Split)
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
	us.mergeDivergences(u, s.Divergences)
	if len(parties) == 0 || u.awaitsBranch() {
		return // a verdict that is not carried out yet covers these parties too
	}
	us.recordSplit(now, u, parties, fx)
}

// recordSplit records a split between the parties in the round after the verdict, unless it is known.
func (us *unitSet) recordSplit(now time.Time, u *splitUnit, parties []signature.Party, fx *Effects) {
	round := u.verdict.Round + 1
	known := func(p signature.Party) bool {
		return u.split.Round == round && slices.ContainsFunc(u.split.Parties, func(q signature.Party) bool { return q.Actor == p.Actor && q.Base <= p.Base })
	}
	if !slices.ContainsFunc(parties, func(p signature.Party) bool { return !known(p) }) {
		return
	}
	u.mergeSplit(now, signature.Split{Round: round, Parties: parties, Found: signature.VersionVector{us.cfg.Self: us.newDot(fx).Seq}})
	us.count.Splits++
}

// mergeSplit merges a report of a split. Only the latest round counts.
func (u *splitUnit) mergeSplit(now time.Time, s signature.Split) {
	if s.Round == 0 || s.Round < u.split.Round || s.Round <= u.verdict.Round {
		return
	}
	if s.Round > u.split.Round {
		u.split = signature.Split{Round: s.Round}
	}
	was := caseOfSplit(u)
	base := map[signature.Actor]uint64{}
	for _, p := range slices.Concat(u.split.Parties, s.Parties) {
		if b, ok := base[p.Actor]; !ok && len(base) < signature.MaxParties || ok && p.Base < b { // there are never more actors than that
			base[p.Actor] = p.Base
		}
	}
	u.split.Parties = nil
	for a, b := range base {
		u.split.Parties = append(u.split.Parties, signature.Party{Actor: a, Base: b})
	}
	slices.SortFunc(u.split.Parties, func(a, b signature.Party) int { return a.Actor.Compare(b.Actor) })
	u.split.Found = u.split.Found.Clone()
	u.split.Found.Join(s.Found)
	if caseOfSplit(u) != was {
		u.since, u.asked, u.why = now, false, ""
	}
}

// addStates adds to a changeset the unit states that the receiver does not know, and the branch of
// each unit that has a path in it. That may be a unit only for the receiver. A branch that is new to the receiver is sent whole.
func (us *unitSet) addStates(cs *signature.Changeset, known signature.VersionVector) {
	if len(us.splits) == 0 {
		return
	}
	named := map[string]bool{wholeTree: cs.Len() > 0}
	for pv := range cs.All {
		for p, ok := pv.Path, true; ok; p, ok = p.Parent() {
			if us.splits[string(p)] != nil {
				named[string(p)] = true
			}
		}
	}
	for _, u := range us.byName {
		s := u.state()
		if u.empty() || known.CoversAll(s.Dots()) && (s.Branch.IsZero() || !named[u.name] && cs.Whole == nil) {
			continue
		}
		if s.Whole = !s.Branch.IsZero() && !known.Covers(s.Branch); s.Whole {
			for r := range us.recordsOf(u.name) {
				there := !coversVersions(cs.Since, r.Versions) || cs.Whole != nil && cs.Whole.Has(signature.LeafOf(r.Path))
				if len(r.Versions) > 0 && !there {
					cs.Add(signature.PathVersions{Path: r.Path, Versions: r.Versions})
				}
			}
		}
		cs.Units = append(cs.Units, s)
	}
}
