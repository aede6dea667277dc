package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/clsync/clsync/signature"
)

var simNames = []signature.Path{"a", "b", "d", "d/x", "d/y", "d/e", "d/e/z", "f", "f/x"}

// habits are what users do: numbers of use's cases. Those of all kinds come first.
var habits = [][]int{
	{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20},
	{0, 0, 0, 6, 7, 8, 11, 13, 17, 17, 17, 18}, // files and their links
	{0, 0, 9, 9, 11, 13, 14, 15, 16, 19},       // folders, and what takes their place
	{0, 0, 0, 0, 0, 5, 11, 20, 20},             // writing
}

// use lets a user of node n do one thing. Every content is unique, so that each can
// be followed; what the user replaces, on a disk that shows it, is noted.
func (s *sim) use(n *simNode, rng *rand.Rand) {
	d := n.disk
	p := s.names[rng.IntN(len(s.names))]
	q := s.names[rng.IntN(len(s.names))]
	if !d.hasParent(p) {
		if up, ok := p.Parent(); ok && d.hasParent(up) && rng.IntN(2) == 0 {
			p = up
		} else {
			return
		}
	}
	if !s.mayUse(n, p) || !s.mayUse(n, q) {
		return
	}
	at := d.names[p]
	switch k := s.habits[rng.IntN(len(s.habits))]; {
	case k < 5: // write in place
		if at != nil && at.kind != signature.File {
			return
		}
		s.write(n, p, s.fresh())
	case k < 6: // save by rename
		if at != nil && at.kind != signature.File {
			return
		}
		s.vacate(n, p)
		s.place(n, p, d.make(signature.File, 0o640, s.fresh()))
	case k < 7: // append
		if at == nil || at.kind != signature.File {
			return
		}
		s.write(n, p, at.content+"+"+s.fresh())
	case k < 8: // chmod
		if at == nil || at.kind == signature.Symlink {
			return
		}
		s.chmod(n, p)
	case k < 9: // touch
		if at == nil {
			return
		}
		s.touch(n, p, int64(rng.IntN(2))*int64(rng.IntN(1e9)))
	case k < 11: // mkdir
		if at == nil {
			s.place(n, p, d.make(signature.Folder, 0o755, ""))
		}
	case k < 13: // rm -r
		if at != nil {
			s.vacate(n, p)
		}
	case k < 15: // rename, also of folders, over what is there
		if s.leases.is && s.unitAt(p) != s.unitAt(q) && d.linkedIn(p) {
			return // as with a link
		}
		s.rename(n, p, q)
	case k < 17: // another type
		if at == nil {
			return
		}
		s.vacate(n, p)
		s.anything(n, p, rng)
	case k < 18: // link
		if at == nil || at.kind == signature.Folder || p == q || !d.hasParent(q) || d.names[q] != nil {
			return
		}
		if s.leases.is && s.unitAt(p) != s.unitAt(q) {
			return // users outside would change what they may not
		}
		s.place(n, q, at)
	case k < 19: // cp -p over a name
		to := d.names[q]
		if at == nil || at.kind != signature.File || p == q || !d.hasParent(q) || to != nil && (to.kind != signature.File || to == at) {
			return
		}
		s.write(n, q, at.content)
		to = d.names[q]
		to.mtime, to.mode = at.mtime, at.mode
	case k < 20: // ln -s
		if at == nil {
			s.place(n, p, d.make(signature.Symlink, 0, s.fresh()))
		}
	default:
		s.truncate(n, p)
	}
}

// mirror deploys a release as rsync -a --delete does: what the release lacks goes, and each
// file that differs is replaced by a new one with the time of the build.
func (s *sim) mirror(n *simNode, rng *rand.Rand) {
	d := n.disk
	built := d.keeps(d.stamp() - rng.Int64N(1e10))
	for _, p := range s.names {
		k := rng.IntN(4)
		if k == 0 || !d.hasParent(p) || k > 1 && d.folder(p) {
			continue
		}
		if s.vacate(n, p); k == 1 {
			continue
		}
		at := d.make(signature.File, 0o644, s.fresh())
		if slices.ContainsFunc(s.names, func(q signature.Path) bool { return q.In(p) }) {
			at = d.make(signature.Folder, 0o755, "")
		}
		at.mtime = built
		s.place(n, p, at)
	}
}

func (s *sim) chmod(n *simNode, p signature.Path) {
	at := n.disk.names[p]
	at.mode ^= 0o011
	at.ctime = n.disk.stamp()
	s.confirmed(n, at)
	s.touched(n, n.disk.links(at)...)
	s.say("n%d chmod %s %o", n.id, p, at.mode)
}

func (s *sim) touch(n *simNode, p signature.Path, ago int64) {
	at := n.disk.names[p]
	at.ctime, at.mtime = n.disk.stamp(), n.disk.keeps(n.disk.stamp()-ago)
	s.confirmed(n, at)
	s.touched(n, n.disk.links(at)...)
	s.say("n%d touch %s %d", n.id, p, at.mtime)
}

func (s *sim) anything(n *simNode, p signature.Path, rng *rand.Rand) {
	kind := []signature.Type{signature.File, signature.Folder, signature.Symlink}[rng.IntN(3)]
	c := ""
	if kind != signature.Folder {
		c = s.fresh()
	}
	s.place(n, p, n.disk.make(kind, 0o750, c))
}

// fresh makes a content of its own, all of one length.
func (s *sim) fresh() string {
	s.contents++
	return fmt.Sprintf("c%03d", s.contents)
}

func (s *sim) write(n *simNode, p signature.Path, content string) {
	d := n.disk
	at := d.names[p]
	if at == nil {
		s.place(n, p, d.make(signature.File, 0o644, content))
		return
	}
	for _, q := range d.links(at) {
		s.oust(n, q, at.content)
		s.put(n, q, content)
	}
	at.content, at.mtime, at.ctime = content, d.stamp(), d.stamp()
	s.touched(n, d.links(at)...)
	s.say("n%d write %s %q to %v", n.id, p, content, d.links(at))
}

// place puts an inode at a free name.
func (s *sim) place(n *simNode, p signature.Path, at *inode) {
	n.disk.put(p, at)
	if at.kind != signature.Folder {
		s.put(n, p, at.content)
	}
	s.touched(n, n.disk.links(at)...)
	s.linked(n, p, at)
	s.touchedAbove(n, p)
	s.say("n%d place %s %s %q ino=%d links=%v", n.id, p, at.kind, at.content, at.ino, n.disk.links(at))
}

// vacate removes p, with all beneath.
func (s *sim) vacate(n *simNode, p signature.Path) {
	d := n.disk
	if d.names[p] == nil {
		return
	}
	for _, q := range append(reversed(d.beneath(p)), p) {
		at := d.names[q]
		if at.kind != signature.Folder {
			s.oust(n, q, at.content)
		}
		links := d.links(at)
		d.remove(q)
		s.touched(n, links...)
		s.hint(n, q)
		s.touchedAbove(n, q)
	}
	s.say("n%d remove %s", n.id, p)
}

func (s *sim) rename(n *simNode, p, q signature.Path) {
	d := n.disk
	at, to := d.names[p], d.names[q]
	if at == nil || p == q || q.In(p) || p.In(q) || !d.hasParent(q) || at == to {
		return
	}
	if to != nil && (to.kind == signature.Folder) != (at.kind == signature.Folder) {
		return
	}
	if to != nil && len(d.children(q)) > 0 {
		return
	}
	s.vacate(n, q)
	for _, old := range append([]signature.Path{p}, d.beneath(p)...) {
		m, as := d.names[old], q+old[len(p):]
		d.move(old, as)
		if m.kind != signature.Folder {
			s.oust(n, old, m.content)
			s.put(n, as, m.content)
		}
		s.touched(n, old)
		s.linked(n, as, m)
		s.touched(n, d.links(m)...)
	}
	d.endRename(p, q)
	s.touchedAbove(n, p)
	s.touchedAbove(n, q)
	s.say("n%d rename %s to %s", n.id, p, q)
}

// touched says that a user changed these paths: each change may spend one version,
// and gives hints, most of which arrive.
func (s *sim) touched(n *simNode, ps ...signature.Path) {
	for _, p := range ps {
		n.edits[p]++
		if at := n.disk.names[p]; at != nil {
			at.rotten = false
		}
		s.date(n, p)
		s.hint(n, p)
	}
}

// linked notes that an inode has a new name. Metadata that we are just applying through another
// name may reach it after its first version.
func (s *sim) linked(n *simNode, p signature.Path, at *inode) {
	if len(n.disk.links(at)) > 1 {
		n.edits[p]++
	}
	s.hint(n, p)
}

func (s *sim) hint(n *simNode, p signature.Path) {
	if !n.deaf {
		n.hints = append(n.hints, p)
	}
}

func (s *sim) touchedAbove(n *simNode, p signature.Path) {
	if up, ok := p.Parent(); ok {
		s.touched(n, up)
	} else {
		s.date(n, "")
	}
}

func reversed(ps []signature.Path) []signature.Path {
	slices.Reverse(ps)
	return ps
}
