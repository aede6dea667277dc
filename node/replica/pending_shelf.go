package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// A node may learn of millions of changes at once, and a pendingPath takes some hundred bytes. So beyond a
// window, paths are shelved: the index has their records, and memory only a bit for each dot and what the
// brake counts. They come back as the window has room, or as soon as anything happens to their path.

// defaultWindow is enough for the fetches and the batches that can be under way at one time.
const defaultWindow = fetchOpen*fetchFiles + 2*applyBatch

// A shelfKind says what a shelved path waits for.
type shelfKind uint8

const (
	toCopy   shelfKind = iota // a symlink, or a content that another name has here
	toDelete                  // behind those, which may take its content
	toFetch                   // any other new or changed file
	atBrake                   // a deletion that the brake has stopped
	shelfKinds
)

// A shelvedUnit sums up the shelved paths of a unit.
type shelvedUnit struct {
	dots, toFetch dotSet // all, and those of that kind
	count         int
	bytes         int64
	since         time.Time // when the first was shelved
}

// A shelf has the shelved paths of a tree.
type shelf struct {
	open   bool // paths may be shelved now
	queues [shelfKinds]dotQueue
	doomed dotSet // the deletions that the brake counts
	count  int
	bytes  int64
	byUnit map[string]shelvedUnit
}

func newShelf() shelf {
	s := shelf{doomed: dotSet{}, byUnit: map[string]shelvedUnit{}}
	for kind := range s.queues {
		s.queues[kind] = newDotQueue()
	}
	return s
}

func (s *shelf) kindOf(r signature.Record) (shelfKind, bool) {
	if s.count > 0 && len(r.Versions) == 1 {
		for kind, q := range s.queues {
			if q.dots.has(r.Versions[0].Dot) {
				return shelfKind(kind), true
			}
		}
	}
	return 0, false
}

func (s *shelf) has(r signature.Record) bool {
	_, has := s.kindOf(r)
	return has
}

// stakeOf returns what the brake counts for a record, which is nothing unless that is shelved.
func (s *shelf) stakeOf(r signature.Record) stake {
	switch kind, has := s.kindOf(r); {
	case has && kind == toCopy:
		return stake{key: contentOf(r.Versions[0].Sig), comes: true}
	case has && s.doomed.has(r.Versions[0].Dot):
		return stake{key: contentOf(r.OnDisk), doomed: true}
	}
	return stake{}
}

// cutOff lowers k below each actor's first shelved dot.
func (s *shelf) cutOff(k signature.VersionVector) {
	if s.count > 0 {
		for _, q := range s.queues {
			q.cutOff(k)
		}
	}
}

// toggleShelved puts (+1) a record on the shelf, or removes (-1) one that is there.
func (pe *pendingSet) toggleShelved(r signature.Record, kind shelfKind, counted stake, by int) {
	s, v := &pe.shelf, r.Versions[0]
	s.queues[kind].toggle(v.Dot)
	s.count, s.bytes = s.count+by, s.bytes+int64(by)*v.Sig.Size
	if pe.brake.countPending(r.Path, counted, int32(by)); counted.doomed {
		s.doomed.toggle(v.Dot)
	}
	name, ok := pe.cfg.Unit(r.Path)
	if !ok {
		return
	}
	u, ok := s.byUnit[name]
	if !ok {
		u = shelvedUnit{dots: dotSet{}, toFetch: dotSet{}, since: pe.now}
	}
	if u.dots.toggle(v.Dot); kind == toFetch {
		u.toFetch.toggle(v.Dot)
	}
	u.count, u.bytes = u.count+by, u.bytes+int64(by)*v.Sig.Size
	if s.byUnit[name] = u; u.count == 0 {
		delete(s.byUnit, name)
	}
}

func (pe *pendingSet) removeShelved(r signature.Record) {
	if kind, has := pe.shelf.kindOf(r); has {
		pe.toggleShelved(r, kind, pe.shelf.stakeOf(r), -1)
		if folder, ok := r.Path.Parent(); ok {
			pe.requeue(folder) // see awaitsChildren
		}
	}
}

// shelves reports whether the paths of a changeset may go onto the shelf. Those of a smaller one pass it, until a
// stream of them has filled several windows, as behind a slow link.
func (pe *pendingSet) shelves(cs signature.Changeset) bool {
	return cs.Len() > pe.cfg.Window/4 || cs.Len() > expressPaths && len(pe.all) >= 4*pe.cfg.Window
}

// inBulk lets the paths that become pending be shelved, until end is called.
func (pe *pendingSet) inBulk() (end func()) {
	pe.shelf.open = true
	return func() {
		if pe.shelf.open = false; pe.hasRoom() {
			pe.refill() // a few deletions need no further step
		}
	}
}

// shelve shelves a pending path unless another machine may need to see it. A folder must be made before its children,
// and a version that the disk has already is adopted at once. Deletions get no place in the window at first: they
// might all wait there for new names on the shelf.
func (pe *pendingSet) shelve(r signature.Record, t target) bool {
	deletion := t.Sig.Type == signature.Absent
	if !pe.shelf.open || len(pe.all) < pe.cfg.Window && !deletion {
		return false
	}
	// A deleted folder is merged before its children, which imply it for a moment.
	if d := pe.all[r.Path]; d != nil && !(deletion && d.typ == signature.Folder) {
		return false
	}
	if len(r.Versions) != 1 || r.Applied.Form == signature.Local || t.Sig == r.OnDisk || pe.recorder.isPostponed(r.Path) {
		return false
	}
	switch counted, file := pe.stakeOf(r, t), t.Sig.Type == signature.File; {
	case deletion:
		pe.remove(r.Path)
		pe.toggleShelved(r, toDelete, counted, 1)
	case counted.comes && (t.Sig.Type == signature.Symlink || file && pe.HasContent(t.Sig.Hash)):
		pe.toggleShelved(r, toCopy, counted, 1)
	case file:
		pe.toggleShelved(r, toFetch, stake{}, 1)
	default:
		return false
	}
	return true
}

// wantedOnShelf reports whether a shelved path is to get the content of this file. The brake counts
// all names that are to get it, and wanted has those in memory.
func (pe *pendingSet) wantedOnShelf(s signature.Signature) bool {
	return !pe.shelf.queues[toCopy].empty() && s.Type == signature.File && s.Size > 0 &&
		int(pe.brake.tally[contentOf(s)].coming) > pe.wanted[s.Hash].len()
}

// unshelve makes p an ordinary pending path if it is shelved, and reports whether it was.
func (pe *pendingSet) unshelve(p signature.Path) bool {
	if pe.shelf.count == 0 {
		return false
	}
	r := pe.get(p)
	if !pe.shelf.has(r) {
		return false
	}
	pe.takeOff(r)
	return true
}

// takeOff is unshelve for a record that is known to be shelved. A unit stays behind since its first was shelved.
func (pe *pendingSet) takeOff(r signature.Record) {
	name, _ := pe.cfg.Unit(r.Path)
	since, counted, news := pe.shelf.byUnit[name].since, pe.shelf.stakeOf(r), pe.brake.news
	pe.review(r.Path)
	d := pe.all[r.Path]
	if d != nil && !since.IsZero() {
		d.since = since
	}
	if d != nil && d.stake == counted {
		pe.brake.news = news // it was counted out and in again, and must not pass for a further deletion
	}
}

// allIn returns all pending paths of a unit, for a machine that judges it as a whole. None of them stays shelved.
func (pe *pendingSet) allIn(name string) map[signature.Path]*pendingPath {
	if pe.shelf.byUnit[name].count > 0 {
		for _, p := range append(pe.pathsBeneath(unitFolder(name), pe.shelf.has), unitFolder(name)) {
			pe.unshelve(p)
		}
	}
	return pe.byUnit.in(name)
}

// refill takes paths off the shelf while the window has room. It goes beyond the window if the paths
// in it make no progress, or they would hold up all others. It reports whether it has done anything.
func (pe *pendingSet) refill() bool {
	kind, ok := pe.nextKind()
	if !ok {
		return false
	}
	q, some := pe.shelf.queues[kind], pe.refillSize()
	for range some {
		if q.empty() {
			break
		}
		dot := q.least()
		if kind == toDelete {
			dot = q.greatest() // a folder is mostly recorded before its children, and removed after them
		}
		pe.ix.ByDot(dot, func(p signature.Path) bool {
			// Some braked deletions stay in memory, where OutOfSync finds them.
			if r := pe.get(p); len(pe.all) >= some && pe.brake.stops(pe.shelf.stakeOf(r)) {
				q.toggle(dot)
				pe.shelf.queues[atBrake].toggle(dot)
			} else {
				pe.takeOff(r)
			}
			return true
		})
	}
	return true
}

func (pe *pendingSet) refillSize() int { return max(1, pe.cfg.Window/4) }

func (pe *pendingSet) hasRoom() bool { return len(pe.all)+pe.refillSize() <= pe.cfg.Window }

// nextKind chooses the queue that refill takes from. What needs no peer does not wait for one.
func (pe *pendingSet) nextKind() (shelfKind, bool) {
	if pe.shelf.count == 0 {
		return 0, false
	}
	room, idle := pe.hasRoom(), len(pe.applier.active) == 0 && !pe.inspector.firstScan.running
	switch q := &pe.shelf.queues; {
	case !q[toCopy].empty():
		return toCopy, room || idle
	case !q[toDelete].empty() && (!pe.brake.stopping || pe.brake.pulled()): // otherwise it decides within seconds
		return toDelete, room || idle
	default:
		return toFetch, !q[toFetch].empty() && (room || idle && pe.fetcher.couldFetchSmall())
	}
}

// couldFetchSmall reports whether small files could be fetched, but none is.
func (fe *fetcher) couldFetchSmall() bool {
	for _, f := range fe.batches {
		if f.lane == Small {
			return false
		}
	}
	return len(fe.peers.connected) > 0
}
