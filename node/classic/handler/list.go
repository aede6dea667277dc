package handler

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
)

// synclist writes the list of mode shell: a line per change. A name that would be
// two lines is told as its folder, unless lines end in NUL.
func (s Spec) synclist(cs []Change) (text string, warnings []string) {
	var b strings.Builder
	end := byte('\n')
	if s.Nul {
		end = 0
	}
	told := map[string]bool{}
	for _, c := range cs {
		p, mask := c.Path, c.Mask
		if !s.Nul && strings.Contains(p, "\n") {
			for strings.Contains(p, "\n") {
				p = p[:max(0, strings.LastIndexByte(p, '/'))]
			}
			warnings = append(warnings, fmt.Sprintf("the name %q would be several lines in a list: its folder %q is told instead; use --nul-lists", c.Path, p))
			if mask = Modify; told[p] {
				continue
			}
			told[p] = true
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

// crowd is from how many changes on a folder's content is named as a whole.
const crowd = 100

// loosen puts a folder in the place of what changed in it, if that is much: with
// all names in it, or with everything beneath if much of it has gone. What is blocked
// at the destination is told by name, too.
func loosen(cs []Change, blocked func(Change) bool) []Change {
	type counts struct{ all, gone int }
	in := map[string]*counts{}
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
		if c.Gone {
			n.gone++
		}
	}
	out := make([]Change, 0, len(cs))
	told := map[string]bool{}
	for _, c := range cs {
		n := in[parent(c.Path)]
		switch {
		case c.Path == "" || n.all < crowd:
			out = append(out, c)
			continue
		case c.Gone && n.gone < crowd, c.Deep, blocked(c):
			out = append(out, c) // what is beneath it counts
		}
		if dir := parent(c.Path); !told[dir] {
			told[dir] = true
			out = append(out, Change{Path: dir, Folder: true, Deep: n.gone >= crowd, crowd: n.gone < crowd})
		}
	}
	return Sort(out)
}

// listable splits changes into those that rsync can be told of one by one and those
// that need patterns: folders with everything beneath them, and with such a folder
// all files that have other names, which may lie in it. Two names become one file
// only in one run.
func listable(cs []Change) (paths, rest []Change) {
	deep := slices.ContainsFunc(cs, func(c Change) bool { return c.Deep && !c.Gone })
	for _, c := range cs {
		// The folder itself goes with any path, but cannot go alone without all that
		// is in it. What is deleted but for something excluded is a pattern's work.
		if c.Path == "" || c.Deep && c.Gone || deep && (c.Deep && !c.Gone || c.Linked) {
			rest = append(rest, c)
		} else {
			paths = append(paths, c)
		}
	}
	if len(paths) > 0 && len(rest) == 1 && rest[0].Path == "" && !rest[0].Deep {
		rest = nil
	}
	return paths, rest
}

// departed splits off what has gone.
func departed(cs []Change) (gone, rest []Change) {
	for _, c := range cs {
		if c.Gone {
			gone = append(gone, c)
		} else {
			rest = append(rest, c)
		}
	}
	return gone, rest
}

// rooted puts what stands there instead in the place of paths above which a folder is
// one no longer: rsync would be led through a link, and not replace what it leads to.
func (s Spec) rooted(cs []Change) []Change {
	folders := map[string]bool{}
	is := func(dir string) bool {
		yes, known := folders[dir]
		if !known {
			fi, err := os.Lstat(s.absolute(dir))
			yes = err == nil && fi.IsDir()
			folders[dir] = yes
		}
		return yes
	}
	out, moved := make([]Change, 0, len(cs)), false
	for _, c := range cs {
		for i := range len(c.Path) {
			if c.Path[i] == '/' && !is(c.Path[:i]) {
				c, moved = Change{Path: c.Path[:i], Mask: Modify}, true
				break
			}
		}
		out = append(out, c)
	}
	if moved {
		return Sort(out)
	}
	return out
}

// admitted has rsync copy what is admitted, path by path, and then delete what is not there
// or not admitted: what comes up meanwhile is copied by nobody, and no link at the
// destination stands any more where a folder has come, whose content would be looked for
// behind it.
func (s Spec) admitted(b Batch) (cmds []Command, err error) {
	var paths []Change
	for _, c := range b.Admitted {
		if c.Path != "" {
			paths = append(paths, c)
		}
	}
	b.Admitted = nil
	cmds, err = s.listed(paths, &b)
	if err != nil || s.Aside != "" { // with one, what has gone is told one by one
		return cmds, err
	}
	mirror, err := s.deletions(b)
	return append(cmds, mirror...), err
}

// listed writes a list of paths for each run. rsync tries every pattern on every
// name in every folder that one of them names; of a list it looks at what is on it.
// instead is what may be told in place of any of these runs; nil: what it tells.
func (s Spec) listed(cs []Change, instead *Batch) (cmds []Command, err error) {
	// Names that may be one file go together.
	linked := 0
	cs = s.rooted(cs)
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
			// The dot makes a name that begins with # or ; no comment, and has the
			// watched folder's own attributes sent.
			b.WriteString("./" + c.Path + "\x00")
		}
		t := template{spec: s, kind: "rsynclist", initial: instead != nil}
		if t.from, err = s.write("list", b.String()); err != nil {
			return cmds, err
		}
		t.files = []string{t.from}
		cmd := t.command("%RSYNC-ARGS%", "%watch-dir%/", "%destination-dir%/")
		if cmd.Instead = instead; instead == nil {
			cmd.Told = Sort(slices.Clone(cs[:n]))
			cmd.Instead = &Batch{Changes: slices.Clone(cmd.Told)}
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
		told  map[string]bool
	)
	cs, together := linkedFirst(cs)
	for i, c := range cs {
		if lines == nil {
			told = map[string]bool{}
		}
		lines = include(lines, told, c, inTheWay)
		if limit > 0 && len(lines) >= limit && i+1 >= together {
			lists, lines = append(lists, lines), nil
		}
	}
	if lines != nil {
		lists = append(lists, lines)
	}
	return lists
}

// linkedFirst puts those first that may hold names of one file, and counts them: only one
// run makes them one file again.
func linkedFirst(cs []Change) (sorted []Change, n int) {
	if !slices.ContainsFunc(cs, func(c Change) bool { return c.Linked }) {
		return cs, 0
	}
	var rest []Change
	for _, c := range cs {
		if c.Linked || c.Deep && !c.Gone {
			sorted = append(sorted, c)
		} else {
			rest = append(rest, c)
		}
	}
	return append(sorted, rest...), len(sorted)
}

func include(lines []string, told map[string]bool, c Change, inTheWay func(string) bool) []string {
	if c.Path == "" {
		if c.Deep {
			return append(lines, "/***")
		}
		if c.crowd {
			return append(lines, "/*")
		}
		return append(lines, "") // rsync always takes the root itself
	}
	for i := range len(c.Path) {
		if c.Path[i] == '/' && !told[c.Path[:i]] {
			told[c.Path[:i]] = true
			lines = append(lines, Pattern(c.Path[:i], ""))
		}
	}
	if !told[c.Path] {
		told[c.Path] = true
		lines = append(lines, Pattern(c.Path, ""))
	}
	if c.Deep || c.Gone || !c.Folder && inTheWay(c.Path) {
		// Of what is gone nobody knows here whether it was a folder. rsync deletes
		// there what it is told of, so all beneath is named, too.
		lines = append(lines, Pattern(c.Path, "/***"))
	}
	if c.crowd {
		lines = append(lines, Pattern(c.Path, "/*"))
	}
	return lines
}

// Pattern writes a path, relative to the watched folder, as an rsync pattern that
// matches it, with a suffix of wildcards. Names cannot have line ends in rsync's
// files: there the pattern matches any byte instead.
func Pattern(p, suffix string) string {
	wild := suffix != "" || strings.ContainsAny(p, "*?[\n\r")
	if !wild { // rsync takes a backslash for itself then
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
