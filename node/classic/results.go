package classic

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/node/classic/sent"
)

// maxPause is the longest pause before failed changes are retried.
const maxPause = 5 * time.Minute

// failures is the retry schedule for --ignore-failures. The failed paths are in the collector; new
// changes do not wait for them.
type failures struct {
	full    bool          // a full pass failed
	retryAt time.Time     // time of the next retry
	pause   time.Duration // the last pause; it doubles
}

// backOff schedules a retry after a failure at now. least is the first pause, most the longest.
func (f *failures) backOff(now time.Time, least, most time.Duration) {
	if now.Before(f.retryAt) {
		return // a retry is scheduled already
	}
	f.pause = min(max(2*f.pause, least), max(most, least))
	f.retryAt = now.Add(f.pause)
}

// resetBackoff brings the retry forward after a success, because the cause of the failures may have ended.
func (f *failures) resetBackoff(now time.Time, least time.Duration) {
	f.pause = 0
	if soon := now.Add(least); soon.Before(f.retryAt) {
		f.retryAt = soon
	}
}

// failed tells whether failed changes wait for a retry.
func (p *Program) failed() bool { return p.failures.full || len(p.collector.failed.changes) > 0 }

// finish handles the result of a job.
func (p *Program) finish(r result) {
	now := time.Now()
	j := p.jobs[r.id]
	delete(p.jobs, r.id)
	j.cancel()
	defer func() { p.status.failing(p.failed()) }()
	c := p.cfg.Load()
	switch {
	case r.err == nil:
		p.races = 0
		if j.whole {
			p.mirror.CompareAndSwap(mirrorCompleting, mirrorComplete)
		}
		p.failures.resetBackoff(now, firstPause(c))
		p.outage.succeeded(now, p.failed(), p.log)
		p.watcher.synced(j.stats)
		p.log.Debug("handed over", "paths", len(j.batch.Changes), "whole", j.whole)
		p.status.initialDone()
	case p.phase == ended: // it was killed
	case errors.Is(r.err, errNewDestination):
		p.log.Warn(r.err.Error())
		p.full = true
		p.iteration-- // nothing was run
	case isGuardError(r.err) && (p.oneShot() || p.phase == flushing):
		p.log.Error("not synced", "err", r.err)
		p.retryNow(j, r)
		p.abandon(r.code)
	case isGuardError(r.err):
		p.hold(guardReason(r.err))
		if errors.Is(r.err, errSource) {
			p.full = true
		} else {
			p.retryNow(j, r)
		}
	case mayBeRace(c.Mode, r.code) && p.raced() && p.phase != flushing:
		// A path may have changed between our inspection and rsync's run. Its event is then on the
		// way, so retry before calling this a failure.
		p.races, p.lastRace = p.races+1, p.started
		p.log.Debug("rsync could not do all of it; once more", "err", r.err)
		p.retryNow(j, r)
		p.iteration-- // a retry is the same iteration, and skips --delay-sync
		p.started, p.notBefore = time.Time{}, now.Add(settleTime)
	case p.phase == flushing:
		p.log.Error("handler failed at the end", "err", r.err, "code", r.code, "paths", len(r.left))
		p.flushCode = r.code
	case c.IgnoreFailures && p.oneShot():
		p.log.Error("handler failed; its paths are given up", "err", r.err, "paths", len(r.left))
	case c.IgnoreFailures && !c.passesPaths() && c.Retries > 0:
		p.log.Error("handler failed; it is run again with the next change", "err", r.err)
	case c.IgnoreFailures:
		p.retryLater(j, r)
		most := maxPauseFor(c, r.code)
		if j.whole { // a full pass begins with a costly scan
			most = maxPause
		}
		p.failures.backOff(now, firstPause(c), most)
		if unreachable(c, r.code) {
			p.notBefore = p.failures.retryAt
		}
		if p.outage.failed(now, r.err, unreachable(c, r.code)) {
			p.log.Error("handler failed; its paths stay queued", append([]any{"err", r.err, "paths", len(r.left), "pause", p.failures.retryAt.Sub(now)}, ignoreAdvice(c, r)...)...)
		}
	default:
		p.log.Error("handler failed", "err", r.err, "code", r.code)
		p.end(r.code)
	}
	if p.full || p.failures.full { // it may stand for what this job has left
		p.collector.owe(slices.Values(r.left))
	}
}

// ignoreAdvice returns log attributes that suggest --ignore-exitcode. Some handlers always fail, as cp
// does when it is given folders.
func ignoreAdvice(c *Config, r result) []any {
	if c.Mode.Rsync() || r.code <= 0 || r.code > 125 || errors.Is(r.err, handler.ErrTimeout) {
		return nil
	}
	return []any{"way_out", fmt.Sprintf("if %d is no failure: --ignore-exitcode=%d", r.code, r.code)}
}

// maxRaces is how many syncs may fail one after the other while the tree changes.
const maxRaces = 10

// mayBeRace tells whether code is one that rsync gives when the tree changes under it. A script of the
// user's may mean something else by 2.
func mayBeRace(m Mode, code int) bool {
	return m.Rsync() && code == rsyncPartial || m == RsyncDirect && code == rsyncProtocol
}

// raced tells whether a sync may have failed only because something changed meanwhile.
func (p *Program) raced() bool {
	return p.races == 0 || p.races < maxRaces && p.changed.After(p.lastRace)
}

// firstPause is the pause before the first retry.
func firstPause(c *Config) time.Duration { return max(c.Gap, time.Second) }

// retryNow queues the changes that a job did not sync, due at once.
func (p *Program) retryNow(j *job, r result) {
	if j.whole {
		p.full = true
		return
	}
	p.keepStats(j, r.left)
	p.collector.requeue(r.left)
}

// retryLater queues the changes that a job did not sync for the next scheduled retry.
func (p *Program) retryLater(j *job, r result) {
	if j.whole && !r.exact {
		p.failures.full = true
		return
	}
	p.keepStats(j, r.left)
	p.collector.addFailed(r.left)
}

// keepStats keeps the stats of the paths in left for their retry, and records the job's other paths as synced.
func (p *Program) keepStats(j *job, left []handler.Change) {
	if len(j.stats) == 0 {
		return
	}
	taken := map[string]sent.Stat{}
	maps.Copy(taken, j.stats)
	for _, ch := range left {
		st, ok := taken[ch.Path]
		if _, newer := p.stats[ch.Path]; ok && !newer {
			p.stats[ch.Path] = st
		}
		delete(taken, ch.Path)
	}
	p.watcher.synced(taken)
}

// passesPaths tells whether the handler is given the changed paths. One that is not, such as make,
// redoes its work on any later change.
func (c *Config) passesPaths() bool {
	return c.Mode.Rsync() || c.Mode == Helper || c.Args == nil || slices.ContainsFunc(c.Args, func(a string) bool {
		return strings.Contains(a, "%INCLUDE-LIST")
	})
}
