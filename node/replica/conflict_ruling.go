package replica

import (
	"fmt"
	"slices"
	"strings"

	"github.com/clsync/clsync/signature"
)

// A ruling is what a verdict makes of the versions of a path. Where it is known from what all
// of them were made, whatever only one side has changed survives: the content, the access
// (owner, group, mode, ACL and capabilities, as one), the time, and each attribute that users
// gave it. Otherwise what is shown first wins with all its facts.
type ruling struct {
	sig      signature.Signature // what is to be shown
	of       signature.Version   // whose content, stamp and links that has
	base     signature.Signature // what all were made from; zero: not known
	merged   bool                // no content loses, so that none need be kept
	lost     []signature.Version // whose access or attributes lose, and whose content is no other
	stripped bool                // of setuid bits or capabilities that were given to another content
}

const userXattrs = "user." // names of attributes that are merged one by one begin so

func (re *resolver) rule(r signature.Record, t target) (u ruling) {
	u.of, u.sig = t.Version, t.Version.Sig
	if t.Form == signature.Implied && !withoutFolderVerdict {
		u.sig = t.Sig
	}
	alike := !slices.ContainsFunc(r.Versions, func(v signature.Version) bool { return v.Sig.Type != t.Sig.Type })
	if t.Form != signature.Plain || !alike || !t.Sig.Exists() {
		return u
	}
	base, is := re.baseOf(r)
	if is == unknown && slices.ContainsFunc(r.Versions, func(v signature.Version) bool { return !v.Sig.SameContent(t.Sig) }) {
		is = no // no content is dropped for that
	}
	if is != no && base.Type == t.Sig.Type && !withoutBases {
		u.merge(base, r.Versions)
	} else {
		u.preferOriginal(r.Versions)
	}
	others := 0
	for _, v := range r.Versions {
		switch {
		case !v.Sig.SameContent(u.sig):
			others++ // its content is kept, with all its facts
		case u.loses(v.Sig):
			u.lost = append(u.lost, v)
		}
	}
	u.merged = others == 0
	return u
}

// merge takes from the greatest version that has changed it whatever any has changed.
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
		// Who could replace this content did not give it rights, or not these.
		u.stripped = at.Mode&0o6000 != 0 || slices.ContainsFunc(own, isCapability)
		u.sig.Mode &^= 0o6000
		own = slices.DeleteFunc(own, isCapability)
	}
	xs = append(xs, own...)
	names := map[string]bool{}
	for _, s := range append([]signature.Signature{base}, sigsOf(versions)...) {
		for _, x := range xattrsOf(s, true) {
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
		u.sig.Xattrs = at.Xattrs // each fits by itself, and all of them may not
	}
}

// loses tells whether s says anything of access or attributes that the ruling does not, and
// that was not so before.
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

// sameFacts tells whether two signatures differ in content and time at the most.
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

// sameRights tells whether who runs s gets the same rights by it as with o.
func sameRights(s, o signature.Signature) bool {
	x, _ := xattr(s, signature.Capability)
	y, _ := xattr(o, signature.Capability)
	return s.Mode&0o6000 == o.Mode&0o6000 && x == y &&
		(s.Mode&0o4000 == 0 || s.UID == o.UID) && (s.Mode&0o2000 == 0 || s.GID == o.GID)
}

func isCapability(x signature.Xattr) bool { return x.Name == signature.Capability }

func sigsOf(versions []signature.Version) (all []signature.Signature) {
	for _, v := range versions {
		all = append(all, v.Sig)
	}
	return all
}

// xattrsOf are the attributes that users gave a path, or all others.
func xattrsOf(s signature.Signature, users bool) []signature.Xattr {
	all, err := signature.DecodeXattrs(s.Xattrs)
	if err != nil {
		return nil // none is listed that cannot be read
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

// tellLost tells of owners, modes and attributes that are no more.
func (re *resolver) noticeLostMetadata(p signature.Path, u ruling, fx *Effects) {
	for _, v := range u.lost {
		fx.Notices = append(fx.Notices, Notice{Kind: NoticeMetadata, Path: p, Lost: v, Text: "changed at the same time elsewhere: " + differ(v.Sig, u.sig)})
	}
	if u.stripped {
		fx.Notices = append(fx.Notices, Notice{Kind: NoticeMetadata, Path: p, Lost: u.of,
			Text: "its setuid and setgid bits and its capabilities are gone: one node has given them to it, and another has changed its content"})
	}
}

// differ says for people what of s is another in o.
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
