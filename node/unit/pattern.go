// Package unit says which part of a tree is consistent only as a whole: one container,
// say. A path lies in at most one unit; what lies in none is the tree's own.
package unit

import (
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/clsync/clsync/signature"
)

// A Name names a unit within its tree: the path of its folder, or Whole.
type Name string

// Whole is the unit that is the tree itself.
const Whole Name = "."

// A Pattern tells the units of a tree. The zero Pattern has none.
type Pattern struct {
	whole bool
	globs []string // one for each name of a unit's path
}

// maxDepth bounds how deep beneath the root a unit may begin.
const maxDepth = 8

// Parse reads a pattern: "file" for no units, "." for the tree as one, or a glob of
// fixed depth ("*", "lxc/*", "web-*") of which every match is a unit. A * stands for
// any bytes of one name.
func Parse(s string) (Pattern, error) {
	switch s {
	case "", "file":
		return Pattern{}, nil
	case ".":
		return Pattern{whole: true}, nil
	}
	if strings.Contains(s, "**") {
		return Pattern{}, errors.New(`"**" has no fixed depth; write one "*" for each level`)
	}
	if _, err := signature.ParsePath(s); err != nil {
		return Pattern{}, fmt.Errorf(`want "file", ".", or a glob such as "*": %w`, err)
	}
	globs := strings.Split(s, "/")
	if len(globs) > maxDepth {
		return Pattern{}, fmt.Errorf("a unit lies at most %d levels deep", maxDepth)
	}
	for _, g := range globs {
		if _, err := path.Match(g, "x"); err != nil {
			return Pattern{}, fmt.Errorf("%q: %w", g, err)
		}
	}
	return Pattern{globs: globs}, nil
}

// None reports whether there are no units.
func (p Pattern) None() bool { return !p.whole && len(p.globs) == 0 }

// Of returns the unit that a path lies in, or whose folder it is.
func (p Pattern) Of(at signature.Path) (Name, bool) {
	if p.whole {
		return Whole, true
	}
	if len(p.globs) == 0 {
		return "", false
	}
	rest, end := string(at), 0
	for i, g := range p.globs {
		if i > 0 {
			if rest == "" {
				return "", false
			}
			end++ // the slash
		}
		var name string
		name, rest, _ = strings.Cut(rest, "/")
		if ok, err := path.Match(g, name); err != nil || !ok {
			return "", false
		}
		end += len(name)
	}
	return Name(at[:end]), true
}

// LeadsToUnits reports whether units may begin beneath a folder.
func (p Pattern) LeadsToUnits(dir signature.Path) bool {
	depth := strings.Count(string(dir), "/") + 1
	return depth < len(p.globs) && Pattern{globs: p.globs[:depth]}.Names(Name(dir))
}

// Folder returns the folder of a unit; "" is the root.
func (n Name) Folder() signature.Path {
	if n == Whole {
		return ""
	}
	return signature.Path(n)
}

// Names reports whether n can be a unit of the pattern.
func (p Pattern) Names(n Name) bool {
	if p.whole {
		return n == Whole
	}
	at, err := signature.ParsePath(string(n))
	if err != nil {
		return false
	}
	of, ok := p.Of(at)
	return ok && of == n
}

// Holds reports whether a path lies in the unit or is its folder.
func (n Name) Holds(at signature.Path) bool {
	return n == Whole || string(at) == string(n) || at.In(signature.Path(n))
}

// ShellWord returns n for a command that people are told to type.
func (n Name) ShellWord() string { return signature.ShellWord(string(n)) }

// Quote returns n for people.
func (n Name) Quote() string { return signature.Quote(string(n)) }
