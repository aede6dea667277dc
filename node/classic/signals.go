package classic

import (
	"context"
	"os"
	"os/signal"
	"reflect"
	"syscall"
	"time"

	"github.com/clsync/clsync/node/classic/rules"
)

// takeSignals turns signals into orders, from now on until the function that it
// returns is called.
func (p *Program) takeSignals(ctx context.Context) (stop func()) {
	ch := make(chan os.Signal, 16)
	// PIPE must not end us when the reader of our output exits. It is caught, because handlers would
	// inherit an ignored signal.
	take := []os.Signal{syscall.SIGPIPE, syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGIO}
	for n := range p.cfg.Load().CustomSignals {
		take = append(take, syscall.Signal(n))
	}
	signal.Notify(ch, take...)
	if err := ignoreStackFault(); err != nil {
		p.log.Warn("signal 16 would end the program", "err", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	p.running.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case s := <-ch:
				p.order(ctx, func(p *Program) { p.signalled(s) })
			}
		}
	})
	// Skip signal.Stop: it takes a millisecond or two, and the process is ending.
	return cancel
}

// order has the loop do something, and does not wait for it.
func (p *Program) order(ctx context.Context, do func(*Program)) {
	select {
	case p.orders <- order{do: do}:
	case <-ctx.Done():
	}
}

// ask has the loop do something and waits until it is done.
func (p *Program) ask(ctx context.Context, do func(*Program)) error {
	done := make(chan struct{})
	select {
	case p.orders <- order{do, done}:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (p *Program) signalled(s os.Signal) {
	n, _ := s.(syscall.Signal) // the assertion is true on every supported system
	if block, ok := p.cfg.Load().CustomSignals[int(n)]; ok {
		p.reconfigure(block)
		return
	}
	switch s {
	case syscall.SIGHUP:
		p.reread()
	case syscall.SIGQUIT:
		p.flush()
	case syscall.SIGINT, syscall.SIGTERM:
		p.terminate()
	case syscall.SIGUSR1:
		p.log.Info("signal USR1: there are no threads to collect; nothing done")
	case syscall.SIGUSR2:
		p.log.Info("full sync, as told by signal USR2")
		p.full = true
	case syscall.SIGIO:
		dir := p.cfg.Load().DumpDir
		if err := p.dump(dir); err != nil {
			p.log.Error("state not dumped", "path", dir, "err", err)
		} else {
			p.log.Info("state dumped", "path", dir)
		}
	}
}

// flush ends the program once the pending changes are synced.
func (p *Program) flush() {
	if p.phase == goingOn {
		p.phase = flushing
		close(p.ending)
		p.asked, p.settled, p.notBefore, p.failures.retryAt = -1, -1, time.Time{}, time.Time{}
	}
}

// terminate ends the program. If only ordinary changes are pending, they are synced first. Otherwise,
// or on a second call, it kills any running handler and ends at once.
func (p *Program) terminate() {
	p.terminated, p.unfinished = true, p.unfinished || p.oneShot() || p.status.initial()
	if p.phase != goingOn || len(p.jobs) > 0 || p.listing || p.full || p.failed() || p.notBefore.After(time.Now()) || p.oneShot() {
		p.abandon(0)
		return
	}
	p.flush()
}

// reread reads the rules again. With an error the old ones stay.
func (p *Program) reread() {
	c := p.cfg.Load()
	p.status.set(stateRehashing)
	defer p.status.set(stateRunning)
	if c.RulesFile == "" {
		p.log.Info("there is no rules file to read again")
		return
	}
	rs, err := rules.Reload(c.RulesFile)
	if err != nil {
		p.log.Error("rules not read again; the old ones stay", "path", c.RulesFile, "err", err)
		return
	}
	p.replaceRules(c, rs)
}

// replaceRules gives new rules to the inspector and the monitor, and schedules a full pass.
func (p *Program) replaceRules(c *Config, rs *rules.Rules) {
	p.watcher.setRules(c.effectiveRules(rs))
	if err := p.rearm(c); err != nil {
		p.log.Error("not watched", "path", c.Watch, "err", err)
		p.end(errnoOf(err))
		return
	}
	p.full = true
	p.log.Info("rules read again", "rules", rs.Len())
}

// reconfigure takes over another block of the configuration.
func (p *Program) reconfigure(block string) {
	if p.env.Reload == nil {
		return
	}
	before := p.cfg.Load()
	now, err := p.env.Reload(block)
	if err != nil {
		p.log.Error("configuration not taken over", "block", block, "err", err)
		return
	}
	if keys := before.keepFixed(now); len(keys) > 0 {
		p.log.Warn("the rest of the configuration is taken over: these need a restart", "block", block, "options", keys)
	}
	p.cfg.Store(now)
	p.watcher.inspector.big.Store(now.Big)
	if p.env.Applied != nil {
		p.env.Applied(now)
	}
	p.log.Info("configuration taken over", "block", block)
}

// fixed are the options that cannot change while the program runs, and their fields of Config.
var fixed = []struct{ name, field string }{
	{"watch-dir", "Watch"},
	{"destination-dir", "Destination"},
	{"mode", "Mode"},
	{"rules-file", "RulesFile"},
	{"auto-add-rules-w", "RuleWays"},
	{"monitor", "Monitor"},
	{"lists-dir", "ListsDir"},
	{"pid-file", "PidFile"},
	{"status-file", "StatusFile"},
	{"socket", "Socket"},
	{"background", "Background"},
	{"modification-signature", "Signature"},
	{"output", "Output"},
	{"uid", "UID"},
	{"gid", "GID"},
	{"sync-handler-uid", "HandlerUID"},
	{"sync-handler-gid", "HandlerGID"},
	{"one-file-system", "OneFileSystem"},
	{"exclude-mount-points", "ExcludeMounts"},
	{"have-recursive-sync", "RecursiveSync"},
	{"rsync-prefer-include", "PreferInclude"},
	{"allow-empty-source", "AllowEmpty"},
	{"socket-own", "SocketOwn"},
	{"socket-mod", "SocketMode"},
	{"custom-signals", "CustomSignals"},
}

// Fixed tells whether an option cannot change while the program runs.
func Fixed(option string) bool {
	for _, o := range fixed {
		if o.name == option {
			return true
		}
	}
	return false
}

// keepFixed resets the fixed options in now to their values in c, and names those that differed. If
// the mode differed, it also resets the handler and its arguments, which depend on the mode.
func (c *Config) keepFixed(now *Config) (keys []string) {
	if now.Mode != c.Mode {
		now.Handler, now.Args, now.InitialArgs = c.Handler, c.Args, c.InitialArgs
	}
	now.Remote = c.Remote // it describes Destination
	was, is := reflect.ValueOf(c).Elem(), reflect.ValueOf(now).Elem()
	for _, o := range fixed {
		old, put := was.FieldByName(o.field), is.FieldByName(o.field)
		if !reflect.DeepEqual(old.Interface(), put.Interface()) {
			keys = append(keys, o.name)
			put.Set(old)
		}
	}
	return keys
}
