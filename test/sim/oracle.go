package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

func (s *sim) index(id signature.NodeID) int { return int(id[0]) - 1 }

// of follows a verdict to the change that it chose.
func (s *sim) of(d signature.Dot) signature.Dot {
	for {
		o, ok := s.origin[d]
		if !ok {
			return d
		}
		d = o
	}
}

func sortedBatches[T any](m map[uint64]T) []uint64 { return slices.Sorted(maps.Keys(m)) }

func (s *sim) busy() string {
	text := ""
	for _, n := range s.nodes {
		text += fmt.Sprintf("node %d: %+v wake %v stuck %v\n", n.id, n.core.State(), n.wake.Sub(n.time()), n.core.Stuck())
		n.ix.Ascend("", func(r signature.Record) bool {
			if len(r.Versions) != 1 || r.Applied.Form != signature.Plain || r.Applied.Version.Dot != r.Versions[0].Dot {
				text += fmt.Sprintf("  %s\n", showRecord(r))
			}
			return true
		})
	}
	return text
}

// resting reports whether nothing is under way but fetches of missing contents, which a user
// replaced after a lost index had announced them, or beside a lease's holder. They cannot be applied,
// no verdict can be made without them, and status says so.
func (s *sim) resting() bool {
	unread := slices.ContainsFunc(s.units, func(u *simUnit) bool { return u.terms.unread }) // such changes are found beside the next holder
	if !s.has(lostMemory|oldMemory|oldTree|oldMachine) && !s.leases.beside && !unread && len(s.ignorable) == 0 {
		return false
	}
	for _, l := range s.links {
		if len(l.way[0])+len(l.way[1]) > 0 {
			return false
		}
	}
	for _, n := range s.nodes {
		st := n.core.State()
		a := s.nodes[0].core
		gone := (st.Conflicts+st.Pending > 0 || n.receiveOnly) && n.core.Digest() == a.Digest() && n.core.Known().Equal(a.Known())
		st.Conflicts, st.Fetching, st.Local, st.Pending, st.Stuck, st.PendingBytes = 0, 0, 0, 0, 0, 0
		if st != (replica.State{}) || len(n.inbox)+len(n.inspections)+len(n.jobs)+len(n.hints)+len(n.serve) > 0 || slices.ContainsFunc(n.scans, scan.running) {
			return false
		}
		n.ix.Ascend("", func(r signature.Record) bool {
			gone = gone && !s.late(n, r) && (n.patterns.match(r.Path) || !undecided(r) || s.nowhere(r.Path, r.Versions...) || n.awaitsMissingBeneath(r))
			return gone
		})
		if !gone {
			return false
		}
	}
	return true
}

// late reports whether a node has yet to apply a target and will: it tries again, however long
// after a full disk, and whatever siblings there are.
func (s *sim) late(n *simNode, r signature.Record) bool {
	if len(r.Versions) == 0 || n.patterns.match(r.Path) || n.receiveOnly && r.Applied.Form == signature.Local || n.swapLacksContent(r.Path) {
		return false
	}
	want, plain := n.shows(r)
	if !plain {
		i := slices.IndexFunc(r.Versions, func(v signature.Version) bool { return v.Sig.Type == signature.Folder })
		if i < 0 {
			return r.Applied.Form != signature.Implied
		}
		want = r.Versions[i]
	}
	return r.Applied.Version.Dot != want.Dot && !s.nowhere(r.Path, want)
}

// undecided reports whether a path waits for a verdict: no greater version has a sibling's content
// and folder metadata, or the winning version has its content with another mode.
func undecided(r signature.Record) bool {
	for i, v := range r.Versions {
		first := r.Versions[0]
		if v.Sig.SameContent(first.Sig) && v.Sig.Mode != first.Sig.Mode && (v.Case == signature.Case{} || v.Case != first.Case) {
			return true
		}
		if i > 0 && !slices.ContainsFunc(r.Versions[:i], func(w signature.Version) bool {
			return w.Sig.SameContent(v.Sig) && (!v.Sig.FormerFolder.Set || v.Sig.FormerFolder == w.Sig.FormerFolder)
		}) {
			return true
		}
	}
	return false
}

// nowhere reports whether users have replaced the content of one of these versions on every disk
// that had it at this path. A copy at another path serves nobody.
func (s *sim) nowhere(p signature.Path, versions ...signature.Version) bool {
	here := map[signature.Hash]bool{}
	for _, n := range s.nodes {
		if at := n.disk.names[p]; at != nil {
			here[hashOf(at.content)] = true
		}
		for c := range n.store {
			here[hashOf(c)] = true
		}
	}
	for was := range s.replaced {
		h := hashOf(was.content)
		if was.path == p && !here[h] && slices.ContainsFunc(versions, func(v signature.Version) bool { return v.Sig.Hash == h }) {
			return true
		}
	}
	return false
}

// judge holds the promises against a cluster that has come to rest.
func (s *sim) judge() {
	a := s.nodes[0]
	for _, n := range s.nodes {
		st := n.core.State()
		st.Local, st.PendingBytes = 0, 0
		if st != (replica.State{}) {
			s.fail("undone: %s", s.busy())
		}
		if !n.core.Known().Equal(a.core.Known()) {
			s.fail("knowledge: nodes 0 and %d know %v and %v", n.id, a.core.Known(), n.core.Known())
		}
		if n.core.Digest() != a.core.Digest() {
			s.fail("digest: nodes 0 and %d know the same and list otherwise\n%s", n.id, s.records())
		}
		if !n.core.Applied().Equal(n.core.Known()) {
			s.fail("landed: node %d knows %v and landed %v", n.id, n.core.Known(), n.core.Applied())
		}
		keeps := max(a.disk.coarse, n.disk.coarse)
		if n.receiveOnly {
			s.judgeBackup(n, a)
			continue
		}
		if x, y := a.disk.replicated(keeps, s.patterns), n.disk.replicated(keeps, s.patterns); x != y {
			s.fail("diverged: node 0\n%snode %d\n%s%s", x, n.id, y, s.records())
		}
		s.judgeLinks(n)
		s.judgeRecords(n)
	}
	s.judgeContents()
	if !s.forgone && !s.leases.beside { // what is changed beside the holder may lose against what it has replaced
		s.judgePast()
		s.judgeAlone()
	}
	for _, u := range s.units {
		s.judgeSplits(u)
		s.judgeTerms(u)
	}
}

// replicated is what all nodes must agree on.
func (d *fakeDisk) replicated(keeps int64, ignored patterns) string {
	var b strings.Builder
	for _, p := range slices.DeleteFunc(d.all(), ignored.match) {
		b.WriteString(d.shown(p, keeps))
		if n := d.names[p]; n.kind != signature.Folder {
			fmt.Fprint(&b, slices.DeleteFunc(d.links(n), ignored.match))
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// shown is what is at a path, apart from its hard links.
func (d *fakeDisk) shown(p signature.Path, keeps int64) string {
	n := d.names[p]
	if n == nil {
		return "no " + string(p)
	}
	mode := n.mode
	if n.kind == signature.Symlink {
		mode = 0
	}
	return fmt.Sprintf("%s %s %o %d %q", p, n.kind, mode, n.mtime/keeps, n.content)
}

// judgeLinks: names are linked if, and only if, their records say so.
func (s *sim) judgeLinks(n *simNode) {
	type file struct {
		p     signature.Path
		group signature.Dot
		sig   signature.Signature
	}
	var files []file
	n.ix.Ascend("", func(r signature.Record) bool {
		if v, ok := n.shows(r); ok && v.Sig.Linkable() {
			group := v.Sig.Group
			if group.IsZero() {
				group = v.Dot
			}
			files = append(files, file{r.Path, group, v.Sig.Bare()})
		}
		return true
	})
	for i, x := range files {
		for _, y := range files[:i] {
			says := x.group == y.group && x.sig == y.sig
			if is := n.disk.names[x.p] == n.disk.names[y.p]; is != says {
				s.fail("links: node %d: %s and %s are linked: %v, their records say %v\n%s", n.id, x.p, y.p, is, says, s.records())
			}
		}
	}
}

// shows is the version of a path that the disk shall show, unless something alive
// beneath it makes it a folder.
func (n *simNode) shows(r signature.Record) (v signature.Version, ok bool) {
	if len(r.Versions) == 0 || n.patterns.match(r.Path) {
		return v, false
	}
	implied := false
	n.ix.Ascend(r.Path, func(q signature.Record) bool {
		folder := slices.ContainsFunc(q.Versions, func(w signature.Version) bool { return w.Sig.Type == signature.Folder })
		for _, w := range q.Versions {
			implied = implied || w.Sig.Exists() && !n.rules()(q.Path, folder)
		}
		return !implied
	})
	return r.Versions[0], !implied
}

// superseded tells whether a change was replaced by one that still counts.
//
// One that a verdict has dropped although it was the newest, since children wanted a
// folder, counts no more: the verdict carries the stamp of the folder, and where another
// part of a partition has decided for what that change had replaced, nothing in the
// records says that it was. Carrying the greatest stamp instead, the verdict would bring
// back the folder where it was deleted meanwhile (seed 8000025761). Nothing is lost
// either way.
func (s *sim) superseded(d signature.Dot) bool {
	by, dead := s.dead[d]
	for next := by; ; {
		if s.overruled[next] || s.voided[next] {
			return false
		}
		then, ok := s.dead[next]
		if !ok {
			return dead
		}
		next = then
	}
}

// allContents are those on any disk or in a conflict store.
func (s *sim) allContents() map[string]bool {
	seen := map[string]bool{}
	for _, n := range s.nodes {
		for _, m := range n.disk.names {
			seen[m.content] = true
		}
		for c := range n.store {
			seen[c] = true
		}
	}
	return seen
}

// judgeContents: nothing is lost, and nothing that was replaced is visible.
func (s *sim) judgeContents() {
	seen := s.allContents()
	var lost []string
	for p := range s.written {
		if !s.replaced[p] && !seen[p.content] {
			lost = append(lost, fmt.Sprintf("%s of %s", p.content, p.path))
		}
	}
	if slices.Sort(lost); len(lost) > 0 {
		s.fail("lost: %v\n%s", lost, s.records())
	}
	s.nodes[0].ix.Ascend("", func(r signature.Record) bool {
		// Children imply their folder, whoever replaced it.
		if len(r.Versions) > 0 && r.Versions[0].Sig.Type != signature.Folder && s.superseded(s.of(r.Versions[0].Dot)) && !s.unwarned(r.Path) {
			s.fail("superseded: %s shows %v, which was replaced where it was shown\n%s", r.Path, r.Versions[0].Dot, s.records())
		}
		return true
	})
}

func (s *sim) records() string {
	text := ""
	for _, n := range s.nodes {
		text += fmt.Sprintf("node %d\n%s", n.id, n.disk)
		n.ix.Ascend("", func(r signature.Record) bool {
			text += "  " + showRecord(r) + "\n"
			return true
		})
	}
	return text
}
