package splitbrain

import (
	"iter"
	"slices"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/verdict"
	"github.com/clsync/clsync/signature"
)

// sidesOf groups the parties of a split: two are on different sides if one has lost the
// other. The order is that of the parties, which is the same on all nodes.
func sidesOf(parties []replica.SplitSide, divergences []signature.Divergence) (sides []replica.SplitSide) {
	apart := map[[2]signature.NodeID]bool{}
	for _, m := range divergences {
		apart[[2]signature.NodeID{m.Actor.Node, m.Unreachable}] = true
		apart[[2]signature.NodeID{m.Unreachable, m.Actor.Node}] = true
	}
	for _, p := range parties {
		i := slices.IndexFunc(sides, func(s replica.SplitSide) bool {
			return !slices.ContainsFunc(s.Nodes, func(q signature.NodeID) bool { return apart[[2]signature.NodeID{p.Node, q}] })
		})
		if i < 0 {
			sides = append(sides, replica.SplitSide{Node: p.Node})
			i = len(sides) - 1
		}
		sides[i].Nodes = append(sides[i].Nodes, p.Nodes...)
		sides[i].Changes = append(sides[i].Changes, p.Changes...)
	}
	return sides
}

// A diskState is what is known of a path on this disk: what it shows, and of which version.
type diskState func(signature.Path) (onDisk signature.Signature, applied signature.Dot)

// changesOf yields what a side made of a unit. ahead is by how much each of its nodes'
// clocks is ahead of that of the node that speaks for it; since, when it lost the others,
// may be nil.
func changesOf(u unit.Name, sides []replica.SplitSide, i int, here diskState, since *time.Time, ahead map[signature.NodeID]time.Duration) iter.Seq[verdict.Change] {
	others := map[signature.Path]signature.Signature{}
	for j, side := range sides {
		for _, c := range side.Changes {
			if j != i && c.Version.Sig.Exists() {
				others[c.Path] = c.Version.Sig
			}
		}
	}
	return func(yield func(verdict.Change) bool) {
		for _, ch := range sides[i].Changes {
			v := ch.Version
			c := verdict.Change{Path: verdict.Name(beneath(u, ch.Path)), Size: v.Sig.Size, Folder: v.Sig.Type == signature.Folder || v.Sig.FormerFolder.Set}
			if before, known := others[ch.Path]; known {
				c.Kind = kindOf(before, v.Sig)
			} else if onDisk, applied := here(ch.Path); applied != v.Dot && onDisk.Type != signature.Unknown {
				c.Kind = kindOf(onDisk, v.Sig)
			} else {
				c.Kind = guessKind(v, since, ahead[v.Dot.Actor.Node])
			}
			if v.Sig.Exists() {
				t := time.Unix(0, v.Sig.MTime).UTC()
				c.Mtime = &t
			}
			// The stamp is the file's date, or when its author looked if there is none that
			// counts. One from before the parting says when somebody else made it.
			seen := time.Unix(0, v.Stamp).Add(-ahead[v.Dot.Actor.Node]).UTC()
			if c.Kind == verdict.Deleted || c.Kind == verdict.Metadata || since != nil && !seen.Before(*since) {
				c.Seen = &seen
			}
			if !yield(c) {
				return
			}
		}
	}
}

// guessKind says what was made of a path of which nobody here shows the state before. The stamp
// of a new content is the file's date, or right above that of what it replaced; that of
// other facts alone is when they were seen, which was after the parting.
func guessKind(v signature.Version, since *time.Time, ahead time.Duration) verdict.Kind {
	switch {
	case !v.Sig.Exists():
		return verdict.Deleted
	case since != nil && v.Sig.MTime < since.Add(ahead).UnixNano() && v.Stamp >= since.Add(ahead).UnixNano():
		return verdict.Metadata
	}
	return verdict.Edited
}

// beneath returns a path from the unit's folder; of that folder itself it is ".".
func beneath(u unit.Name, p signature.Path) string {
	folder := u.Folder()
	switch {
	case p == folder:
		return "."
	case folder == "":
		return string(p)
	}
	return string(p[len(folder)+1:])
}

// kindOf says what was made of a path.
func kindOf(before, now signature.Signature) verdict.Kind {
	switch {
	case !now.Exists():
		return verdict.Deleted
	case !before.Exists():
		return verdict.Created
	case before.Type != now.Type:
		return verdict.Type
	case before.SameContent(now):
		return verdict.Metadata
	}
	return verdict.Edited
}
