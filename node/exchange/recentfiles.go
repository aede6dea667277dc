package exchange

import (
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// maxRecent is how many files a recentFiles remembers.
const maxRecent = 64

// recentFiles are files that were last applied, replaced or deleted. Each may be the basis for another path.
type recentFiles struct {
	// moving is locked while an apply may displace one, which is then neither at its path nor listed.
	moving sync.Mutex

	mu  sync.Mutex
	all []recentFile // the latest last
}

type recentFile struct {
	path      signature.Path
	content   blocks.ID
	at        time.Time // of the last apply at its path
	grew      bool      // the content is longer than the one before
	displaced string    // see disk.Applied.Displaced
}

// NoteApply remembers the files of a batch that is about to be applied. It runs in the loop.
func (x *Exchange) NoteApply(tasks []replica.ApplyTask) {
	now := clock.Now()
	for i := range tasks {
		t := &tasks[i]
		if max(t.Expect.Size, t.Target.Size) >= leastSimilar {
			x.large.add(t.Path, blocks.ID{}, now)
		}
		switch {
		case t.Source == replica.FromStaging && t.Target.Size >= formerFrom:
			x.fetched.add(t.Path, blocks.IDOf(t.Target.Hash, t.Target.Size), now)
		case t.Expect.Size >= formerFrom:
			x.fetched.update(t.Path, func(f *recentFile) { f.at = now })
		}
	}
}

// BeginApply is called before a batch is applied, and done with its results.
func (x *Exchange) BeginApply(batch []disk.Apply) (done func([]disk.Applied)) {
	large, fetched := x.large.beginApply(batch, leastSimilar), x.fetched.beginApply(batch, formerFrom)
	return func(results []disk.Applied) {
		large(results)
		fetched(results)
	}
}

func (l *recentFiles) beginApply(batch []disk.Apply, least int64) (done func([]disk.Applied)) {
	if !slices.ContainsFunc(batch, func(a disk.Apply) bool { return a.Expect.Size >= least }) {
		return func([]disk.Applied) {}
	}
	l.moving.Lock()
	return func(results []disk.Applied) {
		defer l.moving.Unlock()
		for i, res := range results {
			if at := res.Displaced(); at != "" && batch[i].Expect.Size >= least {
				l.update(res.Path, func(f *recentFile) { f.displaced = at })
			}
		}
	}
}

func (l *recentFiles) add(p signature.Path, content blocks.ID, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := recentFile{path: p, content: content, at: now}
	if i := l.index(p); i >= 0 {
		f.displaced, f.grew = l.all[i].displaced, content.Size > l.all[i].content.Size
		l.all = slices.Delete(l.all, i, i+1)
	}
	if l.all = append(l.all, f); len(l.all) > maxRecent {
		l.all = slices.Delete(l.all, 0, 1)
	}
}

// index is called with mu locked.
func (l *recentFiles) index(p signature.Path) int {
	return slices.IndexFunc(l.all, func(f recentFile) bool { return f.path == p })
}

// update calls change for the file at p, if that is remembered.
func (l *recentFiles) update(p signature.Path, change func(*recentFile)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := l.index(p); i >= 0 {
		change(&l.all[i])
	}
}

func (l *recentFiles) latestFirst() []recentFile {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := slices.Clone(l.all)
	slices.Reverse(all)
	return all
}

func (l *recentFiles) displacedFrom(p signature.Path) (at string) {
	l.update(p, func(f *recentFile) { at = f.displaced })
	return at
}

// open returns the first matching file that is at one of the paths or was displaced from there, or nil.
func (l *recentFiles) open(top *inspect.Root, d *disk.Tree, paths []signature.Path, matching func(*os.File, error) *os.File) *os.File {
	l.moving.Lock()
	defer l.moving.Unlock()
	for _, p := range paths {
		f := matching(top.OpenBeneath(p, unix.O_RDONLY))
		if at := l.displacedFrom(p); f == nil && at != "" {
			f = matching(d.OpenDisplaced(at))
		}
		if f != nil {
			return f
		}
	}
	return nil
}
