package monitor

import (
	"strings"

	"github.com/clsync/clsync/signature"
)

// A sink takes raw paths from a backend, relative to the root, filters them and queues them as hints.
type sink struct {
	pending *pending
	ignored func(signature.Path) bool
}

func newSink(cfg Config) *sink {
	return &sink{pending: newPending(cfg.Pending), ignored: cfg.Ignored}
}

// hint queues a hint for rel; "" is the root. If rel is too long to have a record, the
// nearest valid folder above it gets a deep hint.
func (s *sink) hint(rel string, m hintFlags) {
	if s.skip(rel) {
		return
	}
	for rel != "" {
		p, err := signature.ParsePath(rel)
		if err == nil {
			s.pending.add(p, m)
			return
		}
		rel, m = parent(rel), m|deep
	}
	s.pending.add("", m)
}

// named hints a path that was created or removed, and its folder, whose times changed.
func (s *sink) named(rel string, m hintFlags) {
	if s.skip(rel) {
		return
	}
	s.hint(rel, m)
	if rel != "" {
		s.hint(parent(rel), 0)
	}
}

// renamed notes that a file was renamed, after both names were hinted.
func (s *sink) renamed(from, to string) { s.pending.renamed(signature.Path(from), signature.Path(to)) }

// skip tells whether rel is our own or ignored, itself or with a folder above it.
func (s *sink) skip(rel string) bool {
	if private(rel) {
		return true
	}
	if s.ignored == nil {
		return false
	}
	for len(rel) > signature.MaxPath {
		rel = parent(rel)
	}
	return rel != "" && s.ignored(signature.Path(rel))
}

func private(rel string) bool {
	rest, ok := strings.CutPrefix(rel, signature.Private)
	return ok && (rest == "" || rest[0] == '/')
}

func parent(rel string) string {
	return rel[:max(0, strings.LastIndexByte(rel, '/'))]
}

// join puts two relative paths together; either may be empty.
func join(dir, name string) string {
	if dir == "" || name == "" {
		return dir + name
	}
	return dir + "/" + name
}

// beneath returns path relative to dir, both absolute, and whether it is dir or
// lies in it.
func beneath(dir, path string) (string, bool) {
	if dir == "/" {
		dir = ""
	}
	rest, ok := strings.CutPrefix(path, dir)
	if !ok || rest != "" && rest[0] != '/' {
		return "", false
	}
	return strings.TrimPrefix(rest, "/"), true
}
