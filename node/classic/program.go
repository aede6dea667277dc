package classic

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/node/classic/rules"
	"github.com/clsync/clsync/node/classic/sent"
)

// An Environment is what a program needs of its process.
type Environment struct {
	Log            *slog.Logger
	Stdout, Stderr io.Writer // of handlers; nil is nowhere
	Version        string
	// Reload reads the configuration again with another block, for custom signals.
	// Applied is told what came of it, once that counts; nil: nobody.
	Reload  func(block string) (*Config, error)
	Applied func(*Config)
	// Ready is called once all is set up: the process may go into the background.
	Ready func() error
}

// codeLost is the exit code for lost events with ExitOnSyncSkip: EX_TEMPFAIL.
const codeLost = 75

// A Program is one run of the classic program. Run's goroutine owns what decides.
type Program struct {
	cfg       atomic.Pointer[Config]
	env       Environment
	log       *slog.Logger
	guard     *guard
	status    *status
	helper    *handler.Helper
	handlers  *processes // nil if it does not matter who changed something
	pair      *pair      // nil if there can be no mirror image
	aside     string     // where what is overwritten is put while there may be one; "" if it is not
	asideTold sync.Once
	copies    copies
	outage    outage
	mirror    atomic.Int32 // how far a copy is that may have a mirror image
	lists     string       // folder of list files
	listsMade bool         // by us
	lister    lister
	undo      []func() error

	// Of the goroutine in Run.
	collector collector
	stats     map[string]sent.Stat // of what is in the collector
	jobs      map[int]*job
	nextJob   int
	hurry     chan struct{} // closed when failures are not tried again: it ends
	results   chan result
	orders    chan order
	watcher   *watcher
	running   sync.WaitGroup
	full      bool // a full pass is due
	listing   bool // the looker lists everything for it
	started   time.Time
	rest      time.Time // nothing is started before
	looked    time.Time // at the destination
	began     time.Time // to copy one way
	failures  failures
	iteration int
	phase     phase
	asked     int // for which iteration it was asked whether all is told
	settled   int // for which iteration it is
	code      int
	lastly    int       // of what failed at the end
	doubts    int       // how many syncs did not go well, one after the other, perhaps for a race
	doubted   time.Time // when the last of them began
	changed   time.Time // when something was last found to have
	paused    bool      // by the control socket

	terminated bool // by TERM or INT
	unfinished bool // and before it had done what it was started for: no good end
}

// A phase is how far the program is on its way to its end.
type phase int

const (
	goingOn  phase = iota
	flushing       // what has been noticed is handed over, then it ends
	hooked         // the pre-exit hook has run; a last full pass, then it ends
	ended
)

// An order comes from a signal or the control socket.
type order struct {
	do   func(*Program)
	done chan struct{} // nil if nobody waits
}

// Run runs the classic program until it ends, and returns its exit code. The error
// has been logged if the code comes from a handler, and is returned if the program
// could not be set up.
func Run(ctx context.Context, c *Config, env Environment) (int, error) {
	p := &Program{
		env: env, log: env.Log, jobs: map[int]*job{}, stats: map[string]sent.Stat{},
		results: make(chan result), orders: make(chan order), hurry: make(chan struct{}), asked: -1, settled: -1,
	}
	p.cfg.Store(c)
	p.status = &status{log: env.Log, file: c.StatusFile, base: stateStarting}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Before there is anything that a signal would leave behind.
	stopSignals := p.takeSignals(ctx)
	defer stopSignals()
	if err := p.setUp(ctx); err != nil {
		cancel()
		p.running.Wait()
		return errnoOf(err), errors.Join(err, p.tearDown())
	}
	if env.Ready != nil {
		if err := env.Ready(); err != nil {
			cancel()
			p.running.Wait()
			return errnoOf(err), errors.Join(err, p.tearDown())
		}
	}
	p.act(ctx)
	cancel()
	p.running.Wait()
	p.status.set(stateExiting)
	if p.code == 0 && p.phase == ended {
		p.exitHook()
	}
	if err := p.tearDown(); err != nil {
		p.log.Warn("not all was tidied up", "err", err)
	}
	return p.code, nil
}

// setUp opens everything that can fail, in the order in which people expect errors.
func (p *Program) setUp(ctx context.Context) (err error) {
	c := p.cfg.Load()
	var rs *rules.Rules
	if c.RulesFile != "" {
		if rs, err = rules.Load(c.RulesFile); err != nil {
			return err
		}
	}
	if p.guard, err = newGuard(c, p.log); err != nil {
		return err
	}
	if err := p.openLists(c); err != nil {
		return err
	}
	if err := p.openPair(c); err != nil {
		return err
	}
	if c.PidFile != "" {
		unlock, err := lockPidFile(c.PidFile)
		if err != nil {
			return err
		}
		p.undo = append(p.undo, unlock)
	}
	p.undo = append(p.undo, p.status.remove)
	p.status.set(stateStarting)
	if c.StatusFile != "" {
		if err := chownTo(c.StatusFile, c.UID, c.GID); err != nil {
			return err
		}
	}
	if c.Socket != "" {
		if err := p.listen(ctx, c); err != nil {
			return err
		}
	}
	if c.Mode == Helper {
		p.helper = new(handler.Helper)
		p.undo = append(p.undo, p.helper.Close)
	}
	l, err := newLooker(c, rs, p.guard, p.log)
	if err != nil {
		return err
	}
	l.own = p.own(c)
	if l.sent != nil {
		p.handlers = new(processes)
	}
	p.watcher = newWatcher(p, l)
	if !c.OnlyInitial && (p.pair == nil || p.pair.acts()) {
		if err := p.watcher.arm(c); err != nil {
			return err
		}
	}
	p.full = !c.SkipInitial
	return p.become(c)
}

// openPair makes this instance known to a mirror image. One that hands over "only
// what really changed" may be the first of a pair: what it finds at the destination
// may be the other's.
func (p *Program) openPair(c *Config) (err error) {
	if !c.pairs() || c.Watch == c.Destination {
		return nil
	}
	p.pair, err = openPair(c)
	switch {
	case errors.Is(err, errTwice):
		return err
	case err != nil:
		p.pair = nil
		p.log.Warn("an instance in the opposite direction would not be recognised", "err", err)
		return nil
	}
	p.undo = append(p.undo, p.pair.close)
	if err := p.pair.refused(); err != nil {
		return err
	}
	if c.Signature == "*" && p.pair.terms == "" {
		p.aside, err = openAside(c.Destination)
	}
	if err != nil || p.aside == "" || p.pair.extra { // the runs may be another instance's, and go on
		return err
	}
	left, err := keepLeft(p.aside, &p.copies)
	if err != nil {
		p.log.Warn("what an earlier run overwrote stays in a folder of its own", "path", p.aside, "err", err)
	}
	if left {
		p.tellAside()
	}
	return nil
}

// tearDown undoes what setUp did, last first.
func (p *Program) tearDown() error {
	var errs []error
	for i := len(p.undo) - 1; i >= 0; i-- {
		errs = append(errs, p.undo[i]())
	}
	p.undo = nil
	return errors.Join(errs...)
}

// errnoOf is the exit code for an error of set-up: its errno, as always.
func errnoOf(err error) int {
	var (
		errno syscall.Errno
		coded interface{ ExitCode() int }
	)
	switch {
	case err == nil:
		return 0
	case errors.As(err, &coded):
		return coded.ExitCode()
	case errors.Is(err, errEmpty):
		return codeEmpty
	case guarded(err):
		return int(syscall.ENOENT)
	case errors.As(err, &errno):
		return int(errno)
	case errors.Is(err, rules.ErrExpression):
		return 7
	}
	return int(syscall.EINVAL)
}

// codeEmpty is the exit code of a single run that would have emptied the
// destination: ENODATA of Linux.
const codeEmpty = 61

// settle is how long nothing may happen before a single run takes the source for
// quiet where the monitor does not say so: events are on their way for a moment.
const settle = 60 * time.Millisecond

// loop is the goroutine that decides what is handed over when.
func (p *Program) loop(ctx context.Context) {
	c := p.cfg.Load()
	if !c.OnlyInitial && !p.watcher.armed() {
		if err := p.watcher.arm(c); err != nil {
			p.log.Error("not watched", "path", c.Watch, "err", err)
			p.end(errnoOf(err))
			return
		}
	}
	p.watcher.start(ctx)
	defer p.watcher.stop()
	var partner <-chan time.Time
	if p.pair != nil {
		come, stop := p.pair.arrivals(p.log)
		defer stop()
		partner = come
		if p.pair.mirrored() { // it came before we listened
			return
		}
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	p.began = time.Now()
	p.status.set(stateInitial)
	if !p.full {
		p.status.set(stateRunning)
		p.watcher.seed()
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
			p.drain()
			return
		case <-timer.C:
		case <-partner:
			if p.pair.mirrored() {
				p.log.Info("the mirror image of this instance has been started")
				p.drain()
				return
			}
		case l := <-p.watcher.looked:
			p.take(l)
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

// take takes in what the looker found.
func (p *Program) take(l looked) {
	now := time.Now()
	c := p.cfg.Load()
	detail(p.log, detailFound, "changed", l.found, sayFound)
	switch {
	case l.settled:
		p.settled = p.asked
		return
	case l.lost && c.ExitOnSyncSkip:
		p.log.Error("events were lost: ending, as told by --exit-on-sync-skipping")
		p.end(codeLost)
		return
	case l.lost:
		p.log.Warn("events were lost: everything is looked at again")
	}
	switch {
	case guarded(l.err) && p.single():
		p.log.Error("not synced", "err", l.err)
		p.end(errnoOf(l.err))
	case guarded(l.err):
		p.full = true // once it is back
		p.hold(reason(l.err))
	case l.err != nil:
		p.log.Error("look failed; everything is looked at again", "err", l.err)
		p.full, p.rest = true, now.Add(time.Second)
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

// remember keeps what paths were like until they are handed over.
func (p *Program) remember(fs []found) {
	for _, f := range fs {
		if f.stat != nil {
			p.stats[f.Path] = *f.stat
		} else {
			delete(p.stats, f.Path)
		}
	}
}

// reason is the guard's word in err.
func reason(err error) string {
	for _, e := range []error{errSource, errClosed, errEmpty, errDestination} {
		if errors.Is(err, e) {
			return e.Error()
		}
	}
	return err.Error()
}

// hold stops handing over until the reason has gone.
func (p *Program) hold(why string) {
	if p.status.hold(why) && why != "" {
		p.log.Error("on hold", "err", why)
	}
}

// single tells whether the program ends by itself once all is handed over.
func (p *Program) single() bool {
	c := p.cfg.Load()
	return c.OnlyInitial || c.ExitOnNoEvents || c.MaxIterations > 0
}

// leave ends the program though something may wait to be handed over, and says so.
func (p *Program) leave(code int) {
	if n := p.collector.len(); p.phase != ended && (p.full || n > 0) {
		p.log.Warn("not handed over at the end", "paths", n, "full_pass", p.full, "on_hold", p.status.reason())
	}
	p.end(code)
}

// end ends the program; what runs is killed unless it ends well.
func (p *Program) end(code int) {
	if p.phase == ended {
		return
	}
	p.phase, p.code = ended, code
	p.status.set(stateTerminating)
	p.killJobs()
}

// drain kills what runs and waits for it.
func (p *Program) drain() {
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
	j := &job{id: p.nextJob, batch: b, whole: whole, iteration: p.iteration, cancel: cancel}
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
	detail(p.log, detailPaths, "hands over", b.Changes, sayChange)
	p.running.Go(func() { p.results <- p.run(ctx, j) })
}

// busy tells whether a running handler has a path of c in hand.
func (p *Program) busy(c handler.Change) bool {
	for _, j := range p.jobs {
		if j.whole || overlap(j.batch.Changes, c) {
			return true
		}
	}
	return false
}
