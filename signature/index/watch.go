package index

import (
	"slices"

	"github.com/clsync/clsync/signature"
)

// A Watcher is told of each Put, but not of Discard. A record that does not exist is zero but for its path.
type Watcher interface {
	Changed(old, now signature.Record)
}

type watch struct {
	from signature.Path
	Watcher
}

// Watch has w told of the path from and all beneath it, until Unwatch.
func (s *Store) Watch(from signature.Path, w Watcher) { s.watches = append(s.watches, watch{from, w}) }

// Unwatch ends that, if it has begun.
func (s *Store) Unwatch(w Watcher) {
	s.watches = slices.DeleteFunc(s.watches, func(x watch) bool { return x.Watcher == w })
}

func (s *Store) tellWatchers(p signature.Path, old, now *cached) {
	for _, w := range s.watches {
		if w.from == "" || p == w.from || p.In(w.from) {
			was, is := old.record, now.record
			was.Path, is.Path = p, p
			w.Changed(was, is)
		}
	}
}
