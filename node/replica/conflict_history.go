package replica

import (
	"slices"

	"github.com/clsync/clsync/signature"
)

// A three-way merge needs a version that both sides had. The index forgets that base when it is
// replaced, and no message carries it. So each node remembers replaced versions in a History, and
// learns from heads what its peers had applied before they made their changes.

// A History remembers replaced versions. It may forget anything at any time: then the greatest
// version wins with all its metadata.
type History interface {
	Get(p signature.Path) PathHistory
	Put(p signature.Path, f PathHistory)
}

// A PathHistory is what a path was.
type PathHistory struct {
	Bases    []Base       // the latest, oldest first
	Contents []OldContent // likewise
}

// An OldContent was replaced or deleted.
type OldContent struct {
	Hash signature.Hash // its contentHash
	Till int64          // nanoseconds since 1970
}

// A Base is a replaced version from which peers may still make changes.
type Base struct {
	Version signature.Version
	By      signature.Dot // what has replaced it here
	// Had has the nodes that had the version on their disks, with their own changes until then.
	// Their later changes were made from this version or from a successor. Each reboot adds an actor, so
	// it has only those that have a version of the path, or from which one may still come.
	Had signature.VersionVector
}

// MaxOldContents bounds the former contents of one path. That is enough for a file that is replaced daily,
// for as long as a History keeps it.
const MaxOldContents = 48

const (
	maxBases        = 8
	maxBase         = 4 << 10 // bytes of a version's attributes
	maxHistoryPaths = 1 << 14 // of a MemoryHistory
)

// MemoryHistory is a History in memory.
type MemoryHistory map[signature.Path]PathHistory

// Get returns what is remembered of a path.
func (m MemoryHistory) Get(p signature.Path) PathHistory { return m[p] }

// Put remembers f instead; when there is too much, all else is forgotten.
func (m MemoryHistory) Put(p signature.Path, f PathHistory) {
	if len(m) >= maxHistoryPaths {
		clear(m)
	}
	m[p] = f
}

// rememberReplaced adds the versions that a change of a record replaces to the history.
func (re *resolver) rememberReplaced(old, r signature.Record) {
	var by signature.Dot
	for _, v := range r.Versions {
		if _, before := old.Find(v.Dot); !before {
			by = v.Dot
			break
		}
	}
	if by.IsZero() {
		return
	}
	var f PathHistory
	for i, v := range slices.Backward(old.Versions) {
		if _, stays := r.Find(v.Dot); stays || !v.Sig.Exists() || len(v.Sig.Xattrs) > maxBase {
			continue
		}
		if f.Bases == nil {
			f = re.history.Get(r.Path)
			f.Bases = slices.Clone(f.Bases)
		}
		f.addContent(v.Sig, r, re.now.UnixNano())
		b := re.newBase(v, by, old.Applied.Version.Dot == v.Dot, authorsOf(f.Bases, old.Versions, r.Versions))
		if i > 0 {
			b.Had = nil // a lesser sibling was on no disk, so no change was made from it
		}
		f.Bases = append(f.Bases, b)
	}
	if f.Bases == nil {
		return
	}
	// Versions older than one that all nodes have applied cannot be a base any more.
	for i := len(f.Bases) - 1; i > 0; i-- {
		_, here := f.Bases[i].Had[signature.Actor{Node: re.cfg.Self.Node}]
		if here && re.peers.allApplied(f.Bases[i].Version.Dot) {
			f.Bases = f.Bases[i:]
			break
		}
	}
	// Keep the oldest for nodes that were long disconnected, and the latest for the others.
	for len(f.Bases) > maxBases {
		f.Bases = slices.Delete(f.Bases, 1, 2)
	}
	re.history.Put(r.Path, f)
}

// authorsOf returns the actors of a path's former and present versions, some of them more than once.
func authorsOf(bases []Base, lists ...[]signature.Version) []signature.Actor {
	all := make([]signature.Actor, 0, len(bases)+len(lists))
	for i := range bases {
		all = append(all, bases[i].Version.Dot.Actor)
	}
	for _, versions := range lists {
		for i := range versions {
			all = append(all, versions[i].Dot.Actor)
		}
	}
	return all
}

// newBase works out which nodes had v on their disks when by replaced it.
func (re *resolver) newBase(v signature.Version, by signature.Dot, appliedHere bool, authors []signature.Actor) Base {
	b := Base{Version: v, By: by, Had: signature.VersionVector{}}
	if by.Actor == re.cfg.Self || appliedHere {
		re.noteHad(b, re.cfg.Self.Node, pastHead{known: re.known}, authors)
		b.Had[re.cfg.Self] = re.seq
		if by.Actor == re.cfg.Self {
			b.Had[re.cfg.Self] = by.Seq - 1
		}
	}
	had := func(h pastHead) bool { return h.hadOnDisk(v.Dot, by) }
	for id := range re.peers.members {
		// Take the earliest head: later ones may include the node's own change of the path.
		if h := re.headAtStart[id]; had(h) {
			re.noteHad(b, id, h, authors)
		} else if i := slices.IndexFunc(re.heads[id], had); i >= 0 {
			re.noteHad(b, id, re.heads[id][i], authors)
		}
	}
	return b
}

// noteHad notes that a node had the version of b on its disk when it sent a head.
func (re *resolver) noteHad(b Base, id signature.NodeID, h pastHead, authors []signature.Actor) {
	b.Had[signature.Actor{Node: id}] = 0
	note := func(actors ...signature.Actor) {
		for _, a := range actors {
			if seq, heard := h.known[a]; heard && a.Node == id {
				b.Had[a] = seq
			}
		}
	}
	note(authors...)
	note(h.present...)
	if heads := re.heads[id]; len(heads) > 0 { // h may have guessed wrong
		note(heads[len(heads)-1].present...)
	}
	for _, a := range h.ahead {
		if h.known[a] > re.known[a] {
			note(a)
		}
	}
}

// madeFrom reports whether the author of v had b, or a successor of b. For an actor never heard of
// before that is unknown: its machine may be a clone or rolled back.
func (re *resolver) madeFrom(v signature.Version, b Base) tristate {
	if v.Case == signature.Preexisting {
		return no // it is of a copy, which may be older than all that its node had
	}
	by := v.Dot.Actor
	if _, had := b.Had[signature.Actor{Node: by.Node}]; had {
		return madeAfter(b.Had, v.Dot)
	}
	for _, h := range slices.Backward(re.heads[by.Node]) {
		if h.hadOnDisk(b.Version.Dot, b.By) && !h.known.Covers(v.Dot) {
			return madeAfter(h.known, v.Dot)
		}
	}
	// No head tells of an interim version. But a later change of its metadata has its very content and time.
	if was := b.Version; v.Sig.Type == signature.File && v.Sig.SameContent(was.Sig) && v.Sig.MTime == was.Sig.MTime && v.Stamp > was.Stamp {
		return yes
	}
	return no
}

// madeAfter reports whether d is beyond known. It is unknown if known lacks d's actor.
func madeAfter(known signature.VersionVector, d signature.Dot) tristate {
	if known.Covers(d) {
		return no
	}
	if _, heard := known[d.Actor]; heard {
		return yes
	}
	return unknown
}

// baseOf finds the latest version from which all siblings were made, and says whether that is certain.
func (re *resolver) baseOf(r signature.Record) (base signature.Signature, is tristate) {
	bases := re.history.Get(r.Path).Bases
	for _, b := range slices.Backward(bases) {
		if is = yes; len(b.Had) == 0 {
			is = no
			continue
		}
		for _, v := range r.Versions {
			// The version that v replaced must have been made from b too.
			for _, w := range bases {
				if w.By == v.Dot && w.Version.Dot != b.Version.Dot && re.madeFrom(w.Version, b) == no {
					is = no
				}
			}
			switch re.madeFrom(v, b) {
			case no:
				is = no
			case unknown:
				if is == yes {
					is = unknown
				}
			}
		}
		if is != no {
			return b.Version.Sig, is
		}
	}
	return base, no
}
