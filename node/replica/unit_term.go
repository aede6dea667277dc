package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// In a tree with leases, one node at a time holds a unit, in a term that an epoch names. The start
// of the term and every change in it diverge from all other members. So a change of an earlier term
// that the new holder did not know is one side of a split, and the new term is the other. The later
// term wins, and the policy is not asked.

// TermBegun: this node now holds a unit, and has merged what the others know of it.
type TermBegun struct {
	Unit  string
	Epoch uint64
	Alone bool // as in Authorities
	// Own: what ran here continues from this disk. Other nodes' pending changes have lost.
	Own bool
}

func (TermBegun) event() {}

// A term of this node in a unit.
type term struct {
	epoch uint64
	// since is the term's own epoch or, if no majority granted it, the latest one known when it began.
	since uint64
	alone bool // as in Authorities
}

// termOf returns the term that ev describes. If held, was is the term until now.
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

// Term reports whether a unit is held here, and by which epoch.
func (c *Core) Term(unit string) (epoch uint64, held bool) {
	t, held := c.units.heldTerm(unit)
	return t.epoch, held
}

func (us *unitSet) termBegun(now time.Time, ev TermBegun, fx *Effects) {
	if u := us.splits[ev.Unit]; u != nil {
		u.forgotten = 0
	}
	us.noteClaim(ev.Unit)
	us.setAuthority(now, Authorities{Unit: ev.Unit, Is: Author, Held: true, Epoch: ev.Epoch, Alone: ev.Alone}, fx)
	if ev.Epoch == 0 {
		us.beginTerm(ev.Unit, us.leases[ev.Unit].term, fx)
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
	us.declareWinner(now, u, us.cfg.Self.Node, "it was not taken over, and goes on here", fx)
}

// joinOpenSplit makes a new term a party of a split that is not over. The winning variant came too
// late to be applied here, and the unit runs from this disk. A term that continues after a restart
// is not new: it may be the one that lost.
func (us *unitSet) joinOpenSplit(now time.Time, u *splitUnit, ev TermBegun, fx *Effects) {
	if u == nil || ev.Alone || ev.Epoch <= u.verdict.Epoch || ev.Epoch < u.latestTerm() {
		return
	}
	if why, _ := us.SplitWaits(ev.Unit); why == "" {
		return
	}
	before := u.whyBlocked()
	us.recordSplit(now, u, []signature.Party{{Actor: us.cfg.Self, Base: us.seq - 1}}, fx)
	us.noticeBlocked(u, before, fx)
}

// splitFromPending records a split if a unit has pending changes when its term begins. Applied
// later, they would mix with changes made without them.
func (us *unitSet) splitFromPending(now time.Time, name string, fx *Effects) {
	u := us.splits[name]
	if u == nil {
		return
	}
	authors, incomplete := map[signature.Actor]bool{}, false
	for p, d := range us.pending.allIn(name) {
		if us.changesDisk(p, d) {
			authors[d.dot.Actor], incomplete = true, incomplete || !us.get(p).OnDisk.Exists()
		}
	}
	us.splitFrom(now, u, func(k divergenceKey, _ divergence) bool { return authors[k.actor] }, fx)

	// A node that did not have the unit follows a verdict path by path, and the branch has ended the authors' divergences.
	if t, _ := us.heldTerm(name); incomplete && !t.alone && u.verdict.Epoch > 0 && t.epoch > u.verdict.Epoch && u.whyBlocked() == "" {
		us.recordSplit(now, u, []signature.Party{{Actor: us.cfg.Self, Base: us.seq - 1}}, fx)
		us.noticeBlocked(u, "", fx)
	}
}

// changesDisk reports whether a pending path will change more on the disk than the metadata of a folder.
func (us *unitSet) changesDisk(p signature.Path, d *pendingPath) bool {
	onlyMetadata := d.typ == signature.Folder && us.get(p).OnDisk.Type == signature.Folder
	return !d.same && !onlyMetadata && !us.pending.diskRefuses(p)
}

// beginTerm notes the divergences of the start of a term.
func (us *unitSet) beginTerm(name string, t term, fx *Effects) {
	if us.noRoomFor(name) {
		return
	}
	seq := us.newDot(fx).Seq
	us.divergeFromAll(name, newDivergence(seq, seq, t.epoch, t.alone))
}

// begun reports whether this actor has a divergence of that epoch.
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

// hadLatestTerm reports whether this node has a divergence of the verdict's epoch that is not alone.
func (us *unitSet) hadLatestTerm(u *splitUnit) bool {
	for k, m := range u.divergences {
		if k.actor.Node == us.cfg.Self.Node && m.epoch > 0 && m.epoch == u.verdict.Epoch && !m.isAlone() {
			return true
		}
	}
	return false
}

// Overtaken reports whether an undecided split has a party with a later term than any of ours. That
// term began without something known here, even if it changed nothing. Terms of heir do not count:
// we handed the unit over to it with all that we had.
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

// HeldAlone reports whether this node changed a unit in a term without a majority, and not every
// member has applied that.
func (c *Core) HeldAlone(unit string) bool {
	if u := c.units.splits[unit]; u != nil {
		for k, m := range u.divergences {
			if k.actor.Node == c.cfg.Self.Node && m.isAlone() {
				return true
			}
		}
	}
	return false
}

// latestTerm returns the greatest epoch of the divergences and the verdict.
func (u *splitUnit) latestTerm() (epoch uint64) {
	epoch = u.verdict.Epoch
	for _, m := range u.divergences {
		epoch = max(epoch, m.epoch)
	}
	return epoch
}

// lastHolder returns the one of the parties that changed the unit in the latest term, and whether it
// lacked a majority. The epoch is 0 if epochs cannot decide: two parties share the latest, one had no term,
// or two had terms without a majority.
func (u *splitUnit) lastHolder(parties []signature.Party) (last signature.NodeID, epoch uint64, alone bool) {
	latest, lone := map[signature.Actor]divergence{}, map[signature.NodeID]bool{}
	for k, m := range u.divergences {
		if m.isAlone() && slices.ContainsFunc(parties, func(p signature.Party) bool { return p.Actor.Node == k.actor.Node }) {
			lone[k.actor.Node] = true
		}
		if was := latest[k.actor]; m.seq > was.seq || m.seq == was.seq && m.epoch > was.epoch {
			latest[k.actor] = m
		}
	}
	twice := false
	for _, p := range parties {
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

// termsOutside returns the divergences of terms after an epoch whose actors are no party. A node that
// returns may split from an earlier holder only, because the present one had not changed anything yet.
func (u *splitUnit) termsOutside(epoch uint64) []signature.Divergence {
	if len(u.split.Parties) == signature.MaxParties {
		return nil
	}
	return slices.DeleteFunc(u.state().Divergences, func(m signature.Divergence) bool {
		return m.Alone || m.Epoch <= epoch || slices.ContainsFunc(u.split.Parties, func(p signature.Party) bool { return p.Actor == m.Actor })
	})
}

// splitFromLaterTerm records a split if a change was just recorded in a term that another node has
// ended. An inspection may find the change only after that node's changes have arrived.
func (us *unitSet) splitFromLaterTerm(now time.Time, p signature.Path, fx *Effects) {
	if len(us.leases) == 0 {
		return
	}
	name, in := us.cfg.Unit(p)
	t, held := us.heldTerm(name)
	if u := us.splits[name]; in && held && u != nil {
		us.splitFrom(now, u, func(_ divergenceKey, m divergence) bool { return m.epoch > t.since }, fx)
		us.splitFromUnapplied(now, u, divergence.isAlone, fx) // such a term may have no epoch
	}
}

// splitFromUnapplied records a split between our latest seq and the changes that the disk lacks, if a matching divergence
// from this node covers them.
func (us *unitSet) splitFromUnapplied(now time.Time, u *splitUnit, match func(divergence) bool, fx *Effects) {
	if u.unsettled() || !us.pending.anyIn(u.name) {
		return
	}
	diverged := signature.VersionVector{}
	for k, m := range u.divergences {
		if k.unreachable == us.cfg.Self.Node && match(m) {
			diverged[k.actor] = m.seq
		}
	}
	if len(diverged) == 0 {
		return
	}
	base := map[signature.Actor]uint64{}
	for p, d := range us.pending.allIn(u.name) {
		r := us.get(p)
		for _, v := range r.Versions {
			// An applied version is pending too while only a part of a local change is recorded, such as its folder's deletion.
			lacks := diverged.Covers(v.Dot) && !replaces(r.Applied, v) && us.changesDisk(p, d)
			if was, ok := base[v.Dot.Actor]; lacks && (!ok || v.Dot.Seq <= was) {
				base[v.Dot.Actor] = v.Dot.Seq - 1
			}
		}
	}
	us.splitFromBases(now, u, base, fx)
}

// splitFrom records a split between our latest seq and the other nodes' divergences that match.
func (us *unitSet) splitFrom(now time.Time, u *splitUnit, match func(divergenceKey, divergence) bool, fx *Effects) {
	if u.undecided() || u.awaitsBranch() {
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
	us.splitFromBases(now, u, base, fx)
}

// splitFromBases records a split between our latest seq and what each of these actors has changed beyond its base.
func (us *unitSet) splitFromBases(now time.Time, u *splitUnit, base map[signature.Actor]uint64, fx *Effects) {
	if len(base) == 0 {
		return
	}
	parties := []signature.Party{{Actor: us.cfg.Self, Base: us.seq - 1}}
	for a, seq := range base {
		parties = append(parties, signature.Party{Actor: a, Base: seq})
	}
	before := u.whyBlocked()
	u.mergeSplit(now, signature.Split{Round: u.verdict.Round + 1, Parties: parties, Found: signature.VersionVector{us.cfg.Self: us.newDot(fx).Seq}})
	us.count.Splits++
	us.noticeBlocked(u, before, fx)
}

// laterTerms returns the divergences, ours or in s, of terms that the verdict overlooked: outside
// its branch, and later than all that its maker knew or its branch contains. Terms without a
// majority cannot be ordered and do not count.
func (u *splitUnit) laterTerms(s signature.UnitState) (later []signature.Divergence) {
	v := u.verdict
	if v.Round == 0 || !v.Branch.IsZero() && u.branch == v.Branch && s.Branch == v.Branch {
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

// overturn records a new split for terms that a verdict overlooked, or would. The next verdict goes to the
// latest of them, so epochs rise with each round and the rounds end.
func (us *unitSet) overturn(now time.Time, u *splitUnit, later []signature.Divergence, fx *Effects) {
	us.mergeDivergences(u, later)
	var parties []signature.Party
	for _, m := range later {
		parties = append(parties, signature.Party{Actor: m.Actor, Base: m.Seq - 1})
	}
	us.recordSplit(now, u, parties, fx)
}
