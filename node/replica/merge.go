package replica

import (
	"fmt"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// cutIn takes in a whole cut: its listings and, with them, its knowledge.
func (c *Core) cutIn(now time.Time, ev CutIn, fx *Effects) {
	c.count.CutsTaken++
	c.count.RecordsReceived += uint64(len(ev.Cut.Listings))
	alarm := c.contradicts(ev.Cut)
	if alarm == nil {
		alarm = c.overfull(ev.Cut)
	}
	if alarm == nil {
		alarm = c.belied(ev.Cut)
	}
	if alarm != nil {
		alarm.Peer = ev.From
		fx.Notices = append(fx.Notices, *alarm)
		return
	}
	c.first.met(now)
	c.takeRuns(now, ev.Cut.Runs, fx)
	floor := c.floor.Clone()
	c.sink(ev.Cut.Floor)
	units := c.takeUnits(now, ev.Cut, fx)
	for _, l := range ev.Cut.Listings {
		switch units.of(l.Path) {
		case adopt:
			units.put(l)
		case void:
		case merge:
			if ev.Cut.Whole == nil || !ev.Cut.Whole.Has(signature.LeafOf(l.Path)) {
				c.mergeOrdinary(now, ev.From, l, ev.Cut, floor, fx)
			}
		}
	}
	if ev.Cut.Whole != nil {
		c.mergeWhole(now, ev.From, ev.Cut, floor, &units, fx)
	}
	c.dropUnnamed(ev.Cut, &units)
	units.finish(fx)
	news := c.knowledge.Join(ev.Cut.Knowledge)
	if p := c.peers[ev.From]; p != nil {
		p.known.Join(ev.Cut.Knowledge)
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
		n += 384 + len(v.Sig.Xattrs) + len(v.Sig.Kept.Xattrs) + len(v.Sig.Target)
	}
	return n
}

// overfull looks for what would make this node list or know more than it could tell
// its peers: they would take it for the one that breaks the protocol.
func (c *Core) overfull(cut Cut) *Notice {
	actors := len(c.knowledge)
	if _, known := c.knowledge[c.cfg.Self]; !known {
		actors++ // what is made here must have room
	}
	for a := range cut.Knowledge {
		if _, known := c.knowledge[a]; !known && a != c.cfg.Self {
			actors++
		}
	}
	if actors > signature.MaxActors {
		return &Notice{Kind: NoticeAlarm, Text: fmt.Sprintf(
			"peer would make this node know %d actors, of %d that can be; nothing of it is taken in", actors, signature.MaxActors)}
	}
	for _, l := range cut.Listings {
		r := c.get(l.Path)
		listed, _ := c.merged(r, l, cut.Knowledge)
		if len(listed) > 1 && (len(listed) > signature.MaxVersions || Weight(listed) > maxListing) {
			return &Notice{Kind: NoticeAlarm, Path: l.Path, Text: fmt.Sprintf(
				"peer would make this node list %d versions of %d bytes; nothing of it is taken in", len(listed), Weight(listed))}
		}
	}
	return nil
}

// contradicts looks for what no correct node sends: one dot with two signatures,
// changes of ours that we never made, or a floor of what its sender does not know.
func (c *Core) contradicts(cut Cut) *Notice {
	if seq := cut.Knowledge[c.cfg.Self]; seq > c.seq {
		return &Notice{Kind: NoticeAlarm, Text: fmt.Sprintf(
			"peer knows change %d of this node, which has made %d: its index was restored or copied; nothing of the peer is taken in", seq, c.seq)}
	}
	if !cut.Knowledge.CoversAll(cut.Floor) {
		return &Notice{Kind: NoticeAlarm, Text: "peer has dropped tombstones that it does not know; nothing of the peer is taken in"}
	}
	for _, l := range cut.Listings {
		r := c.get(l.Path)
		for _, v := range l.Versions {
			if !cut.Knowledge.Covers(v.Dot) {
				return &Notice{Kind: NoticeAlarm, Path: l.Path, Text: fmt.Sprintf("peer lists %v and does not know it", v.Dot)}
			}
			if w, ok := r.List(v.Dot); ok && w != v {
				return &Notice{Kind: NoticeAlarm, Path: l.Path, Own: v.Dot.Actor == c.cfg.Self, Text: fmt.Sprintf("two versions are named %v: a cloned or restored node", v.Dot)}
			}
		}
	}
	return nil
}

// mergeOrdinary merges a path that a cut names for what is new there. It may replace what
// is alive, and leave nothing in its place only where tombstones that are gone can have
// replaced both sides' versions.
func (c *Core) mergeOrdinary(now time.Time, from signature.NodeID, l signature.Listing, cut Cut, floor signature.Knowledge, fx *Effects) {
	if r := c.get(l.Path); listedAlive(r) && !c.heldUnit(l.Path) {
		if listed, _ := c.merged(r, l, cut.Knowledge); len(listed) == 0 {
			if v, odd := c.disputed(l, cut, floor); odd {
				c.dispute(now, from, l.Path, v, fx)
				return
			}
		}
	}
	c.mergeListing(l, cut.Knowledge)
}

// dropUnnamed drops what the sender of a cut knows and does not list, where the cut would
// name it: tombstones have replaced it that are gone there and were never here. A floor
// that we know explains nothing, for we know then what its tombstones replaced.
func (c *Core) dropUnnamed(cut Cut, units *takeover) {
	if c.knowledge.CoversAll(cut.Floor) || withoutUnnamed {
		return
	}
	named := make(map[signature.Path]bool, len(cut.Listings))
	for _, l := range cut.Listings {
		named[l.Path] = true
	}
	gone := func(v signature.Version) bool { return cut.Knowledge.Covers(v.Dot) && !cut.Since.Covers(v.Dot) }
	var stale []signature.Record
	c.ix.Since(cut.Since, func(r signature.Record) bool {
		whole := cut.Whole != nil && cut.Whole.Has(signature.LeafOf(r.Path))
		if !named[r.Path] && !whole && units.of(r.Path) == merge && slices.ContainsFunc(r.Listed, gone) {
			stale = append(stale, r)
		}
		return true
	})
	for _, r := range stale {
		r.Listed = slices.DeleteFunc(slices.Clone(r.Listed), gone)
		c.keepsOwn(&r)
		c.put(r)
	}
}

// mergeListing merges one path: a version stays if both list it, or if the side
// that lacks it does not know it.
func (c *Core) mergeListing(l signature.Listing, theirs signature.Knowledge) {
	r := c.get(l.Path)
	listed, news := c.merged(r, l, theirs)
	if !news && len(listed) == len(r.Listed) {
		return
	}
	if news {
		c.count.RecordsApplied++
	}
	r.Listed = listed
	c.keepsOwn(&r)
	c.put(r)
	if news && slices.ContainsFunc(l.Versions, func(v signature.Version) bool { return v.Case == signature.Brought }) {
		c.relics[r.Path] = true
	}
}

// keepsOwn has a content kept that this disk alone has, for all we know, and that a tombstone
// has replaced which is gone: a person may have forgone it while this node was no member. The
// floor came with the knowledge of that tombstone, before which no member's word of what it has
// landed covers a content that it never had.
func (c *Core) keepsOwn(r *signature.Record) {
	d := r.Held.Version.Dot
	if len(r.Listed) > 0 || r.Held.Form != signature.Plain || d.Actor.Node != c.cfg.Self.Node {
		return
	}
	for _, landed := range c.members {
		if landed.Covers(d) {
			return
		}
	}
	r.Held.Version.Case = signature.Forgone
}

// merged is what is listed for a path once l is taken in, and whether l brings
// anything new.
func (c *Core) merged(r signature.Record, l signature.Listing, theirs signature.Knowledge) (listed []signature.Version, news bool) {
	listed = make([]signature.Version, 0, len(r.Listed)+len(l.Versions))
	for _, v := range r.Listed {
		if withoutSuperseding || !theirs.Covers(v.Dot) || slices.ContainsFunc(l.Versions, func(w signature.Version) bool { return w.Dot == v.Dot }) {
			listed = append(listed, v)
		}
	}
	for _, v := range l.Versions {
		if _, both := r.List(v.Dot); !both && (withoutRefusal || !c.knowledge.Covers(v.Dot)) {
			if withoutFixedStamps {
				v.Stamp = v.Sig.MTime
			}
			listed, news = append(listed, v), true
		}
	}
	if !news && len(listed) == len(r.Listed) {
		return r.Listed, false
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
	return !withoutEquals && w.Sig.SameContent(v.Sig) && (!v.Sig.Kept.Set || v.Sig.Kept == w.Sig.Kept)
}
