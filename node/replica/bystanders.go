package replica

import (
	"slices"
	"strings"
	"time"

	"github.com/google/btree"

	"github.com/clsync/clsync/signature"
)

// A backlog is worked off by name. If one container is copied, a change in another should not wait for that (I12).
// A bystander is one of a few paths that lie beside the folders with the bulk of a backlog, and it may pass them.

const (
	maxBystanders  = 128
	bystanderSteps = 16 << 10 // about how many paths one search looks at
)

// An ascender yields the paths of a set in byte order, beginning at from.
type ascender func(from signature.Path, yield btree.ItemIteratorG[signature.Path])

// ascenderOf sorts the paths.
func ascenderOf(paths []signature.Path) ascender {
	slices.Sort(paths)
	return func(from signature.Path, yield btree.ItemIteratorG[signature.Path]) {
		for i, _ := slices.BinarySearch(paths, from); i < len(paths) && yield(paths[i]); i++ {
		}
	}
}

// bystanders returns those of a backlog, the ones that branch off nearest to the top first.
func bystanders(backlog ascender) (found []signature.Path) {
	s := bystanderSearch{backlog: backlog, crowded: []string{""}}
	for ; len(s.crowded) > 0; s.crowded = s.crowded[1:] {
		found = append(found, s.within(s.crowded[0], maxBystanders-len(found))...)
	}
	return found
}

type bystanderSearch struct {
	backlog ascender
	crowded []string // folders with more than expressPaths beneath them that are still to be searched, as prefixes
	steps   int
}

// within returns the paths with a prefix that lie in no crowded subfolder. If they exceed the limit, or there is no such
// subfolder, they are the bulk themselves, and it returns none.
func (s *bystanderSearch) within(prefix string, limit int) (few []signature.Path) {
	queued := len(s.crowded)
	for from, more := prefix, true; more && s.steps < bystanderSteps; {
		more = false
		sub, begin := "", len(few) // the subfolder of the latest path, and where its paths begin in few
		s.backlog(signature.Path(from), func(p signature.Path) bool {
			rest, in := strings.CutPrefix(string(p), prefix)
			if s.steps++; !in {
				return false
			}
			if sub == "" || !strings.HasPrefix(rest, sub) {
				sub, begin = rest[:strings.IndexByte(rest, '/')+1], len(few)
			}
			if few = append(few, p); len(few)-begin > expressPaths {
				few, s.crowded = few[:begin], append(s.crowded, prefix+sub)
				from, more = string(pastFolder(signature.Path(prefix+sub[:len(sub)-1]))), true
			}
			return !more && begin <= limit
		})
	}
	if len(few) > limit || len(s.crowded) == queued {
		return nil
	}
	return few
}

// pastFolder returns the first name that comes after all beneath a folder. It ends with the byte after the slash.
func pastFolder(dir signature.Path) signature.Path { return dir + "0" }

// passEvery is how often a backlog that stands still is searched for what may pass it.
const passEvery = 100 * time.Millisecond

// mayPassBacklog reports whether such a search is due, notes it in last, and asks for a tick for the next.
func mayPassBacklog(last *time.Time, now time.Time, wake *wakeup) bool {
	due := leftOf(passEvery, now.Sub(*last)) == 0
	if due {
		*last = now
	}
	wake.by(last.Add(passEvery))
	return due
}
