package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// Where very many names keep coming in one folder, most of them may soon go again: a spool, a cache, a
// build. Each would cost all nodes a creation and a deletion, and the peers would still be making
// files that are long gone. So a new file there is recorded only once it has lasted, or when the
// flood is over, or has shown that its files stay. No change of a recorded path waits, and no rename.

const (
	defaultFlood = 128 // names of one folder in one Hinted
	floodGap     = hintGap
	mustLast     = MaxChanging // a file that is deleted sooner was short-lived
)

// A flood is the time in which a folder has many names in one Hinted after the other.
type flood struct {
	first, last time.Time
	doubted     time.Time // first, or when many short-lived files were last deleted
	over        bool      // it is remembered for a while: on a starved machine its next hints may only be late
}

// persists tells it from a short burst, which is cheapest if it is worked off at once.
func (f flood) persists() bool { return f.last.Sub(f.first) >= floodGap }

// holdsFor returns how much longer new names have to wait.
func (f flood) holdsFor(now time.Time) time.Duration {
	if f.over || !f.persists() {
		return 0
	}
	return leftOf(mustLast, now.Sub(f.doubted))
}

// leftOf returns what remains of a delay. If the clock was set back, nothing does.
func leftOf(delay, passed time.Duration) time.Duration {
	if passed < 0 {
		return 0
	}
	return max(0, delay-passed)
}

// noteFloods counts the names of a Hinted by folder.
func (in *inspector) noteFloods(now time.Time, ev Hinted) {
	for _, folder := range foldersWith(in.cfg.Flood, ev.Paths, func(signature.Path) bool { return true }) {
		f, ok := in.floods[folder]
		if !ok {
			f.first, f.doubted = now, now
		}
		f.last, f.over = now, false
		in.floods[folder] = f
	}
	shortLived := func(p signature.Path) bool {
		folder, _ := p.Parent()
		if _, ok := in.floods[folder]; !ok {
			return false
		}
		r := in.get(p)
		return !r.OnDisk.Exists() || now.Sub(time.Unix(0, r.Stat.CTime)) < mustLast
	}
	for _, folder := range foldersWith(max(1, in.cfg.Flood/4), ev.Unlinked, shortLived) {
		f := in.floods[folder]
		f.doubted = now
		in.floods[folder] = f
	}
}

// foldersWith returns the folders that have at least n of the paths that count.
func foldersWith(n int, paths []signature.Path, counts func(signature.Path) bool) (folders []signature.Path) {
	if len(paths) < n {
		return nil
	}
	has := map[signature.Path]int{}
	for _, p := range paths {
		if folder, _ := p.Parent(); has[folder] < n && counts(p) {
			if has[folder]++; has[folder] == n {
				folders = append(folders, folder)
			}
		}
	}
	return folders
}

// floodHolds reports whether new names may be waiting in any folder.
func (in *inspector) floodHolds(now time.Time) bool {
	for _, f := range in.floods {
		if f.holdsFor(now) > 0 {
			return true
		}
	}
	return false
}

// leftToLast returns how much longer p must last if it is a new name in a flood, and otherwise 0.
func (in *inspector) leftToLast(now time.Time, p signature.Path) time.Duration {
	if len(in.floods) == 0 || in.firstScan.running {
		return 0
	}
	folder, _ := p.Parent()
	left := in.floods[folder].holdsFor(now)
	if left > 0 {
		left = min(left, leftOf(mustLast, now.Sub(time.Unix(0, in.hints[p].since))))
	}
	if left == 0 || in.pending.all[p] != nil || in.get(p).OnDisk.Exists() {
		return 0
	}
	return left
}

// tooYoung reports whether an inspection that began before a flood was known has found a file that must last first.
func (in *inspector) tooYoung(now time.Time, s InspectResult) bool {
	return s.Found.Sig.Linkable() && in.leftToLast(now, s.Task.Path) > 0
}

// endFloods has the names of the floods inspected that are over. Under a backlog there is no hurry.
func (in *inspector) endFloods(now time.Time, wake *wakeup) {
	if len(in.floods) == 0 {
		return
	}
	over := map[signature.Path]bool{}
	for folder, f := range in.floods {
		remembered, goesOn := leftOf(mustLast, now.Sub(f.last)), leftOf(floodGap, now.Sub(f.last))
		if in.Backlog() > longBacklog {
			goesOn = remembered
		}
		if !f.over && goesOn > 0 {
			wake.by(now.Add(goesOn))
			continue
		}
		if !f.over && f.persists() {
			over[folder], f.over = true, true
			in.floods[folder] = f
		}
		if !f.over || remembered == 0 {
			delete(in.floods, folder)
		} else {
			wake.by(now.Add(remembered))
		}
	}
	if len(over) == 0 {
		return
	}
	for p, h := range in.hints {
		if folder, _ := p.Parent(); over[folder] && in.dirty.has(p) {
			in.markDirty(p, now.Add(leftOf(in.cfg.Delay, now.Sub(time.Unix(0, h.last)))))
		}
	}
}
