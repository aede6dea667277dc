package replica

import (
	"github.com/clsync/clsync/signature"
)

// spoilt takes in that a disk has changed a content by itself, which a person has asked
// to have mended: the record told of a content that is not there. The version is no
// longer held under any name of the inode, so it is fetched like any other, verified by
// its hash, and what stands there goes into the conflict store, for it may be what some
// program wrote past all marks. No version is made: the recorded one was right all along.
func (ap *applier) repair(ev Repair, fx *Effects) {
	p := ev.Found.Path
	r := ap.get(p)
	if !ap.repairable(r, ev) {
		return // it has changed since
	}
	names := []signature.Path{p}
	if r.Stat.Links > 1 {
		ap.ix.ByInode(r.Stat.Dev, r.Stat.Ino, func(q signature.Path) bool {
			if q != p && ap.repairable(ap.get(q), ev) {
				names = append(names, q)
			}
			return true
		})
	}
	for _, q := range names {
		r := ap.get(q)
		onDisk := ev.Found.Sig
		onDisk.Metadata = r.OnDisk.Metadata
		r.OnDisk, r.Stat, r.Applied = onDisk, ev.Found.Stat, signature.Applied{Form: signature.Local}
		ap.put(r)
	}
	ap.headsDue, fx.Save = true, true
}

// spoiltAs tells whether a record shows what is to be shown but for the content: what a
// disk has spoilt, and no user's change, from which times or size would differ.
func isCorrupt(r signature.Record, t target) bool {
	but := r.OnDisk
	but.Hash = t.Sig.Hash
	return r.Applied.Form == signature.Local && r.Applied.Version.Dot.IsZero() && r.OnDisk.Type == signature.File && but == t.Sig && r.OnDisk.Hash != t.Sig.Hash
}

// mendable tells whether a record is of the file that was read, and holds what is shown
// first.
func (ap *applier) repairable(r signature.Record, ev Repair) bool {
	t, ok := ap.targetOf(r)
	return ok && r.OnDisk.Type == signature.File && r.OnDisk.Hash == ev.Hash && t.Sig.Hash == ev.Hash && ev.Found.Sig.Type == signature.File && ev.Found.Sig.Hash != ev.Hash &&
		r.Stat.Same(ev.Found.Stat) && r.Applied.Form == signature.Plain && isApplied(r, t) && !ap.active[r.Path]
}
