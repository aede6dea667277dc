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
	dirty           *schedule                    // to be inspected
	running         map[signature.Path]int       // inspections asked for and not answered
	hintedAt        map[signature.Path]int64     // the time of the last event since the last inspection
	vanished        map[signature.Path]time.Time // found absent; waits in case it was renamed
	vanishedFolders map[signature.Path]bool      // the folders among them, also during their last inspection

	hot      map[signature.Path]heat
	changing map[signature.Path]changingFile
	quiesced map[signature.Path]bool // folders beneath which nobody writes now

	scans     []signature.Path // to be asked for
	scanning  int              // scans running
	firstScan firstScan
	mismatch  mismatch
}

func newInspector(c *Core, s Start) *inspector {
	return &inspector{
		Core:            c,
		dirty:           newSchedule(),
		running:         map[signature.Path]int{},
		hintedAt:        map[signature.Path]int64{},
		vanished:        map[signature.Path]time.Time{},
		vanishedFolders: map[signature.Path]bool{},
		hot:             map[signature.Path]heat{},
		changing:        map[signature.Path]changingFile{},
		quiesced:        map[signature.Path]bool{},
		firstScan:       firstScan{running: s.Unscanned || s.Mismatch != (signature.Mismatch{})},
		mismatch:        newMismatch(s.Mismatch),
	}
}

// Bounds and paces. They are about memory and fairness, not about correctness.
const (
	inspectBatch  = 1024      // paths in one look request
	maxInspecting = 4096      // looks asked for and not answered
	applyBatch    = 8192      // paths in one apply
	fetchFiles    = 4000      // files in one small fetch
	fetchBytes    = 64 << 20  // and bytes
	fetchNames    = 512 << 10 // and bytes of their paths: a want is one frame
	fetchOpen     = 2         // small fetches under way per peer
	largeFile     = 4 << 20   // bytes from which a file travels alone
	relayWait     = 300 * time.Millisecond
	vanishedMax   = 30 * time.Second      // what vanished rests at most so long,
	vanishedMin   = 10 * time.Millisecond // and at least so long
	longBacklog   = 128                   // paths to be looked at, above which a folder is being gone through
	hotMax        = 2 * time.Second       // a path that keeps changing is looked at no less often
	hotCalm       = 150 * time.Millisecond
	hotHits       = 4
)

// hinted notes what to look at. A deep hint also asks for a scan.
func (in *inspector) hinted(now time.Time, ev Hinted) {
	for _, p := range ev.Paths {
		if p != "" {
			in.markDirty(p, now.Add(in.cfg.Delay))
			if ev.Now {
				in.hintedAt[p] = now.UnixNano()
			}
		}
		if ev.Deep {
			in.scan(p)
		}
	}
}

// soil notes that p is to be looked at, no earlier than at. A path that keeps
// changing is looked at less and less often.
func (in *inspector) markDirty(p signature.Path, at time.Time) {
	if in.isQuiesced(p) {
		at = time.Time{}
	} else {
		if h, ok := in.hot[p]; ok {
			if cool := h.last.Add(h.delay); cool.After(at) {
				at = cool
			}
			h.hits++
			in.hot[p] = h
		}
		if m, ok := in.changing[p]; ok && m.until.After(at) {
			at = m.until // whatever happens to it until then
		}
	}
	in.dirty.by(p, at)
}

func (in *inspector) request(p signature.Path) {
	if !in.dirty.has(p) && in.running[p] == 0 {
		in.dirty.by(p, time.Time{})
	}
}

// Backlog is how many paths wait for a look that is due: a scan pauses while it is long.
func (c *Core) Backlog() int { return c.inspector.dirty.ready.Len() + len(c.inspector.running) }

// planLooks hands out looks that are due: what changed, and after it the folders
// that hold it, the deepest first, so that a batch makes one version of a folder.
func (in *inspector) plan(now time.Time, fx *Effects, wake *wakeup) {
	if len(in.running) < maxInspecting {
		batch := make([]signature.Path, 0, min(in.dirty.len(), inspectBatch))
		next := in.dirty.due(now, func(p signature.Path) bool {
			switch {
			case in.running[p] > 0 || in.applier.active[p]:
			case len(batch) == inspectBatch:
				wake.by(now)
				return false
			default:
				batch = append(batch, p)
			}
			return true
		})
		if !next.IsZero() {
			wake.by(next)
		}
		parents := map[signature.Path]bool{}
		for _, p := range batch {
			in.dirty.drop(p)
			for q, ok := p.Parent(); ok; q, ok = q.Parent() {
				parents[q] = true
				if in.isRecordedFolder(q) {
					break // else it is minted with what is in it
				}
			}
		}
		for _, p := range batch {
			delete(parents, p)
		}
		for p := range parents {
			h := in.hot[p]
			if cool := h.last.Add(h.delay); cool.After(now) && in.isRecordedFolder(p) && !in.isQuiesced(p) {
				in.markDirty(p, now) // things come and go in it all the time
				wake.by(cool)
				delete(parents, p)
			}
		}
		batch = append(batch, slices.Collect(maps.Keys(parents))...)
		in.ask(now, batch, false, fx)
	}
	in.planVanished(now, fx, wake)
}

// planGone looks once more at what was absent, once it has rested and nothing is
// left that could tell where it went: fsnotify tells of the two names of a rename
// one after the other.
func (in *inspector) planVanished(now time.Time, fx *Effects, wake *wakeup) {
	var batch []signature.Path
	for p, since := range in.vanished {
		due := since.Add(in.vanishedDelay())
		switch {
		case in.running[p] > 0 || in.applier.active[p]:
		case !due.After(now):
			batch = append(batch, p)
		default:
			wake.by(due)
		}
	}
	if len(batch) == 0 {
		return
	}
	for _, p := range batch {
		delete(in.vanished, p)
		in.dirty.drop(p)
	}
	with := map[signature.Path]bool{}
	for _, p := range batch {
		with[p] = true
		if q, ok := p.Parent(); ok && in.running[q] == 0 {
			with[q] = true
		}
	}
	in.ask(now, slices.Collect(maps.Keys(with)), true, fx)
}

// goneFor says how long what vanished rests: for a moment, if no look or scan is
// under way that could show it under its new name; a little longer under a steady
// load, which always has some; and until it is over while a folder is gone through.
func (in *inspector) vanishedDelay() time.Duration {
	switch {
	case in.scanning > 0 || len(in.scans) > 0 || in.Backlog() > longBacklog:
		return vanishedMax
	case len(in.running) > 0:
		return 10 * vanishedMin
	}
	return vanishedMin
}

func (in *inspector) ask(now time.Time, batch []signature.Path, final bool, fx *Effects) {
	// Deepest first puts every folder behind what is in it.
	slices.SortFunc(batch, func(a, b signature.Path) int {
		return cmp.Or(cmp.Compare(strings.Count(string(b), "/"), strings.Count(string(a), "/")), cmp.Compare(a, b))
	})
	fx.Inspect = slices.Grow(fx.Inspect, len(batch))
	for _, p := range batch {
		if in.applier.active[p] {
			in.dirty.by(p, time.Time{})
			continue
		}
		r := in.get(p)
		if in.skipsInspection(r) {
			in.pending.forgetFailures(p)
			delete(in.changing, p)
			delete(in.recorder.postponed, p)
			delete(in.hintedAt, p)
			delete(in.mismatch.late, p)
			in.firstScan.done(now, p)
			continue
		}
		in.echo.gen++
		in.running[p]++ // a folder may be asked for again with what is in it
		task := InspectTask{Path: p, OnDisk: r.OnDisk, Stat: r.Stat, Final: final, Quiet: in.isQuiesced(p), gen: in.echo.gen}
		if m, ok := in.changing[p]; ok {
			task.Changing = now.Sub(m.since)
			if !m.truncated.IsZero() {
				task.Truncated = max(1, now.Sub(m.truncated))
			}
		}
		fx.Inspect = append(fx.Inspect, task)
	}
	in.count.Inspections += uint64(len(batch))
}
