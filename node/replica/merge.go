package replica

import (
	"fmt"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// cutIn takes in a whole cut: its listings and, with them, its knowledge.
func (c *Core) mergeChangeset(now time.Time, ev ChangesetIn, fx *Effects) {
	c.count.ChangesetsMerged++
	c.count.RecordsReceived += uint64(len(ev.Changeset.Paths))
	alarm := c.checkDots(ev.Changeset)
	if alarm == nil {
		alarm = c.checkLimits(ev.Changeset)
	}
	if alarm == nil {
		alarm = c.checkUnits(ev.Changeset)
	}
	if alarm != nil {
		alarm.Peer = ev.From
		fx.Notices = append(fx.Notices, *alarm)
		return
	}
	c.firstMerge.met(now)
	c.points.mergeRuns(now, ev.Changeset.Runs, fx)
	pruned := c.pruner.pruned.Clone()
	c.pruner.mergePruned(ev.Changeset.Pruned)
	units := c.units.mergeStates(now, ev.Changeset, fx)
	for _, pv := range ev.Changeset.Paths {
		switch units.of(pv.Path) {
		case adopt:
			units.put(pv)
		case void:
		case merge:
			if ev.Changeset.Whole == nil || !ev.Changeset.Whole.Has(signature.LeafOf(pv.Path)) {
				c.mergeOrdinary(now, ev.From, pv, ev.Changeset, pruned, fx)
			}
		}
	}
	if ev.Changeset.Whole != nil {
		c.mergeWhole(now, ev.From, ev.Changeset, pruned, &units, fx)
	}
	c.dropOmitted(ev.Changeset, &units)
	units.finish(fx)
	news := c.known.Join(ev.Changeset.Known)
	if p := c.peers.connected[ev.From]; p != nil {
		p.known.Join(ev.Changeset.Known)
	}
	c.points.review()
	fx.Acks = append(fx.Acks, ev.From)
	if news {
		c.headsDue, fx.Save = true, true
	}
}

// maxListing bounds what is listed for a path, by weight. A page that ends with the
// greatest, and one version made here on top of it, still fits into a frame.
const maxPathWeight = 384 << 10

// Weight is about what the versions of a path take in memory, and never less than
// what they take on the wire.
func Weight(vs []signature.Version) int {
	n := 0
	for _, v := range vs {
		n += 384 + len(v.Sig.Xattrs) + len(v.Sig.FormerFolder.Xattrs) + len(v.Sig.Target)
	}
	return n
}

// overfull looks for what would make this node list or know more than it could tell
// its peers: they would take it for the one that breaks the protocol.
func (c *Core) checkLimits(cs signature.Changeset) *Notice {
	actors := len(c.known)
	if _, known := c.known[c.cfg.Self]; !known {
		actors++ // what is made here must have room
	}
	for a := range cs.Known {
		if _, known := c.known[a]; !known && a != c.cfg.Self {
			actors++
		}
	}
	if actors > signature.MaxActors {
		return &Notice{Kind: NoticeAlarm, Text: fmt.Sprintf(
			"peer would make this node know %d actors, of %d that can be; nothing of it is taken in", actors, signature.MaxActors)}
	}
	for _, pv := range cs.Paths {
		r := c.get(pv.Path)
		versions, _ := c.merged(r, pv, cs.Known)
		if len(versions) > 1 && (len(versions) > signature.MaxVersions || Weight(versions) > maxPathWeight) {
			return &Notice{Kind: NoticeAlarm, Path: pv.Path, Text: fmt.Sprintf(
				"peer would make this node list %d versions of %d bytes; nothing of it is taken in", len(versions), Weight(versions))}
		}
	}
	return nil
}

// contradicts looks for what no correct node sends: one dot with two signatures,
// changes of ours that we never made, or a floor of what its sender does not know.
func (c *Core) checkDots(cs signature.Changeset) *Notice {
	if seq := cs.Known[c.cfg.Self]; seq > c.seq {
		return &Notice{Kind: NoticeAlarm, Text: fmt.Sprintf(
			"peer knows change %d of this node, which has made %d: its index was restored or copied; nothing of the peer is taken in", seq, c.seq)}
	}
	if !cs.Known.CoversAll(cs.Pruned) {
		return &Notice{Kind: NoticeAlarm, Text: "peer has dropped tombstones that it does not know; nothing of the peer is taken in"}
	}
	for _, pv := range cs.Paths {
		r := c.get(pv.Path)
		for _, v := range pv.Versions {
			if !cs.Known.Covers(v.Dot) {
				return &Notice{Kind: NoticeAlarm, Path: pv.Path, Text: fmt.Sprintf("peer lists %v and does not know it", v.Dot)}
			}
			if w, ok := r.Find(v.Dot); ok && w != v {
				return &Notice{Kind: NoticeAlarm, Path: pv.Path, Own: v.Dot.Actor == c.cfg.Self, Text: fmt.Sprintf("two versions are named %v: a cloned or restored node", v.Dot)}
			}
		}
	}
	return nil
}

// mergeOrdinary merges a path that a cut names for what is new there. It may replace what
// is alive, and leave nothing in its place only where tombstones that are gone can have
// replaced both sides' versions.
func (c *Core) mergeOrdinary(now time.Time, from signature.NodeID, pv signature.PathVersions, cs signature.Changeset, pruned signature.VersionVector, fx *Effects) {
	if r := c.get(pv.Path); isLive(r) && !c.units.splitBlocked(pv.Path) {
		if versions, _ := c.merged(r, pv, cs.Known); len(versions) == 0 {
			if v, odd := c.comparer.disputed(pv, cs, pruned); odd {
				c.comparer.dispute(now, from, pv.Path, v, fx)
				return
			}
		}
	}
	c.mergePath(pv, cs.Known)
}

// dropUnnamed drops what the sender of a cut knows and does not list, where the cut would
// name it: tombstones have replaced it that are gone there and were never here. A floor
// that we know explains nothing, for we know then what its tombstones replaced.
func (c *Core) dropOmitted(cs signature.Changeset, units *unitMerge) {
	if c.known.CoversAll(cs.Pruned) || withoutUnnamed {
		return
	}
	named := make(map[signature.Path]bool, len(cs.Paths))
	for _, pv := range cs.Paths {
		named[pv.Path] = true
	}
	gone := func(v signature.Version) bool { return cs.Known.Covers(v.Dot) && !cs.Since.Covers(v.Dot) }
	var stale []signature.Record
	c.ix.Since(cs.Since, func(r signature.Record) bool {
		whole := cs.Whole != nil && cs.Whole.Has(signature.LeafOf(r.Path))
		if !named[r.Path] && !whole && units.of(r.Path) == merge && slices.ContainsFunc(r.Versions, gone) {
			stale = append(stale, r)
		}
		return true
	})
	for _, r := range stale {
		r.Versions = slices.DeleteFunc(slices.Clone(r.Versions), gone)
		c.keepUnshared(&r)
		c.put(r)
	}
}

// mergeListing merges one path: a version stays if both list it, or if the side
// that lacks it does not know it.
func (c *Core) mergePath(pv signature.PathVersions, theirs signature.VersionVector) {
	r := c.get(pv.Path)
	versions, news := c.merged(r, pv, theirs)
	if !news && len(versions) == len(r.Versions) {
		return
	}
	if news {
		c.count.RecordsApplied++
	}
	r.Versions = versions
	c.keepUnshared(&r)
	c.put(r)
	if news && slices.ContainsFunc(pv.Versions, func(v signature.Version) bool { return v.Case == signature.Preexisting }) {
		c.conflicts.preexisting[r.Path] = true
	}
}

// keepsOwn has a content kept that this disk alone has, for all we know, and that a tombstone
// has replaced which is gone: a person may have forgone it while this node was no member. The
// floor came with the knowledge of that tombstone, before which no member's word of what it has
// landed covers a content that it never had.
func (c *Core) keepUnshared(r *signature.Record) {
	d := r.Applied.Version.Dot
	if len(r.Versions) > 0 || r.Applied.Form != signature.Plain || d.Actor.Node != c.cfg.Self.Node {
		return
	}
	for _, applied := range c.peers.members {
		if applied.Covers(d) {
			return
		}
	}
	r.Applied.Version.Case = signature.Overriding
}

// merged is what is listed for a path once l is taken in, and whether l brings
// anything new.
func (c *Core) merged(r signature.Record, pv signature.PathVersions, theirs signature.VersionVector) (versions []signature.Version, news bool) {
	versions = make([]signature.Version, 0, len(r.Versions)+len(pv.Versions))
	for _, v := range r.Versions {
		if withoutSuperseding || !theirs.Covers(v.Dot) || slices.ContainsFunc(pv.Versions, func(w signature.Version) bool { return w.Dot == v.Dot }) {
			versions = append(versions, v)
		}
	}
	for _, v := range pv.Versions {
		if _, both := r.Find(v.Dot); !both && (withoutRefusal || !c.known.Covers(v.Dot)) {
			if withoutFixedStamps {
				v.Stamp = v.Sig.MTime
			}
			versions, news = append(versions, v), true
		}
	}
	if !news && len(versions) == len(r.Versions) {
		return r.Versions, false
	}
	if !withoutOrder {
		signature.SortVersions(versions)
	}
	return versions, news
}

// distinct leaves out a version where a greater one says the same: what is left, if
// more than one, is a conflict. It is a function of the listed versions alone, so
// that all nodes judge alike. What is left out stays listed until a version replaces
// it: were it dropped, then what it had replaced would stay where the greater one is
// known already, because no cut would name the path again.
func distinct(versions []signature.Version) []signature.Version {
	if len(versions) < 2 {
		return versions
	}
	kept := make([]signature.Version, 0, len(versions))
	for _, v := range versions {
		if !slices.ContainsFunc(kept, func(w signature.Version) bool { return subsumes(w, v) }) {
			kept = append(kept, v)
		}
	}
	return kept
}

// says tells whether w, the greater, makes v needless: equal contents, and no
// folder facts kept by v alone.
func subsumes(w, v signature.Version) bool {
	return !withoutEquals && w.Sig.SameContent(v.Sig) && (!v.Sig.FormerFolder.Set || v.Sig.FormerFolder == w.Sig.FormerFolder)
}
