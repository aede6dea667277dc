package replica

import (
	"fmt"

	"github.com/clsync/clsync/signature"
)

// checkChangeset returns an alarm if a changeset must be refused. Nothing of it is merged then, and
// it is not acknowledged. Records that are malformed in themselves fail earlier, when decoded.
func (c *Core) checkChangeset(cs signature.Changeset) *Notice {
	if alarm := c.checkVectors(cs); alarm != nil {
		return alarm
	}
	for pv := range cs.All {
		if alarm := c.checkPath(pv, cs.Known); alarm != nil {
			return alarm
		}
	}
	return c.checkUnits(cs)
}

// checkVectors looks for what no correct node sends, such as changes of ours that we never made, and for
// more actors than we could pass on. Our peers would blame us for breaking the protocol.
func (c *Core) checkVectors(cs signature.Changeset) *Notice {
	if seq := cs.Known[c.cfg.Self]; seq > c.seq {
		return &Notice{Kind: NoticeAlarm, Text: fmt.Sprintf(
			"peer knows change %d of this node, which has made %d: its index was restored or copied; its changes are refused", seq, c.seq)}
	}
	if !cs.Known.CoversAll(cs.Pruned) {
		return &Notice{Kind: NoticeAlarm, Text: "peer has dropped tombstones that it does not know; its changes are refused"}
	}
	actors := len(c.known)
	if _, known := c.known[c.cfg.Self]; !known {
		actors++ // leave room for our own changes
	}
	for a := range cs.Known {
		if _, known := c.known[a]; !known && a != c.cfg.Self {
			actors++
		}
	}
	if actors > signature.MaxActors {
		return &Notice{Kind: NoticeAlarm, Text: fmt.Sprintf(
			"peer sent too many actors (%d, limit %d); its changes are refused. After years of reboots, renew the index on all nodes at once: see docs/recovery.md", actors, signature.MaxActors)}
	}
	return nil
}

// checkPath looks for dots outside the sender's own version vector, one dot for two versions, and more
// siblings than we could pass on.
func (c *Core) checkPath(pv signature.PathVersions, known signature.VersionVector) *Notice {
	r := c.get(pv.Path)
	for _, v := range pv.Versions {
		if !known.Covers(v.Dot) {
			return &Notice{Kind: NoticeAlarm, Path: pv.Path, Text: fmt.Sprintf("peer sent version %v, which its own version vector does not cover", v.Dot)}
		}
		if w, ok := r.Find(v.Dot); ok && w != v {
			return &Notice{Kind: NoticeAlarm, Path: pv.Path, Own: v.Dot.Actor == c.cfg.Self, Text: fmt.Sprintf("two versions are named %v: a cloned or restored node", v.Dot)}
		}
	}
	if len(r.Versions)+len(pv.Versions) <= 1 {
		return nil
	}
	if versions, _ := c.merged(r, pv, known); len(versions) > 1 && (len(versions) > signature.MaxVersions || Weight(versions) > maxPathWeight) {
		return &Notice{Kind: NoticeAlarm, Path: pv.Path, Text: fmt.Sprintf(
			"peer sent too much for one path (%d versions of %d bytes); its changes are refused", len(versions), Weight(versions))}
	}
	return nil
}

// maxPathWeight bounds the Weight of one path's versions. A page that ends with the heaviest path,
// plus one version made here, still fits into a frame.
const maxPathWeight = 384 << 10

// Weight is about what the versions of a path take in memory, and never less than what they take on the wire.
func Weight(vs []signature.Version) int {
	n := 0
	for _, v := range vs {
		n += 384 + len(v.Sig.Xattrs) + len(v.Sig.FormerFolder.Xattrs) + len(v.Sig.Target)
	}
	return n
}

// checkUnits looks for unit state that no correct node sends.
func (c *Core) checkUnits(cs signature.Changeset) *Notice {
	if len(cs.Units) == 0 {
		return nil
	}
	full := len(c.units.splits)
	for _, u := range c.units.byName {
		if u.onlyDivergences() {
			full--
		}
	}
	for _, s := range cs.Units {
		if !cs.Known.CoversAll(s.Dots()) {
			return &Notice{Kind: NoticeAlarm, Path: unitFolder(s.Name), Text: "peer sent unit state that its own version vector does not cover; its changes are refused"}
		}
		if u := c.units.splits[s.Name]; !onlyDivergences(s) && (u == nil || u.onlyDivergences()) {
			full++
		}
		if !s.Branch.IsZero() && !s.Whole && !c.known.Covers(s.Branch) {
			return &Notice{Kind: NoticeAlarm, Path: unitFolder(s.Name), Text: "peer sent only part of a new branch of a unit; its changes are refused"}
		}
	}
	if full > maxUnits {
		return &Notice{Kind: NoticeAlarm, Text: fmt.Sprintf("peer would make this node remember splits of more than %d units; its changes are refused", maxUnits)}
	}
	return nil
}
