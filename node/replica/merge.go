package replica

import (
	"fmt"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// cutIn takes in a whole cut: its listings and, with them, its knowledge.
func (c *Core) cutIn(now time.Time, ev ChangesetIn, fx *Effects) {
	c.count.ChangesetsMerged++
	c.count.RecordsReceived += uint64(len(ev.Changeset.Paths))
	alarm := c.contradicts(ev.Changeset)
	if alarm == nil {
		alarm = c.overfull(ev.Changeset)
	}
	if alarm == nil {
		alarm = c.belied(ev.Changeset)
	}
	if alarm != nil {
		alarm.Peer = ev.From
		fx.Notices = append(fx.Notices, *alarm)
		return
	}
	c.first.met(now)
	c.takeRuns(now, ev.Changeset.Runs, fx)
	floor := c.floor.Clone()
	c.sink(ev.Changeset.Pruned)
	units := c.takeUnits(now, ev.Changeset, fx)
	for _, l := range ev.Changeset.Paths {
		switch units.of(l.Path) {
		case adopt:
			units.put(l)
		case void:
		case merge:
			if ev.Changeset.Whole == nil || !ev.Changeset.Whole.Has(signature.LeafOf(l.Path)) {
				c.mergeOrdinary(now, ev.From, l, ev.Changeset, floor, fx)
			}
		}
	}
	if ev.Changeset.Whole != nil {
		c.mergeWhole(now, ev.From, ev.Changeset, floor, &units, fx)
	}
	c.dropUnnamed(ev.Changeset, &units)
	units.finish(fx)
	news := c.knowledge.Join(ev.Changeset.Known)
	if p := c.peers[ev.From]; p != nil {
		p.known.Join(ev.Changeset.Known)
	}
	c.reviewPoints()
	fx.Acks = append(fx.Acks, ev.From)
	if news {
		c.headsDue, fx.Save = true, true
	}
}

// maxListing bounds what is listed for a path, by weight. A page that ends with the
// greatest, and one version made here on top of it, still fits into a frame.
const maxListing = 384 << 10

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
func (c *Core) overfull(cut signature.Changeset) *Notice {
	actors := len(c.knowledge)
	if _, known := c.knowledge[c.cfg.Self]; !known {
		actors++ // what is made here must have room
	}
	for a := range cut.Known {
		if _, known := c.knowledge[a]; !known && a != c.cfg.Self {
			actors++
		}
	}
	if actors > signature.MaxActors {
		return &Notice{Kind: NoticeAlarm, Text: fmt.Sprintf(
			"peer would make this node know %d actors, of %d that can be; nothing of it is taken in", actors, signature.MaxActors)}
	}
	for _, l := range cut.Paths {
		r := c.get(l.Path)
		listed, _ := c.merged(r, l, cut.Known)
		if len(listed) > 1 && (len(listed) > signature.MaxVersions || Weight(listed) > maxListing) {
			return &Notice{Kind: NoticeAlarm, Path: l.Path, Text: fmt.Sprintf(
				"peer would make this node list %d versions of %d bytes; nothing of it is taken in", len(listed), Weight(listed))}
		}
	}
	return nil
}

// contradicts looks for what no correct node sends: one dot with two signatures,
// changes of ours that we never made, or a floor of what its sender does not know.
func (c *Core) contradicts(cut signature.Changeset) *Notice {
	if seq := cut.Known[c.cfg.Self]; seq > c.seq {
		return &Notice{Kind: NoticeAlarm, Text: fmt.Sprintf(
			"peer knows change %d of this node, which has made %d: its index was restored or copied; nothing of the peer is taken in", seq, c.seq)}
	}
	if !cut.Known.CoversAll(cut.Pruned) {
		return &Notice{Kind: NoticeAlarm, Text: "peer has dropped tombstones that it does not know; nothing of the peer is taken in"}
	}
	for _, l := range cut.Paths {
		r := c.get(l.Path)
		for _, v := range l.Versions {
			if !cut.Known.Covers(v.Dot) {
				return &Notice{Kind: NoticeAlarm, Path: l.Path, Text: fmt.Sprintf("peer lists %v and does not know it", v.Dot)}
			}
			if w, ok := r.Find(v.Dot); ok && w != v {
				return &Notice{Kind: NoticeAlarm, Path: l.Path, Own: v.Dot.Actor == c.cfg.Self, Text: fmt.Sprintf("two versions are named %v: a cloned or restored node", v.Dot)}
			}
		}
	}
	return nil
}

// mergeOrdinary merges a path that a cut names for what is new there. It may replace what
// is alive, and leave nothing in its place only where tombstones that are gone can have
// replaced both sides' versions.
func (c *Core) mergeOrdinary(now time.Time, from signature.NodeID, l signature.PathVersions, cut signature.Changeset, floor signature.VersionVector, fx *Effects) {
	if r := c.get(l.Path); listedAlive(r) && !c.heldUnit(l.Path) {
		if listed, _ := c.merged(r, l, cut.Known); len(listed) == 0 {
			if v, odd := c.disputed(l, cut, floor); odd {
				c.dispute(now, from, l.Path, v, fx)
				return
			}
		}
	}
	c.mergeListing(l, cut.Known)
}

// dropUnnamed drops what the sender of a cut knows and does not list, where the cut would
// name it: tombstones have replaced it that are gone there and were never here. A floor
// that we know explains nothing, for we know then what its tombstones replaced.
func (c *Core) dropUnnamed(cut signature.Changeset, units *takeover) {
	if c.knowledge.CoversAll(cut.Pruned) || withoutUnnamed {
		return
	}
	named := make(map[signature.Path]bool, len(cut.Paths))
	for _, l := range cut.Paths {
		named[l.Path] = true
	}
	gone := func(v signature.Version) bool { return cut.Known.Covers(v.Dot) && !cut.Since.Covers(v.Dot) }
	var stale []signature.Record
	c.ix.Since(cut.Since, func(r signature.Record) bool {
		whole := cut.Whole != nil && cut.Whole.Has(signature.LeafOf(r.Path))
		if !named[r.Path] && !whole && units.of(r.Path) == merge && slices.ContainsFunc(r.Versions, gone) {
			stale = append(stale, r)
		}
		return true
	})
	for _, r := range stale {
		r.Versions = slices.DeleteFunc(slices.Clone(r.Versions), gone)
		c.keepsOwn(&r)
		c.put(r)
	}
}

// mergeListing merges one path: a version stays if both list it, or if the side
// that lacks it does not know it.
func (c *Core) mergeListing(l signature.PathVersions, theirs signature.VersionVector) {
	r := c.get(l.Path)
	listed, news := c.merged(r, l, theirs)
	if !news && len(listed) == len(r.Versions) {
		return
	}
	if news {
		c.count.RecordsApplied++
	}
	r.Versions = listed
	c.keepsOwn(&r)
	c.put(r)
	if news && slices.ContainsFunc(l.Versions, func(v signature.Version) bool { return v.Case == signature.Preexisting }) {
		c.relics[r.Path] = true
	}
}

// keepsOwn has a content kept that this disk alone has, for all we know, and that a tombstone
// has replaced which is gone: a person may have forgone it while this node was no member. The
// floor came with the knowledge of that tombstone, before which no member's word of what it has
// landed covers a content that it never had.
func (c *Core) keepsOwn(r *signature.Record) {
	d := r.Applied.Version.Dot
	if len(r.Versions) > 0 || r.Applied.Form != signature.Plain || d.Actor.Node != c.cfg.Self.Node {
		return
	}
	for _, landed := range c.members {
		if landed.Covers(d) {
			return
		}
	}
	r.Applied.Version.Case = signature.Overriding
}

// merged is what is listed for a path once l is taken in, and whether l brings
// anything new.
func (c *Core) merged(r signature.Record, l signature.PathVersions, theirs signature.VersionVector) (listed []signature.Version, news bool) {
	listed = make([]signature.Version, 0, len(r.Versions)+len(l.Versions))
	for _, v := range r.Versions {
		if withoutSuperseding || !theirs.Covers(v.Dot) || slices.ContainsFunc(l.Versions, func(w signature.Version) bool { return w.Dot == v.Dot }) {
			listed = append(listed, v)
		}
	}
	for _, v := range l.Versions {
		if _, both := r.Find(v.Dot); !both && (withoutRefusal || !c.knowledge.Covers(v.Dot)) {
			if withoutFixedStamps {
				v.Stamp = v.Sig.MTime
			}
			listed, news = append(listed, v), true
		}
	}
	if !news && len(listed) == len(r.Versions) {
		return r.Versions, false
	}
	if !withoutOrder {
		signature.SortVersions(listed)
	}
	return listed, news
}

// distinct leaves out a version where a greater one says the same: what is left, if
// more than one, is a conflict. It is a function of the listed versions alone, so
// that all nodes judge alike. What is left out stays listed until a version replaces
// it: were it dropped, then what it had replaced would stay where the greater one is
// known already, because no cut would name the path again.
func distinct(listed []signature.Version) []signature.Version {
	if len(listed) < 2 {
		return listed
	}
	kept := make([]signature.Version, 0, len(listed))
	for _, v := range listed {
		if !slices.ContainsFunc(kept, func(w signature.Version) bool { return says(w, v) }) {
			kept = append(kept, v)
		}
	}
	return kept
}

// says tells whether w, the greater, makes v needless: equal contents, and no
// folder facts kept by v alone.
func says(w, v signature.Version) bool {
	return !withoutEquals && w.Sig.SameContent(v.Sig) && (!v.Sig.FormerFolder.Set || v.Sig.FormerFolder == w.Sig.FormerFolder)
}
