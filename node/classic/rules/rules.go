// Package rules reads the rules files of the classic mode and says what they
// admit: clsync-rules(5).
//
// A rule is one line: "+" or "-", a letter, a POSIX extended regular expression
// that is looked for anywhere in the path ("^" and "$" anchor it). Paths are
// relative to the watched folder, without a leading slash; the folder itself is
// the empty path. Both are bytes, not text. Empty lines and lines that begin with
// "#" say nothing.
//
//	f  a regular file
//	d  a folder: w, m and s together
//	w  whether a folder is walked into, also when it is new
//	m  whether changes directly in a folder count
//	W  w and m together
//	s  whether a folder itself is handled when it changed
//	*  anything, with all of the above
//
// F, D, M and S are the same as the small ones.
//
// For each of these the first rule that matches decides; without one all is
// admitted. What lies beneath a folder that is not walked into is not admitted,
// whatever is said about it. The watched folder itself is walked into always, and
// monitored unless a rule speaks of it alone: "-*" at the end is about the rest.
//
// A file that cannot be read, or holds one line that is no rule, gives no rules at
// all but an error: half a list of exclusions would copy what was to stay.
package rules

import (
	"iter"
	"strings"
)

// A Kind is a file type, as far as rules distinguish them.
type Kind uint8

const (
	// Unknown is a deleted path that was never inspected. It is admitted only if every kind would be.
	Unknown Kind = iota
	File         // a regular file
	Folder
	Other // a symlink, device, socket or fifo: only "*" applies
)

// A Verdict is what the rules say of one path by itself.
type Verdict struct {
	Sync    bool // it is handed to the handler
	Walk    bool // a folder: its content is scanned
	Monitor bool // a folder: changes directly in it count
}

// An action is a set of the things that a rule decides.
type action uint8

const (
	walk action = 1 << iota
	monitor
	sync
	everything = walk | monitor | sync
)

// A rule is one line.
type rule struct {
	admit   bool
	files   bool // it applies to regular files
	folders bool // to folders
	others  bool // to everything else
	actions action
	expr    *expression
}

func (r *rule) appliesTo(k Kind) bool {
	switch k {
	case File:
		return r.files
	case Folder:
		return r.folders
	}
	return r.others
}

// Rules are what Parse made. They are never changed; nil admits everything.
type Rules struct {
	list      []rule
	ancestors bool // folders on the way to what a rule admits are walked into
}

// WithAncestors returns rules that also walk and monitor a folder if an admitting rule might match
// beneath it and precedes the rule that excludes the folder.
func (r *Rules) WithAncestors() *Rules {
	if r == nil {
		return nil
	}
	return &Rules{list: r.list, ancestors: true}
}

// Match applies the rules to path alone. Reached checks its ancestors.
func (r *Rules) Match(path string, k Kind) Verdict {
	if r == nil {
		return Verdict{Sync: true, Walk: true, Monitor: true}
	}
	if k == Unknown {
		file, folder, other := r.match(path, File), r.match(path, Folder), r.match(path, Other)
		return verdict(file&folder&other&sync | folder&(walk|monitor))
	}
	return verdict(r.match(path, k))
}

func verdict(a action) Verdict {
	return Verdict{Sync: a&sync != 0, Walk: a&walk != 0, Monitor: a&monitor != 0}
}

func (r *Rules) match(path string, k Kind) action {
	admitted, open := everything, everything
	for i := range r.list {
		u := &r.list[i]
		if r.ancestors && k == Folder && u.admit && open&(walk|monitor) != 0 && u.expr.couldMatch(path+"/") {
			open &^= walk | monitor
		}
		actions := u.actions & open
		if actions == 0 || !u.appliesTo(k) || !u.expr.match(path) {
			continue
		}
		if path == "" && k == Folder && !u.admit {
			actions &^= walk
			if u.expr.match("x") { // a catch-all rule does not apply to the root
				actions &^= monitor
			}
		}
		if !u.admit {
			admitted &^= actions
		}
		if open &^= actions; open == 0 {
			break
		}
	}
	return admitted
}

// Reached tells whether every folder above path is walked into.
func (r *Rules) Reached(path string) bool {
	if r == nil {
		return true
	}
	for dir := range above(path) {
		if !r.Match(dir, Folder).Walk {
			return false
		}
	}
	return true
}

// Admits tells whether path is handed to the handler by a full pass.
func (r *Rules) Admits(path string, k Kind) bool {
	return r == nil || r.Match(path, k).Sync && r.Reached(path)
}

// Passes tells whether a change at path is handed to the handler: it is admitted,
// and its folder monitored.
func (r *Rules) Passes(path string, k Kind) bool {
	return r == nil || r.Admits(path, k) && (path == "" || r.Match(parent(path), Folder).Monitor)
}

// Hidden tells whether path and everything beneath it is ignored whatever its kind, so that its events
// can be dropped.
func (r *Rules) Hidden(path string) bool {
	if r == nil || path == "" {
		return false
	}
	if !r.Reached(path) {
		return true
	}
	folder := r.Match(path, Folder)
	return !folder.Sync && !folder.Walk && !r.Match(path, File).Sync && !r.Match(path, Other).Sync
}

// Whole tells whether every possible path beneath an admitted dir is admitted, so that the folder may
// be copied as a whole. It may give false negatives.
func (r *Rules) Whole(dir string) bool {
	if r == nil {
		return true
	}
	if dir != "" {
		dir += "/"
	}
	for i := range r.list {
		if u := &r.list[i]; !u.admit && u.actions&(walk|sync) != 0 && u.expr.couldMatch(dir) {
			return false
		}
	}
	return r.Match(strings.TrimSuffix(dir, "/"), Folder).Walk
}

// Len is the number of rules.
func (r *Rules) Len() int {
	if r == nil {
		return 0
	}
	return len(r.list)
}

// above yields the folders that hold path, from the top.
func above(path string) iter.Seq[string] {
	return func(yield func(string) bool) {
		if path == "" || !yield("") {
			return
		}
		for i := range len(path) {
			if path[i] == '/' && !yield(path[:i]) {
				return
			}
		}
	}
}

func parent(path string) string { return path[:max(0, strings.LastIndexByte(path, '/'))] }
