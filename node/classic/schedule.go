package classic

import (
	"context"
	"errors"
	"os"
	"sort"
	"strings"
	"time"

	"github.com/clsync/clsync/node/classic/handler"
)

// maxJobs bounds the handlers that run side by side.
const maxJobs = 32

// holdPoll is how often a program on hold checks whether it may go on.
const holdPoll = time.Second

// destinationPoll is how often the destination is checked while nothing changes.
const destinationPoll = 10 * time.Second

// idle is how long the loop sleeps when nothing is due.
const idle = time.Hour

// advance starts what is due at now, ends the program if it is time, and returns
// after how long it wants to be called again.
func (p *Program) advance(ctx context.Context, now time.Time) time.Duration {
	if p.phase == ended {
		return idle
	}
	c := p.cfg.Load()
	if p.blocked(c) {
		if p.phase == flushing && !p.awaitsEvents() { // or the last changes would be left without a word
			p.abandon(0)
			return 0
		}
		return holdPoll
	}
	if p.lastIteration(c) {
		p.preExit(c)
	}
	if p.iterationsDone(c) && len(p.jobs) == 0 && !p.listing {
		p.end(0)
		return 0
	}
	collect, collectBig, gap := c.Collect, c.CollectBig, c.Gap
	if c.ExitOnNoEvents || c.Mode == Simple || p.phase != goingOn {
		collect, collectBig, gap = 0, 0, 0
	}
	due, waiting := p.collector.due(collect, collectBig)
	fresh := waiting && !now.Before(due)
	switch {
	case p.listing || p.iterationsDone(c):
		return idle
	case !p.full && !waiting && !p.failed():
		if len(p.jobs) == 0 {
			return p.whenIdle(c)
		}
		return idle // a job that ends wakes us
	case p.full || fresh:
	case p.failed() && !now.Before(p.failures.retryAt):
		p.full, p.failures.full = p.failures.full, false
	case !waiting || p.failed() && p.failures.retryAt.Before(due):
		return p.failures.retryAt.Sub(now)
	default:
		return due.Sub(now)
	}
	if at := later(p.started.Add(gap), p.notBefore); now.Before(at) {
		return at.Sub(now)
	}
	if p.full {
		if len(p.jobs) == 0 {
			p.full, p.failures.full = false, false
			p.listing = true
			p.watcher.list()
		}
		return idle
	}
	if !p.mayStart(c) {
		return idle
	}
	var busy func(handler.Change) bool
	if c.Threading == Safe {
		busy = p.busy
	}
	var changes []handler.Change
	if fresh {
		changes = p.collector.take(now, collect, collectBig, busy)
	} else {
		changes = p.collector.takeFailed(busy)
	}
	if c.Mode == Simple {
		changes = splitEvents(changes, c.Signature != "")
	}
	if len(changes) > 0 {
		p.start(ctx, handler.Batch{Changes: changes}, false)
		return gap
	}
	return idle
}

// whenIdle runs when no change is pending and no handler runs. A program that is meant to end waits
// for outstanding events, runs the pre-exit hook and ends.
func (p *Program) whenIdle(c *Config) time.Duration {
	if !c.ExitOnNoEvents && !c.OnlyInitial && p.phase == goingOn {
		return p.pollDestination()
	}
	if p.awaitsEvents() {
		return idle
	}
	if c.PreExitHook != "" && (c.ExitOnNoEvents && p.phase == goingOn || p.phase == flushing && !p.terminated) {
		p.preExit(c)
		return 0
	}
	p.end(p.flushCode)
	return 0
}

// awaitsEvents tells whether events from before the last handler's end may still be on their way. If so,
// the watcher wakes the loop when they have come.
func (p *Program) awaitsEvents() bool {
	if !p.watcher.armed() || p.settled == p.iteration {
		return false
	}
	if p.asked != p.iteration {
		p.asked = p.iteration
		p.watcher.settle()
	}
	return true
}

// pollDestination checks that the destination is still the same folder, and returns the time until the next check.
func (p *Program) pollDestination() time.Duration {
	if p.guard.destination == "" {
		return idle
	}
	if wait := destinationPoll - time.Since(p.polled); wait > 0 {
		return wait
	}
	p.polled = time.Now()
	if p.completeMirror() {
		return 0
	}
	switch err := p.guard.destinationError(); {
	case errors.Is(err, errNewDestination):
		p.log.Warn(err.Error())
		p.full = true
		return 0
	case isGuardError(err):
		p.hold(guardReason(err))
		return holdPoll
	}
	return destinationPoll
}

// lastIteration tells whether --max-iterations leaves only the pass that follows the pre-exit hook.
func (p *Program) lastIteration(c *Config) bool {
	return c.MaxIterations > 0 && c.ExitOnNoEvents && c.PreExitHook != "" && p.phase == goingOn &&
		p.iteration > 0 && p.iteration >= c.MaxIterations-1 && len(p.jobs) == 0 && !p.listing
}

// preExit runs the pre-exit hook and schedules a full pass for its changes.
func (p *Program) preExit(c *Config) {
	p.status.set(statePreExit)
	p.runHook(c.PreExitHook, "pre-exit-hook")
	p.phase = hooked
	p.full = true
	p.status.set(stateLast)
}

// iterationsDone tells whether --max-iterations is reached. The pass after the pre-exit hook always runs.
func (p *Program) iterationsDone(c *Config) bool {
	if c.MaxIterations == 0 || p.iteration < c.MaxIterations {
		return false
	}
	return p.phase != hooked || !p.full && !p.listing
}

const pausedBySocket = "paused by the control socket"

// pauseReason returns how the operator has paused the program; "" if it is not paused.
func (p *Program) pauseReason(c *Config) string {
	if c.StandbyFile != "" {
		if _, err := os.Lstat(c.StandbyFile); err == nil {
			return "the standby file " + c.StandbyFile + " exists"
		}
	}
	if p.paused {
		return pausedBySocket
	}
	return ""
}

// blocked tells whether no handler may start now. It lifts a hold whose reason has ended.
func (p *Program) blocked(c *Config) bool {
	if why := p.pauseReason(c); why != "" {
		p.hold(why)
		return true
	}
	why := p.status.reason()
	if why == "" {
		return false
	}
	if why == errSource.Error() {
		if !p.guard.sourceIsBack() {
			return true
		}
		p.log.Warn("the watched folder is back: it is watched anew and all is handed over")
		if err := p.rearm(c); err != nil {
			p.log.Error("not watched", "err", err)
			return true
		}
		p.full = true
	} else if isGuardReason(why) {
		pinned, err := p.guard.open(p.full, p.deletes(c))
		if isGuardError(err) {
			p.hold(guardReason(err))
			return true
		}
		if err == nil {
			pinned.Close() // it was only read from
		}
	}
	p.hold("")
	return false
}

// rearm restarts the monitor. The caller must schedule a full pass.
func (p *Program) rearm(c *Config) error {
	if c.OnlyInitial {
		return nil
	}
	return p.watcher.arm(c)
}

// mayStart tells whether another handler may run beside those that do.
func (p *Program) mayStart(c *Config) bool {
	if c.Threading == Off {
		return len(p.jobs) == 0
	}
	return len(p.jobs) < maxJobs
}

// startFull starts a full pass from the inspector's listing.
func (p *Program) startFull(l inspection) {
	c := p.cfg.Load()
	var lost int
	l.found, lost = p.collector.replaceBy(l.found)
	clear(p.stats)
	b := handler.Batch{Initial: true, Exclude: l.exclude, SourceOnly: l.sourceOnly}
	if c.passesWholeFolder() {
		b.Changes = []handler.Change{{Path: "", Mask: handler.Create | handler.Folder, Folder: true, Deep: true}}
		if l.strict {
			b.Admitted = []handler.Change{}
			for _, f := range l.found {
				if !f.Deleted {
					b.Admitted = append(b.Admitted, f.Change)
				}
			}
		}
	} else {
		for _, f := range l.found {
			b.Changes = append(b.Changes, f.Change)
		}
		b.Changes = handler.Sort(b.Changes)
		b.Exclude = nil // all that is to be copied is named
	}
	if p.aside != "" || c.RecursiveSync && !c.Mode.Rsync() { // this full pass can be told no deletions, so they follow it
		lost += p.collector.addDeletions(l.found)
	}
	if lost > 0 {
		p.log.Warn("too many deletions waited: the handler is not told of some; compare the copy with the watched folder", "paths", lost)
	}
	p.remember(l.found)
	p.start(p.watcher.ctx, b, true)
}

// passesWholeFolder tells whether a full pass is one deep change, and not one for each path.
func (c *Config) passesWholeFolder() bool {
	return c.Mode.Rsync() && !c.PreferInclude || c.RecursiveSync
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// overlap tells whether the sorted cs and c have a path in common. A deep change or a deletion covers
// its whole subtree.
func overlap(cs []handler.Change, c handler.Change) bool {
	has := func(p string) (handler.Change, bool) {
		i := sort.Search(len(cs), func(i int) bool { return cs[i].Path >= p })
		if i < len(cs) && cs[i].Path == p {
			return cs[i], true
		}
		return handler.Change{}, false
	}
	if _, ok := has(c.Path); ok {
		return true
	}
	for p := c.Path; p != ""; {
		p = p[:max(0, strings.LastIndexByte(p, '/'))]
		if up, ok := has(p); ok && (up.Deep || up.Deleted) {
			return true
		}
	}
	if c.Deep || c.Deleted {
		prefix := c.Path + "/"
		i := sort.Search(len(cs), func(i int) bool { return cs[i].Path >= prefix })
		return i < len(cs) && strings.HasPrefix(cs[i].Path, prefix)
	}
	return false
}
