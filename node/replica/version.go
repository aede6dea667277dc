package replica

import (
	"slices"

	"github.com/clsync/clsync/signature"
)

// announceSeq uses up a seq and has it saved and announced. Unit state travels under such seqs: a
// node that knows the seq has heard of the state.
func (c *Core) announceSeq(fx *Effects) uint64 {
	c.seq++
	c.known[c.cfg.Self] = c.seq
	c.headsDue, fx.Save = true, true
	return c.seq
}

// formerFolderOf returns the folder metadata that a version must keep if it replaces all of these.
func formerFolderOf(versions []signature.Version) signature.FormerFolder {
	for _, w := range versions {
		if w.Sig.FormerFolder.Set {
			return w.Sig.FormerFolder
		}
		if w.Sig.Type == signature.Folder {
			return signature.FormerFolder{Set: true, Metadata: w.Sig.Metadata}
		}
	}
	return signature.FormerFolder{}
}

// replaces reports whether a local change of the applied version replaces w. It replaces the
// applied version itself, and lesser siblings with the same content, whatever folder metadata they
// keep: those would otherwise remain when no disk has their content. A change of an implied folder
// does not replace the file or link that the folder hides.
func replaces(applied signature.Applied, w signature.Version) bool {
	if applied.Form == signature.Implied && w.Sig.Exists() {
		return false
	}
	same := applied.Version.Sig.SameContent(w.Sig) && !withoutLesser
	return w.Dot == applied.Version.Dot || applied.Version == partlyApplied(w) || (same || subsumes(applied.Version, w)) && applied.Version.Compare(w) > 0
}

// distinct leaves out each version that a greater one subsumes. If more than one is left, the path
// is in conflict. It depends on the versions alone, so all nodes agree.
//
// A subsumed version stays in the record until it is replaced. If it were dropped, a peer that
// already knows the greater one would get no changeset for the path, and would keep what the
// dropped one had replaced.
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
	return !withoutEquals && w.Sig.SameContent(v.Sig) && (!v.Sig.FormerFolder.Set || v.Sig.FormerFolder == w.Sig.FormerFolder)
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
