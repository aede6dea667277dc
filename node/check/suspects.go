package check

import (
	"context"
	"hash/maphash"
	"slices"

	"github.com/clsync/clsync/signature"
)

// A peer that asks for one content again and again has got something else each time. The fault may be our disk's, which
// the scrub would find only in its next round. So that file is read at once, and if it has rotted, it is not sent any more.

const (
	suspectAfter = 3    // wants for one content
	wantSlots    = 4096 // contents whose wants are counted
	maxSuspects  = 64   // files that wait to be read
)

// suspects finds the files that peers keep asking for.
type suspects struct {
	seed  maphash.Seed
	wants [wantSlots]wantCount // owned by the loop; a content takes the slot of any other
	queue chan signature.Record
}

type wantCount struct {
	key       uint64
	n, readAt int
}

func newSuspects() *suspects {
	return &suspects{seed: maphash.MakeSeed(), queue: make(chan signature.Record, maxSuspects)}
}

// count notes a want, and returns the count of those that are equal to it.
func (s *suspects) count(from signature.NodeID, p signature.Path, stat signature.Stat) *wantCount {
	key := maphash.Comparable(s.seed, struct {
		signature.NodeID
		signature.Path
		signature.Stat
	}{from, p, stat.State()})
	c := &s.wants[key%wantSlots]
	if c.key != key {
		*c = wantCount{key: key, readAt: suspectAfter}
	}
	c.n++
	return c
}

// MayServe reports whether a file with that recorded stat is worth sending to a peer that asks for it. The first want
// is always served, since the kernel's cache may have what the disk has lost. It runs in the loop.
func (ck *Checker) MayServe(from signature.NodeID, p signature.Path, stat signature.Stat) bool {
	c := ck.suspects.count(from, p, stat)
	if c.n == 1 {
		return true
	}
	r, _ := ck.tree.Index().Get(p)
	if c.n >= c.readAt {
		select {
		case ck.suspects.queue <- r:
			c.readAt = 4 * c.n // the disk may have failed only for a while
		default:
		}
	}
	ck.scrub.mu.Lock()
	defer ck.scrub.mu.Unlock()
	return !slices.ContainsFunc(ck.scrub.state.Rotten, func(f corruptedFile) bool { return string(f.Path) == string(p) && f.matches(r) })
}

// ReadSuspects reads the files that MayServe has found, until ctx ends.
func (ck *Checker) ReadSuspects(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case r := <-ck.suspects.queue:
			_ = ck.scrubOne(ctx, r, ck.pace) // it fails only at shutdown
		}
	}
}
