package replica

import (
	"slices"

	"github.com/clsync/clsync/signature"
)

// A target is what the disk shall show at a path.
type target struct {
	Version signature.Version // none for a folder that no record explains
	Form    signature.Form
	Sig     signature.Signature // bare
}

// targetOf says what is shown first: the greatest version listed; a folder where
// something beneath is alive. Where nothing is listed any more, what was held goes: its
// tombstone was dropped elsewhere. The second result is false where nothing is listed,
// nothing implied, and nothing there.
func (c *Core) targetOf(r signature.Record) (target, bool) {
	if c.live[r.Path] == 0 || withoutImplied {
		if len(r.Versions) == 0 {
			if r.Applied.Form != signature.Plain && r.Applied.Form != signature.Implied || !r.OnDisk.Exists() {
				return target{}, false
			}
			return target{Form: signature.Plain, Sig: signature.Signature{Type: signature.Absent}}, true
		}
		v := r.Versions[0]
		return target{v, signature.Plain, v.Sig.Bare()}, true
	}
	for _, v := range r.Versions {
		if v.Sig.Type == signature.Folder {
			return target{v, signature.Plain, v.Sig.Bare()}, true
		}
	}
	t := target{Form: signature.Implied}
	t.Sig = signature.Signature{Type: signature.Folder, Metadata: signature.Metadata{Mode: 0o755}}
	if len(r.Versions) > 0 {
		t.Version = r.Versions[0]
	}
	for _, v := range r.Versions {
		if v.Sig.FormerFolder.Set && !withoutImpliedFacts {
			t.Version, t.Sig.Metadata = v, v.Sig.FormerFolder.Metadata
			break
		}
	}
	return t, true
}

// holds tells whether the record's disk shows the target, in its form.
func isApplied(r signature.Record, t target) bool {
	if t.Version.Dot.IsZero() && t.Sig.Type == signature.Absent {
		return !r.OnDisk.Exists()
	}
	return (r.Applied.Form == t.Form || withoutForm && r.Applied.Form != signature.Nothing) && r.Applied.Version.Dot == t.Version.Dot
}

func winnerApplied(c *Core, r signature.Record) bool {
	t, ok := c.targetOf(r)
	return ok && isApplied(r, t)
}

// butForLinks is what a name holds whose content and facts are those of v, and whose links,
// or parts of whose time, may not be: v is still to be applied, and a user who changes the
// name has replaced it.
func partlyApplied(v signature.Version) signature.Version {
	v.Dot = signature.Dot{}
	return v
}

// isBehind tells whether a held version is not shown with all its facts yet: see butForLinks.
func isPartlyApplied(applied signature.Version) bool {
	return applied.Dot.IsZero() && applied.Stamp != 0
}

// heldAs is what the disk was to show: a folder that is implied, with the facts that were kept.
func appliedSig(h signature.Applied) signature.Signature {
	if kept := h.Version.Sig.FormerFolder; h.Form == signature.Implied && kept.Set {
		return signature.Signature{Type: signature.Folder, Metadata: kept.Metadata}
	}
	return h.Version.Sig
}

func folderOnDisk(r signature.Record) bool {
	return r.Applied.Form != signature.Nothing && r.OnDisk.Type == signature.Folder
}

// tellsFacts tells whether what is listed for a path says what facts a folder has there: as
// one, or by having replaced one.
func hasFolderMetadata(versions []signature.Version) bool {
	return slices.ContainsFunc(versions, func(v signature.Version) bool {
		return v.Sig.Type == signature.Folder || v.Sig.FormerFolder.Set
	})
}

// listsFolder tells whether p is held as a folder, of whose facts something listed tells.
func (c *Core) isRecordedFolder(p signature.Path) bool {
	r := c.get(p)
	return folderOnDisk(r) && hasFolderMetadata(r.Versions)
}

// orphaned tells whether a folder is held of whose facts nothing that is listed tells any
// more, though something beneath it is: it is minted anew, or they would be nobody's. One
// that is implied has had them from what replaced it.
func (c *Core) lostMetadata(r signature.Record) bool {
	told := r.Applied.Form == signature.Plain || r.Applied.Form == signature.Implied && r.Applied.Version.Sig.FormerFolder.Set && !withoutImpliedAnew
	if hasFolderMetadata(r.Versions) || c.live[r.Path] == 0 || !folderOnDisk(r) || !told || c.cfg.ReceiveOnly {
		return false
	}
	u := c.units.at(r.Path) // a listing that a verdict has closed may have holes; the new line has none
	return u == nil || u.branch == u.verdict.Branch
}
