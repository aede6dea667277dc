package replica

import "github.com/clsync/clsync/signature"

// A folder is removed or replaced only once its children are gone. A leftover is a child that no version will ever
// remove: one that is ignored by now, or a change that was kept local. It goes into the conflict store.

// isLeftover reports whether r, which is on the disk in a folder that is to go, would stay for ever.
func (ap *applier) isLeftover(r signature.Record) bool {
	return !ap.reserved(r.Path) && (ap.excluded(r) || ap.pending.local.has(r.Path) && ap.pending.all[r.Path] == nil)
}

// displace notes leftovers so that they go. A local one becomes pending. An ignored one is forgotten, and so
// goes with its folder like any ignored name that was never replicated.
func (ap *applier) displace(leftovers []signature.Path, fx *Effects) {
	for _, p := range leftovers {
		fx.Save = true
		if r := ap.get(p); !ap.excluded(r) {
			ap.recorder.noteUnversioned(r, signature.Inspection{Sig: r.OnDisk, Stat: r.Stat})
			continue
		}
		for r := range ap.recordsFrom(p) {
			if r.OnDisk.Exists() {
				ap.recorder.noteUnversioned(r, signature.Inspection{Sig: vacancy.Sig})
			}
		}
	}
}
