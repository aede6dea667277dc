package replica

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// taking says what becomes of a unit's listings in a cut.
type taking uint8

const (
	merge taking = iota // both sides list the unit in one line
	void                // they are of a line that is closed, or not ours to judge yet
	adopt               // they are all of the line that counts
)

// A takeover is a cut's word on units, as it is being taken in.
type takeover struct {
	c     *Core
	how   map[string]taking
	whole map[string]map[signature.Path][]signature.Version // of units to be adopted
}

// of says what becomes of a listing at p.
func (t *takeover) of(p signature.Path) taking {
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
	if u := t.c.units[name]; u != nil && !u.line.IsZero() {
		return void // the sender lists it in no line
	}
	return merge
}

// belied looks for what no correct node says of units.
func (c *Core) belied(cut signature.Changeset) *Notice {
	if len(cut.Units) == 0 {
		return nil
	}
	full := len(c.units)
	for _, u := range c.units {
		if u.light() {
			full--
		}
	}
	for _, s := range cut.Units {
		if !cut.Known.CoversAll(s.Dots()) {
			return &Notice{Kind: NoticeAlarm, Path: unitFolder(s.Name), Text: "peer tells of a unit what it does not know; nothing of it is taken in"}
		}
		if u := c.units[s.Name]; !marksOnly(s) && (u == nil || u.light()) {
			full++
		}
		if !s.Branch.IsZero() && !s.Whole && !c.knowledge.Covers(s.Branch) {
			return &Notice{Kind: NoticeAlarm, Path: unitFolder(s.Name), Text: "peer lists a unit in a line that is new here, and not all of it; nothing of it is taken in"}
		}
	}
	if full > maxUnits {
		return &Notice{Kind: NoticeAlarm, Text: fmt.Sprintf("peer would make this node remember splits of more than %d units; nothing of it is taken in", maxUnits)}
	}
	return nil
}

// takeUnits takes in what a cut says of units, before its listings.
func (c *Core) takeUnits(now time.Time, cut signature.Changeset, fx *Effects) takeover {
	t := takeover{c: c}
	if len(cut.Units)+len(c.units) == 0 {
		return t
	}
	t.how, t.whole = map[string]taking{}, map[string]map[signature.Path][]signature.Version{}
	for _, s := range cut.Units {
		if name, ok := c.cfg.Unit(unitFolder(s.Name)); !ok || name != s.Name {
			continue // this node has other units
		}
		if !c.room(s, fx) {
			continue
		}
		u := c.unit(s.Name)
		before := u.held()
		c.joinVerdict(now, u, s.Verdict)
		u.remember(s.Decisions...)
		later := u.laterTerms(s)
		switch {
		case s.Branch == u.line:
			t.how[s.Name] = merge
			c.joinSplit(now, u, s, cut.Known, fx)
		case s.Branch == u.verdict.Branch && s.Whole:
			t.how[s.Name] = adopt
			t.whole[s.Name] = map[signature.Path][]signature.Version{}
			clear(u.marks)
			c.joinMarks(u, s)
			u.line, u.swap, u.why = s.Branch, true, ""
			u.split = signature.Split{}
			c.takeSplit(now, u, s.Split)
		default:
			t.how[s.Name] = void
		}
		c.overturn(now, u, later, fx)
		c.noticeHold(u, before, fx)
		fx.Save = true
	}
	return t
}

// light tells whether nothing but marks is known of the unit.
func (u *splitUnit) light() bool { return !u.hold && u.split.Round == 0 && u.verdict.Round == 0 }

func marksOnly(s signature.UnitState) bool { return s.Split.Round == 0 && s.Verdict.Round == 0 }

// room makes room for what a cut says of a unit. Beyond the bound marks are not taken in,
// and give way to splits and verdicts: what is changed apart in those units is an ordinary
// conflict of each path then.
func (c *Core) room(s signature.UnitState, fx *Effects) bool {
	if c.units[s.Name] != nil || len(c.units) < maxUnits {
		return true
	}
	if !c.crowded {
		c.crowded = true
		fx.Notices = append(fx.Notices, Notice{Kind: NoticeTooManyUnits, Text: fmt.Sprintf("%d units are changed while nodes are lost: a split brain of any more is not seen, each path in them is decided by itself", maxUnits)})
	}
	return !marksOnly(s) && c.giveWay()
}

// giveWay forgets the marks of one unit of which nothing else is known.
func (c *Core) giveWay() bool {
	for _, name := range slices.Sorted(maps.Keys(c.units)) {
		if c.units[name].light() {
			delete(c.units, name)
			return true
		}
	}
	return false
}

// joinVerdict takes in a verdict that others know: the greatest counts. Each has a line of
// its own, also two for one winner: a line that was left is never gone back to, for who
// left it knows of it and would not be told it whole again.
func (c *Core) joinVerdict(now time.Time, u *splitUnit, v signature.Verdict) {
	switch n := v.Compare(u.verdict); {
	case n > 0 || n != 0 && withoutVerdictOrder:
		u.asked, u.why, u.since, u.verdict = false, "", now, v
	case n == 0 && u.verdict.Branch.IsZero():
		u.verdict.Branch = v.Branch
	}
}

// noticeHold says that a unit has come to be held, or no longer is.
func (c *Core) noticeHold(u *splitUnit, before string, fx *Effects) {
	if why := u.held(); why != before {
		if why == "" {
			why = "goes on"
			c.unbar()
		}
		fx.Notices = append(fx.Notices, Notice{Kind: NoticeUnit, Path: unitFolder(u.name), Text: why})
	}
}

// joinSplit looks for a split between what is known here and what a cut brings, and
// takes in what its sender knows of one.
func (c *Core) joinSplit(now time.Time, u *splitUnit, s signature.UnitState, theirs signature.VersionVector, fx *Effects) {
	c.takeSplit(now, u, s.Split)
	var parties []signature.Party
	for k, m := range u.marks {
		if theirs[k.actor] >= m.seq {
			continue
		}
		for _, o := range s.Divergences {
			if k.lost == o.Actor.Node && o.Unreachable == k.actor.Node && c.knowledge[o.Actor] < o.Seq {
				parties = append(parties, signature.Party{Actor: k.actor, Base: theirs[k.actor]}, signature.Party{Actor: o.Actor, Base: c.knowledge[o.Actor]})
			}
		}
	}
	c.joinMarks(u, s)
	if len(parties) == 0 || u.verdict.Round > 0 && (u.verdict.Branch.IsZero() || u.line != u.verdict.Branch) {
		return // where a verdict is not carried out yet it will do for these as well
	}
	c.findSplit(now, u, parties, fx)
}

// findSplit records a split between such parties, after the verdict that counts, unless it is known.
func (c *Core) findSplit(now time.Time, u *splitUnit, parties []signature.Party, fx *Effects) {
	round := u.verdict.Round + 1
	known := func(p signature.Party) bool {
		return u.split.Round == round && slices.ContainsFunc(u.split.Parties, func(q signature.Party) bool { return q.Actor == p.Actor && q.Base <= p.Base })
	}
	if !slices.ContainsFunc(parties, func(p signature.Party) bool { return !known(p) }) {
		return
	}
	c.takeSplit(now, u, signature.Split{Round: round, Parties: parties, Found: signature.VersionVector{c.cfg.Self: c.spend(fx)}})
	c.count.Splits++
}

// takeSplit joins what others have found of a split: of the latest round.
func (c *Core) takeSplit(now time.Time, u *splitUnit, s signature.Split) {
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

func (c *Core) joinMarks(u *splitUnit, s signature.UnitState) {
	for _, m := range s.Divergences {
		u.markAs(markKey{m.Actor, m.Unreachable}, markSeq{m.Seq, m.Announced, m.Epoch, m.Alone})
	}
}

// markAs leaves a mark, or moves it on. More than can be told are not remembered: of a
// change without one there is no split, but a conflict.
func (u *splitUnit) markAs(k markKey, m markSeq) {
	if was, ok := u.marks[k]; ok || len(u.marks) < signature.MaxDivergences {
		m.told = max(m.told, was.told)
		if was.seq > m.seq {
			m.seq, m.epoch = was.seq, was.epoch
		}
		m.alone = m.alone || was.alone
		u.marks[k] = m
	}
}

// put notes a listing of a unit that is to be adopted.
func (t *takeover) put(l signature.PathVersions) {
	name, _ := t.c.cfg.Unit(l.Path)
	t.whole[name][l.Path] = l.Versions
}

// finish makes the listings of adopted units what the cut says.
func (t *takeover) finish(fx *Effects) {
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
		t.c.relink(name)
		t.c.headsDue, fx.Save = true, true
	}
}

// relink has names linked anew that hold what is listed for them, and were parted from
// their links while something else was.
func (c *Core) relink(name string) {
	if withoutRelink {
		return
	}
	for _, r := range c.recordsOf(name) {
		if t, ok := c.targetOf(r); ok && r.OnDisk.Linkable() && holds(r, t) && !c.linkedRight(r, t, r.Stat) {
			r.Applied.Version = butForLinks(t.Version)
			c.put(r)
		}
	}
}

// recordsOf returns what the index has of a unit, its folder first.
func (c *Core) recordsOf(name string) []signature.Record {
	var all []signature.Record
	folder := unitFolder(name)
	if r, ok := c.ix.Get(folder); ok && folder != "" {
		r.Path = folder
		all = append(all, r)
	}
	c.ix.Ascend(folder, func(r signature.Record) bool {
		if r.Path != folder {
			all = append(all, r)
		}
		return true
	})
	return all
}

// tellUnits adds to a cut what its receiver does not know of units, and the line of each
// unit that it lists anything of.
func (c *Core) tellUnits(cut *signature.Changeset, known signature.VersionVector) {
	if len(c.units) == 0 {
		return
	}
	listed, there := map[string]bool{}, make(map[signature.Path]bool, len(cut.Paths))
	for _, l := range cut.Paths {
		there[l.Path] = true
		if name, ok := c.cfg.Unit(l.Path); ok {
			listed[name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.units)) {
		u := c.units[name]
		s := u.state()
		if withoutTelling {
			s.Split = signature.Split{}
		}
		if u.empty() || known.CoversAll(s.Dots()) && (s.Branch.IsZero() || !listed[name] && cut.Whole == nil) {
			continue
		}
		if s.Whole = !s.Branch.IsZero() && !known.Covers(s.Branch); s.Whole {
			for _, r := range c.recordsOf(name) {
				if len(r.Versions) > 0 && !there[r.Path] {
					cut.Paths = append(cut.Paths, signature.PathVersions{Path: r.Path, Versions: r.Versions})
				}
			}
		}
		cut.Units = append(cut.Units, s)
	}
}
