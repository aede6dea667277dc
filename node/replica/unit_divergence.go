package replica

import (
	"cmp"
	"maps"
	"slices"

	"github.com/clsync/clsync/signature"
)

// A divergence notes that an actor changed a unit while a member was unreachable, or during a term, a run or an absence.
// Two divergences that name each other's node, each unknown to the other, are a split.

type divergenceKey struct {
	actor       signature.Actor
	unreachable signature.NodeID
}

type divergence struct {
	seq, announced, epoch uint64
	// alone is the announced seq of the latest divergence that was alone, or 0. The actor sends its later ones as alone too until
	// all have applied that one. A busy unit has no moment at which they have applied the very last.
	alone uint64
}

func newDivergence(seq, announced, epoch uint64, alone bool) divergence {
	m := divergence{seq: seq, announced: announced, epoch: epoch}
	if alone {
		m.alone = announced
	}
	return m
}

func (m divergence) isAlone() bool { return m.alone > 0 }

// Unreachable: there has been no sign of exactly these nodes, by any route, for the timeout.
type Unreachable struct{ IDs []signature.NodeID }

func (Unreachable) event() {}

// noteDivergence notes the divergences of a change that was made here at p.
func (us *unitSet) noteDivergence(p signature.Path, seq uint64) {
	if len(us.peers.unreachable)+len(us.leases)+len(us.points.all) == 0 {
		return
	}
	name, ok := us.cfg.Unit(p)
	if !ok || us.noRoomFor(name) {
		return
	}
	if t, held := us.heldTerm(name); held {
		us.divergeFromAll(name, newDivergence(seq, seq, t.epoch, t.alone))
		return
	}
	if us.points.runsUnleased(name) {
		us.divergeFromAll(name, divergence{seq: seq, announced: seq, epoch: us.ensure(name).latestTerm()})
		return
	}
	for id := range us.peers.unreachable {
		u := us.ensure(name)
		u.diverge(divergenceKey{us.cfg.Self, id}, divergence{seq: seq, announced: seq, epoch: us.epochWithoutTerm(u)})
	}
}

// epochWithoutTerm is the epoch of a change that is made here while the unit is not held here: the latest. But a former holder
// lacks what later terms did while its split from them is undecided. It keeps its own epoch, or it would tie with them.
func (us *unitSet) epochWithoutTerm(u *splitUnit) (epoch uint64) {
	for k, m := range u.divergences {
		if k.actor == us.cfg.Self && u.undecided() {
			epoch = max(epoch, m.epoch)
		}
	}
	return cmp.Or(epoch, u.latestTerm())
}

// divergeFromAll notes a divergence from every other member.
func (us *unitSet) divergeFromAll(name string, m divergence) {
	u := us.ensure(name)
	us.anyAlone = us.anyAlone || m.isAlone()
	for id := range us.peers.members {
		u.diverge(divergenceKey{us.cfg.Self, id}, m)
	}
	for id := range us.peers.connected { // whose head does not count yet
		u.diverge(divergenceKey{us.cfg.Self, id}, m)
	}
	for id := range us.peers.unreachable { // perhaps never met
		u.diverge(divergenceKey{us.cfg.Self, id}, m)
	}
}

// diverge adds or advances a divergence. More than fit into a message are not kept: a change
// without one causes a conflict instead of a split.
func (u *splitUnit) diverge(k divergenceKey, m divergence) {
	if was, ok := u.divergences[k]; ok || len(u.divergences) < signature.MaxDivergences {
		m.announced = max(m.announced, was.announced)
		if was.seq > m.seq {
			m.seq, m.epoch = was.seq, was.epoch
		}
		m.alone = max(m.alone, was.alone)
		u.divergences[k] = m
	}
}

func (u *splitUnit) hasDiverged(a signature.Actor) bool {
	for k := range u.divergences {
		if k.actor == a {
			return true
		}
	}
	return false
}

// mergeDivergences merges what a peer reports. The later report says whether a divergence is alone. Of two that are
// equally late, one has seen that end.
func (us *unitSet) mergeDivergences(u *splitUnit, all []signature.Divergence) {
	for _, m := range all {
		k, theirs := divergenceKey{m.Actor, m.Unreachable}, newDivergence(m.Seq, m.Announced, m.Epoch, m.Alone)
		switch ours, ok := u.divergences[k]; {
		case !ok:
		case theirs.announced > ours.announced, theirs.announced == ours.announced && !theirs.isAlone():
			ours.alone = 0
			u.divergences[k] = ours
		default:
			theirs.alone = 0
		}
		u.diverge(k, theirs)
		us.anyAlone = us.anyAlone || theirs.isAlone()
	}
}

// divergeSince notes divergences for our changes beyond k, which is what a node knew before it became
// unreachable. If it has them after all, its version vector will show that.
func (us *unitSet) divergeSince(id signature.NodeID, k signature.VersionVector, ours func(signature.Version) bool, fx *Effects) {
	last := map[string]signature.VersionVector{}
	us.ix.Since(k, func(r signature.Record) bool {
		if name, ok := us.cfg.Unit(r.Path); ok {
			for _, v := range r.Versions {
				if !ours(v) || k.Covers(v.Dot) {
					continue
				}
				if last[name] == nil {
					last[name] = signature.VersionVector{}
				}
				last[name][v.Dot.Actor] = max(last[name][v.Dot.Actor], v.Dot.Seq)
			}
		}
		return true
	})
	for _, name := range slices.Sorted(maps.Keys(last)) {
		for actor, seq := range last[name] {
			us.divergeLate(name, divergenceKey{actor, id}, seq, fx)
		}
	}
}

// divergeLate notes a divergence for an earlier change. Only the present actor can spend a seq to announce it. That of a
// former one travels with its change.
func (us *unitSet) divergeLate(name string, key divergenceKey, seq uint64, fx *Effects) {
	if us.noRoomFor(name) || us.ensure(name).divergences[key].seq >= seq {
		return
	}
	u, announced := us.ensure(name), seq
	if key.actor == us.cfg.Self {
		announced = us.newDot(fx).Seq
	}
	u.diverge(key, divergence{seq: seq, announced: announced, epoch: us.epochWithoutTerm(u)})
	fx.Save = true
}

// isBack reports whether a node has been met, and is reachable.
func (us *unitSet) isBack(id signature.NodeID) bool {
	_, met := us.peers.members[id]
	return met && !us.peers.unreachable[id]
}

// endAlone lets divergences cease to be alone once every member has applied the last that was.
func (us *unitSet) endAlone(front signature.VersionVector, fx *Effects) {
	us.anyAlone = false
	for _, u := range us.byName {
		for k, m := range u.divergences {
			if m.isAlone() && !u.undecided() && front[k.actor] >= m.alone && (us.isBack(k.unreachable) || k.unreachable == us.cfg.Self.Node) {
				m.alone = 0
				u.divergences[k], fx.Save = m, true
			}
			us.anyAlone = us.anyAlone || m.isAlone()
		}
	}
}

// pruneDivergences forgets the divergences of changes that every member has applied. Those from a
// node never met stay, since it may still arrive with its own.
func (us *unitSet) pruneDivergences(front signature.VersionVector) {
	for _, u := range us.byName {
		if u.undecided() {
			continue // they say who held the unit last
		}
		latest := u.latestTerm()
		if latest > 0 && u.name != wholeTree && !isLive(us.get(unitFolder(u.name))) {
			latest = 0 // the unit was deleted
		}
		for k, m := range u.divergences {
			// Those of the latest term stay: an earlier holder may return with changes that it has not inspected yet.
			if us.isBack(k.unreachable) && front[k.actor] >= m.announced && (latest == 0 || m.epoch != latest) {
				delete(u.divergences, k)
			}
		}
	}
	us.drop((*splitUnit).empty)
}

// forgetNode forgets the divergences from a removed node. Its splits are looked at anew.
func (us *unitSet) forgetNode(id signature.NodeID) {
	for _, u := range us.byName {
		maps.DeleteFunc(u.divergences, func(k divergenceKey, _ divergence) bool { return k.unreachable == id })
		u.asked = u.asked && !u.party(id)
	}
}
