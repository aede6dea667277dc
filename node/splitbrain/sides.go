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

// sidesOf groups the parties of a split. Two are on different sides if one was unreachable for the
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
	if len(sides) == 1 { // a unit was started beside changes that had not landed, and nobody had lost anybody
		return parties
	}
	return sides
}

// apartSince returns when side i was disconnected, by its clock, or nil. After a restart only another side may know that.
func apartSince(sides []verdict.Side, i int) (since *time.Time) {
	if sides[i].Since != nil {
		return sides[i].Since
	}
	for _, other := range sides {
		if other.Since == nil {
			continue
		}
		if at := other.Since.Add(time.Duration(sides[i].Clock.Ahead - other.Clock.Ahead)); since == nil || at.Before(*since) {
			since = &at
		}
	}
	return since
}

// A diskState returns a path's signature on this disk and the dot of its applied version.
type diskState func(signature.Path) (onDisk signature.Signature, applied signature.Dot)

// changesOf yields the changes of side i. ahead is as returned by sideFacts. since is when the side
// was disconnected from the others, or nil.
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
			// A file that has replaced a folder has a FormerFolder too, through all its edits.
			folder := v.Sig.Type == signature.Folder || !v.Sig.Exists() && v.Sig.FormerFolder.Set
			c := verdict.Change{Path: verdict.Name(beneath(u, ch.Path)), Size: v.Sig.Size, Folder: folder}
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
			// The stamp is the mtime or, for deletions and metadata, the time of the inspection. An mtime from
			// before the partition was copied with the file and does not date this change.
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

// guessKind classifies a change whose previous state is unknown here. A new content is stamped with
// its mtime, or just above the version it replaced. A change of metadata is stamped with the time of
// its inspection. So an mtime before the partition with a stamp after it means metadata.
func guessKind(v signature.Version, since *time.Time, ahead time.Duration) verdict.Kind {
	switch {
	case !v.Sig.Exists():
		return verdict.Deleted
	case since != nil && v.Sig.MTime < since.Add(ahead).UnixNano() && v.Stamp >= since.Add(ahead).UnixNano():
		return verdict.Metadata
	}
	return verdict.Edited
}

// beneath returns p relative to the unit's folder, or "." for that folder.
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

// kindOf classifies the change between two signatures.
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
