package replica

import (
	"slices"

	"github.com/clsync/clsync/signature"
)

// Two sides that changed a path while apart can be merged only against a version that both
// had. The index forgets it with the change that replaces it, and no message tells of it. So
// each node remembers what it listed, in a Past, and by the heads of the others what they had
// landed before they made their changes.

// A History is what is remembered of the versions that paths listed and list no more. It may
// forget anything at any time: then the greatest version wins with all its facts.
type History interface {
	Get(p signature.Path) PathHistory
	Put(p signature.Path, f PathHistory)
}

// A PathHistory is what a path was.
type PathHistory struct {
	Bases    []Base       // the latest, oldest first
	Contents []OldContent // likewise
}

// A OldContent is a content that was replaced or deleted; of a folder, no hash.
type OldContent struct {
	Hash signature.Hash
	Till int64 // nanoseconds since 1970
}

// A Base is a version that was replaced, and may be what others still change.
type Base struct {
	Version signature.Version
	By      signature.Dot // what has replaced it here
	// Had are the nodes that held it then, and all the changes that each had made: what it
	// makes beyond them is made from this version, or from one that has replaced it.
	Had signature.VersionVector
}

// Bounds of what is remembered, and of what is remembered of others.
const (
	maxBases        = 8
	maxOldContents  = 16
	maxBase         = 4 << 10 // bytes of a version's attributes
	maxPastHeads    = 32
	maxHistoryPaths = 1 << 14 // paths, of those in memory alone
)

// MemoryHistory is a Past in memory.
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

// A landing is what a head has said.
type pastHead struct{ known, applied signature.VersionVector }

// holds tells whether a node showed a version then: it had landed that, and did not know of
// what has replaced it.
func (h pastHead) hadOnDisk(v, by signature.Dot) bool {
	return h.applied.Covers(v) && !h.known.Covers(by)
}

// outlive remembers the versions that a path lists no more.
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
		b := Base{Version: v, By: by, Had: signature.VersionVector{}}
		if by.Actor == re.cfg.Self || old.Applied.Version.Dot == v.Dot {
			b.had(re.cfg.Self.Node, re.known)
			b.Had[re.cfg.Self] = re.seq
			if by.Actor == re.cfg.Self {
				b.Had[re.cfg.Self] = by.Seq - 1
			}
		}
		for id := range re.peers.members {
			// The first of them: it may have changed the path since, and said so by now.
			for _, h := range append([]pastHead{re.headAtStart[id]}, re.heads[id]...) {
				if h.hadOnDisk(v.Dot, by) {
					b.had(id, h.known)
					break
				}
			}
		}
		if i > 0 {
			b.Had = nil // who has landed it showed the first, and made its changes from that
		}
		f.Bases = append(f.Bases, b)
	}
	if f.Bases == nil {
		return
	}
	// What comes before a version that all have landed, this node included, is no base any more.
	for i := len(f.Bases) - 1; i > 0; i-- {
		_, here := f.Bases[i].Had[signature.Actor{Node: re.cfg.Self.Node}]
		if here && re.peers.allApplied(f.Bases[i].Version.Dot) {
			f.Bases = f.Bases[i:]
			break
		}
	}
	// A node that was away for long changes the oldest, and one that is here a late one.
	for len(f.Bases) > maxBases {
		f.Bases = slices.Delete(f.Bases, 1, 2)
	}
	re.history.Put(r.Path, f)
}

// had notes that a node held the version when it knew that.
func (b Base) had(id signature.NodeID, known signature.VersionVector) {
	b.Had[signature.Actor{Node: id}] = 0
	for a, seq := range known {
		if a.Node == id {
			b.Had[a] = seq
		}
	}
}

// hadLanded notes what a node has landed, as its head says: the last before each of its own
// changes tells what that was made from.
func (re *resolver) rememberHead(id signature.NodeID, known, applied signature.VersionVector) {
	made := func(k signature.VersionVector) (n uint64) {
		for a, seq := range k {
			if a.Node == id {
				n += seq
			}
		}
		return n
	}
	all := re.heads[id]
	if n := len(all); n > 0 && made(all[n-1].known) == made(known) {
		all = all[:n-1]
	}
	if len(all) == maxPastHeads {
		all = slices.Delete(all, 0, 1)
	}
	re.heads[id] = append(all, pastHead{known.Clone(), applied.Clone()})
}

// madeFrom tells whether v was made by who had b, or what replaced it. Where that is the first
// that is heard of its actor it need not be so: its machine may have been copied, or put back.
func (re *resolver) madeFrom(v signature.Version, b Base) tristate {
	by := v.Dot.Actor
	if _, had := b.Had[signature.Actor{Node: by.Node}]; had {
		return madeAfter(b.Had, v.Dot)
	}
	for _, h := range slices.Backward(re.heads[by.Node]) {
		if h.hadOnDisk(b.Version.Dot, b.By) && !h.known.Covers(v.Dot) {
			return madeAfter(h.known, v.Dot)
		}
	}
	return no
}

// goesOn tells whether a change was made after its node knew that, by an actor that was known.
func madeAfter(known signature.VersionVector, d signature.Dot) tristate {
	if known.Covers(d) {
		return no
	}
	if _, heard := known[d.Actor]; heard {
		return yes
	}
	return unknown
}

// baseOf finds the latest version from which all that a path lists were made, and tells
// whether that is sure.
func (re *resolver) baseOf(r signature.Record) (base signature.Signature, is tristate) {
	bases := re.history.Get(r.Path).Bases
	for _, b := range slices.Backward(bases) {
		if is = yes; len(b.Had) == 0 {
			is = no
			continue
		}
		for _, v := range r.Versions {
			// A change replaces what its author showed: that must have been made from b as well.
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
