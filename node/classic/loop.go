package classic

import (
	"context"
	"time"

	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/node/classic/sent"
)

// settleTime is how long to wait for events still on their way, if the monitor cannot flush them.
const settleTime = 60 * time.Millisecond

// loop schedules the one-way syncs, until the program ends or a partner starts.
func (p *Program) loop(ctx context.Context) {
	c := p.cfg.Load()
	if !c.OnlyInitial && !p.watcher.armed() {
		if err := p.watcher.arm(c); err != nil {
			p.log.Error("not watched", "path", c.Watch, "err", err)
			p.end(errnoOf(err))
			return
		}
	}
	p.collector.owes = !c.Mode.Rsync() || !c.passesWholeFolder() || p.aside != ""
	p.watcher.start(ctx, !p.full)
	defer p.watcher.stop()
	var partner <-chan time.Time
	if p.pair != nil {
		come, stop := p.pair.arrivals(p.log)
		defer stop()
		partner = come
		if p.pair.mirrored() { // the partner started before we watched for it
			return
		}
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	p.began = time.Now()
	p.status.set(stateInitial)
	if !p.full {
		p.status.set(stateRunning)
	}
	for {
		wake := p.advance(ctx, time.Now())
		if p.phase == ended && len(p.jobs) == 0 {
			return
		}
		p.log.Log(ctx, detailTurns, "turn", "waiting", p.collector.len(), "running", len(p.jobs), "sleeps", wake)
		timer.Reset(wake)
		select {
		case <-ctx.Done():
			p.end(0)
			p.abortJobs()
			return
		case <-timer.C:
		case <-partner:
			if p.pair.mirrored() {
				p.log.Info("the mirror image of this instance has been started")
				p.abortJobs()
				return
			}
		case l := <-p.watcher.results:
			p.onInspection(l)
		case r := <-p.results:
			p.finish(r)
		case o := <-p.orders:
			o.do(p)
			if o.done != nil {
				close(o.done)
			}
		}
	}
}

// onInspection handles a result from the inspector.
func (p *Program) onInspection(l inspection) {
	now := time.Now()
	c := p.cfg.Load()
	detail(p.log, detailFound, "changed", l.found, foundAttrs)
	switch {
	case l.settled:
		p.settled = p.asked
		return
	case l.overflow && c.ExitOnSyncSkip:
		p.log.Error("events were lost: ending, as told by --exit-on-sync-skipping")
		p.end(codeLost)
		return
	case l.overflow:
		p.log.Warn("events were lost: everything is looked at again")
	}
	switch {
	case isGuardError(l.err) && p.oneShot():
		p.log.Error("not synced", "err", l.err)
		p.end(errnoOf(l.err))
	case isGuardError(l.err):
		p.full = true // for when the source is back
		p.hold(guardReason(l.err))
	case l.err != nil:
		p.log.Error("look failed; everything is looked at again", "err", l.err)
		p.full, p.notBefore = true, now.Add(time.Second)
	case l.all:
		p.listing = false
		p.startFull(l)
	case l.whole:
		p.full = true
	default:
		p.changed = now
		p.remember(l.found)
		p.collector.add(now, l.found)
		if p.collector.overflowed {
			p.collector.overflowed = false
			p.full = true
		}
	}
	if l.all && l.err != nil {
		p.listing = false
	}
}

// remember keeps the stats of changed paths until they are synced.
func (p *Program) remember(fs []found) {
	for _, f := range fs {
		if f.stat != nil {
			p.stats[f.Path] = *f.stat
		} else {
			delete(p.stats, f.Path)
		}
	}
}

// hold suspends syncing for the reason why; "" resumes it.
func (p *Program) hold(why string) {
	if p.status.hold(why) && why != "" {
		p.log.Error("on hold", "err", why)
	}
}

// oneShot tells whether the program ends by itself once all is synced.
func (p *Program) oneShot() bool {
	c := p.cfg.Load()
	return c.OnlyInitial || c.ExitOnNoEvents || c.MaxIterations > 0
}

// abandon ends the program, with a warning if changes are still pending.
func (p *Program) abandon(code int) {
	if n := p.collector.len(); p.phase != ended && (p.full || n > 0) {
		p.log.Warn("not handed over at the end", "paths", n, "full_pass", p.full, "on_hold", p.status.reason())
	}
	p.end(code)
}

// end sets the exit code and kills the running handlers.
func (p *Program) end(code int) {
	if p.phase == ended {
		return
	}
	p.phase, p.code = ended, code
	p.status.set(stateTerminating)
	p.killJobs()
}

// abortJobs kills the running handlers and waits for them.
func (p *Program) abortJobs() {
	p.killJobs()
	for len(p.jobs) > 0 {
		r := <-p.results
		p.jobs[r.id].cancel()
		delete(p.jobs, r.id)
	}
}

func (p *Program) killJobs() {
	for _, j := range p.jobs {
		j.cancel()
	}
}

// start runs a job in a goroutine that Run waits for.
func (p *Program) start(ctx context.Context, b handler.Batch, whole bool) {
	p.nextJob++
	p.iteration++
	p.started = time.Now()
	ctx, cancel := context.WithCancel(ctx)
	j := &job{id: p.nextJob, batch: b, whole: whole, iteration: p.iteration, rules: p.watcher.rules, cancel: cancel}
	if whole {
		j.stats, p.stats = p.stats, map[string]sent.Stat{}
	}
	for _, ch := range b.Changes {
		if st, ok := p.stats[ch.Path]; ok {
			if j.stats == nil {
				j.stats = map[string]sent.Stat{}
			}
			j.stats[ch.Path] = st
			delete(p.stats, ch.Path)
		}
	}
	p.jobs[j.id] = j
	detail(p.log, detailPaths, "hands over", b.Changes, changeAttrs)
	p.running.Go(func() { p.results <- p.run(ctx, j) })
}

// busy tells whether c overlaps the batch of a running handler.
func (p *Program) busy(c handler.Change) bool {
	for _, j := range p.jobs {
		if j.whole || overlap(j.batch.Changes, c) {
			return true
		}
	}
	return false
}
