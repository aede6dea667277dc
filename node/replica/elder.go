package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// On the first merge of two trees no version is known that both had. Where their contents are
// equal, the owners, modes and attributes are those of the tree that was started first: who
// joins a cluster with a copy that was made by "cp -r" must not give all files to root.
//
// When an actor began can be read from its name. So all nodes judge alike, whatever they
// remember, and the newcomer itself makes no version of what it only has to follow.

// together is how close two beginnings are of which neither is the first: machines, or their
// daemons, that were started at once. Then the older file is the original, and the other the copy.
const startedTogether = 300 * time.Millisecond

// elder tells whether v was there before the actor of w began, and is of an earlier one.
func predates(v, w signature.Version) bool {
	began, ok := w.Dot.Actor.Began()
	if !ok || v.Stamp >= began || withoutElders {
		return false
	}
	first, ok := v.Dot.Actor.Began()
	if apart := time.Duration(began - first).Abs(); ok && apart < startedTogether && v.Stamp != w.Stamp {
		return v.Stamp < w.Stamp
	}
	return !ok || first < began
}

// elder takes all facts from the eldest version, where all have the same content.
func (u *ruling) preferOriginal(versions []signature.Version) {
	for _, v := range versions {
		if !v.Sig.SameContent(u.sig) {
			return
		}
	}
	for _, v := range versions {
		if predates(v, u.of) {
			u.of, u.sig = v, v.Sig
		}
	}
}

// follows tells whether what was found is a copy of what is listed, and no version is made of
// it: this actor began later, and had nothing there. Its facts give way to those listed.
func (re *resolver) followOriginal(at int64, r signature.Record, found signature.Inspection, fx *Effects) bool {
	mine := signature.Version{Dot: signature.Dot{Actor: re.cfg.Self}, Stamp: stampOf(r, found.Sig, at)}
	t, ok := re.targetOf(r)
	if r.Applied.Form != signature.Nothing || !ok || t.Form != signature.Plain || !t.Sig.Exists() || !found.Sig.SameContent(t.Sig) || !predates(t.Version, mine) {
		return false
	}
	if !sameOwnerModeXattrs(found.Sig, t.Sig) {
		u := ruling{sig: t.Sig, lost: []signature.Version{{Sig: found.Sig, Stamp: mine.Stamp}}}
		re.noticeLostMetadata(r.Path, u, fx)
	}
	r.Applied = signature.Applied{Form: signature.Plain} // of no version: to be applied
	r.OnDisk, r.Stat = found.Sig, found.Stat
	re.put(r)
	fx.Save = true
	return true
}
