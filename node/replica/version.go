package replica

import (
	"slices"

	"github.com/clsync/clsync/signature"
)

// newDot returns this actor's next dot, and has it saved and announced. All dots are made here.
// Unit state uses them too: a node that knows the dot has heard of the state.
func (c *Core) newDot(fx *Effects) signature.Dot {
	c.seq++
	c.known[c.cfg.Self] = c.seq
	c.headsDue, fx.Save = true, true
	return signature.Dot{Actor: c.cfg.Self, Seq: c.seq}
}

// newChangeDot is newDot for a version that changes p, and so may make its unit diverge from an
// unreachable node: a local change or an override.
//
// Two kinds of version use newDot and note no divergence. A verdict only chooses among changes that
// have noted their own. The versions of a new branch end a split, which clears all divergences.
func (c *Core) newChangeDot(p signature.Path, fx *Effects) signature.Dot {
	dot := c.newDot(fx)
	c.units.noteDivergence(p, dot.Seq)
	return dot
}

// override makes v a version of r although nothing changed on the disk: to undo a deletion, give up
// a missing content or refuse an old copy. It replaces all versions but siblings. onDisk says that
// the disk has v already.
func (c *Core) override(r signature.Record, v signature.Version, siblings []signature.Version, onDisk bool, fx *Effects) {
	v.Dot = c.newChangeDot(r.Path, fx)
	r.Versions = append([]signature.Version{v}, siblings...)
	signature.SortVersions(r.Versions)
	if onDisk {
		r.Applied = signature.Applied{Version: v, Form: signature.Plain}
	}
	c.put(r)
	c.count.VersionsMade++
}

// keepFormerFolder gives sig the folder metadata of the greatest replaced version that has any, unless
// sig has its own. A child that arrives later may imply the folder again.
func keepFormerFolder(sig *signature.Signature, replaced []signature.Version) {
	if sig.Type == signature.Folder || sig.FormerFolder.Set {
		return
	}
	sig.FormerFolder = signature.FormerFolder{}
	for _, w := range replaced {
		if w.Sig.FormerFolder.Set {
			sig.FormerFolder = w.Sig.FormerFolder
			return
		}
		if w.Sig.Type == signature.Folder {
			sig.FormerFolder = signature.FormerFolder{Set: true, Metadata: w.Sig.Metadata}
			return
		}
	}
}

// replaces reports whether a local change of the applied version replaces w. It replaces the
// applied version itself, and lesser siblings with the same content, whatever folder metadata they
// keep: those would otherwise remain when no disk has their content. A change of an implied folder
// does not replace the file or link that the folder hides.
func replaces(applied signature.Applied, w signature.Version) bool {
	if applied.Form == signature.Implied && w.Sig.Exists() {
		return false
	}
	same := applied.Version.Sig.SameContent(w.Sig)
	return w.Dot == applied.Version.Dot || applied.Version == partlyApplied(w) || (same || subsumes(applied.Version, w)) && applied.Version.Compare(w) > 0
}

// distinct leaves out each version that a greater one subsumes. If more than one is left, the path
// is in conflict. It depends on the versions alone, so all nodes agree.
//
// A subsumed version stays in the record until it is replaced. If it were dropped, a peer that already knows
// the greater one would get no changeset for the path, and would keep what the dropped one had replaced.
func distinct(versions []signature.Version) []signature.Version {
	if len(versions) < 2 {
		return versions
	}
	kept := make([]signature.Version, 0, len(versions))
	for _, v := range versions {
		if !slices.ContainsFunc(kept, func(w signature.Version) bool { return subsumes(w, v) }) {
			kept = append(kept, v)
		}
	}
	return kept
}

// subsumes reports whether w, the greater version, makes v needless: the contents are equal, and v
// keeps no folder metadata that w lacks.
func subsumes(w, v signature.Version) bool {
	return w.Sig.SameContent(v.Sig) && (!v.Sig.FormerFolder.Set || v.Sig.FormerFolder == w.Sig.FormerFolder)
}

func hasDot(vs []signature.Version, d signature.Dot) bool {
	return slices.ContainsFunc(vs, func(v signature.Version) bool { return v.Dot == d })
}

func coversVersions(k signature.VersionVector, vs []signature.Version) bool {
	return !slices.ContainsFunc(vs, func(v signature.Version) bool { return !k.Covers(v.Dot) })
}

func isVerdict(v signature.Version) bool {
	return v.Case != signature.Case{} && v.Case != signature.Preexisting
}

// anyOverriding reports whether one of the versions replaced a content that its author never had. A
// node that has that content must keep it.
func anyOverriding(versions []signature.Version) bool {
	return slices.ContainsFunc(versions, func(v signature.Version) bool { return v.Case == signature.Overriding })
}
