package classic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/node/classic/rules"
	"github.com/clsync/clsync/node/classic/sent"
)

// A job syncs one batch, in a goroutine of its own.
type job struct {
	id        int
	batch     handler.Batch
	whole     bool // a full pass
	iteration int
	rules     *rules.Rules
	stats     map[string]sent.Stat // of its paths, before the handler started
	cancel    context.CancelFunc
}

// A result is how a job ended. left are the changes that were not synced.
type result struct {
	id   int
	code int
	err  error // nil for success
	left []handler.Change
	// exact means that everything but left was synced, even in a full pass.
	exact bool
}

// minPause is the shortest pause before a failed handler is run again.
const minPause = 200 * time.Millisecond

// run syncs a job's batch, trying as often as configured.
func (p *Program) run(ctx context.Context, j *job) result {
	res := result{id: j.id, left: j.batch.Changes}
	c := p.cfg.Load()
	pinned, err := p.guard.open(j.whole, p.deletes(c))
	if err != nil {
		res.err, res.code = err, errnoOf(err)
		return res
	}
	defer pinned.Close()
	batch := withoutUnmounted(j.batch, p.guard.unmounted(), c.Mode.Rsync())
	if !j.whole {
		batch.Changes = withoutExcluded(batch.Changes, j.rules, c.Watch, c.Mode.Rsync())
	}
	res.left = batch.Changes
	if len(batch.Changes) == 0 {
		return res
	}
	if c.Mode == Helper {
		res.code, res.err = p.try(ctx, c, func() (int, error) { return p.helper.Sync(ctx, p.runner(c, j), p.spec(c, j.whole), batch) })
		if res.err == nil {
			res.left = nil
		}
		return res
	}
	spec := p.spec(c, j.whole)
	run := p.outage.quietRunner(p.runner(c, j))
	if p.aside != "" {
		var dir string
		var failed error
		res.code, res.err = p.try(ctx, c, func() (code int, err error) {
			// The destination's owner may have replaced our folder since the last run.
			if _, failed = openAside(c.Destination); failed == nil && spec.Aside == p.aside {
				dir, failed = newRunFolder(c.Destination)
			}
			if failed != nil { // the disk is full, say
				return errnoOf(failed), fmt.Errorf("make a place for what is overwritten: %w", failed)
			}
			return 0, nil
		})
		if res.err = cmp.Or(res.err, failed); res.err != nil { // fail even if --ignore-exitcode covers the code
			return res
		}
		if dir != "" {
			spec.Aside = dir
			defer os.Remove(dir) // if rsync was not run
		}
		run = p.withAside(c, run, dir, batch.Changes)
	}
	spec.Nanoseconds = j.iteration > 1 || filepath.Base(c.Handler) == "rsync"
	spec.FilesFrom = (!j.whole || batch.Admitted != nil) && c.Mode == RsyncDirect && p.filesFrom.supports(ctx, c.Handler)
	cmds, err := handler.Compose(spec, batch)
	if err != nil {
		res.err, res.code = fmt.Errorf("write list files: %w", err), errnoOf(err)
		return res
	}
	defer p.removeLists(c, cmds)
	res.exact = true
	hasLinks := c.Mode == RsyncDirect && !j.whole && slices.ContainsFunc(batch.Changes, func(ch handler.Change) bool { return ch.Linked || ch.Deep })
	var left []handler.Change
	for _, cmd := range cmds {
		for _, w := range cmd.Warnings {
			p.log.Warn(w)
		}
		code, err := p.try(ctx, c, func() (int, error) {
			p.log.Debug("run", "program", cmd.Program, "args", cmd.Args)
			code, err := run(ctx, cmd)
			if code == rsyncVanished && hasLinks { // if that was the first name of a file, rsync has left out its others
				code, err = run(ctx, cmd)
			}
			if cmd.Fallback != nil && p.filesFrom.needsFallback(c.Handler, code, j.whole) {
				p.log.Debug("rsync did not take a list of paths; they are told as patterns", "err", err)
				firstCode := code
				if code, err = p.byPatterns(ctx, c, run, spec, *cmd.Fallback); err == nil {
					p.filesFrom.fallbackWorked(c.Handler, firstCode)
				}
			}
			if spec.MustExist && (code == rsyncFiles || code == rsyncIO) {
				return code, fmt.Errorf("%w (%w)", errNewDestination, err)
			}
			return code, err
		})
		if err == nil {
			continue
		}
		res.code, res.err = code, err
		if ctx.Err() != nil || !c.IgnoreFailures {
			res.exact = false
			return res
		}
		res.exact = res.exact && cmd.Changes != nil
		left = append(left, cmd.Changes...) // the remaining commands still run
	}
	if res.err != nil {
		if res.exact {
			res.left = left
		}
		return res
	}
	res.left = nil
	if j.whole {
		p.guard.adoptDestination()
	}
	return res
}

// deletes tells whether a full pass deletes at the destination what is not in the
// source.
func (p *Program) deletes(c *Config) bool {
	return c.Mode.Rsync() && (p.aside == "" || p.mirror.Load() != mirrorPartial)
}

// A runFunc runs a command and returns its exit code.
type runFunc func(context.Context, handler.Command) (int, error)

// byPatterns syncs a batch with include patterns, after rsync has rejected --files-from.
func (p *Program) byPatterns(ctx context.Context, c *Config, run runFunc, s handler.Spec, b handler.Batch) (code int, err error) {
	s.FilesFrom = false
	cmds, err := handler.Compose(s, b)
	if err != nil {
		return errnoOf(err), fmt.Errorf("write list files: %w", err)
	}
	defer p.removeLists(c, cmds)
	for _, cmd := range cmds {
		if code, err = run(ctx, cmd); err != nil {
			break
		}
	}
	return code, err
}

// removeLists removes the list files of commands, unless they are to stay.
func (p *Program) removeLists(c *Config, cmds []handler.Command) {
	if c.KeepLists {
		return
	}
	for _, cmd := range cmds {
		if err := cmd.Remove(); err != nil && !errors.Is(err, os.ErrNotExist) {
			p.log.Warn("list file stays behind", "err", err)
		}
	}
}

// warnAside logs once that files were put aside.
func (p *Program) warnAside() {
	if p.aside == "" {
		return
	}
	names, err := os.ReadDir(p.aside)
	stays := func(e os.DirEntry) bool { return !strings.HasPrefix(e.Name(), asideRun) }
	if err == nil && slices.ContainsFunc(names, stays) {
		p.asideWarned.Do(func() {
			p.log.Warn("what stood at the destination and differed was put aside", "path", p.aside)
		})
	}
}

// try calls f until it succeeds, as often as configured.
func (p *Program) try(ctx context.Context, c *Config, f func() (int, error)) (int, error) {
	pause := max(c.Gap, minPause)
	for n := 1; ; n++ {
		code, err := f()
		if ctx.Err() != nil {
			return code, context.Cause(ctx)
		}
		if err == nil || ignored(c, code, err) {
			return 0, nil
		}
		if errors.Is(err, errNewDestination) { // a retry cannot help; a full pass is needed
			return code, err
		}
		p.status.failing(true)
		if c.Retries > 0 && n >= c.Retries || c.Retries == 0 && c.IgnoreFailures && !p.oneShot() {
			return code, err
		}
		if c.Retries > 0 || p.outage.failed(time.Now(), err, unreachable(c, code)) {
			p.log.Warn("handler failed; it is tried again", "err", err, "try", n, "pause", pause)
		}
		select {
		case <-ctx.Done():
			return code, context.Cause(ctx)
		case <-p.ending:
			return code, err
		case <-time.After(pause):
		}
		if c.Retries == 0 {
			pause = min(2*pause, max(maxPauseFor(c, code), c.Gap, minPause))
		}
	}
}

// unreachable tells whether an exit code means that the remote target does not answer, so that other
// batches would fail too.
func unreachable(c *Config, code int) bool {
	return c.Remote && c.Mode.Rsync() && slices.Contains([]int{5, 10, rsyncStream, 30, 35, 255}, code) // the last is ssh's
}

// rsyncStream is rsync's code for a connection that broke off.
const rsyncStream = 12

// maxPauseFor returns the longest pause before a retry after exit code code. It is shorter for an
// unreachable target, which is cheap to probe.
func maxPauseFor(c *Config, code int) time.Duration {
	if unreachable(c, code) {
		return time.Minute
	}
	return maxPause
}

// ignored tells whether a handler's exit code counts as success. A signal or a timeout never does, nor does a
// shortage at its start: the code is an errno then, and EMFILE equals rsyncVanished.
func ignored(c *Config, code int, err error) bool {
	if errors.Is(err, handler.ErrSignal) || errors.Is(err, handler.ErrTimeout) || isShortage(err) {
		return false
	}
	return slices.Contains(c.IgnoreExit, code) || c.Mode == RsyncDirect && code == rsyncVanished
}

// rsyncVanished is rsync's code for files deleted during its run. Their events will follow.
const rsyncVanished = 24

// rsyncPartial is rsync's code for a run in which some paths failed.
const rsyncPartial = 23

// rsyncProtocol is rsync's code for a protocol error, as when a hard-linked file cannot replace a folder.
const rsyncProtocol = 2

// rsync's codes for, among other things, a folder that it cannot enter or create.
const (
	rsyncFiles = 3
	rsyncIO    = 11
)

// spec returns the handler's view of the configuration. whole means a full pass.
func (p *Program) spec(c *Config, whole bool) handler.Spec {
	aside := p.aside
	if aside != "" && whole && p.mirror.Load() == mirrorCompleting {
		aside = filepath.Join(c.Destination, awayDir)
	}
	return handler.Spec{
		Style:   map[Mode]handler.Style{Simple: handler.Simple, Direct: handler.Direct, Shell: handler.Shell, RsyncShell: handler.RsyncShell, RsyncDirect: handler.RsyncDirect}[c.Mode],
		Program: c.Handler, Args: c.Args, InitialArgs: c.InitialArgs, Label: c.Label, Watch: c.Watch, Destination: c.Destination,
		ListsDir: p.lists, Inclimit: c.Inclimit, PreferInclude: c.PreferInclude, Recursive: c.RecursiveSync,
		Simplify: c.SimplifyLists, Nul: c.NulLists, OneFileSystem: c.OneFileSystem || c.ExcludeMounts, Coalesce: c.RulesFile == "" && p.aside == "", HasRules: c.RulesFile != "", Itemized: c.needsTable(), Remote: c.Remote, Retried: c.Remote && filepath.Base(c.Handler) == "rsync" && (c.Retries == 0 || c.IgnoreFailures), MustExist: c.Remote && !whole && c.Mode == RsyncDirect && filepath.Base(c.Handler) == "rsync", Aside: aside, Mirror: p.mirror.Load() != mirrorPartial, Chown: c.ownList,
		Own:   p.watcher.inspector.own.patterns(),
		Value: func(name string) (string, bool) { v, ok := c.Values[name]; return v, ok },
	}
}

// tuning has glibc ask for memory in large pieces and large pages, which the kernel gives to
// whoever asks: a first copy of 50 000 files by rsync takes 840 page faults instead of 2 400.
// Other C libraries do not read it.
const tuning = "GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=16777216"

// environ returns the extra environment of handlers and hooks. Concurrent handlers have no common
// iteration, so they get no CLSYNC_ITERATION.
func (p *Program) environ(c *Config, iteration int) []string {
	env := []string{"CLSYNC_STATUS=" + p.status.state()}
	if c.Threading == Off {
		env = append(env, "CLSYNC_ITERATION="+strconv.Itoa(iteration))
	}
	return env
}

func (p *Program) runner(c *Config, j *job) handler.Runner {
	env := p.environ(c, j.iteration)
	if _, set := os.LookupEnv("GLIBC_TUNABLES"); !set && c.Mode == RsyncDirect {
		env = append(env, tuning)
	}
	r := handler.Runner{
		Dir: c.Watch, Env: env, Stdout: p.env.Stdout, Stderr: p.env.Stderr,
		UID: c.HandlerUID, GID: c.HandlerGID, Timeout: c.Timeout,
	}
	if p.handlers != nil {
		r.Starting = p.handlers.starting
	}
	return p.asStarted(c, r)
}

// asStarted makes handlers run as the user who started the program, if the program has changed its
// user and none is set for handlers.
func (p *Program) asStarted(c *Config, r handler.Runner) handler.Runner {
	if c.UID >= 0 && c.HandlerUID < 0 {
		r.UID, r.KeepGroups = os.Getuid(), true
	}
	if c.GID >= 0 && c.HandlerGID < 0 {
		r.GID, r.KeepGroups = os.Getgid(), true
	}
	return r
}
