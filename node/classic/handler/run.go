package handler

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"sync"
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
	// Starting, if not nil, is called before a handler starts. The function that it returns is then
	// called with the process ID, or with 0 if the start failed.
	Starting func() (started func(pid int))
}

// grace is how long a handler may take to end after TERM.
const grace = 2 * time.Second

// Run runs one command and returns its exit code: 128 plus the signal that ended it, errno if it could
// not be started, or CodeTimeout. When ctx ends, the handler and all its children are killed. The
// error is nil for code 0 only.
func (r Runner) Run(ctx context.Context, c Command) (code int, err error) {
	if r.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, r.Timeout, ErrTimeout)
		defer cancel()
	}
	f := &processTree{ours: canShare && foreground()}
	for {
		code, err = r.once(ctx, c, f)
		if plain, ok := c.byShell(err); ok {
			c = plain
			continue
		}
		if err == nil || !f.ours || code == CodeTimeout && ctx.Err() != nil {
			return code, err
		}
		// The signal that ended a handler in our group may be on its way to us, too.
		select {
		case <-ctx.Done(): // as ^C
			return CodeTimeout, context.Cause(ctx)
		case <-time.After(signalDelay):
		}
		if foreground() && code != 128+int(syscall.SIGQUIT) {
			return code, err
		}
		// The terminal was closed, or ^\ asked us to finish. Run the handler again in a group of its own.
		f = new(processTree)
	}
}

// shell runs programs without a "#!" line, as shells do.
const shell = "/bin/sh"

// byShell returns c wrapped in shell, if starting c failed with ENOEXEC.
func (c Command) byShell(err error) (Command, bool) {
	if !errors.Is(err, syscall.ENOEXEC) || c.Program == shell {
		return c, false
	}
	path, err := exec.LookPath(c.Program)
	c.Program, c.Args = shell, append([]string{path}, c.Args...)
	return c, err == nil
}

// signalDelay bounds the time between a terminal's signal ending a handler and cancelling our context.
const signalDelay = 200 * time.Millisecond

func (r Runner) once(ctx context.Context, c Command, f *processTree) (code int, err error) {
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
	var waking sync.WaitGroup
	running, ended := context.WithCancel(ctx)
	waking.Go(func() { wakeRsync(running, cmd.Process.Pid) })
	err = cmd.Wait()
	ended()
	waking.Wait()
	if ctx.Err() != nil {
		// The handler's children may outlive it. Killing its group is safe: the leader has only just
		// been waited for, and the ID cannot be reused while the group has members.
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
	case err != nil && !errors.Is(err, exec.ErrWaitDelay): // ErrWaitDelay: a child still has our pipes open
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
