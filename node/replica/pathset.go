package replica

import "github.com/clsync/clsync/signature"

// A pathSet is a set of paths that mostly has one member. A map takes 300 bytes even then.
type pathSet struct {
	first signature.Path // "" if that place is free
	more  map[signature.Path]bool
}

// with returns the set with p, which it must not have yet. Like append, it may change s.
func (s pathSet) with(p signature.Path) pathSet {
	switch {
	case s.first == "":
		s.first = p
	case s.more == nil:
		s.more = map[signature.Path]bool{p: true}
	default:
		s.more[p] = true
	}
	return s
}

// without returns the set without p. It may change s.
func (s pathSet) without(p signature.Path) pathSet {
	if delete(s.more, p); s.first == p {
		s.first = ""
	}
	return s
}

func (s pathSet) has(p signature.Path) bool { return p != "" && p == s.first || s.more[p] }

func (s pathSet) len() int {
	if s.first == "" {
		return len(s.more)
	}
	return 1 + len(s.more)
}

func (s pathSet) all(yield func(signature.Path) bool) {
	if s.first != "" && !yield(s.first) {
		return
	}
	for p := range s.more {
		if !yield(p) {
			return
		}
	}
}
