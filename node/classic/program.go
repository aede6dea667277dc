package classic

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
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
	// Reload reads the configuration again with another block, for custom signals. Applied, if not
	// nil, is called once the new configuration is in force.
	Reload  func(block string) (*Config, error)
	Applied func(*Config)
	// Ready is called once all is set up: the process may go into the background.
	Ready func() error
}

// codeLost is the exit code for lost events with ExitOnSyncSkip: EX_TEMPFAIL.
const codeLost = 75

// A Program is one run of the classic program. Run's goroutine makes all decisions.
type Program struct {
	cfg         atomic.Pointer[Config]
	env         Environment
	log         *slog.Logger
	guard       *guard
	status      *status
	helper      *handler.Helper
	handlers    *handlerPIDs // nil if it does not matter who changed something
	pair        *pair        // nil if there can be no partner
	aside       string       // folder for overwritten files while a partner may come; "" if none are kept
	asideWarned sync.Once
	copies      copies
	outage      outage
	mirror      atomic.Int32 // mirrorPartial, mirrorCompleting or mirrorComplete
	lists       string       // folder of list files
	listsMade   bool         // we created that folder
	filesFrom   filesFromCache
	undo        []func() error

	// Owned by Run's goroutine.
	collector collector
	stats     map[string]sent.Stat // of the paths in the collector
	jobs      map[int]*job
	nextJob   int
	ending    chan struct{} // closed when the program is ending, to stop retries
	results   chan result
	orders    chan order
	watcher   *watcher
	running   sync.WaitGroup
	full      bool // a full pass is due
	listing   bool // the inspector is listing all paths for a full pass
	started   time.Time
	notBefore time.Time // no handler starts before this time
	polled    time.Time // last check of the destination
	began     time.Time // start of one-way copying
	failures  failures
	iteration int
	phase     phase
	asked     int // the iteration after which a flush of events was requested
	settled   int // the iteration after which that flush completed
	code      int
	flushCode int       // exit code of a handler that failed while flushing
	races     int       // consecutive failed syncs that a race may explain
	lastRace  time.Time // start of the last of those syncs
	changed   time.Time // when a change was last found
	paused    bool      // by the control socket

	terminated bool // by TERM or INT
	unfinished bool // terminated before its work was done, so the exit hook is skipped
}

// A phase is how far the program is on its way to its end.
type phase int

const (
	goingOn  phase = iota
	flushing       // pending changes are synced, then the program ends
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
		results: make(chan result), orders: make(chan order), ending: make(chan struct{}), asked: -1, settled: -1,
	}
	p.cfg.Store(c)
	p.status = &status{log: env.Log, file: c.StatusFile, base: stateStarting}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Catch signals before creating anything that needs cleanup.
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
	p.replicate(ctx)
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
	l, err := newInspector(c, rs, p.guard, p.log)
	if err != nil {
		return err
	}
	l.own = p.own(c)
	if l.sent != nil {
		p.handlers = new(handlerPIDs)
	}
	p.watcher = newWatcher(p, l)
	if !c.OnlyInitial && (p.pair == nil || p.pair.tryActivate()) {
		if err := p.watcher.arm(c); err != nil {
			return err
		}
	}
	p.full = !c.SkipInitial
	return p.become(c)
}

// openPair makes this instance known to a partner. An instance with --modification-signature='*' may
// be the first of a pair, so it puts aside what it overwrites: those files may be the partner's.
func (p *Program) openPair(c *Config) (err error) {
	if !c.canPair() || c.Watch == c.Destination {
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
	if c.Signature == "*" && p.pair.oneWayOnly == "" {
		p.aside, err = openAside(c.Destination)
	}
	if err != nil || p.aside == "" || p.pair.extra { // the run folders may be in use by another instance
		return err
	}
	left, err := mergeLeftovers(p.aside, &p.copies)
	if err != nil {
		p.log.Warn("what an earlier run overwrote stays in a folder of its own", "path", p.aside, "err", err)
	}
	if left {
		p.warnAside()
	}
	return nil
}

// tearDown undoes what setUp did, last first.
func (p *Program) tearDown() error {
	var errs []error
	for _, undo := range slices.Backward(p.undo) {
		errs = append(errs, undo())
	}
	p.undo = nil
	return errors.Join(errs...)
}

// errnoOf returns the exit code for an error: usually its errno, as in clsync 0.4.5.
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
	case isGuardError(err):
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
