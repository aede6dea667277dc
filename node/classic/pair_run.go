package classic

import (
	"context"
	"path/filepath"
	"syscall"
	"time"
)

// replicate runs one-way or two-way replication, or waits for the partner, until the program ends.
func (p *Program) replicate(ctx context.Context) {
	if p.pair == nil {
		p.loop(ctx)
		return
	}
	for p.phase != ended && ctx.Err() == nil {
		switch {
		case !p.pair.tryActivate():
			p.awaitPartnerExit(ctx)
		case !p.pair.extra && (p.pair.met() || p.pair.mirrored()):
			p.runTwoWay(ctx)
		default:
			p.loop(ctx) // until it ends or the partner comes
			switch {
			case p.phase == ended || ctx.Err() != nil:
			case p.pair.extra:
				p.log.Error("not copied any more", "err", errTwice)
				p.end(int(syscall.EBUSY))
			default:
				p.runTwoWay(ctx)
			}
		}
	}
}

// awaitPartnerExit waits until the active instance has ended.
func (p *Program) awaitPartnerExit(ctx context.Context) {
	p.status.set(stateRunning)
	p.log.Info("the mirror image of this instance runs: both are one two-way replication, which the other one does")
	full := p.full // postponed until this instance is active
	p.full = false
	defer func() { p.full = p.full || full }()
	poll := time.NewTicker(partnerPoll)
	defer poll.Stop()
	for p.phase != ended && !p.pair.tryActivate() {
		p.hold(p.pairPauseReason())
		select {
		case <-ctx.Done():
			p.end(0)
		case <-poll.C:
		case o := <-p.orders:
			p.obeyIdle(o, func() { p.hold(p.pairPauseReason()) })
		}
	}
}

// obeyIdle carries out an order while this instance runs no handlers, then calls follow to act on the new state.
func (p *Program) obeyIdle(o order, follow func()) {
	o.do(p)
	if p.phase == flushing {
		p.end(0)
	}
	if p.phase != ended {
		follow()
	}
	if o.done != nil {
		close(o.done)
	}
}

// pairPauseReason returns why either instance is paused; "" if neither is.
func (p *Program) pairPauseReason() string {
	why := p.pauseReason(p.cfg.Load())
	partner, err := p.pair.hold(why != "")
	if err != nil {
		p.log.Error("the mirror image of this instance is not told to wait", "err", err)
	}
	if why == "" && partner {
		why = "the mirror image of this instance is on hold"
	}
	return why
}

// runTwoWay runs both nodes until the program ends.
func (p *Program) runTwoWay(ctx context.Context) {
	if err := p.watcher.disarm(); err != nil {
		p.log.Warn("monitor not closed", "err", err)
	}
	if err := p.pair.meet(); err != nil {
		p.log.Error("pair not remembered", "path", p.pair.dir, "err", err)
		p.end(errnoOf(err))
		return
	}
	for _, folder := range p.pair.folders {
		if err := restoreAway(folder); err != nil {
			p.log.Error("not all that was moved away is back", "path", filepath.Join(folder, awayDir), "err", err)
		}
	}
	p.log.Info("two-way replication with the mirror image of this instance; it stays so while either runs, and after a restart; to end it stop both and remove the folder",
		"one", p.pair.folders[0], "other", p.pair.folders[1], "path", p.pair.dir)
	p.full, p.listing, p.failures = false, false, failures{}
	p.collector.clear()
	p.status.failing(false)
	p.status.set(stateRunning)
	var both replication
	defer both.stop()
	follow := func() {
		why := p.pairPauseReason()
		switch {
		case why != "":
			both.stop()
		case both.over == nil:
			both.start(ctx, p)
		default:
			why = both.halted(ctx)
		}
		if p.full {
			p.full = false // as told by a signal, say
			both.resync(ctx)
		}
		p.hold(why)
	}
	poll := time.NewTicker(holdPoll)
	defer poll.Stop()
	for p.phase != ended {
		follow()
		select {
		case <-ctx.Done():
			p.end(0)
		case err := <-both.over:
			both.over = nil
			p.log.Error("two-way replication ended", "err", err)
			p.end(max(1, errnoOf(err)))
		case <-poll.C:
		case o := <-p.orders:
			p.obeyIdle(o, follow)
		}
	}
}

// A replication starts and stops the two nodes of a pair.
type replication struct {
	nodes  *nodes
	cancel context.CancelFunc
	over   chan error // nil: they do not run
}

func (r *replication) start(ctx context.Context, p *Program) {
	ctx, r.cancel = context.WithCancel(ctx)
	over := make(chan error, 1)
	r.over = over
	n, err := newNodes(p.cfg.Load(), p.pair, p.log, p.env.Version)
	if err != nil {
		over <- err
		return
	}
	r.nodes = n
	p.running.Go(func() { over <- n.run(ctx) })
}

// stop ends both and waits for it.
func (r *replication) stop() {
	if r.cancel != nil {
		r.cancel()
	}
	if r.over != nil {
		<-r.over // the result does not matter after a cancel
	}
	*r = replication{}
}

// halted returns why a node has stopped by itself; "" if none has.
func (r *replication) halted(ctx context.Context) string {
	if r.nodes == nil {
		return ""
	}
	return r.nodes.halted(ctx)
}

// resync makes both nodes compare their trees, if they run.
func (r *replication) resync(ctx context.Context) {
	if r.nodes != nil {
		r.nodes.resync(ctx)
	}
}
