package sim

import (
	"math/rand/v2"
	"slices"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// patterns are the paths that a node ignores, each with all beneath it.
type patterns []signature.Path

func (ps patterns) match(p signature.Path) bool {
	return slices.ContainsFunc(ps, func(q signature.Path) bool { return p == q || p.In(q) })
}

// touch also matches the folders above, which come back with what was ignored in them.
func (ps patterns) touch(p signature.Path) bool {
	return ps.match(p) || slices.ContainsFunc(ps, func(q signature.Path) bool { return q.In(p) })
}

// A patternKind says which types the patterns of a history match.
type patternKind uint8

const (
	forAll     patternKind = iota
	forFolders             // as "name/": a file of that name is replicated
	forFiles               // as "only" treats the folders that lead to its names: any other type there is ignored
)

// rules returns what the node ignores now.
func (n *simNode) rules() func(p signature.Path, folder bool) bool {
	ps := n.patterns
	return func(p signature.Path, folder bool) bool {
		switch {
		case n.s.patternKind == forFolders && !folder:
			p, _ = p.Parent()
		case n.s.patternKind == forFiles && folder:
			return false
		}
		return ps.match(p)
	}
}

// ignores reports whether the node ignores what its disk has at p.
func (n *simNode) ignores(p signature.Path) bool { return n.rules()(p, n.disk.folder(p)) }

// withPatterns has an operator change what is ignored, on one node after the other. The cluster is judged once all
// nodes have the last patterns, and again when those are taken back.
func withPatterns(h history) history {
	h.moves, h.patterns = h.interspersed(patternMove, 8, 24), true
	return h
}

// withFolderPatterns is withPatterns, but they match only folders.
func withFolderPatterns(h history) history {
	h.patternKind = forFolders
	return withPatterns(h)
}

// withFilePatterns is withPatterns, but they match no folder.
func withFilePatterns(h history) history {
	h.patternKind = forFiles
	return withPatterns(h)
}

// drawIgnorable chooses the paths from which a history's patterns are drawn. The oracles for units and
// for replaced contents leave them out: what is removed while it is ignored comes back.
func (s *sim) drawIgnorable(seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 25))
	for range 1 + rng.IntN(3) {
		if p := s.names[rng.IntN(len(s.names))]; s.unitAt(p) == nil || p != s.unitAt(p).folder() {
			s.ignorable = append(s.ignorable, p)
		}
	}
}

// changePatterns may draw other patterns, and gives the latest to some of the nodes.
func (s *sim) changePatterns(rng *rand.Rand) {
	if len(s.patterns) == 0 || rng.IntN(2) == 0 {
		s.patterns = slices.DeleteFunc(slices.Clone(s.ignorable), func(signature.Path) bool { return rng.IntN(3) == 0 })
	}
	for _, n := range s.nodes {
		if rng.IntN(4) > 0 {
			n.reload(rng)
		}
	}
}

// reload gives a node the latest patterns.
func (n *simNode) reload(rng *rand.Rand) {
	if slices.Equal(n.patterns, n.s.patterns) {
		return
	}
	n.s.say("n%d ignores %v", n.id, n.s.patterns)
	for _, p := range n.disk.all() {
		if n.patterns.match(p) { // the core may have forgotten it for a removal of its folder that is under way
			n.edits[p]++
		}
	}
	n.disk.endRot()
	if n.patterns = n.s.patterns; !n.down {
		n.step(replica.Rules{Ignored: n.rules(), Delay: n.s.delay}, rng)
	}
}

// carryIgnored adds the ignored paths of a unit to the variant that replaces it, as far as that has their folders.
func (n *tenant) carryIgnored(variant map[signature.Path]*inode) {
	for _, p := range n.disk.all() {
		up, below := p.Parent()
		if n.unit.has(p) && n.ignores(p) && variant[p] == nil && (!below || variant[up] != nil && variant[up].kind == signature.Folder) {
			variant[p] = n.disk.names[p]
		}
	}
}

// endTypedPatterns lets all nodes go on with patterns for some types for a while, and takes them back. The cluster need not come to
// rest with them: a peer's file waits as long as an ignored folder has its name, and the reverse.
func (s *sim) endTypedPatterns(rng *rand.Rand) {
	if s.patternKind == forAll {
		return
	}
	s.calm = true
	s.mend(rng)
	for end := s.steps + 3000; s.steps < end && s.one(rng); {
	}
	s.patterns = nil
}

// takePatternsBack has all paths replicated again.
func (s *sim) takePatternsBack(rng *rand.Rand) {
	if len(s.patterns) > 0 {
		s.patterns = nil
		s.settle(rng)
	}
}
