package rules

import (
	"slices"
	"strings"
)

// A list has patterns in their order. Most of them fix a path's name, the name of a folder above it, or its
// extension. They are looked up by that, so that a long list costs little more than a short one.
type list struct {
	patterns []pattern
	// These have ascending indexes into patterns. Each pattern is in one of them.
	byName, byFolder, byExtension map[string][]int
	others                        []int
}

func newList(patterns []pattern) list {
	l := list{patterns: patterns, byName: map[string][]int{}, byFolder: map[string][]int{}, byExtension: map[string][]int{}}
	for i, p := range patterns {
		last := len(p.names) - 1
		fixed, ext := last, extension(p.names[last].suffix)
		for fixed >= 0 && !p.names[fixed].isLiteral() {
			fixed--
		}
		switch {
		case fixed == last:
			name := p.names[fixed].prefix
			l.byName[name] = append(l.byName[name], i)
		case fixed >= 0:
			name := p.names[fixed].prefix
			l.byFolder[name] = append(l.byFolder[name], i)
		case ext != "":
			l.byExtension[ext] = append(l.byExtension[ext], i)
		default:
			l.others = append(l.others, i)
		}
	}
	return l
}

// extension returns a name from its last dot on; "" if it has none.
func extension(name string) string {
	if i := strings.LastIndexByte(name, '.'); i >= 0 {
		return name[i:]
	}
	return ""
}

// enter adds the patterns that name a folder to those that name the folders above it.
func (l *list) enter(above [][]int, folder string) [][]int {
	found := l.byFolder[folder]
	if found == nil || slices.ContainsFunc(above, func(known []int) bool { return known[0] == found[0] }) {
		return above
	}
	return append(above, found)
}

// lastMatch returns the last pattern that matches a path by itself, or nil. The path ends in name, and
// above is what enter has made of its folders.
func (l *list) lastMatch(above [][]int, path, name string, dir bool) *pattern {
	if len(l.patterns) == 0 {
		return nil
	}
	last := -1
	try := func(indexes []int) {
		for k := len(indexes) - 1; k >= 0 && indexes[k] > last; k-- {
			if l.patterns[indexes[k]].match(path, name, dir) {
				last = indexes[k]
			}
		}
	}
	try(l.byName[name])
	try(l.byExtension[extension(name)])
	try(l.others)
	for _, indexes := range above {
		try(indexes)
	}
	if last < 0 {
		return nil
	}
	return &l.patterns[last]
}
