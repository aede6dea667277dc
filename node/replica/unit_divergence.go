package replica

import (
	"maps"
	"slices"

	"github.com/clsync/clsync/signature"
)

type divergenceKey struct {
	actor       signature.Actor
	unreachable signature.NodeID
}

type divergence struct {
	seq, announced, epoch uint64
	alone                 bool
}

// Unreachable: nothing was heard of these nodes by any route for the bound; of all others
// something was.
type Unreachable struct{ IDs []signature.NodeID }

func (Unreachable) event() {}

// mark leaves the marks of a change made here with that seq.
func (us *unitSet) noteDivergence(p signature.Path, seq uint64) {
	if len(us.peers.unreachable)+len(us.terms) == 0 {
		return
	}
	name, ok := us.cfg.Unit(p)
	if !ok || us.splits[name] == nil && len(us.splits) >= maxUnits {
		return
	}
	if t, held := us.terms[name]; held {
		us.divergeFromAll(name, divergence{seq, seq, t.epoch, t.alone})
		return
	}
	for id := range us.peers.unreachable {
		u := us.ensure(name)
		u.diverge(divergenceKey{us.cfg.Self, id}, divergence{seq: seq, announced: seq, epoch: u.latestTerm()})
	}
}

// markAll leaves marks that name every other member.
func (us *unitSet) divergeFromAll(name string, m divergence) {
	u := us.ensure(name)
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

// markAs leaves a mark, or moves it on. More than can be told are not remembered: of a
// change without one there is no split, but a conflict.
func (u *splitUnit) diverge(k divergenceKey, m divergence) {
	if was, ok := u.divergences[k]; ok || len(u.divergences) < signature.MaxDivergences {
		m.announced = max(m.announced, was.announced)
		if was.seq > m.seq {
			m.seq, m.epoch = was.seq, was.epoch
		}
		m.alone = m.alone || was.alone
		u.divergences[k] = m
	}
}

func (us *unitSet) mergeDivergences(u *splitUnit, s signature.UnitState) {
	for _, m := range s.Divergences {
		u.diverge(divergenceKey{m.Actor, m.Unreachable}, divergence{m.Seq, m.Announced, m.Epoch, m.Alone})
	}
}

// lose takes in who is lost. What was changed before that was noticed, and did not reach
// the node, is marked now. Who had heard of it after all shows that by what it knows.
func (us *unitSet) setUnreachable(ev Unreachable, fx *Effects) {
	was := us.peers.unreachable
	us.peers.unreachable = map[signature.NodeID]bool{}
	for _, id := range ev.IDs {
		if us.peers.unreachable[id] = true; was[id] || us.cfg.ReceiveOnly {
			continue
		}
		k, met := us.peers.lastKnown[id]
		if !met {
			if k, met = us.peers.members[id]; !met {
				continue
			}
		}
		last := map[string]uint64{}
		us.ix.Since(k, func(r signature.Record) bool {
			if name, ok := us.cfg.Unit(r.Path); ok {
				for _, v := range r.Versions {
					if v.Dot.Actor == us.cfg.Self && !k.Covers(v.Dot) {
						last[name] = max(last[name], v.Dot.Seq)
					}
				}
			}
			return true
		})
		for _, name := range slices.Sorted(maps.Keys(last)) {
			seq := last[name]
			key := divergenceKey{us.cfg.Self, id}
			if us.splits[name] == nil && len(us.splits) >= maxUnits || us.ensure(name).divergences[key].seq >= seq {
				continue
			}
			us.ensure(name).diverge(key, divergence{seq: seq, announced: us.announceSeq(fx), epoch: us.ensure(name).latestTerm()})
		}
	}
}

// reapMarks forgets the marks of changes that every member has landed: nobody can be
// apart from those any more. One never met may still come with its own.
func (us *unitSet) pruneDivergences(front signature.VersionVector) {
	for name, u := range us.splits {
		if u.undecided() {
			continue // they say who held the unit last
		}
		latest := u.latestTerm()
		if latest > 0 && !isLive(us.get(unitFolder(name))) {
			latest = 0 // the unit is gone
		}
		for k, m := range u.divergences {
			if _, met := us.peers.members[k.unreachable]; !met || front[k.actor] < m.announced || us.peers.unreachable[k.unreachable] {
				continue
			}
			if latest > 0 && m.epoch == latest { // who held the unit before may come back with what no look has told
				m.alone = false
				u.divergences[k] = m
				continue
			}
			delete(u.divergences, k)
		}
		if u.empty() {
			delete(us.splits, name)
			us.crowded = false
		}
	}
}

// unmark forgets the marks that name a node which left for good.
func (us *unitSet) forgetNode(id signature.NodeID) {
	for _, u := range us.splits {
		maps.DeleteFunc(u.divergences, func(k divergenceKey, _ divergence) bool { return k.unreachable == id })
	}
}
