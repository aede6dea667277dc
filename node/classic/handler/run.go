package handler

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// ErrTimeout is returned for a handler that was killed because it took too long.
var ErrTimeout = errors.New("took too long and was killed")

// ErrSignal is returned for a handler that a signal ended.
var ErrSignal = errors.New("ended by a signal")

// CodeTimeout is the exit code that stands for ErrTimeout: ETIME of Linux.
const CodeTimeout = 62

// A Runner starts handlers.
type Runner struct {
	Dir            string
	Env            []string // beside the program's own
	Stdout, Stderr io.Writer
	UID, GID       int  // -1: as we are
	KeepGroups     bool // supplementary groups stay as they are
	Timeout        time.Duration
	// Starting is called before a handler is started, and what it returns after
	// that, with the process ID, or 0 if it could not be. May be nil.
	Starting func() (started func(pid int))
}

// grace is how long a handler may take to end after TERM.
const grace = 2 * time.Second

// Run runs one command and returns its exit code: 128 and the signal's number if
// one ended it, errno if it could not be started, CodeTimeout if it was killed for
// its time. When ctx ends the handler and all its children are killed. The error
// says what was wrong in words; it is nil for code 0 only.
func (r Runner) Run(ctx context.Context, c Command) (code int, err error) {
	if r.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, r.Timeout, ErrTimeout)
		defer cancel()
	}
	f := &family{ours: canShare && foreground()}
	for {
		code, err = r.once(ctx, c, f)
		if plain, ok := c.byShell(err); ok {
			c = plain
			continue
		}
		if err == nil || !f.ours || ctx.Err() != nil {
			return code, err
		}
		// What ends a handler in our group may be meant for us.
		select {
		case <-ctx.Done(): // as ^C
			return CodeTimeout, context.Cause(ctx)
		case <-time.After(echo):
		}
		if foreground() && code != 128+int(syscall.SIGQUIT) {
			return code, err
		}
		// The terminal was closed, and we go on; or by ^\ we were told to finish.
		f = new(family)
	}
}

// shell runs what the kernel does not, for want of a "#!" line, as shells always have.
const shell = "/bin/sh"

// byShell returns how shell runs c, if err of its start says that it must.
func (c Command) byShell(err error) (Command, bool) {
	if !errors.Is(err, syscall.ENOEXEC) || c.Program == shell {
		return c, false
	}
	path, err := exec.LookPath(c.Program)
	c.Program, c.Args = shell, append([]string{path}, c.Args...)
	return c, err == nil
}

// echo is how long it takes at most until a key that has ended a handler ends us.
const echo = 200 * time.Millisecond

func (r Runner) once(ctx context.Context, c Command, f *family) (code int, err error) {
	cmd := exec.CommandContext(ctx, c.Program, c.Args...)
	cmd.Dir = r.Dir
	cmd.Env = append(os.Environ(), r.Env...)
	cmd.Stdout, cmd.Stderr = r.Stdout, r.Stderr
	f.join(cmd, r.credential())
	cmd.Cancel = func() error { return f.signal(cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = grace
	if err := r.start(cmd); err != nil {
		return startCode(err), fmt.Errorf("start %s: %w", c.Program, err)
	}
	err = cmd.Wait()
	if ctx.Err() != nil {
		// What the handler had started may outlive it. The group is ours: its
		// leader was reaped just now, so its number can stand for nothing else yet
		// as long as anything is left in it.
		_ = f.signal(cmd.Process.Pid, syscall.SIGKILL)
		if errors.Is(context.Cause(ctx), ErrTimeout) {
			return CodeTimeout, fmt.Errorf("%s: %w (%s)", c.Program, ErrTimeout, r.Timeout)
		}
		return CodeTimeout, context.Cause(ctx)
	}
	state := cmd.ProcessState
	switch ws, ok := state.Sys().(syscall.WaitStatus); {
	case ok && ws.Signaled():
		return 128 + int(ws.Signal()), fmt.Errorf("%s: %w: %v", c.Program, ErrSignal, ws.Signal())
	case !state.Success():
		return state.ExitCode(), fmt.Errorf("%s: exit code %d", c.Program, state.ExitCode())
	case err != nil && !errors.Is(err, exec.ErrWaitDelay): // it left something with our pipes behind
		return 1, fmt.Errorf("%s: %w", c.Program, err)
	}
	return 0, nil
}

func (r Runner) start(cmd *exec.Cmd) error {
	if r.Starting == nil {
		return cmd.Start()
	}
	started := r.Starting()
	if err := cmd.Start(); err != nil {
		started(0)
		return err
	}
	started(cmd.Process.Pid)
	return nil
}

func (r Runner) credential() *syscall.Credential {
	if r.UID < 0 && r.GID < 0 {
		return nil
	}
	c := &syscall.Credential{Uid: uint32(os.Geteuid()), Gid: uint32(os.Getegid()), NoSetGroups: r.KeepGroups}
	if r.UID >= 0 {
		c.Uid = uint32(r.UID)
	}
	if r.GID >= 0 {
		c.Gid = uint32(r.GID)
	}
	return c
}

// startCode is errno of a start that failed.
func startCode(err error) int {
	var errno syscall.Errno
	switch {
	case errors.As(err, &errno):
		return int(errno)
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, fs.ErrNotExist):
		return int(syscall.ENOENT)
	case errors.Is(err, fs.ErrPermission):
		return int(syscall.EACCES)
	}
	return 1
}
