package handler

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/clsync/clsync/signature"
)

// synclist formats the list of mode shell, one line per change. A name with a newline is replaced by
// its folder, unless lines end in NUL.
func (s Spec) synclist(cs []Change) (text string, warnings []string) {
	var b strings.Builder
	end := byte('\n')
	if s.Nul {
		end = 0
	}
	added := map[string]bool{}
	for _, c := range cs {
		p, mask := c.Path, c.Mask
		if !s.Nul && strings.Contains(p, "\n") {
			for strings.Contains(p, "\n") {
				p = p[:max(0, strings.LastIndexByte(p, '/'))]
			}
			warnings = append(warnings, fmt.Sprintf("the name %q would be several lines in a list: its folder %q is told instead; use --nul-lists", c.Path, p))
			if mask = Modify; added[p] {
				continue
			}
			added[p] = true
		}
		if s.Simplify {
			b.WriteString(p)
		} else {
			fmt.Fprintf(&b, "sync %s %d %s", s.Label, mask, p)
		}
		b.WriteByte(end)
	}
	return b.String(), warnings
}

// coalesceFrom is the number of changes in one folder from which a wildcard replaces their names.
const coalesceFrom = 100

// coalesceDeepFrom is the number of deep changes in one folder, or of subfolders with changes, from which its
// whole subtree replaces them. With fewer, their patterns cost less than that subtree may.
const coalesceDeepFrom = 1000

// coalesce replaces many changes in one folder by a single change that covers its children, or its
// whole subtree if many delete something or are deep. A path that replaces a folder at the destination
// deletes what is in it, so the wildcard for children is not enough for it.
func coalesce(cs []Change, replacesFolder func(Change) bool) []Change {
	type counts struct{ all, deleted, deep int }
	in := map[string]*counts{}
	deletes := func(c Change) bool { return c.Deleted || replacesFolder(c) }
	for _, c := range cs {
		if c.Path == "" {
			continue
		}
		n := in[parent(c.Path)]
		if n == nil {
			n = new(counts)
			in[parent(c.Path)] = n
		}
		n.all++
		if deletes(c) {
			n.deleted++
		} else if c.Deep {
			n.deep++
		}
	}
	out := make([]Change, 0, len(cs))
	added := map[string]bool{}
	for _, c := range cs {
		n := in[parent(c.Path)]
		switch {
		case c.Path == "" || n.all < coalesceFrom:
			out = append(out, c)
			continue
		case c.Deep, n.deleted < coalesceFrom && deletes(c):
			out = append(out, c) // its subtree must be covered, too
		}
		if dir := parent(c.Path); !added[dir] {
			added[dir] = true
			deep := n.deleted >= coalesceFrom || n.deep >= coalesceDeepFrom
			out = append(out, Change{Path: dir, Folder: true, Deep: deep, children: !deep})
		}
	}
	return Sort(out)
}

// coalesceWide replaces changes that are spread over very many subfolders of one folder by its subtree. Each
// subfolder needs a pattern, and rsync tries them all on each of the others, however the list is split.
func coalesceWide(cs []Change) []Change {
	seen, subfolders := map[string]bool{}, map[string]int{}
	var wide []Change
	for _, c := range cs {
		for dir := parent(c.Path); dir != "" && !seen[dir]; dir = parent(dir) {
			seen[dir] = true
			if subfolders[parent(dir)]++; subfolders[parent(dir)] == coalesceDeepFrom {
				wide = append(wide, Change{Path: parent(dir), Folder: true, Deep: true})
			}
		}
	}
	if wide == nil {
		return cs
	}
	return Sort(slices.Concat(cs, wide))
}

// coalesceLinkedFrom is the number of hard-linked files from which one folder replaces their names.
const coalesceLinkedFrom = 5000

// coalesceLinked replaces very many hard-linked files by the subtree that has them all. They cannot be
// split into several runs, and the time of one run grows with the square of its patterns.
func coalesceLinked(cs []Change) []Change {
	top, linked := "", 0
	for _, c := range cs {
		if !c.Linked {
			continue
		}
		if linked++; linked == 1 {
			top = parent(c.Path)
		}
		for top != "" && !strings.HasPrefix(c.Path, top+"/") {
			top = parent(top)
		}
	}
	if linked < coalesceLinkedFrom {
		return cs
	}
	// It counts as linked, so that it shares its run with the other deep folders.
	return Sort(append(slices.Clone(cs), Change{Path: top, Folder: true, Deep: true, Linked: true}))
}

// splitByMethod separates the changes that can go into --files-from from those that need patterns.
// Deep folders need a run of their own: one that recurses if that may be, else one with patterns. All
// hard-linked files go with them: their other links may lie in one, and rsync links names only within one run.
func splitByMethod(cs []Change, mayRecurse bool) (paths, subtrees, rest []Change) {
	deep := slices.ContainsFunc(cs, func(c Change) bool { return c.Deep && !c.Deleted })
	for _, c := range cs {
		switch withDeep := deep && (c.Deep || c.Linked); {
		// The root is synced with any path, but naming it would sync all its content. A deletion that
		// must spare something excluded needs patterns, too.
		case c.Path == "" || c.Deep && c.Deleted || withDeep && !mayRecurse:
			rest = append(rest, c)
		case withDeep:
			subtrees = append(subtrees, c)
		default:
			paths = append(paths, c)
		}
	}
	if len(paths)+len(subtrees) > 0 && len(rest) == 1 && rest[0].Path == "" && !rest[0].Deep {
		rest = nil
	}
	return paths, subtrees, rest
}

// splitDeleted separates the deletions from the other changes.
func splitDeleted(cs []Change) (deleted, rest []Change) {
	for _, c := range cs {
		if c.Deleted {
			deleted = append(deleted, c)
		} else {
			rest = append(rest, c)
		}
	}
	return deleted, rest
}

// trimToFolders replaces each path whose ancestor is no longer a folder by that ancestor. Given the path
// alone, rsync would follow a symlink there, or fail to replace the folder at the destination. An ancestor
// that does not exist counts only with missing.
func (s Spec) trimToFolders(cs []Change, missing bool) (_ []Change, unknown error) {
	folders := map[string]bool{}
	is := func(dir string) bool {
		yes, known := folders[dir]
		if !known {
			fi, err := os.Lstat(s.absolute(dir))
			if signature.IsTransient(err) { // all beneath it would be left out
				unknown = err
			}
			yes = err == nil && fi.IsDir() || err != nil && !missing
			folders[dir] = yes
		}
		return yes
	}
	out, moved := make([]Change, 0, len(cs)), false
	for _, c := range cs {
		for i := range len(c.Path) {
			if c.Path[i] == '/' && !is(c.Path[:i]) {
				c, moved = Change{Path: c.Path[:i], Mask: Modify | Folder}, true
				break
			}
		}
		out = append(out, c)
	}
	if moved {
		return Sort(out), unknown
	}
	return out, unknown
}

// admitted composes a full pass under rules. It first copies exactly b.Admitted, so that files which
// appear meanwhile are not copied. Deletions come afterwards.
func (s Spec) admitted(b Batch) (cmds []Command, err error) {
	var paths []Change
	for _, c := range b.Admitted {
		if c.Path != "" {
			paths = append(paths, c)
		}
	}
	b.Admitted = nil
	cmds, err = s.filesFrom(paths, &b)
	if err != nil || s.Aside != "" { // with Aside, deletions are queued separately
		return cmds, err
	}
	// rsync tries each pattern on every name, so it gets none for what it cannot delete anyway.
	spared := slices.DeleteFunc(slices.Clone(b.Exclude), func(p string) bool { return b.SourceOnly[p] })
	mirror, err := s.deletions(Batch{Initial: true, Changes: b.Changes, Exclude: spared})
	return append(cmds, mirror...), err
}

// listed composes the runs with --files-from of a batch that is no full pass.
func (s Spec) listed(paths, subtrees []Change) (cmds []Command, err error) {
	var gone []Change
	if s.Itemized {
		if gone, paths, err = s.splitGoneFolders(paths); err != nil {
			return nil, err
		}
	}
	if cmds, err = s.filesFrom(paths, nil); err != nil {
		return cmds, err
	}
	deep, err := s.subtrees(subtrees)
	if cmds = append(cmds, deep...); err != nil {
		return cmds, err
	}
	s.DeleteOnly = true
	deletions, err := s.subtrees(gone)
	return append(cmds, deletions...), err
}

// splitGoneFolders separates the folders that have gone with something in them from the other changes. Such
// a folder may be made again before rsync looks. Only a run that recurses then deletes its old content.
//
// WINDOW: the old content stays if that run finds a file there, and the next run a folder again.
func (s Spec) splitGoneFolders(cs []Change) (gone, rest []Change, err error) {
	deleted, rest := splitDeleted(cs)
	if deleted, err = s.trimToFolders(deleted, true); err != nil {
		return nil, nil, err
	}
	for _, c := range deleted {
		if c.Mask&Folder != 0 {
			gone = append(gone, Change{Path: c.Path, Mask: Delete | Folder, Folder: true, Deleted: true})
		} else {
			rest = append(rest, c)
		}
	}
	return gone, Sort(rest), nil
}

// subtrees composes one run with --files-from that syncs the named folders with all in them.
func (s Spec) subtrees(cs []Change) ([]Command, error) {
	s.subtree, s.Inclimit = true, 0 // hard links may lead from any of them to any other
	return s.filesFrom(cs, nil)
}

// filesFrom composes runs with --files-from. These visit only the named paths, whereas rsync tries
// patterns on every name in their folders. fallback is the Fallback of every run; if nil, each run
// falls back to its own changes.
func (s Spec) filesFrom(cs []Change, fallback *Batch) (cmds []Command, err error) {
	// All hard-linked files go into the first run.
	linked := 0
	if cs, err = s.trimToFolders(cs, true); err != nil {
		return nil, err
	}
	slices.SortStableFunc(cs, func(a, b Change) int {
		return cmp.Compare(rank(a), rank(b))
	})
	for linked < len(cs) && cs[linked].Linked {
		linked++
	}
	for len(cs) > 0 {
		n := len(cs)
		if s.Inclimit > 0 {
			n = min(n, max(s.Inclimit, linked))
		}
		var b strings.Builder
		for _, c := range cs[:n] {
			// The dot keeps a name that begins with # or ; from being a comment, and makes rsync send
			// the watched folder's own metadata.
			b.WriteString("./" + c.Path + "\x00")
		}
		t := template{spec: s, kind: "rsynclist", initial: fallback != nil}
		if t.from, err = s.write("list", b.String()); err != nil {
			return cmds, err
		}
		t.files = []string{t.from}
		cmd := t.command("%RSYNC-ARGS%", "%watch-dir%/", "%destination-dir%/")
		if cmd.Fallback = fallback; fallback == nil {
			cmd.Changes = Sort(slices.Clone(cs[:n]))
			cmd.Fallback = &Batch{Changes: slices.Clone(cmd.Changes)}
		}
		cmds = append(cmds, cmd)
		cs, linked = cs[n:], 0
	}
	return cmds, nil
}

func rank(c Change) int {
	if c.Linked {
		return 0
	}
	return 1
}

func parent(p string) string { return p[:max(0, strings.LastIndexByte(p, '/'))] }

// includes makes rsync's include lists: each path with all folders above it. A
// list ends with the change that reaches limit lines; 0 is no limit. inTheWay tells
// where a folder may have to be removed for something else.
func includes(cs []Change, limit int, inTheWay func(string) bool) [][]string {
	var (
		lists [][]string
		lines []string
		added map[string]bool
	)
	cs, together := linkedFirst(cs)
	for i, c := range cs {
		if lines == nil {
			added = map[string]bool{}
		}
		lines = include(lines, added, c, inTheWay)
		if limit > 0 && len(lines) >= limit && i+1 >= together {
			lists, lines = append(lists, lines), nil
		}
	}
	if lines != nil {
		lists = append(lists, lines)
	}
	return lists
}

// linkedFirst moves hard-linked files and deep folders to the front, and counts them. rsync links
// names only within one run.
func linkedFirst(cs []Change) (sorted []Change, n int) {
	if !slices.ContainsFunc(cs, func(c Change) bool { return c.Linked }) {
		return cs, 0
	}
	var rest []Change
	for _, c := range cs {
		if c.Linked || c.Deep && !c.Deleted {
			sorted = append(sorted, c)
		} else {
			rest = append(rest, c)
		}
	}
	return append(sorted, rest...), len(sorted)
}

func include(lines []string, added map[string]bool, c Change, inTheWay func(string) bool) []string {
	if c.Path == "" {
		if c.Deep {
			return append(lines, "/***")
		}
		if c.children {
			return append(lines, "/*")
		}
		return append(lines, "") // rsync always takes the root itself
	}
	for i := range len(c.Path) {
		if c.Path[i] == '/' && !added[c.Path[:i]] {
			added[c.Path[:i]] = true
			lines = append(lines, Pattern(c.Path[:i], ""))
		}
	}
	if !added[c.Path] {
		added[c.Path] = true
		lines = append(lines, Pattern(c.Path, ""))
	}
	if c.Deep || c.Deleted || !c.Folder && inTheWay(c.Path) {
		// A deleted path may have been a folder, and rsync deletes only what the patterns include. So
		// include the subtree.
		lines = append(lines, Pattern(c.Path, "/***"))
	}
	if c.children {
		lines = append(lines, Pattern(c.Path, "/*"))
	}
	return lines
}

// Pattern writes a path, relative to the watched folder, as an rsync pattern that
// matches it, with a suffix of wildcards. Names cannot have line ends in rsync's
// files: there the pattern matches any byte instead.
func Pattern(p, suffix string) string {
	wild := suffix != "" || strings.ContainsAny(p, "*?[\n\r")
	if !wild { // without wildcards, rsync reads a backslash literally
		return "/" + p
	}
	var b strings.Builder
	b.WriteByte('/')
	for i := range len(p) {
		switch c := p[i]; c {
		case '*', '?', '[', '\\':
			b.WriteByte('\\')
			b.WriteByte(c)
		case '\n', '\r':
			b.WriteByte('?')
		default:
			b.WriteByte(c)
		}
	}
	return b.String() + suffix
}
