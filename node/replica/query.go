package replica

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// Applied is the part of knowledge of which everything shown first is held.
func (c *Core) Applied() signature.VersionVector { return c.pending.applied() }

// Counters returns what was counted since the Core was made.
func (c *Core) Counters() Counters { return c.count }

// Serves tells whether this disk holds that content at that path, and the mark
// under which it was seen.
func (c *Core) Serves(p signature.Path, h signature.Hash) (signature.Stat, bool) {
	r, ok := c.ix.Get(p)
	if !ok || r.OnDisk.Type != signature.File || r.OnDisk.Hash != h || c.applier.active[p] {
		return signature.Stat{}, false
	}
	return r.Stat, true
}

// Needs tells whether a kept state is one that a path still lists without showing it:
// a conflict that is not decided, or a version that others may fetch from here.
func (c *Core) Needs(p signature.Path, sig signature.Signature) bool {
	r, ok := c.ix.Get(p)
	if !ok || r.OnDisk.SameContent(sig) {
		return false
	}
	for _, v := range r.Versions {
		if v.Sig.Exists() && v.Sig.SameContent(sig) {
			return true
		}
	}
	return false
}

// A Stuck path is one that cannot land, or not be read, and why.
type Stuck struct {
	Path       signature.Path
	Why        string
	Err        error
	Since      time.Time
	Busy       bool
	Unreadable bool // it cannot be looked at; otherwise it cannot land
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

// own tells that a path cannot be looked at since it is this machine's own: something is
// mounted there, or it is a read-only snapshot.
func (s retryState) isMount() bool { return s.inspection && signature.IsMount(s.err) }

func (s retryState) stuck() bool { return (s.tries > 1 || s.kind == Blocked) && !s.isMount() }

// Stuck lists paths that failed at least twice, at most max of them: by path, the busy
// ones last, since they get on by themselves.
func (c *Core) Stuck(max int) []Stuck {
	var all []Stuck
	for p, s := range c.pending.retry {
		if s.stuck() {
			all = append(all, Stuck{p, s.why, s.err, s.since, s.kind == Busy, s.inspection})
		}
	}
	slices.SortFunc(all, func(a, b Stuck) int {
		if a.Busy != b.Busy {
			if b.Busy {
				return -1
			}
			return 1
		}
		return cmp.Compare(a.Path, b.Path)
	})
	return all[:min(len(all), max)]
}

// Local lists what was changed here on a receive-only node, at most max paths.
func (c *Core) Local(max int) []signature.Path {
	all := slices.Sorted(maps.Keys(c.pending.local))
	return all[:min(len(all), max)]
}

// XattrsDropped lists what this disk shows without some of its attributes, at most max.
func (c *Core) XattrsDropped(max int) []signature.Path {
	all := slices.Sorted(maps.Keys(c.pending.xattrsDropped))
	return all[:min(len(all), max)]
}

// State is how much is under way.
type State struct {
	Dirty, Inspecting, Vanished, Pending, Applying, Fetching, Conflicts, Scans, Local, Stuck int
	PendingBytes                                                                             int64
}

// State says how much is under way.
func (c *Core) State() State {
	s := State{
		Dirty: c.inspector.dirty.len(), Inspecting: len(c.inspector.running), Vanished: len(c.inspector.vanished), Pending: len(c.pending.all), Applying: len(c.applier.active),
		Fetching: len(c.fetcher.running), Conflicts: len(c.conflicts.open), Scans: c.inspector.scanning + len(c.inspector.scans), Local: len(c.pending.local), Stuck: len(c.pending.retry),
	}
	for _, d := range c.pending.all {
		s.PendingBytes += d.size
	}
	return s
}
