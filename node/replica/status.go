package replica

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A PathStatus says whether a path is in sync, or why not.
type PathStatus uint8

// The statuses, from best to worst. Their numbers go over the wire.
const (
	InSync        PathStatus = iota // the winning version is on the disk, as of the last inspection
	InFlight                        // on its way, or about to be inspected
	Ignored                         // by the rules of this node
	LocalOnly                       // changed here, and kept: receive-only, or in a unit whose lease another node holds or may hold
	XattrsDropped                   // applied, but the disk dropped some attributes
	Undecided                       // siblings wait for a verdict
	Deferred                        // braked, or its unit is blocked
	CannotApply                     // refused by the disk, or its content is missing
	Unreadable                      // it cannot be inspected
	Disputed                        // see Dispute
	LastPathStatus
)

// StatusOf returns the status of a path, and the reason for people.
func (c *Core) StatusOf(now time.Time, p signature.Path) (PathStatus, string) {
	r := c.get(p)
	if d, ok := c.comparer.disputes[p]; ok {
		return Disputed, d.Text
	}
	if c.ignored(r) {
		return Ignored, "ignored there"
	}
	if s, ok := c.stuck(p); ok {
		why := s.Why
		if s.Err != nil {
			why += ": " + s.Err.Error()
		}
		if s.Busy { // a program writes it, which needs no operator
			return InFlight, why
		}
		if s.Unreadable {
			return Unreadable, why
		}
		return CannotApply, why
	}
	if s := c.pending.retry[p]; s.isMount() {
		return Ignored, s.why + ": " + s.err.Error()
	}
	d := c.pending.all[p]
	switch {
	case d != nil && c.points.stages(p):
		return InFlight, "its unit " + waitsForPoint
	case d != nil && c.pending.blocked.has(p):
		why, _ := c.units.blocked(p)
		return Deferred, "its unit " + why
	case c.pending.has(r) && c.brake.holds(r):
		return Deferred, "a deletion, by the brake"
	case len(distinct(r.Versions)) > 1:
		return Undecided, ""
	case c.pending.has(r):
		if _, _, is := c.fetcher.missing(now, p); is { // not at the first refusal: the peer records a write through a mapping late
			return CannotApply, "no connected node has its content"
		}
		return InFlight, "listed, and not landed yet"
	case c.applier.reserved(p), c.inspector.running[p] > 0, c.inspector.dirty.has(p), c.inspector.unsettled(p):
		return InFlight, "being inspected"
	case c.pending.local.has(p):
		return LocalOnly, "changed there, where the tree is receive-only or another holds the unit"
	case c.recorder.isPostponed(p):
		return LocalOnly, "found there, and not known yet whether that node may change it"
	case c.pending.xattrsDropped[p]:
		return XattrsDropped, "the disk there does not keep all of its attributes"
	}
	return InSync, ""
}

// unsettled reports whether p has vanished or keeps changing, and waits before it is recorded.
func (in *inspector) unsettled(p signature.Path) bool {
	_, vanished := in.vanished[p]
	_, changing := in.changing[p]
	return vanished || changing
}

// OutOfSync returns at most max paths that pass keep and may not be in sync, and whether there are more.
// Paths that are merely in flight are chosen last, ignored ones never. The choice is repeatable.
func (c *Core) OutOfSync(max int, keep func(signature.Path) bool) (paths []signature.Path, more bool) {
	some := map[signature.Path]bool{}
	for _, all := range []iter.Seq[signature.Path]{
		maps.Keys(c.comparer.disputes), c.failedPaths(), maps.Keys(c.conflicts.open), c.pending.blocked.paths, maps.Keys(c.brake.braked),
		c.pending.local.paths, maps.Keys(c.pending.xattrsDropped), c.recorder.postponed.paths, maps.Keys(c.pending.all),
	} {
		first, left := firstOf(all, max-len(some), func(p signature.Path) bool { return p != "" && !some[p] && keep(p) })
		for _, p := range first {
			some[p] = true
		}
		more = more || left
	}
	return slices.Sorted(maps.Keys(some)), more || c.pending.shelf.count > 0
}

// Unrecorded returns at most max paths that pass keep, and whose last event came by that time but has not been recorded yet. It
// also reports whether there may be more, as until the first scan has ended. A folder stands for what its scan will find.
func (c *Core) Unrecorded(until time.Time, max int, keep func(signature.Path) bool) (paths []signature.Path, more bool) {
	some := map[signature.Path]bool{}
	isNew := func(p signature.Path) bool { return p != "" && !some[p] && keep(p) }
	for p := range c.inspector.unrecorded(isNew, until, false, func(signature.Path) bool { return true }) {
		if more = len(some) == max; more {
			break
		}
		some[p] = true
	}
	return slices.Sorted(maps.Keys(some)), more || !c.inspector.scannedTree
}

// firstOf returns the n least paths that pass keep, in order, and whether there are more.
func firstOf(all iter.Seq[signature.Path], n int, keep func(signature.Path) bool) (first []signature.Path, more bool) {
	trim := func() {
		slices.Sort(first)
		more = more || len(first) > n
		first = first[:min(n, len(first))]
	}
	for p := range all {
		if !keep(p) {
			continue
		}
		if first = append(first, p); len(first) > 2*n {
			trim()
		}
	}
	trim()
	return first, more
}

// A Stuck path cannot be applied, inspected or scanned.
type Stuck struct {
	Path       signature.Path
	Why        string
	Err        error
	Since      time.Time
	Busy       bool
	Unreadable bool // it cannot be inspected or scanned; otherwise it cannot be applied
	Refused    bool // the disk did not take it, or cannot
	Retrying   bool // the try that a RetryUnit or Await has asked for is still to end
}

// failedPaths yields each path whose apply, inspection or scan waits for another try.
func (c *Core) failedPaths() iter.Seq[signature.Path] {
	return func(yield func(signature.Path) bool) {
		for p := range c.pending.retry {
			if !yield(p) {
				return
			}
		}
		for p := range c.inspector.failedScans.all {
			if _, twice := c.pending.retry[p]; !twice && !yield(p) {
				return
			}
		}
	}
}

func (c *Core) stuck(p signature.Path) (Stuck, bool) {
	if s, ok := c.pending.stuck(p); ok {
		return s, true
	}
	return c.inspector.failedScans.stuck(p)
}

// Stuck lists the paths that failed at least twice, in order.
func (c *Core) Stuck() []Stuck {
	var all []Stuck
	for p := range c.failedPaths() {
		if s, ok := c.stuck(p); ok {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b Stuck) int { return cmp.Compare(a.Path, b.Path) })
	return all
}

// Busy counts the paths that some program keeps writing, and says since when the first does.
func (c *Core) Busy() (n int, since time.Time) {
	for _, s := range c.pending.retry {
		if s.kind == Busy && s.tries > 1 {
			if n++; n == 1 || s.since.Before(since) {
				since = s.since
			}
		}
	}
	return n, since
}

// Local lists what was changed here on a receive-only node.
func (c *Core) Local() []signature.Path { return slices.Sorted(c.pending.local.paths) }

// XattrsDropped lists the paths of which this disk dropped some attributes.
func (c *Core) XattrsDropped() []signature.Path {
	return slices.Sorted(maps.Keys(c.pending.xattrsDropped))
}
