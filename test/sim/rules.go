package sim

import (
	"maps"
	"math"
	"slices"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// Oracles that watch every step. They work out by themselves what the core says.

// A change is a version that stands for what a user did.
type change struct {
	path     signature.Path
	dot      signature.Dot
	replaced signature.Dot // what the disk showed, by its author
	ousted   []string      // the contents that it did show
}

// saved notes what a node's commit made durable: from now on a dot has one meaning, for ever, and
// what was replaced is dead.
func (s *sim) saved(n *simNode) {
	for _, c := range n.made {
		s.dead[c.replaced] = c.dot
		delete(s.opened, c.dot) // an index that is put back may write it again, which is no further change
		for _, was := range c.ousted {
			s.past[pair{c.path, was}] = c.dot
		}
		m := s.alone[c.path]
		if m == nil {
			m = map[signature.Dot]bool{}
			s.alone[c.path] = m
		}
		delete(m, c.replaced)
		m[c.dot] = true
	}
	n.made = nil
	for p := range n.ix.unsaved {
		r, _ := n.ix.Get(p)
		// Elsewhere, with its folder's; or its author could not know that the folder's had gone.
		dropped := func(v signature.Version) bool {
			return !v.Sig.Exists() && (n.core.Pruned().Covers(v.Dot) || s.forgets() || s.restored[v.Dot.Actor.Node])
		}
		// If a tombstone did not wait for the author, whoever has the folder's metadata records it
		// again.
		awaited := !s.forgets() || len(n.core.Pruned()) == 0
		if up, ok := p.Parent(); ok && awaited && slices.ContainsFunc(r.Versions, func(v signature.Version) bool { return !dropped(v) }) {
			if q, _ := n.ix.Get(up); len(q.Versions) == 0 && !n.onLostBranch(p) {
				s.fail("orphan: node %d lists %s and nothing for its folder", n.id, showRecord(r))
			}
		}
		for _, v := range r.Versions {
			if w, ok := s.told[v.Dot]; ok && w != v {
				s.fail("one dot, two signatures: %s is %s, and was %s", p, showVersion(v), showVersion(w))
			}
			if s.rotten[v.Sig.Hash] {
				s.fail("rot: node %d lists %s", n.id, showRecord(r))
			}
			s.told[v.Dot], s.versions[contentAt(p, v.Sig)] = v, true
		}
	}
	clear(n.ix.unsaved)
}

// forgotten lets go of changes that no index tells of any more: what they replaced may
// come back with whoever had it.
func (s *sim) forgotten() {
	known := func(d signature.Dot) bool {
		return slices.ContainsFunc(s.nodes, func(n *simNode) bool { return n.ix.Meta().Known.Covers(d) })
	}
	for was, by := range s.dead {
		if !known(by) {
			delete(s.dead, was)
		}
	}
	maps.DeleteFunc(s.past, func(_ pair, by signature.Dot) bool { return !known(by) })
	for _, dots := range s.alone {
		for d := range dots {
			if !known(d) {
				dots[signature.Dot{Seq: math.MaxUint64}] = true // none of them is alone any more
			}
		}
	}
}

// judgeAlone: a lone edit or delete wins. Concurrent changes are checked elsewhere.
func (s *sim) judgeAlone() {
	for p, dots := range s.alone {
		if len(dots) != 1 || s.ignorable.match(p) {
			continue
		}
		r, _ := s.nodes[0].ix.Get(p)
		for d := range dots {
			if s.voided[d] {
				continue
			}
			if len(r.Versions) == 0 && !s.told[d].Sig.Exists() {
				continue // a tombstone that all have applied and pruned
			}
			if len(r.Versions) == 0 || s.of(r.Versions[0].Dot) != d && !isFolder(r) && !s.overruled[d] {
				s.fail("lone: %s shows not %s, which nobody has replaced\n%s", p, showDot(d), s.records())
			}
		}
	}
}

func isFolder(r signature.Record) bool {
	return r.OnDisk.Type == signature.Folder
}

// judgeVerdict: there is something to decide.
func (n *simNode) judgeVerdict(p signature.Path, v signature.Version, was signature.Record) {
	// With outruns, patterns or a full disk, a second node may take over a conflict that waits for a content.
	if by, twice := n.s.judges[v.Case]; twice && v.Case != signature.Overriding && by != n.id && n.s.faults == 0 && n.s.healthy && !n.s.outruns && !n.s.anyDiskFailed() && len(n.s.ignorable) == 0 {
		n.s.fail("judges: nodes %d and %d both decided %s", by, n.id, showRecord(was))
	}
	n.s.judges[v.Case] = n.id
	if !undecided(was) && !keepsOriginal(v, was) {
		n.s.fail("needless: node %d made verdict %s of %s, whose versions are equal", n.id, showVersion(v), showRecord(was))
	}
}

// judgeMetadata: what a user has not touched is as the author had it, whatever this disk
// makes of it. A file that replaces another has its own.
func (n *simNode) judgeMetadata(p signature.Path, v signature.Version, was, is signature.Record) {
	applied := was.Applied.Version
	if applied.Dot.IsZero() || was.Applied.Form != signature.Plain || applied.Sig.Type != v.Sig.Type || was.Stat.Ino != is.Stat.Ino {
		return
	}
	if was.Stat.Inspected == 0 && !was.OnDisk.SameContent(is.OnDisk) && n.applied[p] != 0 && n.applied[p] != is.Stat.Ino {
		return // it was renamed or linked over a fresh apply, whose record then got its stat
	}
	if was.OnDisk.MTime == is.OnDisk.MTime && v.Sig.MTime != applied.Sig.MTime {
		n.s.fail("facts: node %d gave %s of %s a time that is its disk's alone, not %s's", n.id, showVersion(v), p, showVersion(applied))
	}
}

// judgeStamp: a stamp is ahead of its author's clock only to be above what it replaces, or may
// have: by a microsecond, or by the least if only links changed. The replaced version may have left
// the record, if a crash interrupted its apply.
func (n *simNode) judgeStamp(p signature.Path, v signature.Version, was signature.Record) {
	applied := was.Applied.Version
	above := func(w signature.Version) bool { return v.Stamp == w.Stamp+1 || v.Stamp == w.Stamp+1000 }
	if v.Stamp > max(n.time().UnixNano(), n.s.opened[v.Dot].at) && !(above(applied) && !applied.Dot.IsZero()) && !n.s.said(above) {
		n.s.fail("stamp: node %d gave %s of %s one that lies ahead", n.id, showVersion(v), p)
	}
	if !applied.Dot.IsZero() && v.Stamp <= applied.Stamp {
		n.s.fail("stamp: node %d gave %s of %s one that is not above that of %s", n.id, showVersion(v), p, showVersion(applied))
	}
}

// said tells whether anybody has ever told of such a version.
func (s *sim) said(such func(signature.Version) bool) bool {
	for _, v := range s.told {
		if such(v) {
			return true
		}
	}
	return false
}

// judgeApplied: what is reported as applied is on the disk, as far as the core knows its disk.
func (n *simNode) judgeApplied(applied signature.VersionVector) {
	n.ix.Ascend("", func(r signature.Record) bool {
		if v, ok := n.shows(r); ok && applied.Covers(v.Dot) && r.Applied.Version.Dot != v.Dot {
			n.s.fail("landed: node %d tells that %s has, and holds %s", n.id, showVersion(v), showRecord(r))
		}
		return true
	})
}

// judgeEffects: an apply asks for nothing that the index says cannot be, and a
// cluster at rest does nothing.
func (n *simNode) judgeEffects(fx replica.Effects) {
	if !fx.Wake.IsZero() && fx.Wake == fx.Wake.Round(0) {
		n.s.fail("timer: node %d waits for a time of the wall clock, which may be set back", n.id)
	}
	if n.s.still && len(fx.Apply)+len(fx.Changesets)+len(fx.Fetch)+len(fx.Store) > 0 {
		n.s.fail("not silent: node %d: %s", n.id, showEffects(fx))
	}
	shows := map[signature.Path]signature.Type{}
	kind := func(p signature.Path) signature.Type {
		if t, ok := shows[p]; ok || p == "" {
			return t
		}
		r, _ := n.ix.Get(p)
		return r.OnDisk.Type
	}
	leave := func(t replica.ApplyTask) {
		shows[t.Path] = t.Target.Type
		if t.Source == replica.FromMove {
			shows[t.Name] = signature.Absent
		}
	}
	for _, t := range slices.Concat(n.applying...) {
		leave(t)
	}
	if len(fx.Apply) > 0 {
		n.applying = append(n.applying, fx.Apply)
	}
	for _, t := range fx.Apply {
		if slices.ContainsFunc(n.applying[0], func(o replica.ApplyTask) bool { return o.Path == t.Path }) && len(n.applying) > 1 {
			n.s.fail("plan: node %d applies %s twice at a time", n.id, t.Path)
		}
		up, below := t.Path.Parent()
		if below && t.Target.Exists() && kind(up) != signature.Folder {
			n.s.fail("plan: node %d applies %s before its folder", n.id, t.Path)
		}
		if t.Expect.Type == signature.Folder && t.Target.Type != signature.Folder {
			n.ix.Children(t.Path, func(r signature.Record) bool {
				if kind(r.Path) > signature.Absent {
					n.s.fail("plan: node %d applies %s over a folder that holds %s", n.id, t.Path, r.Path)
				}
				return true
			})
		}
		leave(t)
	}
}

// judgeRecords: the disk has what the records say, and no folder has metadata that nobody gave it.
func (s *sim) judgeRecords(n *simNode) {
	versions := map[signature.Path]bool{}
	n.ix.Ascend("", func(r signature.Record) bool {
		at := n.disk.names[r.Path]
		v, plain := n.shows(r)
		switch {
		case n.patterns.match(r.Path):
		case !plain && len(r.Versions) > 0:
			versions[r.Path] = true
			if at == nil || at.kind != signature.Folder {
				s.fail("records: node %d: %s is no folder\n%s", n.id, showRecord(r), s.records())
			}
		case plain && v.Sig.Exists():
			versions[r.Path] = true
			want := v.Sig.Bare()
			want.MTime = n.disk.keeps(want.MTime)
			if at == nil || n.disk.signature(at) != want {
				s.fail("records: node %d: the disk does not show %s\n%s", n.id, showRecord(r), s.records())
			}
		}
		return true
	})
	for p, at := range n.disk.names {
		if at.kind == signature.Folder && at.mtime == 0 && !n.patterns.match(p) { // an ignored one may not have got its metadata from a peer yet
			s.fail("made up: node %d: the facts of folder %s\n%s", n.id, p, s.records())
		}
		if !versions[p] && !n.patterns.match(p) {
			s.fail("records: node %d: nothing is listed for %s\n%s", n.id, p, s.records())
		}
	}
}

// onLostBranch reports whether p lies in a unit that waits for the winning branch. Its versions may have
// gaps where changes of another branch were void. Nothing of them is applied, and all are replaced.
func (n *simNode) onLostBranch(p signature.Path) bool {
	t := n.tenantAt(p)
	if t == nil {
		return false
	}
	u := t.record()
	return u.Verdict.Round > 0 && (u.Verdict.Branch.IsZero() || u.Verdict.Branch != u.Branch)
}
