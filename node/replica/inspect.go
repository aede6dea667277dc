package replica

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/signature"
)

// The inspector decides which paths to inspect and which folders to scan, and when. It passes what
// was found through the echoFilter to the recorder.
type inspector struct {
	*Core
	dirty           *schedule                     // to be inspected
	running         map[signature.Path]int        // inspections asked for and not answered
	hints           map[signature.Path]hint       // the events since the last inspection
	peak            int                           // the largest backlog since memory was given back
	lastEvent       time.Time                     // of any path
	lastHint        time.Time                     // the same, or of a deep hint
	vanished        map[signature.Path]time.Time  // found absent; since when it waits in case it was renamed
	firstVanished   time.Time                     // none of them is older
	overdue         []deadline                    // those of them that were due, and found no room in a batch
	deletionsPassed time.Time                     // see awaitedDeletions
	renaming        time.Time                     // when the new name of an old one of them was last found
	vanishedFolders map[signature.Path]int64      // the folders among them, with the date of that change; also during their last inspection
	otherNames      map[signature.Path]otherNames // of dirty paths that were renamed
	replaced        map[signature.Path]bool       // dirty paths that wait for the scan of new folders
	relinking       map[inode]int                 // see countRelinking
	unlinked        map[inode]signature.Signature // as they were then; until another of their names is inspected

	hot       map[signature.Path]heat
	hotKept   int // how many stayed when the cold ones were last dropped
	changing  map[signature.Path]changingFile
	floods    map[signature.Path]flood // by folder
	quiesced  map[signature.Path]bool  // folders beneath which nobody writes now
	recheckAt time.Time                // of the latest round; see recheckUnsettled

	scans        scanQueue
	expressScans expressQueues
	passedAt     time.Time                       // see nextBatch
	hurriedAt    time.Time                       // see batchSize
	awaited      map[signature.Path]int          // by how many; see Await
	listed       map[signature.Path]bool         // new folders that a scan has read, until they are inspected
	tooLong      map[signature.Path]tooLongPaths // by the folder of their unit, or ""
	failedScans  failedScans
	firstScan    firstScan
	mismatch     mismatch

	scannedTree bool // since this core was made
}

func newInspector(c *Core, s Start) *inspector {
	return &inspector{
		Core:            c,
		dirty:           newSchedule(),
		running:         map[signature.Path]int{},
		hints:           map[signature.Path]hint{},
		vanished:        map[signature.Path]time.Time{},
		vanishedFolders: map[signature.Path]int64{},
		otherNames:      map[signature.Path]otherNames{},
		replaced:        map[signature.Path]bool{},
		relinking:       map[inode]int{},
		unlinked:        map[inode]signature.Signature{},
		hot:             map[signature.Path]heat{},
		changing:        map[signature.Path]changingFile{},
		floods:          map[signature.Path]flood{},
		quiesced:        map[signature.Path]bool{},
		scans:           newScanQueue(),
		expressScans:    expressQueues{},
		awaited:         map[signature.Path]int{},
		listed:          map[signature.Path]bool{},
		tooLong:         map[signature.Path]tooLongPaths{},
		failedScans:     failedScans{map[signature.Path]failedScan{}, newSchedule()},
		firstScan:       firstScan{running: s.Unscanned || s.Mismatch != (signature.Mismatch{})},
		mismatch:        newMismatch(s.Mismatch),
	}
}

// These limits are about memory and fairness, not about correctness.
const (
	inspectBatch  = 1024            // paths in one Effects.Inspect
	maxInspecting = 4096            // inspections running
	longBacklog   = 128             // a longer backlog means that a whole folder is being inspected
	ackWait       = 2 * time.Second // the longest that a backlog waits for one changeset
	hotMax        = 2 * time.Second // the longest delay for a path that keeps changing
	hotCalm       = 150 * time.Millisecond
	hotHits       = 4
)

// A hint is what the monitor has said of a path. Times are in nanoseconds since 1970.
type hint struct {
	last     int64 // of the last event
	since    int64 // of the first, or of the last unlink; 0 after a rename
	replaced int64 // of the first unlink or rename; 0 without one
	unlinked bool  // by the last event, which was no rename
	moved    bool  // the last event was a rename, from or to it
	deep     bool  // it was made, removed or renamed as a folder
}

// hinted marks paths dirty. A deep hint also asks for a scan.
func (in *inspector) hinted(now time.Time, ev Hinted) {
	ev = in.limitTooLong(ev)
	if ev.Now || ev.Deep { // a stream of new folders may bring only deep hints
		in.lastHint = now
	}
	if ev.Now {
		in.noteEvents(now, ev)
		in.noteFloods(now, ev)
	}
	in.coolRenamed(ev.Moved)
	waits := in.noteRenames(ev.Renamed)
	for _, p := range ev.Paths {
		if p != "" {
			in.markDirty(p, now.Add(max(in.cfg.Delay, in.leftToLast(now, p), waits[p])))
		}
		if ev.Deep && (len(ev.Paths) > longBacklog || !in.renames.holdsScan(p)) {
			in.scan(p)
		}
	}
	if ev.Deep {
		in.noteDeep(ev.Paths)
		in.repeatRunning(now, ev.Paths)
	}
}

// noteDeep notes deep hints, which announce the deletion of all that is missed beneath them.
func (in *inspector) noteDeep(paths []signature.Path) {
	for _, p := range paths {
		if h := in.hints[p]; p != "" {
			h.deep = true
			in.hints[p] = h
		}
	}
}

// noteEvents updates the hints.
func (in *inspector) noteEvents(now time.Time, ev Hinted) {
	in.lastEvent = now
	at := now.UnixNano()
	for _, p := range ev.Paths {
		h, ok := in.hints[p]
		if !ok {
			h.since = at
		}
		in.hints[p] = hint{last: at, since: h.since, replaced: h.replaced, deep: h.deep}
	}
	for _, p := range ev.Unlinked {
		in.hints[p] = hint{last: at, since: at, replaced: cmp.Or(in.hints[p].replaced, at), unlinked: true}
	}
	for _, p := range ev.Moved {
		in.hints[p] = hint{last: at, replaced: cmp.Or(in.hints[p].replaced, at), moved: true}
	}
}

// repeatRunning schedules a second inspection for those running beneath these folders. They may have seen a folder
// that has since been replaced. Its scan cannot correct that if it ends before their results are in the index.
func (in *inspector) repeatRunning(now time.Time, paths []signature.Path) {
	folders := setOf(paths)
	for p := range in.running {
		for up := p; up != ""; {
			if up, _ = up.Parent(); folders[up] {
				in.markDirty(p, now.Add(in.cfg.Delay))
				break
			}
		}
	}
}

// forgetHint is called when an inspection has dealt with the events of p.
func (in *inspector) forgetHint(p signature.Path) { delete(in.hints, p) }

// markDirty schedules an inspection of p for at, or later if p keeps changing.
func (in *inspector) markDirty(p signature.Path, at time.Time) {
	if in.isQuiesced(p) {
		at = time.Time{}
	} else {
		if h, ok := in.hot[p]; ok {
			if cool := h.coolsAt(); cool.After(at) {
				at = cool
			}
			h.hits++
			in.hot[p] = h
		}
		if m, ok := in.changing[p]; ok && m.until.After(at) {
			at = m.until // further hints do not bring it forward
		}
	}
	if !at.After(in.now) {
		at = time.Time{} // it need not pass through the heap
	}
	in.dirty.by(p, at)
}

// markDirtyNow schedules an inspection of p at once, however often p changes.
func (in *inspector) markDirtyNow(p signature.Path) { in.dirty.by(p, time.Time{}) }

// request schedules an inspection of p at once, unless one is scheduled or running.
func (in *inspector) request(p signature.Path) {
	if !in.dirty.has(p) && in.running[p] == 0 {
		in.markDirtyNow(p)
	}
}

// willInspect reports whether a result for p is to come, even if it is not dirty.
func (in *inspector) willInspect(p signature.Path) bool {
	_, vanished := in.vanished[p]
	return vanished || in.running[p] > 0
}

// Backlog counts the inspections that are due or running. A scan pauses while there are many.
func (c *Core) Backlog() int { return c.inspector.dirty.ready.Len() + len(c.inspector.running) }

// plan asks for the inspections that are due.
func (in *inspector) plan(now time.Time, fx *Effects, wake *wakeup) {
	in.endFloods(now, wake)
	if size, ok := in.nextBatch(now, wake); ok {
		in.ask(now, in.withFolders(now, in.withOtherNames(in.takeDue(now, size, wake)), wake), nil, fx)
	}
	in.planVanished(now, fx, wake)
	in.shrink()
}

// nextBatch returns how many paths the next batch takes by name, if there may be one. Thousands of large files may take
// minutes to make room for it. So every now and then there is a batch with only what may pass a backlog.
func (in *inspector) nextBatch(now time.Time, wake *wakeup) (size int, ok bool) {
	size, paced := in.batchSize(now)
	most, due := size*(maxInspecting/inspectBatch), in.dirty.ready.Len()
	switch {
	case !paced && len(in.running) < maxInspecting, len(in.running) < most && !in.outrunsPeers(now, most, wake):
		return size, true
	case in.dirty.len() == 0 || len(in.running) >= maxInspecting+3*inspectBatch || !mayPassBacklog(&in.passedAt, now, wake):
		return 0, false
	case due <= expressPaths:
		return expressPaths, true
	}
	return 0, true
}

// outrunsPeers reports whether a backlog should wait for an ack. If it were recorded faster than any peer merges it, each
// changeset would be larger than the last, and a bystander would wait for all of it. A mass deletion does not wait,
// since the peers' brakes might then take it for a trickle.
func (in *inspector) outrunsPeers(now time.Time, most int, wake *wakeup) bool {
	if len(in.vanished) > longBacklog || len(in.peers.connected) == 0 {
		return false
	}
	left := ackWait
	for _, p := range in.peers.connected {
		left = min(left, leftOf(ackWait, now.Sub(p.sentAt)))
		if !p.sending || left == 0 || in.seq+uint64(len(in.running)) < p.sent[in.cfg.Self]+uint64(most) {
			return false
		}
	}
	wake.by(now.Add(left))
	return true
}

// takeDue takes a batch of due paths off the schedule: the first by name, the bystanders, and the shares of units.
func (in *inspector) takeDue(now time.Time, limit int, wake *wakeup) []signature.Path {
	batch := make([]signature.Path, 0, min(in.dirty.len(), inspectBatch))
	var young []deadline
	newFolders := in.hasNewFolders()
	if !newFolders {
		in.releaseReplaced(now)
	}
	var full signature.Path // the first path for which the batch has no room
	take := func(p signature.Path) bool {
		left := in.leftToLast(now, p)
		if left == 0 && newFolders {
			left = in.holdReplaced(now, p)
		}
		switch {
		case in.running[p] > 0 || in.applier.reserved(p):
		case left > 0:
			young = append(young, deadline{now.Add(left), p})
		case len(batch) == limit:
			full = p
			return false
		default:
			batch = append(batch, p)
		}
		return true
	}
	if next := in.dirty.due(now, take); !next.IsZero() {
		wake.by(next)
	}
	if full != "" {
		if limit > 0 {
			wake.by(now)
		}
		passing := append(bystanders(in.dirty.ready.AscendGreaterOrEqual), in.unitShares(full, limit > 0)...)
		slices.Sort(passing)
		limit += len(passing)
		for _, p := range slices.Compact(passing) {
			if p >= full {
				take(p)
			}
		}
	}
	for _, p := range batch {
		in.dirty.drop(p)
	}
	for _, d := range young {
		in.dirty.drop(d.path)
		in.dirty.by(d.path, d.at)
		wake.by(d.at)
	}
	return batch
}

// withFolders adds to a batch the folders of its paths, whose mtimes may have changed too.
func (in *inspector) withFolders(now time.Time, batch []signature.Path, wake *wakeup) []signature.Path {
	parents := map[signature.Path]bool{}
	for _, p := range batch {
		for q, ok := p.Parent(); ok && !parents[q]; q, ok = q.Parent() {
			parents[q] = true
			if in.isRecordedFolder(q) || in.running[q] > 0 {
				break // otherwise it is recorded with its child, and needs its own folder
			}
		}
	}
	for _, p := range batch {
		delete(parents, p)
	}
	for p := range parents {
		h := in.hot[p]
		if cool := h.coolsAt(); cool.After(now) && in.isRecordedFolder(p) && !in.isQuiesced(p) {
			in.markDirty(p, now) // a hot folder backs off like a hot file
			wake.by(cool)
			delete(parents, p)
		}
	}
	return append(batch, slices.Collect(maps.Keys(parents))...)
}

// ask turns a batch of paths into tasks.
func (in *inspector) ask(now time.Time, batch []signature.Path, final map[signature.Path]bool, fx *Effects) {
	// Deepest first: a folder comes after its children, so a batch makes one version of it.
	slices.SortFunc(batch, func(a, b signature.Path) int {
		return cmp.Or(cmp.Compare(strings.Count(string(b), "/"), strings.Count(string(a), "/")), cmp.Compare(a, b))
	})
	fx.Inspect = slices.Grow(fx.Inspect, len(batch))
	for _, p := range batch {
		delete(in.replaced, p)
		former, stayedAway := in.takeOtherNames(now, p)
		if in.applier.reserved(p) {
			in.markDirtyNow(p)
			continue
		}
		r := in.get(p)
		if in.skipsInspection(r) {
			in.passOver(now, p, fx)
			continue
		}
		in.running[p]++ // a folder may be asked for again with another child
		task := InspectTask{Path: p, OnDisk: r.OnDisk, Stat: r.Stat, Final: final[p], Quiet: in.isQuiesced(p), Former: former, stayedAway: stayedAway, gen: in.echo.nextGen()}
		if r.Applied.Form == signature.Nothing { // nothing was applied or recorded, so an equal stat must not count as unchanged
			task.OnDisk, task.Stat = signature.Signature{}, signature.Stat{}
		}
		if m, ok := in.changing[p]; ok {
			task.Changing, task.Awaited = now.Sub(m.since), in.points.awaits(p)
			if !m.truncated.IsZero() {
				task.Truncated = max(1, now.Sub(m.truncated))
			}
		}
		fx.Inspect = append(fx.Inspect, task)
	}
	in.count.Inspections += uint64(len(batch))
}
