// Package verify says in what the copies of a tree differ, given what its nodes say of
// themselves. It is pure: the shell asks the nodes, and asks again.
//
// It trusts no node over another. Nodes that list different versions are both named,
// and content is held against the record that all nodes have of it, which names its
// hash: a content that has it is right wherever it stands, one that has not is wrong.
package verify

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

// A Finding is what reading a path again has found. It travels in the place of a
// replica.Standing, from 32 on.
const (
	Content    = 32 + iota // it differs from its record, and nothing says that anybody changed it
	Facts                  // likewise, but for the content
	Missing                // nothing stands there, and no look has told
	Unnoticed              // it was changed, and no look has told yet
	Unreadable             // reading fails
	InUse                  // it differs, and a program has it open for writing
)

// A Kind names a difference for programs.
type Kind string

// Kinds of differences.
const (
	InFlight   Kind = "in-flight"        // about to land, or to be looked at
	NotKnown   Kind = "not-known"        // the node has not heard of a version of the other
	Changed    Kind = "changed"          // changed on disk, and not noticed yet
	Otherwise  Kind = "listed-otherwise" // both know the same and list different versions
	Rules      Kind = "rules"            // left out by the rules of the node
	Local      Kind = "local"            // changed on a receive-only node, or in a unit that another holds
	Attributes Kind = "attributes"       // the disk does not keep them
	Conflict   Kind = "conflict"         // several versions and no verdict yet
	HeldBack   Kind = "held-back"        // by the brake or a running unit
	Blocked    Kind = "blocked"          // cannot land
	NotRead    Kind = "unreadable"       // cannot be looked at, or be read
	Rotten     Kind = "content"          // the content differs from its record
	Altered    Kind = "facts"            // other facts do
	Gone       Kind = "missing"          // not on disk
)

// Passing tells whether a difference of that kind may well be over soon: it is no damage.
func (k Kind) Passing() bool { return k == InFlight || k == NotKnown || k == Changed }

var kinds = map[uint8]Kind{
	uint8(replica.InFlight): InFlight, uint8(replica.Ignored): Rules, uint8(replica.LocalOnly): Local,
	uint8(replica.XattrsDropped): Attributes, uint8(replica.Undecided): Conflict, uint8(replica.Deferred): HeldBack,
	uint8(replica.CannotApply): Blocked, uint8(replica.Unreadable): NotRead, uint8(replica.Disputed): Otherwise,
	Content: Rotten, Facts: Altered, Missing: Gone, Unnoticed: Changed, Unreadable: NotRead, InUse: Changed,
}

// A Node is what one node lists, in sums.
type Node struct {
	Name   string
	Known  signature.VersionVector
	Rules  [16]byte
	Sums   *signature.Sums
	States map[signature.Path]message.PathState // of the leaves that differ
}

// A Difference is what is the matter with a path on one node.
type Difference struct {
	Path signature.Path
	Node string
	With string // the other node of the two, where it takes two
	Kind Kind
	Why  string // for people
}

// Differing returns the leaves in which not all nodes list the same.
func Differing(nodes []Node) *signature.LeafSet {
	var s signature.LeafSet
	for l := signature.Leaf(0); l < signature.Leaves; l++ {
		for _, n := range nodes[min(1, len(nodes)):] {
			if n.Sums[l] != nodes[0].Sums[l] {
				s.Put(l)
				break
			}
		}
	}
	return &s
}

// Odd returns the differences that a node's own answers name.
func Odd(node string, states []message.PathState) (all []Difference) {
	for _, s := range states {
		if s.Status != uint8(replica.InSync) {
			k, ok := kinds[s.Status]
			if !ok { // of a later release
				k = NotRead
			}
			all = append(all, Difference{Path: s.Path, Node: node, Kind: k, Why: s.Why})
		}
	}
	return all
}

// Compare holds what the nodes list against each other: path by path, each node that
// lists something else than most.
func Compare(nodes []Node) []Difference {
	paths := map[signature.Path]bool{}
	for _, n := range nodes {
		for p := range n.States {
			paths[p] = true
		}
	}
	var all []Difference
	for _, p := range slices.Sorted(maps.Keys(paths)) {
		most := common(nodes, p)
		for i := range nodes {
			if nodes[i].States[p].Sum != nodes[most].States[p].Sum {
				all = append(all, compare(p, &nodes[most], &nodes[i]))
			}
		}
	}
	return all
}

// common returns the first of the nodes that list what most list.
func common(nodes []Node, p signature.Path) int {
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

func compare(p signature.Path, a, b *Node) Difference {
	x, y := a.States[p], b.States[p]
	d := Difference{Path: p, Node: b.Name, With: a.Name}
	switch {
	case lacks(b, x):
		d.Kind, d.Why = NotKnown, a.Name+" lists "+text(x)
	case lacks(a, y):
		d.Node, d.With = a.Name, b.Name
		d.Kind, d.Why = NotKnown, b.Name+" lists "+text(y)
	case !a.Known.Equal(b.Known):
		d.Kind, d.Why = NotKnown, fmt.Sprintf("%s lists %s, %s lists %s, and one has not heard all that the other has", a.Name, text(x), b.Name, text(y))
	default:
		d.Kind, d.Why = Otherwise, fmt.Sprintf("%s lists %s, %s lists %s, though both know the same: a cloned or restored node, or a bug", a.Name, text(x), b.Name, text(y))
	}
	return d
}

// lacks tells whether a node has not heard of what another lists first.
func lacks(n *Node, s message.PathState) bool { return !s.Dot.IsZero() && !n.Known.Covers(s.Dot) }

func text(s message.PathState) string {
	switch s.Type {
	case signature.Unknown, signature.Absent:
		return "nothing"
	case signature.File:
		return fmt.Sprintf("a file of %d bytes of %s", s.Size, time.Unix(0, s.MTime).UTC().Format(time.RFC3339))
	}
	return "a " + s.Type.String()
}

// Settle returns what is to be told of two comparisons, one after the other: what only
// the later one has found is in flight. The second result tells whether nothing is, so
// that a third one would find the same.
func Settle(before, now []Difference) ([]Difference, bool) {
	had := map[Difference]bool{}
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
	slices.SortFunc(out, func(a, b Difference) int {
		return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Node, b.Node), cmp.Compare(a.With, b.With), cmp.Compare(a.Kind, b.Kind))
	})
	return slices.Compact(out), settled
}

// Judge says what a path is like that was read again, given its record: 0 if it is as
// the record says, or none of ours to judge. written tells whether a program has it open
// for writing.
func Judge(r signature.Record, l signature.Inspection, written func() bool) (finding uint8, why string) {
	shown := r.OnDisk.Bare()
	switch {
	case l.Err != nil:
		return Unreadable, l.Err.Error()
	case r.Applied.Form == signature.Nothing, !shown.Exists() && l.Sig.Type == signature.Absent:
		return 0, ""
	case l.Sig.Type == signature.Absent:
		return Missing, "nothing stands there on this disk, and no change of it was seen"
	case !l.Stat.Same(r.Stat) || !r.Stat.Settled():
		if l.Sig == shown {
			return 0, ""
		}
		return Unnoticed, "changed on disk, and not looked at yet; the next scan does, or: clsync resync"
	case l.Sig == shown:
		return 0, ""
	case l.Sig.SameContent(shown):
		return Facts, "owner, mode, times or attributes differ from the record, and the change time does not tell of it"
	case written():
		return InUse, "differs from its record, and a program has it open for writing"
	}
	return Content, fmt.Sprintf("its content has the hash %.16s…, its record %.16s…, and size and times are as recorded: the disk changed it, or a program through a mapping",
		l.Sig.Hash, shown.Hash)
}
