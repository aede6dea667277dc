package replica

import (
	"slices"

	"github.com/clsync/clsync/signature"
)

// A target is what the disk should have at a path.
type target struct {
	Version signature.Version // zero if the path has no version
	Form    signature.Form
	Sig     signature.Signature // bare
}

// vacancy is the target of a removal that no version asks for.
var vacancy = target{Form: signature.Plain, Sig: signature.Signature{Type: signature.Absent}}

// targetOf chooses the winning version of a path, which is the same on every node:
//   - Normally it is the greatest by (stamp, actor, seq), which is r.Versions[0].
//   - If something beneath the path is live, the path must be a folder. The greatest folder version
//     wins; without one, the folder is implied.
//   - If no version is left, its tombstone was pruned elsewhere, and what we applied is removed.
//
// The second result is false if there is no version, no implied folder and nothing to remove.
func (c *Core) targetOf(r signature.Record) (target, bool) {
	if c.live[r.Path] == 0 {
		if len(r.Versions) == 0 {
			if r.Applied.Form != signature.Plain && r.Applied.Form != signature.Implied || !r.OnDisk.Exists() {
				return target{}, false
			}
			return vacancy, true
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
	t.Sig = signature.Signature{Type: signature.Folder, Mode: 0o755}
	if len(r.Versions) > 0 {
		t.Version = r.Versions[0]
	}
	for _, v := range r.Versions {
		if v.Sig.FormerFolder.Set {
			t.Version, t.Sig.Metadata = v, v.Sig.FormerFolder.Metadata
			break
		}
	}
	return t, true
}

// isApplied reports whether the target is on the disk, in its form.
func isApplied(r signature.Record, t target) bool {
	if t.Version.Dot.IsZero() && t.Sig.Type == signature.Absent {
		return !r.OnDisk.Exists()
	}
	return r.Applied.Form == t.Form && r.Applied.Version.Dot == t.Version.Dot
}

// winnerApplied reports whether the winning version of r is on the disk.
func (c *Core) winnerApplied(r signature.Record) bool {
	t, ok := c.targetOf(r)
	return ok && isApplied(r, t)
}

// unversioned as Record.Applied says that the disk has something that no version describes. The target is applied over it,
// and a content is kept.
var unversioned = signature.Applied{Form: signature.Plain}

// partlyApplied returns v without its dot. As Record.Applied it says that the disk has the content of v, but
// perhaps not its links or all of its metadata. So v is still to be applied, yet a local change replaces it.
func partlyApplied(v signature.Version) signature.Version {
	v.Dot = signature.Dot{}
	return v
}

// isPartlyApplied recognises a result of partlyApplied.
func isPartlyApplied(applied signature.Version) bool {
	return applied.Dot.IsZero() && applied.Stamp != 0
}

// appliedSig returns the signature that was applied. For an implied folder that is the former
// folder's metadata.
func appliedSig(h signature.Applied) signature.Signature {
	if kept := h.Version.Sig.FormerFolder; h.Form == signature.Implied && kept.Set {
		return signature.Signature{Type: signature.Folder, Metadata: kept.Metadata}
	}
	return h.Version.Sig
}

func folderOnDisk(r signature.Record) bool {
	return r.Applied.Form != signature.Nothing && r.OnDisk.Type == signature.Folder
}

// hasFolderMetadata reports whether one of the versions is a folder or keeps the metadata of a former folder.
func hasFolderMetadata(versions []signature.Version) bool {
	return slices.ContainsFunc(versions, func(v signature.Version) bool {
		return v.Sig.Type == signature.Folder || v.Sig.FormerFolder.Set
	})
}

// isRecordedFolder reports whether p is a folder on the disk and a version has its metadata.
func (c *Core) isRecordedFolder(p signature.Path) bool {
	r := c.get(p)
	return folderOnDisk(r) && hasFolderMetadata(r.Versions)
}

// lostMetadata reports whether a folder on the disk has live children, but no version has its
// metadata any more. It must be recorded again, or no peer could learn its mode and owner. An
// implied folder counts if it got its metadata from the version that replaced it.
func (c *Core) lostMetadata(r signature.Record) bool {
	hadMetadata := r.Applied.Form == signature.Plain || r.Applied.Form == signature.Implied && r.Applied.Version.Sig.FormerFolder.Set
	if hasFolderMetadata(r.Versions) || c.live[r.Path] == 0 || !folderOnDisk(r) || !hadMetadata || c.cfg.ReceiveOnly {
		return false
	}
	u := c.units.at(r.Path) // a branch that has lost may have gaps; the winning one has none
	return u == nil || u.branch == u.verdict.Branch
}
