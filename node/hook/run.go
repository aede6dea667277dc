package hook

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// A Call is one run of a program.
type Call struct {
	Program string
	Args    []string
	Facts   []byte            // one JSON document, for standard input
	Env     map[string]string // beside PATH and LANG
	Timeout time.Duration     // required
	User    *User             // nil: as this process
	// Changes is what the program reads at $CLSYNC_CHANGES; nil: it has no such file.
	Changes []byte
	// Cage, if not nil, confines the program where this process has the rights. It is for programs
	// that only decide or notify; one that starts a container must not be caged.
	Cage *Cage
}

// A Cage gives a program its own process namespace, so that no child outlives it and it can signal
// nobody outside. It also limits the program's writes and resources.
type Cage struct {
	Helper   []string // command that becomes CageMain
	ReadOnly []string // folders in which it can change nothing
	Hidden   []string // folders that are empty to it
}

// A User is whom a program is run as.
type User struct {
	UID, GID uint32
	Groups   []uint32
}

// An Answer is what a program said.
type Answer struct {
	Code   int    // exit status
	Output []byte // standard output
	Stderr []byte // the beginning of standard error, for people
	Took   time.Duration
}

// Bounds of what a program may print.
const (
	MaxOutput = 64 << 10
	maxStderr = 4 << 10
)

// Errors of a program that gave no answer.
var (
	ErrTimeout = errors.New("ran out of time and was killed")
	ErrKilled  = errors.New("was killed by a signal")
	ErrFlood   = errors.New("printed more than 64 KiB and was killed")
)

// path is the hooks' PATH. The daemon's own could be anything.
const path = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// shell runs a program without a "#!" line, as shells do: the kernel does not.
const shell = "/bin/sh"

// pipeTimeout is how long a killed program's children may keep its output open.
const pipeTimeout = time.Second

// Run checks a program, runs it and waits for it. An exit status is an answer, not
// an error; the Answer also tells what was printed when there is an error.
func Run(ctx context.Context, c Call) (Answer, error) {
	if err := Check(c.Program); err != nil {
		return Answer{}, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, c.Timeout, ErrTimeout)
	defer cancel()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)

	out := &bounded{max: MaxOutput, full: func() { stop(ErrFlood) }}
	errs := &bounded{max: maxStderr}
	cmd, err := command(ctx, c)
	if err != nil {
		return Answer{}, err
	}
	env := environ(c.Env)
	if c.Changes != nil {
		f, err := unlinkedFile(c.Changes)
		if err != nil {
			return Answer{}, fmt.Errorf("write the changes for %s: %w", signature.Quote(c.Program), err)
		}
		defer f.Close()
		cmd.ExtraFiles = []*os.File{f} // descriptor 3
		env = append(env, "CLSYNC_CHANGES=/dev/fd/3")
	}
	cmd.Dir, cmd.Env = "/", env
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(c.Facts), out, errs
	cmd.WaitDelay = pipeTimeout
	cmd.Cancel = func() error { return killGroup(cmd.Process) }

	begun := clock.Now()
	err = cmd.Run()
	if errors.Is(err, syscall.ENOEXEC) && c.Program != shell {
		c.Program, c.Args = shell, append([]string{c.Program}, c.Args...)
		return Run(ctx, c)
	}
	a := Answer{Output: out.b.Bytes(), Stderr: errs.b.Bytes(), Took: time.Since(begun)}
	if cmd.ProcessState != nil {
		a.Code = cmd.ProcessState.ExitCode()
	}
	if cmd.Process != nil {
		// Children that outlive the program are not killed here. Those of a caged program are dead
		// already; others, such as a container that it started, are meant to stay.
		err = runError(ctx, err)
	}
	if err != nil {
		return a, fmt.Errorf("%s: %w", signature.Quote(c.Program), err)
	}
	return a, nil
}

// runError returns nil if the program exited by itself with any status, and otherwise why it did not.
func runError(ctx context.Context, err error) error {
	var exit *exec.ExitError
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, exec.ErrWaitDelay):
		return nil // the program exited, but a child still has its output open
	case errors.As(err, &exit):
		if s, ok := exit.Sys().(syscall.WaitStatus); ok && s.Signaled() {
			return fmt.Errorf("%w (%v)", ErrKilled, s.Signal())
		}
		return nil
	}
	return err
}

// unlinkedFile returns an unlinked, world-readable file that contains text, positioned at its start.
func unlinkedFile(text []byte) (*os.File, error) {
	f, err := os.CreateTemp("", "clsync-hook-")
	if err != nil {
		return nil, err
	}
	err = os.Remove(f.Name())
	if err == nil {
		err = f.Chmod(0o444)
	}
	if err == nil {
		_, err = f.Write(text)
	}
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func environ(vars map[string]string) []string {
	env := []string{path, "LANG=C", "HOME=/"}
	for _, k := range slices.Sorted(maps.Keys(vars)) {
		env = append(env, k+"="+vars[k])
	}
	return env
}

// killGroup kills a program and what it started, as far as it is still in its group.
func killGroup(p *os.Process) error {
	err := syscall.Kill(-p.Pid, syscall.SIGKILL)
	if errors.Is(err, syscall.ESRCH) {
		return os.ErrProcessDone
	}
	return err
}

// bounded keeps the beginning of what is written to it, and calls full once when
// there is more.
type bounded struct {
	b    bytes.Buffer
	max  int
	full func()
}

func (w *bounded) Write(p []byte) (int, error) {
	room := w.max - w.b.Len()
	if room < len(p) {
		w.b.Write(p[:max(room, 0)])
		if w.full != nil {
			w.full()
			w.full = nil
		}
		return len(p), nil
	}
	return w.b.Write(p)
}
