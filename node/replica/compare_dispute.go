package replica

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A Dispute is a path of which two nodes have different versions although neither knows more than
// the other. The cause is a clone, a rollback or a bug. It ends when somebody changes the path.
type Dispute struct {
	Path  signature.Path
	Peer  signature.NodeID
	Text  string
	Since time.Time
}

// maxDisputes bounds the disputes remembered.
const maxDisputes = 1000

// disputed looks for a version that one side has and the other has dropped without a cause: the
// other side has neither a version nor a pruned tombstone that is new to the first.
func (co *comparer) disputed(pv signature.PathVersions, cs signature.Changeset, pruned signature.VersionVector) (signature.Version, bool) {
	r := co.get(pv.Path)
	if v, odd := droppedBy(r.Versions, pv.Versions, cs.Known, cs.Pruned); odd && coversVersions(co.known, pv.Versions) && co.known.CoversAll(cs.Pruned) {
		return v, true
	}
	if v, odd := droppedBy(pv.Versions, r.Versions, co.known, pruned); odd && coversVersions(cs.Known, r.Versions) && cs.Known.CoversAll(pruned) {
		return v, true
	}
	return signature.Version{}, false
}

// droppedBy returns a version in ours that the other side knows and does not have. Tombstones that
// it may have pruned do not count, since we need not have been a member then.
func droppedBy(ours, theirs []signature.Version, k, pruned signature.VersionVector) (signature.Version, bool) {
	for _, v := range ours {
		if k.Covers(v.Dot) && !hasDot(theirs, v.Dot) && (v.Sig.Exists() || !pruned.Covers(v.Dot)) {
			return v, true
		}
	}
	return signature.Version{}, false
}

// dispute remembers a dispute and raises an alarm, once per path.
func (co *comparer) dispute(now time.Time, from signature.NodeID, p signature.Path, v signature.Version, fx *Effects) {
	if _, known := co.disputes[p]; known || len(co.disputes) >= maxDisputes {
		return
	}
	d := Dispute{Path: p, Peer: from, Since: now, Text: fmt.Sprintf(
		"%v is listed on one side alone, though both know it: a restored or cloned node, or a bug; not merged. Change the path where its state is right", v.Dot)}
	co.disputes[p] = d
	fx.Notices = append(fx.Notices, Notice{Kind: NoticeAlarm, Path: p, Peer: from, Text: d.Text, Own: v.Dot.Actor == co.cfg.Self})
}

// Disputes lists the disputed paths, in order.
func (c *Core) Disputes() []Dispute {
	var all []Dispute
	for _, p := range slices.Sorted(maps.Keys(c.comparer.disputes)) {
		all = append(all, c.comparer.disputes[p])
	}
	return all
}
