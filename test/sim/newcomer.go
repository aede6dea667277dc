package sim

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// A newcomer is filled from a copy that was taken of some node's tree in the middle of a
// history, and joins when the others have come to rest.

func (s *sim) takeCopy(n *simNode) {
	s.say("the tree of n%d is copied", n.id)
	s.oldCopy = imageOf(n).disk
}

// bringCopy has a newcomer join with the copy, if one was taken. A file that users have
// replaced or deleted since must not come back, and the newcomer must keep it.
func (s *sim) bringCopy(rng *rand.Rand) {
	if s.oldCopy == nil {
		return
	}
	s.now = s.now.Add(time.Minute)
	n := s.newNode(len(s.nodes))
	s.say("n%d joins with the copy", n.id)
	outdated := s.outdated()
	for _, p := range s.oldCopy.all() {
		was := s.oldCopy.names[p]
		s.place(n, p, n.disk.make(was.kind, was.mode, was.content)) // as cp -r does
	}
	s.now = s.now.Add(time.Second)
	n.actor.Incarnation = signature.NewIncarnation(n.time(), 0)
	s.nodes = append(s.nodes, n)
	n.start()
	puts := maps.Clone(s.puts)
	s.settle(rng)
	// A user who touches the copy after the join makes an ordinary edit of it. A new link changes its ctime too.
	touched := func(content string, at *inode) bool {
		for p, same := range n.disk.names {
			if c := (pair{p, content}); same == at && s.puts[c] != puts[c] {
				return true
			}
		}
		return false
	}
	for _, c := range outdated {
		if at := n.disk.names[c.path]; at != nil && at.kind != signature.Folder && at.content == c.content && !touched(c.content, at) {
			s.fail("old copy: %q is back at %s\n%s", c.content, c.path, s.records())
		}
	}
}

// brought tells whether a file was there before a newcomer began, and has not changed since. Such a file is
// at rest, so no daemon takes a snapshot of it.
func (n *simNode) brought(stat signature.Stat) bool {
	began, ok := n.actor.Began()
	return ok && stat.CTime < began
}

// outdated lists the files and symlinks of the copy that the cluster must recognise: it had them, and users have
// replaced them. A node whose index was lost or rolled back need not, nor one whose clock is so
// wrong that the newcomer seems to have joined long ago, nor any node at a path with too many contents.
func (s *sim) outdated() (all []pair) {
	if s.has(clocks|lostMemory|oldMemory|oldTree|oldMachine) || slices.ContainsFunc(s.nodes, func(n *simNode) bool { return n.starts >= historyStarts }) {
		return nil
	}
	contents := map[signature.Path]int{}
	for v := range s.versions {
		contents[v.path]++
	}
	for _, p := range s.oldCopy.all() {
		was, is := s.oldCopy.names[p], s.nodes[0].disk.names[p]
		if was.kind != signature.Folder && contents[p] <= replica.MaxOldContents && s.versions[contentAt(p, s.oldCopy.signature(was))] && (is == nil || is.content != was.content) {
			all = append(all, pair{p, was.content})
		}
	}
	return all
}

// A versionContent is one that a version has named at a path.
type versionContent struct {
	path   signature.Path
	hash   signature.Hash
	target string
}

func contentAt(p signature.Path, s signature.Signature) versionContent {
	return versionContent{p, s.Hash, s.Target}
}

// refusesCopy tells whether v replaces what a newcomer has brought.
func refusesCopy(v signature.Version, was signature.Record) bool {
	return v.Case == signature.Overriding && slices.ContainsFunc(was.Versions, func(w signature.Version) bool { return w.Case == signature.Preexisting })
}

// keepsOriginal tells whether v saves the time or the links of what is on the disk from a newcomer's copy.
func keepsOriginal(v signature.Version, was signature.Record) bool {
	w := was.Versions[0]
	return w.Case == signature.Preexisting && v.Sig.Bare() == was.Applied.Version.Sig.Bare() && w.Dot != was.Applied.Version.Dot &&
		(v.Sig.MTime != w.Sig.MTime || was.Stat.Links > 1 || !w.Sig.Group.IsZero())
}
