package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/transfer/trust"
)

// shutdownTimeout is how long a stopping node may take to finish what is under way.
const shutdownTimeout = 5 * time.Second

// An engine is the running node. Run works until ctx is done, and returns when all work has stopped.
type engine interface {
	control.Engine
	Run(ctx context.Context) error
}

// A starter makes an engine. The engine must answer requests even before Run.
type starter func(c *config.Config, log *slog.Logger) (engine, error)

func nodeCommand(a *app) *cobra.Command {
	var demo bool
	cmd := &cobra.Command{
		Use:   "node",
		Short: "Run the daemon",
		Long: "Run the daemon in the foreground, as systemd wants it.\n\n" +
			"TERM or INT: finish what is under way, at most 5 s, and stop; a second one: stop at once.\n" +
			"HUP: read the configuration and the cluster key again.",
		Args: usageArgs(cobra.NoArgs),
		RunE: func(*cobra.Command, []string) error {
			if err := canRunNode(); err != nil {
				return err
			}
			c, err := config.Load(a.file())
			if err != nil {
				return err
			}
			c.Demo = demo
			return newDaemon(c).run(a.start)
		},
	}
	cmd.Flags().BoolVar(&demo, "demo", false, "be a node of clsync demo")
	cmd.Flags().Lookup("demo").Hidden = true
	return cmd
}

// A daemon is the process around an engine: signals, systemd, the log.
type daemon struct {
	config *config.Config // in force; only run's goroutine replaces it, on a reload
	level  *slog.LevelVar
	log    *slog.Logger
	engine engine
}

func newDaemon(c *config.Config) *daemon {
	level := new(slog.LevelVar)
	level.Set(c.LogLevel)
	return &daemon{config: c, level: level, log: stderrLog(c.LogFormat, level)}
}

func (d *daemon) run(start starter) error {
	// Before anything is started: a signal that comes early must not be lost.
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	defer signal.Stop(signals)
	if limit := limitMemory("/proc/self/cgroup", "/sys/fs/cgroup"); limit > 0 {
		d.log.Debug("memory limited", "bytes", limit)
	}

	// Check for a running daemon first, or the error would only say that a port is in use.
	err := control.Free(d.config.Socket())
	if errors.Is(err, control.ErrRuns) {
		return err
	}
	if err := d.awaitKey(signals); err != nil {
		return err
	}
	d.warnIdle()
	if d.engine, err = start(d.config, d.log); err != nil {
		return err
	}
	server, err := control.Listen(d.config, d.engine, d.log)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return d.engine.Run(ctx) })
	g.Go(func() error { return server.Serve(ctx) })
	g.Go(func() error { return d.watchdog(ctx) })
	g.Go(func() error { releaseMemory(ctx); return nil })
	ended := make(chan error, 1)
	go func() { ended <- g.Wait() }()

	d.notify("READY=1\nSTATUS=running")
	d.log.Info("started", "name", d.config.Name, "version", version(), "trees", len(d.config.Trees))
	for {
		select {
		case err := <-ended:
			return err
		case s := <-signals:
			if s == syscall.SIGHUP {
				d.reload(ctx)
				continue
			}
			d.log.Info("stopping", "signal", s.String())
			d.notify("STOPPING=1\nSTATUS=finishing what is under way")
			stop()
			return d.wait(ended, signals)
		}
	}
}

// awaitKey waits under systemd until the cluster key has been copied to this machine. A daemon started
// by hand does not wait, and fails to start.
func (d *daemon) awaitKey(signals <-chan os.Signal) error {
	poll := time.NewTicker(time.Second)
	defer poll.Stop()
	for logged := false; ; {
		_, err := trust.ReadClusterKeys(d.config.KeyFile)
		if !errors.Is(err, fs.ErrNotExist) || os.Getenv("NOTIFY_SOCKET") == "" {
			return nil // the engine reports any other error
		}
		if !logged {
			d.log.Error("waits for the cluster key", "err", err)
			logged = true
		}
		d.notify("READY=1\nWATCHDOG=1\nSTATUS=" + err.Error())
		select {
		case <-poll.C:
		case s := <-signals:
			if s != syscall.SIGHUP {
				return exitError{exitConfig, err.Error()}
			}
			if c, err := config.Load(d.config.File); err == nil {
				d.config = c
			}
		}
	}
}

// warnIdle logs the patterns that match nothing.
func (d *daemon) warnIdle() {
	for _, e := range d.config.Idle {
		d.log.Warn("pattern without effect", "file", e.File, "line", e.Line, "err", e.Msg)
	}
}

// wait waits for the engine to stop, for at most shutdownTimeout. Exiting earlier is as safe as kill -9.
func (d *daemon) wait(ended <-chan error, signals <-chan os.Signal) error {
	late := time.NewTimer(shutdownTimeout)
	defer late.Stop()
	for {
		select {
		case err := <-ended:
			if err != nil && !errors.Is(err, context.Canceled) {
				return err
			}
			d.log.Info("stopped")
			return nil
		case <-late.C:
			return fmt.Errorf("stop: still busy after %s; exiting anyway", shutdownTimeout)
		case s := <-signals:
			if n, ok := s.(syscall.Signal); ok && n != syscall.SIGHUP {
				return exitError{128 + int(n), "stopped at once"}
			}
		}
	}
}

// reload applies the options that can change at run time. A file with an error changes nothing.
func (d *daemon) reload(ctx context.Context) {
	d.notifyReloading()
	defer d.notify("READY=1\nSTATUS=running")
	now, err := config.Load(d.config.File)
	var wrong config.Errors
	switch {
	case errors.As(err, &wrong):
		for _, e := range wrong {
			d.log.Error("configuration not taken over", "file", e.File, "line", e.Line, "err", e.Msg)
		}
		return
	case err != nil:
		d.log.Error("configuration not taken over", "err", err)
		return
	}
	changes := config.Diff(d.config, now)
	next := config.Effective(d.config, now)
	limit, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := d.engine.Reload(limit, next); err != nil {
		d.log.Error("configuration not taken over", "err", err)
		return
	}
	d.config = next
	d.warnIdle()
	d.level.Set(next.LogLevel)
	if len(changes.Restart) > 0 {
		d.log.Warn("restart clsync for these to take effect", "keys", changes.Restart)
	}
	d.log.Info("reloaded", "changed", changes.Live, "added", changes.Added, "removed", changes.Removed) // last, since scripts wait for it
}
