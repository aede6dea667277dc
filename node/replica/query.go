package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// Counters returns what was counted since the Core was made.
func (c *Core) Counters() Counters { return c.count }

// Serves reports whether the disk has that content at p, and returns the stat that proves it.
func (c *Core) Serves(p signature.Path, h signature.Hash) (signature.Stat, bool) {
	r, ok := c.ix.Get(p)
	if !ok || r.OnDisk.Type != signature.File || r.OnDisk.Hash != h || c.applier.reserved(p) {
		return signature.Stat{}, false
	}
	return r.Stat, true
}

// HasContent reports whether any path has that content on the disk.
func (c *Core) HasContent(h signature.Hash) bool { return c.fetcher.copyOf(h) != "" }

// MayUse reports whether a content that is fetched for p is of use: as a basis there, or as it is anywhere.
func (c *Core) MayUse(p signature.Path, h signature.Hash, size int64) bool {
	return c.lacksContent(p) || c.pending.wanted[h].len() > 0 || c.pending.wantedOnShelf(signature.Signature{Type: signature.File, Hash: h, Size: size})
}

// IsSuperseded reports whether an item has lost both its version and any other use.
func (c *Core) IsSuperseded(it FetchItem) bool {
	return !c.MayUse(it.Path, it.Hash, it.Size) && !slices.ContainsFunc(c.get(it.Path).Versions, func(v signature.Version) bool { return v.Sig.Hash == it.Hash })
}

// lacksContent reports whether p is pending for a content that it does not have.
func (c *Core) lacksContent(p signature.Path) bool {
	if d := c.pending.all[p]; d != nil {
		return d.content
	}
	kind, shelved := c.pending.shelf.kindOf(c.get(p))
	return shelved && kind == toFetch
}

// Work estimates for how many paths a step with this event may have work.
func (c *Core) Work(ev Event) int {
	n := len(c.pending.ready) + c.applier.overflow.len() + c.Backlog()
	lacks := func(k signature.VersionVector) {
		for a, seq := range c.known {
			n += int(min(seq-min(seq, k[a]), uint64(c.brake.entries)))
		}
	}
	switch ev := ev.(type) {
	case ChangesetIn:
		n += ev.Changeset.Len()
	case RenameIn:
		n += ev.Rename.Paths
	case Fetched:
		n += len(ev.Items)
	case Inspected:
		n += c.goneWith(ev.Results)
	case PeerUp:
		lacks(ev.Known)
	case Undo:
		n += c.brake.excess
	}
	if m := c.renames.open; m != nil {
		n += 2 * m.Paths
	}
	for _, p := range c.peers.connected {
		if !p.sending && c.brake.entries > applyBatch {
			lacks(p.known)
		}
	}
	return n
}

// goneWith estimates how many paths are deleted with the folders among the results. Beyond a batch it
// does not count on, and takes the whole tree.
func (c *Core) goneWith(results []InspectResult) (n int) {
	for i := range results {
		if s := &results[i]; s.Task.Final && s.Task.OnDisk.Type == signature.Folder && s.Found.Sig.Type == signature.Absent {
			c.ix.Ascend(s.Task.Path, func(signature.Record) bool {
				n++
				return n < applyBatch
			})
		}
		if n >= applyBatch {
			return max(n, c.brake.entries)
		}
	}
	return n
}

// Needs reports whether a kept content is still a version of p that is not on the disk: part of an
// undecided conflict, or one that peers may fetch from here.
func (c *Core) Needs(p signature.Path, sig signature.Signature) bool {
	r, ok := c.ix.Get(p)
	if !ok || r.OnDisk.SameContent(sig) {
		return false
	}
	return slices.ContainsFunc(r.Versions, func(v signature.Version) bool { return v.Sig.Exists() && v.Sig.SameContent(sig) })
}

// State is how much is under way.
type State struct {
	Dirty, Inspecting, Vanished, Pending, Applying, Fetching, Conflicts, Scans, Local, Stuck int
	PendingBytes                                                                             int64
}

// State says how much is under way.
func (c *Core) State() State {
	s := State{
		Dirty: c.inspector.dirty.len() - c.dirtyMounts(""), Inspecting: len(c.inspector.running), Vanished: len(c.inspector.vanished), Pending: len(c.pending.all) + c.pending.shelf.count, Applying: len(c.applier.active) + len(c.applier.inSwap),
		Fetching: len(c.fetcher.running), Conflicts: len(c.conflicts.open), Scans: c.inspector.scansLeft(), Local: c.pending.local.len(), Stuck: len(c.pending.retry),
		PendingBytes: c.pending.shelf.bytes,
	}
	for _, d := range c.pending.all {
		s.PendingBytes += d.size
	}
	return s
}

// Inspecting is how much of one unit may have changes that are not recorded yet.
type Inspecting struct {
	Uninspected int // dirty, or being inspected
	Hot         int // of these: put off because they keep changing
	Unread      int // of Uninspected: they keep failing, and wait for their next try
	Scans       int // under way or asked for, that may find something here
}

// Inspecting is polled for each unit that is awaited, so it must be quick beside a backlog.
func (c *Core) Inspecting(name string) Inspecting {
	in, dir := c.inspector, unitFolder(name)
	later := in.dirty.laterWithin(dir)
	dirty := len(later)
	for range in.dirty.dueWithin(dir) {
		dirty++
	}
	return Inspecting{
		Uninspected: dirty - c.dirtyMounts(dir) + countWithin(in.running, dir) + countWithin(in.vanished, dir),
		Hot:         in.countHot(later),
		Unread:      c.countRetries(dir, c.isUnread),
		Scans:       in.scansLeftFor(dir),
	}
}

// A Progress is how much is under way in one unit.
type Progress struct {
	Pending      int // not applied yet
	PendingBytes int64
	Since        time.Time // the oldest of these has been pending
	Behind       int       // pending, with a target that the given vector covers
	Nowhere      int       // of these: the content is not here, and nobody who is connected has it
	Braked       int       // of Behind: deletions that wait for an operator
	Slowed       int       // of Behind: deletions near the brake's limit, which wait to see whether more follow
	Queued       bool      // some of Behind wait for work on other paths
	Scanning     bool      // nothing lands until it is known what was changed here while the daemon did not run
	Landing      bool      // a point or a swap is under way, which shows no progress until it ends
	Fetching     int
	Conflicts    int
	Waiting      int     // changed here, and not known whether this node may author there
	Local        int     // changed here while another held the unit
	Stuck        []Stuck // some paths that cannot be applied or inspected
}

// maxProgressStuck bounds StuckIn.
const maxProgressStuck = 20

// Progress says how much is under way in a unit. Behind is counted for k.
func (c *Core) Progress(name string, k signature.VersionVector) Progress {
	dir, shelved := unitFolder(name), c.pending.shelf.byUnit[name]
	sum := Progress{
		Pending:      c.pending.countIn(name),
		PendingBytes: shelved.bytes,
		Since:        shelved.since,
		Conflicts:    countWithin(c.conflicts.open, dir),
		Waiting:      len(c.recorder.postponed.in(name)),
		Local:        len(c.pending.local.in(name)),
		Scanning:     c.units.maySplitByAbsence(name),
		Landing:      c.Following(name).Applying || c.units.swapAdvances(name),
	}
	stopped := 0
	if sum.Behind = shelved.dots.covered(k); sum.Behind > 0 {
		sum.Nowhere = shelved.toFetch.covered(k) - shelved.toFetch.covered(c.peers.knownByAny(k))
		stopped = shelved.dots.intersect(c.pending.shelf.queues[atBrake].dots).covered(k)
		sum.Queued = sum.Nowhere+stopped < sum.Behind
	}
	for p, d := range c.pending.byUnit.in(name) {
		sum.PendingBytes += d.size
		if sum.Since.IsZero() || d.since.Before(sum.Since) {
			sum.Since = d.since
		}
		if k.Covers(d.dot) {
			sum.Behind++
			if c.brake.stops(d.stake) {
				stopped++
			}
			if c.fetcher.nobodyHas(p, d) {
				sum.Nowhere++
			} else {
				sum.Queued = sum.Queued || c.pending.isQueued(p, d)
			}
		}
		if _, busy := c.fetcher.running[p]; busy {
			sum.Fetching++
		}
	}
	if c.brake.pulled() {
		sum.Braked = stopped
	} else {
		sum.Slowed = stopped
	}
	sum.Queued = sum.Queued || sum.Scanning && sum.Behind > 0
	sum.Stuck = c.StuckIn(name)
	return sum
}

// StuckIn returns some paths of a unit that cannot be applied or inspected.
func (c *Core) StuckIn(name string) (some []Stuck) {
	for p := range c.pending.retry {
		if !within(p, unitFolder(name)) {
			continue
		}
		if s, ok := c.pending.stuck(p); ok {
			if some = append(some, s); len(some) == maxProgressStuck {
				break
			}
		}
	}
	return some
}

// dirtyMounts counts the paths within dir that are dirty only because a mount hides them. Nobody should wait for those.
func (c *Core) dirtyMounts(dir signature.Path) int {
	return c.countRetries(dir, func(p signature.Path) bool { return c.pending.retry[p].isMount() })
}

// within reports whether p is dir or lies beneath it; "" is the root.
func within(p, dir signature.Path) bool { return dir == "" || p == dir || p.In(dir) }

func anyWithin[T any](paths map[signature.Path]T, dir signature.Path) bool {
	for p := range paths {
		if within(p, dir) {
			return true
		}
	}
	return false
}

func countWithin[T any](paths map[signature.Path]T, dir signature.Path) (n int) {
	for p := range paths {
		if within(p, dir) {
			n++
		}
	}
	return n
}
