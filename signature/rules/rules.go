// Package rules says which paths of a tree are ignored.
//
// Patterns are shell globs over bytes, read as git reads a .gitignore: a pattern without a
// slash names a thing at any depth, one with a slash is anchored at the tree's top, a
// trailing slash means folders only, "!" takes an exclusion back, "**" spans folders, and
// the last pattern that matches wins. What lies beneath an ignored folder is ignored,
// whatever is said about it. lost+found at the top is always ignored.
//
// An "only" pattern is always anchored at the top: in a copy of /etc, "passwd" is not
// pam.d/passwd. With such patterns nothing else is replicated but what lies beneath a match
// and the folders that lead to one.
//
// "\" takes the special meaning from the byte after it; "\xHH" is the byte HH.
package rules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/clsync/clsync/signature"
)

// Rules are what Compile made. They are never changed; the zero value and a nil
// pointer ignore nothing.
type Rules struct {
	ignore, only list
}

// Compile reads the patterns of one tree.
func Compile(ignore, only []string) (*Rules, error) {
	var ignored, wanted []pattern
	for _, s := range ignore {
		p, err := parse(s)
		if err != nil {
			return nil, fmt.Errorf("ignore: %w", err)
		}
		ignored = append(ignored, p)
	}
	for _, s := range only {
		p, err := parse(s)
		if err != nil {
			return nil, fmt.Errorf("only: %w", err)
		}
		if p.not {
			return nil, fmt.Errorf("only: pattern %q: an exception belongs in ignore", s)
		}
		p.anchored = true
		wanted = append(wanted, p)
	}
	return &Rules{newList(ignored), newList(wanted)}, nil
}

// Ignored tells whether p is excluded from replication. isDir says whether p is a folder
// or, if it was deleted, last was one.
func (r *Rules) Ignored(p signature.Path, isDir bool) bool {
	if isOwn(string(p)) {
		return true
	}
	if r == nil || len(r.ignore.patterns) == 0 && len(r.only.patterns) == 0 {
		return false
	}
	s := string(p)
	wanted := len(r.only.patterns) == 0
	ignoreAbove, onlyAbove := make([][]int, 0, 8), make([][]int, 0, 8) // on the stack
	for start := 0; ; {
		end := len(s)
		if i := strings.IndexByte(s[start:], '/'); i >= 0 {
			end = start + i
		}
		dir := isDir || end < len(s) // what has something beneath it is a folder
		name := s[start:end]
		if m := r.ignore.lastMatch(ignoreAbove, s[:end], name, dir); m != nil && !m.not {
			return true
		}
		wanted = wanted || r.only.lastMatch(onlyAbove, s[:end], name, dir) != nil
		if end == len(s) {
			break
		}
		ignoreAbove, onlyAbove = r.ignore.enter(ignoreAbove, name), r.only.enter(onlyAbove, name)
		start = end + 1
	}
	return !wanted && !(isDir && r.leads(s))
}

// SameBeneath tells whether each path beneath one folder is surely treated like that of the same name beneath the
// other, given that neither folder is ignored.
func (r *Rules) SameBeneath(a, b signature.Path) bool {
	if r == nil {
		return true
	}
	differs := func(p pattern) bool {
		return p.anchored && !slices.Equal(p.leftAfter(string(a)), p.leftAfter(string(b)))
	}
	all := r.wantsAllIn(a)
	return !slices.ContainsFunc(r.ignore.patterns, differs) && all == r.wantsAllIn(b) && (all || !slices.ContainsFunc(r.only.patterns, differs))
}

// wantsAllIn tells whether an "only" pattern matches a folder, or one above it.
func (r *Rules) wantsAllIn(folder signature.Path) bool {
	for ; folder != ""; folder, _ = folder.Parent() {
		if slices.ContainsFunc(r.only.patterns, func(p pattern) bool { return p.match(string(folder), folder.Base(), true) }) {
			return true
		}
	}
	return false
}

// isOwn tells whether a path is local to each machine, whatever the patterns say:
// lost+found at the top, and clsync's temporary folders.
func isOwn(p string) bool {
	top, _, _ := strings.Cut(p, "/")
	return top == lostFound || strings.Contains(p, signature.Beside) &&
		(strings.HasPrefix(p, signature.Beside) || strings.Contains(p, "/"+signature.Beside))
}

const lostFound = "lost+found"

// leads tells whether something beneath the folder could be wanted.
func (r *Rules) leads(path string) bool {
	for i := range r.only.patterns {
		if r.only.patterns[i].leads(path) {
			return true
		}
	}
	return false
}
