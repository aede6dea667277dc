package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// Terms. Where a tree has leases, one node at a time holds a unit, in a term that an epoch
// names. What it changes there counts as made apart from every other member, and so does
// the beginning of the term itself. So a change of an earlier term that the new holder did
// not know when it began is one side of a split brain, and the new term the other. The
// later term has won, and no program is asked.

// TermBegun: this node holds a unit from now on, in a term of that epoch, and has taken in
// what others know of the unit.
type TermBegun struct {
	Unit  string
	Epoch uint64
	Alone bool // as Authorities has it
	// Own: what ran here goes on from what this disk shows. What others have made of the
	// unit since, and has not landed, has lost.
	Own bool
}

func (TermBegun) event() {}

// A term of this node in a unit.
type term struct {
	epoch uint64
	// since is the greatest epoch that it goes on from: its own, or, where no majority has
	// granted it, the latest that was known when it began.
	since uint64
	alone bool // as Authorities has it
}

// termOf is the term that an event tells of, where there was another or none.
func (us *unitSet) termOf(ev Authorities, was term, held bool) term {
	switch u := us.splits[ev.Unit]; {
	case ev.Epoch > 0:
		return term{ev.Epoch, ev.Epoch, ev.Alone}
	case held:
		return term{since: was.since, alone: ev.Alone}
	case u != nil:
		return term{since: u.latestTerm(), alone: ev.Alone}
	}
	return term{alone: ev.Alone}
}

// Term tells whether a unit is held here, and by which epoch.
func (c *Core) Term(unit string) (epoch uint64, held bool) {
	t, held := c.units.terms[unit]
	return t.epoch, held
}

func (us *unitSet) termBegun(now time.Time, ev TermBegun, fx *Effects) {
	us.setAuthority(now, Authorities{Unit: ev.Unit, Is: Author, Held: true, Epoch: ev.Epoch, Alone: ev.Alone}, fx)
	if ev.Epoch == 0 {
		us.beginTerm(ev.Unit, us.terms[ev.Unit], fx)
		if !ev.Own {
			us.splitFromPending(now, ev.Unit, fx)
		}
		us.points.takeRun(now, ev.Unit, fx)
	}
	u := us.splits[ev.Unit]
	us.joinOpenSplit(now, u, ev, fx)
	if !ev.Own || u == nil || u.whyBlocked() != "" || !us.pending.anyIn(ev.Unit) {
		return
	}
	before := u.whyBlocked()
	us.mergeSplit(now, u, signature.Split{Round: u.verdict.Round + 1, Parties: []signature.Party{{Actor: us.cfg.Self}}, Found: signature.VersionVector{us.cfg.Self: us.announceSeq(fx)}})
	us.decided(now, Decided{Unit: ev.Unit, Case: caseOfSplit(u), Winner: us.cfg.Self.Node, Why: "it was not taken over, and goes on here"}, fx)
	us.noticeBlocked(u, before, fx)
}

// beginApart makes a term a side of a split that is not over as it begins: what has won, or
// will, came too late to land here, and what this disk shows goes on. A term that goes on
// after a restart is none that begins: it may be what has lost.
func (us *unitSet) joinOpenSplit(now time.Time, u *splitUnit, ev TermBegun, fx *Effects) {
	if u == nil || ev.Alone || ev.Epoch <= u.verdict.Epoch || ev.Epoch < u.latestTerm() || withoutOverturning {
		return
	}
	if why, _ := us.SplitWaits(ev.Unit); why == "" {
		return
	}
	before := u.whyBlocked()
	us.recordSplit(now, u, []signature.Party{{Actor: us.cfg.Self, Base: us.seq - 1}}, fx)
	us.noticeBlocked(u, before, fx)
}

// partUnlanded finds a split where something is known of a unit whose term begins, and has not
// landed. Landing later, it would be mixed with what was made without it.
func (us *unitSet) splitFromPending(now time.Time, name string, fx *Effects) {
	u := us.splits[name]
	if u == nil || withoutUnlanded {
		return
	}
	authors := map[signature.Actor]bool{}
	for p, d := range us.pending.all {
		of, ok := us.cfg.Unit(p)
		onlyMetadata := d.typ == signature.Folder && us.get(p).OnDisk.Type == signature.Folder
		if ok && of == name && !d.same && !onlyMetadata && !us.pending.diskRefuses(p) {
			authors[d.dot.Actor] = true
		}
	}
	us.splitFrom(now, u, func(k divergenceKey, _ divergence) bool { return authors[k.actor] }, fx)
}

// beginTerm leaves marks of the beginning of a term.
func (us *unitSet) beginTerm(name string, t term, fx *Effects) {
	if us.splits[name] == nil && len(us.splits) >= maxUnits || withoutBeginning {
		return
	}
	seq := us.announceSeq(fx)
	us.divergeFromAll(name, divergence{seq, seq, t.epoch, t.alone})
}

// begun tells whether a mark of this node tells of a term.
func (us *unitSet) begun(name string, epoch uint64) bool {
	if u := us.splits[name]; u != nil {
		for k, m := range u.divergences {
			if k.actor == us.cfg.Self && m.epoch == epoch {
				return true
			}
		}
	}
	return false
}

// Overtaken tells whether a later term than any of this node is a side of a split that is not
// decided: it began without something that is known here, though nothing need have been changed
// in it. Terms of heir do not count, to whom this node has handed the unit, with all that it had.
func (c *Core) Overtaken(unit string, heir signature.NodeID) bool {
	u := c.units.splits[unit]
	if u == nil || !u.undecided() {
		return false
	}
	var own, others uint64
	for k, m := range u.divergences {
		switch id := k.actor.Node; {
		case id == c.cfg.Self.Node:
			own = max(own, m.epoch)
		case id != heir && u.party(id):
			others = max(others, m.epoch)
		}
	}
	return others > own
}

// HeldAlone tells whether this node has changed a unit in a term that no majority granted, and
// not every member has landed that.
func (c *Core) HeldAlone(unit string) bool {
	if u := c.units.splits[unit]; u != nil {
		for k, m := range u.divergences {
			if k.actor.Node == c.cfg.Self.Node && m.alone {
				return true
			}
		}
	}
	return false
}

// latestTerm is the greatest epoch that any mark tells of, or the verdict.
func (u *splitUnit) latestTerm() (epoch uint64) {
	epoch = u.verdict.Epoch
	for _, m := range u.divergences {
		epoch = max(epoch, m.epoch)
	}
	return epoch
}

// lastHolder returns the party of a split that changed the unit in the latest term, and
// whether it did so without a majority. Epoch is 0 where that is not one alone, or a party
// was in no term, or two were in terms that no majority granted: their epochs say nothing
// about which was later.
func (u *splitUnit) lastHolder() (last signature.NodeID, epoch uint64, alone bool) {
	latest, lone := map[signature.Actor]divergence{}, map[signature.NodeID]bool{}
	for k, m := range u.divergences {
		if m.alone && u.party(k.actor.Node) {
			lone[k.actor.Node] = true
		}
		if was := latest[k.actor]; m.seq > was.seq || m.seq == was.seq && m.epoch > was.epoch {
			latest[k.actor] = m
		}
	}
	twice := false
	for _, p := range u.split.Parties {
		switch at := latest[p.Actor].epoch; {
		case at == 0:
			return signature.NodeID{}, 0, false
		case at > epoch:
			last, epoch, twice = p.Actor.Node, at, false
		case at == epoch:
			twice = twice || last != p.Actor.Node
		}
	}
	if twice || len(lone) > 1 {
		return signature.NodeID{}, 0, false
	}
	return last, epoch, lone[last]
}

// overstayed finds a split where a change has just been made in a term that another node has
// ended since: a look may tell of it only after that node's changes have come.
func (us *unitSet) splitFromLaterTerm(now time.Time, p signature.Path, fx *Effects) {
	if len(us.terms) == 0 || withoutOverstaying {
		return
	}
	name, in := us.cfg.Unit(p)
	t, held := us.terms[name]
	if u := us.splits[name]; in && held && u != nil {
		us.splitFrom(now, u, func(_ divergenceKey, m divergence) bool { return m.epoch > t.since }, fx)
	}
}

// apart finds a split between what has just been changed here and what others did that left
// such marks.
func (us *unitSet) splitFrom(now time.Time, u *splitUnit, match func(divergenceKey, divergence) bool, fx *Effects) {
	if u.undecided() || u.verdict.Round > 0 && (u.verdict.Branch.IsZero() || u.branch != u.verdict.Branch) {
		return
	}
	base := map[signature.Actor]uint64{}
	for k, m := range u.divergences {
		if k.actor.Node != us.cfg.Self.Node && match(k, m) {
			if was, ok := base[k.actor]; !ok || m.seq <= was {
				base[k.actor] = m.seq - 1
			}
		}
	}
	if len(base) == 0 {
		return
	}
	parties := []signature.Party{{Actor: us.cfg.Self, Base: us.seq - 1}}
	for a, seq := range base {
		parties = append(parties, signature.Party{Actor: a, Base: seq})
	}
	before := u.whyBlocked()
	us.mergeSplit(now, u, signature.Split{Round: u.verdict.Round + 1, Parties: parties, Found: signature.VersionVector{us.cfg.Self: us.announceSeq(fx)}})
	us.count.Splits++
	us.noticeBlocked(u, before, fx)
}

// laterTerms returns the marks, of those known here and those in a cut, of terms that the
// verdict has left out: they are later than all that its maker knew of and than all in its
// line, and were not in that. Of a term without a majority nobody can say that it was later.
func (u *splitUnit) laterTerms(s signature.UnitState) (later []signature.Divergence) {
	v := u.verdict
	if v.Round == 0 || !v.Branch.IsZero() && u.branch == v.Branch && s.Branch == v.Branch || withoutOverturning {
		return nil
	}
	epoch := v.Epoch
	for _, side := range []signature.UnitState{u.state(), s} {
		for _, m := range side.Divergences {
			if !v.Branch.IsZero() && side.Branch == v.Branch {
				epoch = max(epoch, m.Epoch)
			} else if !m.Alone {
				later = append(later, m)
			}
		}
	}
	return slices.DeleteFunc(later, func(m signature.Divergence) bool { return m.Epoch <= epoch })
}

// overturn finds a split where a verdict has left out such terms. The next one is for the
// latest of them: so it rises from verdict to verdict, and this comes to an end.
func (us *unitSet) overturn(now time.Time, u *splitUnit, later []signature.Divergence, fx *Effects) {
	us.mergeDivergences(u, signature.UnitState{Divergences: later})
	var parties []signature.Party
	for _, m := range later {
		parties = append(parties, signature.Party{Actor: m.Actor, Base: m.Seq - 1})
	}
	us.recordSplit(now, u, parties, fx)
}
