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

// standby is how often a reason to wait is looked at again.
const standby = time.Second

// lookAround is how often the destination is looked at while nothing changes.
const lookAround = 10 * time.Second

// idle is how long the loop sleeps when nothing is due.
const idle = time.Hour

// advance starts what is due at now, ends the program if it is time, and returns
// after how long it wants to be called again.
func (p *Program) advance(ctx context.Context, now time.Time) time.Duration {
	if p.phase == ended {
		return idle
	}
	c := p.cfg.Load()
	if p.waits(c) {
		if p.phase == flushing {
			p.leave(0)
			return 0
		}
		return standby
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
			return p.rested(c)
		}
		return idle // a job that ends wakes us
	case p.full || fresh:
	case p.failed() && !now.Before(p.failures.again):
		p.full, p.failures.full = p.failures.full, false
	case !waiting || p.failed() && p.failures.again.Before(due):
		return p.failures.again.Sub(now)
	default:
		return due.Sub(now)
	}
	if at := later(p.started.Add(gap), p.rest); now.Before(at) {
		return at.Sub(now)
	}
	if p.full {
		if len(p.jobs) == 0 {
			p.collector.clear() // all of it is found
			clear(p.stats)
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
		changes = singly(changes, c.Signature != "")
	}
	if len(changes) > 0 {
		p.start(ctx, handler.Batch{Changes: changes}, false)
		return gap
	}
	return idle
}

// rested is what happens when nothing waits and nothing runs.
func (p *Program) rested(c *Config) time.Duration {
	if !c.ExitOnNoEvents && !c.OnlyInitial && p.phase == goingOn {
		return p.lookAround()
	}
	if p.watcher.armed() && p.settled != p.iteration {
		if p.asked != p.iteration { // what happened while the last handler ran is on its way
			p.asked = p.iteration
			p.watcher.settle()
		}
		return idle
	}
	if c.PreExitHook != "" && (c.ExitOnNoEvents && p.phase == goingOn || p.phase == flushing && !p.terminated) {
		p.preExit(c)
		return 0
	}
	p.end(p.lastly)
	return 0
}

// lookAround sees whether the destination still stands.
func (p *Program) lookAround() time.Duration {
	if p.guard.destination == "" {
		return idle
	}
	if wait := lookAround - time.Since(p.looked); wait > 0 {
		return wait
	}
	p.looked = time.Now()
	if p.clear() {
		return 0
	}
	switch err := p.guard.stands(); {
	case errors.Is(err, errRenewed):
		p.log.Warn(err.Error())
		p.full = true
		return 0
	case guarded(err):
		p.hold(reason(err))
		return standby
	}
	return lookAround
}

// lastIteration tells whether the pass that --max-iterations has left must be that
// of the pre-exit hook.
func (p *Program) lastIteration(c *Config) bool {
	return c.MaxIterations > 0 && c.ExitOnNoEvents && c.PreExitHook != "" && p.phase == goingOn &&
		p.iteration > 0 && p.iteration >= c.MaxIterations-1 && len(p.jobs) == 0 && !p.listing
}

// preExit runs the hook, and has all that it changed handed over.
func (p *Program) preExit(c *Config) {
	p.status.set(statePreExit)
	p.runHook(c.PreExitHook, "pre-exit-hook")
	p.phase = hooked
	p.full = true
	p.status.set(stateLast)
}

// iterationsDone tells whether --max-iterations is reached. The hook has a last one.
func (p *Program) iterationsDone(c *Config) bool {
	if c.MaxIterations == 0 || p.iteration < c.MaxIterations {
		return false
	}
	return p.phase != hooked || !p.full && !p.listing
}

const pausedBySocket = "paused by the control socket"

// toldToWait returns why people want nothing to be started now; "" if they do not.
func (p *Program) toldToWait(c *Config) string {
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

// waits tells whether there is a reason to start nothing now.
func (p *Program) waits(c *Config) bool {
	if why := p.toldToWait(c); why != "" {
		p.hold(why)
		return true
	}
	why := p.status.reason()
	if why == "" {
		return false
	}
	if why == errSource.Error() {
		if !p.guard.returned() {
			return true
		}
		p.log.Warn("the watched folder is back: it is watched anew and all is handed over")
		if err := p.rearm(c); err != nil {
			p.log.Error("not watched", "err", err)
			return true
		}
		p.full = true
	} else if guards(why) {
		held, err := p.guard.open(p.full, p.deletes(c))
		if guarded(err) {
			p.hold(reason(err))
			return true
		}
		if err == nil {
			held.Close() // it was only read from
		}
	}
	p.hold("")
	return false
}

// rearm watches anew, and lists everything after that.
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

// startFull hands over everything that the looker listed.
func (p *Program) startFull(l looked) {
	c := p.cfg.Load()
	b := handler.Batch{Initial: true, Exclude: l.exclude}
	whole := handler.Change{Path: "", Mask: handler.Create | handler.Folder, Folder: true, Deep: true}
	switch {
	case c.Mode.Rsync() && !c.PreferInclude, c.RecursiveSync:
		b.Changes = []handler.Change{whole}
		if l.strict {
			b.Admitted = []handler.Change{}
			for _, f := range l.found {
				if !f.Gone {
					b.Admitted = append(b.Admitted, f.Change)
				}
			}
		}
	default:
		for _, f := range l.found {
			b.Changes = append(b.Changes, f.Change)
		}
		b.Changes = handler.Sort(b.Changes)
		b.Exclude = nil // all that is to be copied is named
	}
	if p.aside != "" { // the pass itself deletes nothing
		var gone []found
		for _, f := range l.found {
			if f.Gone {
				gone = append(gone, f)
			}
		}
		p.collector.add(time.Time{}, gone)
	}
	p.remember(l.found)
	p.start(p.watcher.ctx, b, true)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// overlap tells whether c, or something above or beneath it that is handed over
// whole, is among cs, which are sorted.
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
		if up, ok := has(p); ok && (up.Deep || up.Gone) {
			return true
		}
	}
	if c.Deep || c.Gone {
		prefix := c.Path + "/"
		i := sort.Search(len(cs), func(i int) bool { return cs[i].Path >= prefix })
		return i < len(cs) && strings.HasPrefix(cs[i].Path, prefix)
	}
	return false
}
