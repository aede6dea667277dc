package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// ext4 and xfs overwrite a file in place, and store its new times later, with their journal. Even fdatasync does
// not wait for those. So after a power cut a file may have a new content and the stat that the index knows.
//
// That looks like rot, which must not spread. It counts as a change only in a file that programs here were
// writing anyway.
//
// WINDOW: any other file stays different from its copies until an operator acts on the scrub's report.

// A file counts as being written if it changed within writtenLately of the tree's last change. Databases flush
// their pages about every five minutes.
const writtenLately = 10 * time.Minute

// AfterPowerCut marks the files that this node was writing, so that the next scan reads them, and returns their
// number. lastChange is about when the tree last changed, in nanoseconds since 1970.
func AfterPowerCut(ix Index, self signature.NodeID, lastChange int64) int {
	var lately []signature.Path
	ix.Ascend("", func(r signature.Record) bool {
		v := r.Applied.Version
		ours := v.Dot.Actor.Node == self && !isVerdict(v) // a verdict may name a peer's content
		if ours && r.OnDisk.Type == signature.File && r.Stat.Settled() && r.Stat.CTime >= lastChange-int64(writtenLately) {
			lately = append(lately, r.Path)
		}
		return true
	})
	unsettle(ix, lately)
	return len(lately)
}

// unsettle takes away the proof that these paths are unchanged while their stats are. No Core may have the index yet.
func unsettle(ix Index, paths []signature.Path) {
	for _, p := range paths {
		r, _ := ix.Get(p)
		r.Stat.Inspected = 0
		ix.Put(r)
	}
}
