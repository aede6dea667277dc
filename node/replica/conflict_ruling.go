package replica

import (
	"fmt"
	"slices"
	"strings"

	"github.com/clsync/clsync/signature"
)

// A ruling is what a verdict makes of siblings. If their common base is known, it is a three-way
// merge of the content, the access (owner, group, mode, ACL and capabilities, as one), the mtime,
// and each user attribute. Otherwise the winning version is taken with all its metadata.
type ruling struct {
	sig      signature.Signature // the result
	of       signature.Version   // gives it its content, stamp and links
	base     signature.Signature // the common base; zero: unknown
	merged   bool                // no content loses, so that none need be kept
	lost     []signature.Version // have the same content, but their access or attributes lose
	stripped bool                // of setuid bits or capabilities that were given to another content
}

const userXattrs = "user." // the prefix of attributes that are merged one by one

// rule works out the ruling for the versions of r, whose target is t.
func (re *resolver) rule(r signature.Record, t target) (u ruling) {
	u.of, u.sig = t.Version, t.Version.Sig
	if t.Form == signature.Implied {
		u.sig = t.Sig
	}
	alike := !slices.ContainsFunc(r.Versions, func(v signature.Version) bool { return v.Sig.Type != t.Sig.Type })
	if t.Form != signature.Plain || !alike || !t.Sig.Exists() {
		return u
	}
	base, is := re.baseOf(r)
	if is == unknown && slices.ContainsFunc(r.Versions, func(v signature.Version) bool { return !v.Sig.SameContent(t.Sig) }) {
		is = no // an uncertain base must not decide between contents
	}
	if is != no && base.Type == t.Sig.Type {
		u.merge(base, r.Versions)
	} else {
		u.preferOriginal(r.Versions)
	}
	others := 0
	for _, v := range r.Versions {
		switch {
		case !v.Sig.SameContent(u.sig):
			others++ // it is kept, with all its metadata
		case u.loses(v.Sig):
			u.lost = append(u.lost, v)
		}
	}
	u.merged = others == 0
	return u
}

// leaves reports whether a disk that has t needs no change for the ruling, not even of its links.
func (u *ruling) leaves(t target) bool {
	return u.sig.Bare() == t.Sig && (!t.Sig.Linkable() || groupName(u.of) == groupName(t.Version))
}

// merge takes each part from the greatest version that changed it.
func (u *ruling) merge(base signature.Signature, versions []signature.Version) {
	changed := func(same func(signature.Signature) bool) signature.Version {
		if i := slices.IndexFunc(versions, func(v signature.Version) bool { return !same(v.Sig) }); i >= 0 {
			return versions[i]
		}
		return versions[0]
	}
	u.base = base
	u.of = changed(base.SameContent)
	if isVerdict(u.of) {
		// A greater verdict that kept the base's content may have overruled the change that
		// replaced this content. Taking the changed one would bring it back.
		u.of = versions[slices.IndexFunc(versions, isVerdict)]
	}
	u.sig = u.of.Sig
	at := changed(func(s signature.Signature) bool { return accessOf(s) == accessOf(base) }).Sig
	u.sig.Mode, u.sig.UID, u.sig.GID = at.Mode, at.UID, at.GID
	u.sig.MTime = changed(func(s signature.Signature) bool { return s.MTime == base.MTime }).Sig.MTime

	own, xs := xattrsOf(at, false), []signature.Xattr{}
	if t := u.of.Sig; t.Type == signature.File && !t.SameContent(at) && !sameRights(t, at) {
		// The privileges were granted to another content. Whoever wrote this one must not gain them.
		u.stripped = at.Mode&0o6000 != 0 || slices.ContainsFunc(own, isCapability)
		u.sig.Mode &^= 0o6000
		own = slices.DeleteFunc(own, isCapability)
	}
	xs = append(xs, own...)
	names := map[string]bool{}
	for _, v := range append([]signature.Version{{Sig: base}}, versions...) {
		for _, x := range xattrsOf(v.Sig, true) {
			names[x.Name] = true
		}
	}
	for name := range names {
		was, had := xattr(base, name)
		from := changed(func(s signature.Signature) bool {
			is, has := xattr(s, name)
			return is == was && has == had
		})
		if value, has := xattr(from.Sig, name); has {
			xs = append(xs, signature.Xattr{Name: name, Value: value})
		}
	}
	if u.sig.Xattrs = signature.EncodeXattrs(xs); len(u.sig.Xattrs) > signature.MaxXattrs {
		u.sig.Xattrs = at.Xattrs // each side's set fits, but their union does not
	}
}

// loses reports whether s changed access or attributes in a way that the ruling drops.
func (u *ruling) loses(s signature.Signature) bool {
	if u.base.Exists() {
		if accessOf(s) != accessOf(u.sig) && accessOf(s) != accessOf(u.base) {
			return true
		}
		return slices.ContainsFunc(xattrsOf(s, true), func(x signature.Xattr) bool {
			is, _ := xattr(u.sig, x.Name)
			was, _ := xattr(u.base, x.Name)
			return x.Value != is && x.Value != was
		})
	}
	return !sameOwnerModeXattrs(s, u.sig)
}

func sameOwnerModeXattrs(s, o signature.Signature) bool {
	return s.Mode == o.Mode && s.UID == o.UID && s.GID == o.GID && s.Xattrs == o.Xattrs
}

// An access is who may do what with a path.
type access struct {
	mode, uid, gid uint32
	xattrs         signature.Xattrs
}

func accessOf(s signature.Signature) access {
	a := access{s.Mode, s.UID, s.GID, ""}
	if s.Xattrs != "" {
		a.xattrs = signature.EncodeXattrs(xattrsOf(s, false))
	}
	return a
}

// sameRights reports whether executing s grants the same privileges as executing o.
func sameRights(s, o signature.Signature) bool {
	x, _ := xattr(s, signature.Capability)
	y, _ := xattr(o, signature.Capability)
	return s.Mode&0o6000 == o.Mode&0o6000 && x == y &&
		(s.Mode&0o4000 == 0 || s.UID == o.UID) && (s.Mode&0o2000 == 0 || s.GID == o.GID)
}

func isCapability(x signature.Xattr) bool { return x.Name == signature.Capability }

// xattrsOf returns the user attributes of s, or all the others.
func xattrsOf(s signature.Signature, users bool) []signature.Xattr {
	all, err := signature.DecodeXattrs(s.Xattrs)
	if err != nil {
		return nil // no version has attributes that cannot be decoded
	}
	return slices.DeleteFunc(all, func(x signature.Xattr) bool { return strings.HasPrefix(x.Name, userXattrs) != users })
}

func xattr(s signature.Signature, name string) (value string, ok bool) {
	all, _ := signature.DecodeXattrs(s.Xattrs)
	for _, x := range all {
		if x.Name == name {
			return x.Value, true
		}
	}
	return "", false
}

// noticeLostMetadata reports the owners, modes and attributes that a ruling drops.
func (re *resolver) noticeLostMetadata(p signature.Path, u ruling, fx *Effects) {
	for _, v := range u.lost {
		fx.Notices = append(fx.Notices, Notice{Kind: NoticeMetadata, Path: p, Lost: v, Text: "changed at the same time elsewhere: " + differ(v.Sig, u.sig)})
	}
	if u.stripped {
		fx.Notices = append(fx.Notices, Notice{Kind: NoticeMetadata, Path: p, Lost: u.of,
			Text: "its setuid and setgid bits and its capabilities are gone: one node has given them to it, and another has changed its content"})
	}
}

// differ describes for people how the metadata of s and o differ.
func differ(s, o signature.Signature) string {
	var all []string
	if s.UID != o.UID || s.GID != o.GID {
		all = append(all, fmt.Sprintf("owner %d:%d, now %d:%d", s.UID, s.GID, o.UID, o.GID))
	}
	if s.Mode != o.Mode {
		all = append(all, fmt.Sprintf("mode %04o, now %04o", s.Mode, o.Mode))
	}
	if s.Xattrs != o.Xattrs {
		all = append(all, "other attributes")
	}
	return strings.Join(all, "; ")
}
