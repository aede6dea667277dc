package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

// A Kind names a difference for programs.
type Kind string

// Kinds of differences.
const (
	InFlight   Kind = "in-flight"        // about to be applied or inspected
	NotKnown   Kind = "not-known"        // the node has not heard of a version of the other
	Changed    Kind = "changed"          // changed on disk, and not noticed yet
	Disputed   Kind = "listed-otherwise" // equal version vectors, but different versions
	Rules      Kind = "rules"            // ignored by the node
	Local      Kind = "local"            // changed on a receive-only node, or in a unit that another holds
	Attributes Kind = "attributes"       // the disk does not keep them
	Conflict   Kind = "conflict"         // several versions and no verdict yet
	Deferred   Kind = "held-back"        // by the brake or a running unit
	Blocked    Kind = "blocked"          // cannot be applied
	NotRead    Kind = "unreadable"       // cannot be inspected or read
	Corrupted  Kind = "content"          // the content differs from its record
	Altered    Kind = "facts"            // the metadata differs from its record
	Absent     Kind = "missing"          // not on disk
)

// Passing reports whether a difference of this kind is transient, and so no damage.
func (k Kind) Passing() bool { return k == InFlight || k == NotKnown || k == Changed }

var kinds = map[uint8]Kind{
	uint8(replica.InFlight): InFlight, uint8(replica.Ignored): Rules, uint8(replica.LocalOnly): Local,
	uint8(replica.XattrsDropped): Attributes, uint8(replica.Undecided): Conflict, uint8(replica.Deferred): Deferred,
	uint8(replica.CannotApply): Blocked, uint8(replica.Unreadable): NotRead, uint8(replica.Disputed): Disputed,
	foundContent: Corrupted, foundMetadata: Altered, foundAbsent: Absent, foundUnnoticed: Changed, foundUnreadable: NotRead, foundInUse: Changed,
}

// A summary is one node's digest of its versions.
type summary struct {
	Name   string
	Known  signature.VersionVector
	Rules  [16]byte
	Sums   *signature.Sums
	States map[signature.Path]message.PathState // of the leaves that differ
}

// A difference is what is the matter with a path on one node.
type difference struct {
	Path signature.Path
	Node string
	With string // the other node of the two, where it takes two
	Kind Kind
	Why  string // for people
}

// differingLeaves returns the leaves whose sums are not the same on all nodes.
func differingLeaves(nodes []summary) *signature.LeafSet {
	var s signature.LeafSet
	for l := range signature.Leaf(signature.Leaves) {
		for _, n := range nodes[min(1, len(nodes)):] {
			if n.Sums[l] != nodes[0].Sums[l] {
				s.Put(l)
				break
			}
		}
	}
	return &s
}

// selfReported returns the differences that a node's own answers name.
func selfReported(node string, states []message.PathState) (all []difference) {
	for _, s := range states {
		if s.Status != uint8(replica.InSync) {
			k, ok := kinds[s.Status]
			if !ok { // of a later release
				k = NotRead
			}
			all = append(all, difference{Path: s.Path, Node: node, Kind: k, Why: s.Why})
		}
	}
	return all
}

// compareNodes reports, for each path, every node whose versions differ from the most common ones.
func compareNodes(nodes []summary) []difference {
	paths := map[signature.Path]bool{}
	for _, n := range nodes {
		for p := range n.States {
			paths[p] = true
		}
	}
	var all []difference
	for _, p := range slices.Sorted(maps.Keys(paths)) {
		most := common(nodes, p)
		for i := range nodes {
			if nodes[i].States[p].Sum != nodes[most].States[p].Sum {
				all = append(all, comparePair(p, &nodes[most], &nodes[i]))
			}
		}
	}
	return all
}

// common returns the index of the first node that has the most common versions of p.
func common(nodes []summary, p signature.Path) int {
	count := map[signature.Sum]int{}
	for _, n := range nodes {
		count[n.States[p].Sum]++
	}
	best := 0
	for i, n := range nodes {
		if count[n.States[p].Sum] > count[nodes[best].States[p].Sum] {
			best = i
		}
	}
	return best
}

func comparePair(p signature.Path, a, b *summary) difference {
	x, y := a.States[p], b.States[p]
	d := difference{Path: p, Node: b.Name, With: a.Name}
	switch {
	case lacks(b, x):
		d.Kind, d.Why = NotKnown, a.Name+" lists "+text(x)
	case lacks(a, y):
		d.Node, d.With = a.Name, b.Name
		d.Kind, d.Why = NotKnown, b.Name+" lists "+text(y)
	case !a.Known.Equal(b.Known):
		d.Kind, d.Why = NotKnown, fmt.Sprintf("%s lists %s, %s lists %s, and one has not heard all that the other has", a.Name, text(x), b.Name, text(y))
	default:
		d.Kind, d.Why = Disputed, fmt.Sprintf("%s lists %s, %s lists %s, though both know the same: a cloned or restored node, or a bug", a.Name, text(x), b.Name, text(y))
	}
	return d
}

// lacks reports whether a node does not know another node's winning version.
func lacks(n *summary, s message.PathState) bool { return !s.Dot.IsZero() && !n.Known.Covers(s.Dot) }

func text(s message.PathState) string {
	switch s.Type {
	case signature.Unknown, signature.Absent:
		return "nothing"
	case signature.File:
		return fmt.Sprintf("a file of %d bytes of %s", s.Size, time.Unix(0, s.MTime).UTC().Format(time.RFC3339))
	}
	return "a " + s.Type.String()
}

// confirmed combines two successive comparisons: a difference that only the later one found counts as
// in flight. The second result is true if nothing is in flight, so that a third is not needed.
func confirmed(before, now []difference) ([]difference, bool) {
	had := map[difference]bool{}
	for _, d := range before {
		had[d] = true
	}
	out, settled := slices.Clone(now), len(before) == len(now)
	for i, d := range out {
		switch {
		case d.Kind.Passing():
			settled = false
		case !had[d]:
			out[i].Kind, settled = InFlight, false
		}
	}
	slices.SortFunc(out, func(a, b difference) int {
		return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Node, b.Node), cmp.Compare(a.With, b.With), cmp.Compare(a.Kind, b.Kind))
	})
	return slices.Compact(out), settled
}
