package replica

import (
	"slices"

	"github.com/clsync/clsync/signature"
)

// spend uses up a seq for what is no version.
func (c *Core) announceSeq(fx *Effects) uint64 {
	c.seq++
	c.known[c.cfg.Self] = c.seq
	c.headsDue, fx.Save = true, true
	return c.seq
}

// keptBy are the folder facts that one must keep which replaces all these versions.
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

// replaces tells whether a change of what is held here replaces w: the held version, and
// a lesser one of the same content, whatever folder facts either keeps: it would stay
// listed when its content is nowhere any more. A folder that is shown for its children's
// sake does not show a file or link that is listed in its place.
func replaces(applied signature.Applied, w signature.Version) bool {
	if applied.Form == signature.Implied && w.Sig.Exists() {
		return false
	}
	same := applied.Version.Sig.SameContent(w.Sig) && !withoutLesser
	return w.Dot == applied.Version.Dot || applied.Version == partlyApplied(w) || (same || subsumes(applied.Version, w)) && applied.Version.Compare(w) > 0
}

// distinct leaves out a version where a greater one says the same: what is left, if
// more than one, is a conflict. It is a function of the listed versions alone, so
// that all nodes judge alike. What is left out stays listed until a version replaces
// it: were it dropped, then what it had replaced would stay where the greater one is
// known already, because no cut would name the path again.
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

// says tells whether w, the greater, makes v needless: equal contents, and no
// folder facts kept by v alone.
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

// forgone tells whether one of these has taken the place of a content that was gone for good.
func anyOverriding(versions []signature.Version) bool {
	return slices.ContainsFunc(versions, func(v signature.Version) bool { return v.Case == signature.Overriding })
}
