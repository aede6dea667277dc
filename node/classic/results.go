package classic

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/node/classic/sent"
)

// longestPause is how long what failed waits at most until it is tried again.
const longestPause = 5 * time.Minute

// failures say when what a handler did not take is tried again, with
// --ignore-failures. Its paths are the collector's; what changes meanwhile does not
// wait for them.
type failures struct {
	full  bool          // a full pass failed
	again time.Time     // when it is due
	pause time.Duration // the last one; it doubles
}

// more takes in that something failed at now. least is the first pause, most the longest.
func (f *failures) more(now time.Time, least, most time.Duration) {
	if now.Before(f.again) {
		return // it goes with what waits already
	}
	f.pause = min(max(2*f.pause, least), max(most, least))
	f.again = now.Add(f.pause)
}

// hope takes in that something succeeded at now: what kept the others back may have
// gone.
func (f *failures) hope(now time.Time, least time.Duration) {
	f.pause = 0
	if soon := now.Add(least); soon.Before(f.again) {
		f.again = soon
	}
}

// failed tells whether something waits that a handler did not take.
func (p *Program) failed() bool { return p.failures.full || len(p.collector.failed.changes) > 0 }

// finish takes in how a job ended.
func (p *Program) finish(r result) {
	now := time.Now()
	j := p.jobs[r.id]
	delete(p.jobs, r.id)
	j.cancel()
	defer func() { p.status.failing(p.failed()) }()
	c := p.cfg.Load()
	switch {
	case r.err == nil:
		p.doubts = 0
		if j.whole {
			p.mirror.CompareAndSwap(clearing, cleared)
		}
		p.failures.hope(now, leastRest(c))
		p.outage.succeeded(now, p.failed(), p.log)
		p.watcher.taken(j.stats)
		p.log.Debug("handed over", "paths", len(j.batch.Changes), "whole", j.whole)
		p.status.begun()
	case p.phase == ended: // it was killed
	case errors.Is(r.err, errRenewed):
		p.log.Warn(r.err.Error())
		p.full = true
		p.iteration-- // nothing was run
	case guarded(r.err) && (p.single() || p.phase == flushing):
		p.log.Error("not synced", "err", r.err)
		p.again(j, r)
		p.leave(r.code)
	case guarded(r.err):
		p.hold(reason(r.err))
		if errors.Is(r.err, errSource) {
			p.full = true
		} else {
			p.again(j, r)
		}
	case c.Mode == RsyncDirect && (r.code == rsyncPartial || r.code == rsyncProtocol) && p.raced() && p.phase != flushing:
		// What stands there may have changed between our look and rsync's: that
		// is not a failure yet, and its own event is on the way.
		p.doubts, p.doubted = p.doubts+1, p.started
		p.log.Debug("rsync could not do all of it; once more", "err", r.err)
		p.again(j, r)
		p.iteration-- // it is the same one, and no pause between two
		p.started, p.rest = time.Time{}, now.Add(settle)
	case p.phase == flushing:
		p.log.Error("handler failed at the end", "err", r.err, "code", r.code, "paths", len(r.left))
		p.lastly = r.code
	case c.IgnoreFailures && p.single():
		p.log.Error("handler failed; its paths are given up", "err", r.err, "paths", len(r.left))
	case c.IgnoreFailures && !c.told() && c.Retries > 0:
		p.log.Error("handler failed; it is run again with the next change", "err", r.err)
	case c.IgnoreFailures:
		p.putAside(j, r)
		most := longest(c, r.code)
		if j.whole { // it begins with a look at everything
			most = longestPause
		}
		p.failures.more(now, leastRest(c), most)
		if unreachable(c, r.code) {
			p.rest = p.failures.again
		}
		if p.outage.failed(now, r.err, unreachable(c, r.code)) {
			p.log.Error("handler failed; its paths stay queued", append([]any{"err", r.err, "paths", len(r.left), "pause", p.failures.again.Sub(now)}, wayOut(c, r)...)...)
		}
	default:
		p.log.Error("handler failed", "err", r.err, "code", r.code)
		p.end(r.code)
	}
}

// wayOut says how a code is taken for no failure: some handlers always end with one, as cp
// does when it is given folders.
func wayOut(c *Config, r result) []any {
	if c.Mode.Rsync() || r.code <= 0 || r.code > 125 || errors.Is(r.err, handler.ErrTimeout) {
		return nil
	}
	return []any{"way_out", fmt.Sprintf("if %d is no failure: --ignore-exitcode=%d", r.code, r.code)}
}

// maxDoubts is how many syncs may fail one after the other while the tree changes.
const maxDoubts = 10

// raced tells whether a sync may have failed only because something changed meanwhile.
func (p *Program) raced() bool {
	return p.doubts == 0 || p.doubts < maxDoubts && p.changed.After(p.doubted)
}

// leastRest is how long what failed waits at first.
func leastRest(c *Config) time.Duration { return max(c.Gap, time.Second) }

// again has what a job did not hand over handed over at once.
func (p *Program) again(j *job, r result) {
	if j.whole {
		p.full = true
		return
	}
	p.keepStats(j, r.left)
	p.collector.putBack(r.left)
}

// putAside has what a job did not hand over tried again later.
func (p *Program) putAside(j *job, r result) {
	if j.whole && !r.exact {
		p.failures.full = true
		return
	}
	p.keepStats(j, r.left)
	p.collector.putAside(r.left)
}

// keepStats takes back what paths were like that were not handed over, and notes the
// others as taken.
func (p *Program) keepStats(j *job, left []handler.Change) {
	if len(j.stats) == 0 {
		return
	}
	taken := map[string]sent.Stat{}
	for path, st := range j.stats {
		taken[path] = st
	}
	for _, ch := range left {
		st, ok := taken[ch.Path]
		if _, newer := p.stats[ch.Path]; ok && !newer {
			p.stats[ch.Path] = st
		}
		delete(taken, ch.Path)
	}
	p.watcher.taken(taken)
}

// told tells whether the handler learns which paths there are. One that does not, as
// make, does the same with any later change.
func (c *Config) told() bool {
	return c.Mode.Rsync() || c.Mode == Helper || c.Args == nil || slices.ContainsFunc(c.Args, func(a string) bool {
		return strings.Contains(a, "%INCLUDE-LIST")
	})
}
