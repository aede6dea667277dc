package replica

import (
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/clsync/clsync/signature"
)

// A schedule says the same as a map that is gone through.
func TestSchedule(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, plain := newSchedule(), map[signature.Path]time.Time{}
		now := epoch
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			p := signature.Path(rapid.SampledFrom([]string{"a", "a/b", "a/b/c", "a.b", "b"}).Draw(t, "path"))
			switch rapid.IntRange(0, 3).Draw(t, "what") {
			case 0:
				var at time.Time
				if d := rapid.IntRange(0, 5).Draw(t, "in"); d > 0 {
					at = now.Add(time.Duration(d) * time.Second)
				}
				if old, ok := plain[p]; !ok || at.Before(old) {
					plain[p] = at
				}
				s.by(p, at)
			case 1:
				delete(plain, p)
				s.drop(p)
			case 2:
				now = now.Add(time.Second)
			case 3:
				var want, got []signature.Path
				var first time.Time
				for q, at := range plain {
					if !at.After(now) {
						want = append(want, q)
					} else if first.IsZero() || at.Before(first) {
						first = at
					}
				}
				slices.Sort(want)
				next := s.due(now, func(q signature.Path) bool {
					got = append(got, q)
					return true
				})
				if !slices.Equal(got, want) || !next.Equal(first) {
					t.Fatalf("due %v and next %v, want %v and %v", got, next, want, first)
				}
			}
			for _, dir := range []signature.Path{"", p} {
				got := slices.AppendSeq(slices.Collect(s.dueWithin(dir)), maps.Keys(s.laterWithin(dir)))
				want := slices.DeleteFunc(slices.Sorted(maps.Keys(plain)), func(q signature.Path) bool { return !within(q, dir) })
				if slices.Sort(got); !slices.Equal(got, want) {
					t.Fatalf("within %q: %v, want %v", dir, got, want)
				}
			}
			if _, ok := plain[p]; s.has(p) != ok || s.len() != len(plain) {
				t.Fatalf("%d entries, has(%s) %v; want %d, %v", s.len(), p, s.has(p), len(plain), ok)
			}
		}
	})
}
