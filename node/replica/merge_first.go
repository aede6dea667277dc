package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// FirstMerge counts the files that a tree had when it first met a peer. Folders are not
// counted. It is for people: no decision depends on it, and a restart forgets it.
type FirstMerge struct {
	Met                                   time.Time // zero: not yet, or before this start
	OnlyHere, OnlyThere, Different, Equal int64
}

// firstMergeQuiet is how long after the last file that was counted both first scans are taken to be over.
const firstMergeQuiet = time.Minute

type firstMerge struct {
	FirstMerge
	counting bool
	last     time.Time
}

// FirstMerge returns the numbers so far.
func (c *Core) FirstMerge() FirstMerge { return c.firstMerge.FirstMerge }

// met notes that a peer has sent its changes. Only the node that was started later goes on counting:
// it makes no versions of its equal files, so the earlier one would take them for absent.
func (f *firstMerge) met(now time.Time, self signature.Actor, theirs signature.VersionVector) {
	if !f.counting || !f.Met.IsZero() {
		return
	}
	ours, _ := self.Began()
	f.counting = slices.ContainsFunc(theirs.Actors(), func(a signature.Actor) bool {
		began, known := a.Began()
		return a.Node != self.Node && (!known || began <= ours)
	})
	if f.counting {
		f.Met, f.last = now, now
	}
}

// countFirstMerge counts a changed record. Our scan and the peer's records come in any order.
func (c *Core) countFirstMerge(old, r signature.Record) {
	f := &c.firstMerge
	untouched := f.Met.IsZero() || c.inspector.firstScan.running // nothing was applied yet
	if f.counting = f.counting && (untouched || c.now.Sub(f.last) < firstMergeQuiet); !f.counting {
		return
	}
	theirs := func(r signature.Record) signature.Signature {
		for _, v := range r.Versions {
			if v.Dot.Actor.Node != c.cfg.Self.Node && v.Stamp <= f.Met.UnixNano() {
				return v.Sig
			}
		}
		return signature.Signature{}
	}
	was, is := theirs(old), theirs(r)
	switch {
	case untouched && counted(old.OnDisk) != counted(r.OnDisk):
		f.add(old.OnDisk, was, -1)
		f.add(r.OnDisk, was, 1)
	case !counted(was) && counted(is) && !slices.ContainsFunc(old.Versions, func(v signature.Version) bool { _, stays := r.Find(v.Dot); return !stays }):
		f.add(r.OnDisk, was, -1)
		f.add(r.OnDisk, is, 1)
	default:
		return
	}
	f.last = c.now
}

func counted(s signature.Signature) bool { return s.Exists() && s.Type != signature.Folder }

func (f *firstMerge) add(here, there signature.Signature, n int64) {
	count := &f.Different
	switch {
	case !counted(here) && !counted(there):
		return
	case !counted(there):
		count = &f.OnlyHere
	case !counted(here):
		count = &f.OnlyThere
	case here.SameContent(there):
		count = &f.Equal
	}
	*count = max(0, *count+n)
}
