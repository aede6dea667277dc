package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// Who joins a cluster with an old copy of its tree brings back what was deleted and replaced
// since. A newcomer cannot know that; the others remember what stood at their paths. So its
// versions say that they were brought, and who recognises one replaces it by what is listed
// besides, or by a deletion. The case of that has the newcomer keep its copy.

// relicsFor is how long after an actor began what it brings may be an old copy: its first
// merge may take a while. Later the others have taken it for good.
const relicsFor = 24 * time.Hour

// brought tells whether what was found had stood there before this actor began.
func (c *Core) brought(r signature.Record, l signature.Inspection) bool {
	began, ok := c.cfg.Self.Began()
	return ok && r.Applied.Form == signature.Nothing && l.Sig.Exists() && l.Stat.CTime < began && !withoutRelics
}

// mayBeOldCopy tells whether what a newcomer has brought would win over a change made in the
// cluster. A verdict would make that final, so it waits for a node that may recognise the copy.
func mayBeOldCopy(listed []signature.Version) bool {
	return listed[0].Case == signature.Preexisting && slices.ContainsFunc(listed, func(v signature.Version) bool { return v.Case != signature.Preexisting })
}

// stood remembers that a content was listed, unless it still is. Of too many it forgets the
// one that had stood for the shortest time: a copy is likelier of one that stood for long.
func (f *PathHistory) stood(s signature.Signature, r signature.Record, now int64) {
	if s.Type != signature.File && s.Type != signature.Folder || slices.ContainsFunc(r.Versions, func(v signature.Version) bool { return v.Sig.SameContent(s) }) {
		return
	}
	f.Contents = append(slices.DeleteFunc(slices.Clone(f.Contents), func(o OldContent) bool { return o.Hash == s.Hash }), OldContent{s.Hash, now})
	if len(f.Contents) <= maxStood {
		return
	}
	least := 1
	for i := 1; i < len(f.Contents); i++ {
		if f.Contents[i].Till-f.Contents[i-1].Till < f.Contents[least].Till-f.Contents[least-1].Till {
			least = i
		}
	}
	f.Contents = slices.Delete(f.Contents, least, least+1)
}

// refuseRelics replaces old copies that newcomers have brought, the deepest first: a folder
// that was deleted goes with the last of them in it.
func (c *Core) refuseRelics(now time.Time, fx *Effects) {
	for _, p := range slices.Backward(slices.Sorted(maps.Keys(c.relics))) {
		if r := c.get(p); !withoutRelics && c.mayAccept(p) && !c.applying[p] && !c.untold(p) {
			c.refuse(now, r, fx)
		}
	}
	clear(c.relics)
}

func (c *Core) refuse(now time.Time, r signature.Record, fx *Effects) {
	stood := c.past.Get(r.Path).Contents
	old := func(v signature.Version) bool {
		began, ok := v.Dot.Actor.Began()
		return v.Case == signature.Preexisting && ok && now.UnixNano()-began < int64(relicsFor) &&
			(v.Sig.Type == signature.File || v.Sig.Type == signature.Folder && c.live[r.Path] == 0) &&
			slices.ContainsFunc(stood, func(s OldContent) bool { return s.Hash == v.Sig.Hash })
	}
	i := slices.IndexFunc(r.Versions, old)
	if i < 0 {
		return
	}
	v := signature.Version{Sig: signature.Signature{Type: signature.Absent}, Stamp: r.Versions[i].Stamp + lift, Case: signature.Overriding}
	stands := !r.OnDisk.Exists()
	if rest := slices.DeleteFunc(slices.Clone(r.Versions), old); len(rest) > 0 {
		if rest[0].Sig.SameContent(r.Versions[i].Sig) || len(distinct(rest)) > 1 {
			return // it is what stands there, or there is a conflict in any case
		}
		v.Sig, v.Stamp = rest[0].Sig, rest[0].Stamp
		if v.Sig.Linkable() {
			v.Sig.Group = groupName(rest[0])
		}
		stands = r.Applied == signature.Applied{Version: rest[0], Form: signature.Plain}
	}
	if v.Sig.Type != signature.Folder && !v.Sig.FormerFolder.Set {
		v.Sig.FormerFolder = keptBy(r.Versions)
	}
	c.seq++
	v.Dot = signature.Dot{Actor: c.cfg.Self, Seq: c.seq}
	c.knowledge[c.cfg.Self] = c.seq
	c.mark(r.Path, c.seq)
	if r.Versions = []signature.Version{v}; stands {
		r.Applied = signature.Applied{Version: v, Form: signature.Plain}
	}
	c.put(r)
	c.count.VersionsMade++
	c.count.OldCopies++
	c.headsDue, fx.Save = true, true
}
