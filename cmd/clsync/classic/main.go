package classic

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"

	"github.com/clsync/clsync/node/classic"
)

// A Host is what package main provides to the classic program.
type Host struct {
	Version string
	// NewLog makes a log whose lines begin with their priority, as in "<6>".
	NewLog         func(w io.Writer, level slog.Leveler) *slog.Logger
	Stdout, Stderr *os.File
	// Journal tells that Stderr is the journal's, which reads the priorities.
	Journal bool
}

// Main is the classic program. It returns its exit code.
func Main(args []string, h Host) int {
	r, err := Parse(args)
	if err != nil {
		if !r.Quiet {
			h.printNotes(r.Notes)
			fmt.Fprintf(h.Stderr, "clsync: %v\n", err)
		}
		if w, ok := errors.AsType[*Wrong](err); ok {
			return w.Code
		}
		return codeUsage
	}
	switch {
	case r.Help:
		err = Help(h.Stdout)
	case r.Version:
		_, err = fmt.Fprintf(h.Stdout, "clsync %s\n", h.Version)
	default:
		return h.run(args, r)
	}
	if err != nil {
		fmt.Fprintf(h.Stderr, "clsync: %v\n", err)
		return 1
	}
	return 0
}

func (h Host) printNotes(notes []string) {
	for _, n := range notes {
		fmt.Fprintf(h.Stderr, "clsync: %s\n", n)
	}
}

func (h Host) run(args []string, r *Request) int {
	c := r.Config
	b := takeBackground()
	if c.Background && b == nil {
		return h.spawn(args)
	}
	if !c.Quiet {
		h.printNotes(r.Notes)
	}
	out := &logWriter{file: h.Stderr, journal: h.Journal}
	if c.Output == classic.Stdout {
		out.file, out.journal = h.Stdout, false
	}
	level := new(slog.LevelVar)
	level.Set(c.Level())
	log := h.NewLog(out, level)
	dir, err := os.Getwd()
	if err != nil {
		log.Debug("custom signals will not find files by relative names", "err", err)
	}
	env := classic.Environment{
		Log: log, Stdout: h.Stdout, Stderr: h.Stderr, Version: h.Version,
		Reload:  func(block string) (*classic.Config, error) { return Rebuild(args, dir, block) },
		Applied: func(c *classic.Config) { level.Set(c.Level()) },
	}
	if c.Output == classic.Syslog {
		if err := out.toSyslog(); err != nil {
			fmt.Fprintf(h.Stderr, "clsync: no syslog: %v; messages go to standard error\n", err)
		}
	}
	if b != nil {
		env.Stdout, env.Stderr = h.backgroundOutput(log)
		env.Ready = func() error { return b.detach(out) }
	}
	code, err := classic.Run(context.Background(), c, env)
	if err != nil && !c.Quiet {
		fmt.Fprintf(h.Stderr, "clsync: %v\n", err)
	}
	return code
}
