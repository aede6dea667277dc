package sim

import (
	"slices"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// Replaced contents are tracked by what the disks had, not by what the cores say they applied. A
// content is tracked only while it was put at a path once: users may bring it back.

// oust notes that a user of n has replaced a content, or removed it, and that no version
// has been made of that yet.
func (s *sim) oust(n *simNode, p signature.Path, content string) {
	s.replaced[pair{p, content}] = true
	if !n.receiveOnly { // its changes replace nothing elsewhere, even once it is promoted
		n.ousted[p] = append(n.ousted[p], content)
	}
}

// put notes that a user has put a content at a path.
func (s *sim) put(n *simNode, p signature.Path, content string) {
	if content != "" { // nothing is lost with it
		s.written[pair{p, content}] = true
	}
	s.puts[pair{p, content}]++
	s.noted(n, p, content)
}

// written notes that an apply links p to a file that a user has just written through another name.
// So the user, not the apply, has put that content at p.
func (n *simNode) written(p signature.Path, was signature.Hash, content string) {
	n.edits[p]++
	for w := range n.s.written {
		if w.path == p && hashOf(w.content) == was {
			n.s.replaced[w] = true
		}
	}
	n.s.put(n, p, content)
}

// confirmed notes that a user changed an inode's metadata. That is a change of its own, which may
// win over one that replaces the content elsewhere.
func (s *sim) confirmed(n *simNode, at *inode) {
	for _, p := range n.disk.links(at) {
		s.puts[pair{p, at.content}]++
	}
}

// takeOusted returns the contents that a new version replaces, without those replaced after its
// inspection.
func (n *simNode) takeOusted(p signature.Path, found signature.Signature) (was []string) {
	was = n.ousted[p]
	if i := slices.IndexFunc(was, func(c string) bool { return hashOf(c) == found.Hash || c == found.Target }); i >= 0 && found.Exists() {
		n.ousted[p] = was[i:]
		return was[:i:i]
	}
	delete(n.ousted, p)
	return was
}

// back notes that a replaced content has returned without a user's doing. It counts as never
// replaced, and so do those after it.
func (n *simNode) back() {
	for p, was := range n.ousted {
		if at := n.disk.names[p]; at != nil {
			if i := slices.Index(was, at.content); i >= 0 {
				n.ousted[p] = was[:i:i]
			}
		}
	}
}

// restored notes the files that are found just as they were before an apply whose result is lost. If a user has put the old
// file back over ours, nobody can know that ours was there, so a version of it replaces nothing.
func (n *simNode) restored(ev replica.Event, cleared []signature.Path) {
	seen, _ := ev.(replica.Inspected)
	for _, s := range seen.Results {
		if t := s.Task; t.OnDisk.Type == signature.File && s.Found.Sig == t.OnDisk && slices.Contains(cleared, t.Path) {
			n.takeOusted(t.Path, t.OnDisk)
		}
	}
}

// unseen notes the paths at which an apply with a lost result has left no trace. If it had put a file there and a user has
// removed that, nobody can know (the window of echoFilter.unchanged), so the user's next change does not replace it.
func (n *simNode) unseen(ev replica.Event, cleared []signature.Path) {
	if _, lost := ev.(replica.Inspected); !lost {
		return
	}
	for _, p := range cleared {
		switch r, _ := n.ix.Get(p); {
		case n.disk.names[p] != nil:
		case !r.OnDisk.Exists() && !r.Applied.Version.Sig.Exists():
			delete(n.ousted, p)
		case r.OnDisk.Type == signature.File: // its removal still replaces the file from before the apply
			n.ousted[p] = slices.DeleteFunc(n.ousted[p], func(c string) bool { return hashOf(c) != r.OnDisk.Hash })
		}
	}
}

// judgePast: a content that a user replaced is on no disk, unless its replacement no longer counts.
// In a unit that was split, that is certain only for the winner's users: on a losing side a verdict
// may have replaced it since.
func (s *sim) judgePast() {
	if s.cloned && s.promotedWithChanges() {
		return // a promoted node sends its local files, whatever its clone has done to their copies
	}
	for p, at := range s.nodes[0].disk.names {
		c := pair{p, at.content}
		by, was := s.past[c]
		if !was || s.ignorable.match(p) || at.kind == signature.Folder || s.puts[c] > 1 || s.overruled[by] || s.voided[by] || !s.counts(by) || s.unwarned(p) {
			continue
		}
		if t := s.nodes[0].tenantAt(p); t != nil && t.record().Verdict.Round > 0 && by.Actor.Node != t.record().Verdict.Winner {
			continue
		}
		s.fail("past: %s shows %q, which a user replaced by %s\n%s", p, at.content, showDot(by), s.records())
	}
}

// counts tells whether all that has replaced a change still counts.
func (s *sim) counts(d signature.Dot) bool {
	for next, ok := s.dead[d]; ok; next, ok = s.dead[next] {
		if s.overruled[next] || s.voided[next] {
			return false
		}
	}
	return true
}
