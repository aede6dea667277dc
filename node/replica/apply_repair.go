package replica

import "github.com/clsync/clsync/signature"

// repair restores a file that the disk has corrupted. Its version stops being applied under all
// names of the inode, so it is fetched and verified like any other. The corrupt content goes into
// the conflict store, since a program may have written it without changing the stat. No version is
// made: the recorded one was right all along.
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

// isCorrupt reports whether the disk has the target but for its hash. A user's change would differ
// in time or size too.
func isCorrupt(r signature.Record, t target) bool {
	but := r.OnDisk
	but.Hash = t.Sig.Hash
	return r.Applied.Form == signature.Local && r.Applied.Version.Dot.IsZero() && r.OnDisk.Type == signature.File && but == t.Sig && r.OnDisk.Hash != t.Sig.Hash
}

// repairable reports whether r still describes the file that was read, and its winning version is applied.
func (ap *applier) repairable(r signature.Record, ev Repair) bool {
	t, ok := ap.targetOf(r)
	return ok && r.OnDisk.Type == signature.File && r.OnDisk.Hash == ev.Hash && t.Sig.Hash == ev.Hash && ev.Found.Sig.Type == signature.File && ev.Found.Sig.Hash != ev.Hash &&
		r.Stat.Same(ev.Found.Stat) && r.Applied.Form == signature.Plain && isApplied(r, t) && !ap.reserved(r.Path)
}
