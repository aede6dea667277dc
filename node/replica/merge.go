package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// mergeChangeset merges a peer's versions and version vector into the index, all or nothing.
func (c *Core) mergeChangeset(now time.Time, ev ChangesetIn, fx *Effects) {
	c.count.ChangesetsMerged++
	c.count.RecordsReceived += uint64(ev.Changeset.Len())
	if alarm := c.checkChangeset(ev.Changeset); alarm != nil {
		alarm.Peer = ev.From
		fx.Notices = append(fx.Notices, *alarm)
		return
	}
	c.firstMerge.met(now, c.cfg.Self, ev.Changeset.Known)
	c.points.mergeRuns(now, ev.Changeset.Runs, fx)
	pruned, digest := c.pruner.pruned.Clone(), c.comparer.digest
	c.pruner.mergePruned(ev.Changeset.Pruned)
	units := c.units.mergeStates(now, ev.Changeset, fx)
	defer c.fetcher.noteExpress(ev.Changeset) // once the shelf is closed again
	if c.pending.shelves(ev.Changeset) {
		defer c.pending.inBulk()()
	}
	omitted, named := c.expectedIn(ev.Changeset), map[signature.Path]bool{}
	mayDrop := ev.Changeset.Whole != nil && c.hasVersionIn(ev.Changeset.Known) // a new node sends all leaves whole, but knows none of ours
	for pv := range ev.Changeset.All {
		delete(omitted, pv.Path)
		switch how := units.of(pv.Path); {
		case how == adopt:
			units.put(pv)
		case how == void:
		case ev.Changeset.Whole == nil || !ev.Changeset.Whole.Has(signature.LeafOf(pv.Path)):
			c.mergeOrdinary(now, ev.From, pv, ev.Changeset, pruned, fx)
		default:
			if c.mergeWhole(now, ev.From, pv, ev.Changeset, pruned, fx); mayDrop {
				named[pv.Path] = true
			}
		}
		c.applier.adoptEarly(now, pv.Path, fx)
	}
	if mayDrop {
		for p := range c.pathsIn(ev.Changeset.Whole) {
			if !named[p] && units.of(p) == merge {
				c.mergeWhole(now, ev.From, signature.PathVersions{Path: p}, ev.Changeset, pruned, fx)
			}
		}
	}
	c.dropOmitted(ev.Changeset, omitted, &units)
	units.finish(fx)
	news := c.known.Join(ev.Changeset.Known)
	if p := c.peers.connected[ev.From]; p != nil {
		p.learn(ev.Changeset.Known)
	}
	c.peers.endRelayRequest(ev.From)
	c.points.review()
	fx.Acks = append(fx.Acks, ev.From)
	if news || c.comparer.digest != digest { // a pruned sibling goes without any news
		c.headsDue, fx.Save = true, true
	}
}

// mergeOrdinary merges a path that was sent because it has a new version. If a live path would be
// left with no version at all, pruned tombstones must explain that; otherwise the path is disputed.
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

// mergePath merges the versions of one path and writes its record.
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
	if news && slices.ContainsFunc(pv.Versions, func(v signature.Version) bool { return v.Case == signature.Preexisting }) && len(c.conflicts.history.Get(r.Path).Contents) > 0 {
		c.conflicts.preexisting[r.Path] = true
	}
}

// merged returns the versions of a path after a merge, and whether any is new here. A version stays
// if both sides have it, or if the side that lacks it does not know its dot.
func (c *Core) merged(r signature.Record, pv signature.PathVersions, theirs signature.VersionVector) (versions []signature.Version, news bool) {
	versions = make([]signature.Version, 0, len(r.Versions)+len(pv.Versions))
	for _, v := range r.Versions {
		if !theirs.Covers(v.Dot) || hasDot(pv.Versions, v.Dot) {
			versions = append(versions, v)
		}
	}
	for _, v := range pv.Versions {
		if _, both := r.Find(v.Dot); !both && !c.known.Covers(v.Dot) {
			versions, news = append(versions, v), true
		}
	}
	if !news && len(versions) == len(r.Versions) {
		return r.Versions, false
	}
	signature.SortVersions(versions)
	return versions, news
}

// mergeWhole merges a path of a leaf that the changeset carries whole. One that it omits has no version
// at the sender. A difference that no history explains is disputed, not merged.
func (c *Core) mergeWhole(now time.Time, from signature.NodeID, pv signature.PathVersions, cs signature.Changeset, pruned signature.VersionVector, fx *Effects) {
	if v, odd := c.comparer.disputed(pv, cs, pruned); odd && !c.units.splitBlocked(pv.Path) {
		c.comparer.dispute(now, from, pv.Path, v, fx)
		return
	}
	delete(c.comparer.disputes, pv.Path)
	c.mergePath(pv, cs.Known)
}

// wouldCarry returns a test for the versions that the sender knows, and would have sent if it still had them.
func wouldCarry(cs signature.Changeset) func(signature.Version) bool {
	return func(v signature.Version) bool { return cs.Known.Covers(v.Dot) && !cs.Since.Covers(v.Dot) }
}

// expectedIn returns our paths with such a version. If we know all that the sender pruned, it omits
// none of them, and they need not be looked for.
func (c *Core) expectedIn(cs signature.Changeset) map[signature.Path]bool {
	if c.known.CoversAll(cs.Pruned) {
		return nil
	}
	paths := map[signature.Path]bool{}
	c.ix.Since(cs.Since, func(r signature.Record) bool {
		if slices.ContainsFunc(r.Versions, wouldCarry(cs)) {
			paths[r.Path] = true
		}
		return true
	})
	return paths
}

// dropOmitted drops those versions from the expected paths that the changeset did not have. They were
// replaced by tombstones that the sender pruned before we got them.
func (c *Core) dropOmitted(cs signature.Changeset, omitted map[signature.Path]bool, units *unitMerge) {
	for _, p := range slices.Sorted(maps.Keys(omitted)) {
		if cs.Whole != nil && cs.Whole.Has(signature.LeafOf(p)) || units.of(p) != merge {
			continue
		}
		r := c.get(p)
		r.Versions = slices.DeleteFunc(slices.Clone(r.Versions), wouldCarry(cs))
		c.keepUnshared(&r)
		c.put(r)
	}
}

// keepUnshared flags our own content for the conflict store if a pruned tombstone replaced it and
// no member is known to have applied it. An operator may have given the content up while this node
// was removed. The members' reports can be trusted for this: we learn of the tombstone only now,
// and no earlier report covers a content that its node never had.
func (c *Core) keepUnshared(r *signature.Record) {
	if len(r.Versions) == 0 && c.isUnshared(r.Applied) {
		r.Applied.Version.Case = signature.Overriding
	}
}

// isUnshared reports whether the applied version is our own, and no member is known to have applied it.
func (c *Core) isUnshared(a signature.Applied) bool {
	d := a.Version.Dot
	for _, applied := range c.peers.members {
		if applied.Covers(d) {
			return false
		}
	}
	return a.Form == signature.Plain && d.Actor.Node == c.cfg.Self.Node
}
