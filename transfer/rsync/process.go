package rsync

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A process is a program and all that it forks, as one process group. They all inherit our
// stderr pipe, and done is closed when the last has closed it.
type process struct {
	cmd  *exec.Cmd
	pid  int // of the leader, and the group's number
	done chan struct{}
	tail tail

	mu     sync.Mutex
	reaped bool // the group's number may belong to others from now on
	ours   bool // we have killed it, or it had just ended
}

// environment is all that a child gets of ours. rsync needs PATH for nothing but
// its -e program. GORACE is for a daemon under test: a program built with the race
// detector takes a second to end unless that tells it not to.
func environment(more ...string) []string {
	env := []string{
		"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
		"LC_ALL=C",
	}
	if v, ok := os.LookupEnv("GORACE"); ok {
		env = append(env, "GORACE="+v)
	}
	return append(env, more...)
}

// launch starts cmd, in jail unless j is nil. Standard input and output must be files;
// without a jail they may also be nil.
func launch(cmd *exec.Cmd, j *jail) (*process, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("open pipe: %w", err)
	}
	cmd.Stderr = w
	cmd.SysProcAttr = &syscall.SysProcAttr{}
	if j != nil {
		cmd.SysProcAttr = jailed()
	}
	cmd.SysProcAttr.Setpgid = true
	// If the daemon is killed, so is this. The signal comes when the thread that
	// started the child ends; reap keeps that thread.
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL

	p := &process{cmd: cmd, done: make(chan struct{})}
	started := make(chan error, 1)
	var both sync.WaitGroup
	both.Go(func() { p.reap(j, started) })
	err = <-started
	w.Close()
	if err != nil {
		r.Close()
		both.Wait()
		err = fmt.Errorf("start %s: %w", cmd.Path, err)
		if j != nil {
			err = fmt.Errorf("%w: %w", ErrJail, err)
		}
		return nil, err
	}
	both.Go(func() {
		_, err := io.Copy(&p.tail, r)
		if err != nil {
			fmt.Fprintf(&p.tail, "read standard error: %v\n", err)
		}
		r.Close()
	})
	go func() {
		both.Wait()
		p.awaitGroup()
		close(p.done)
	}()
	return p, nil
}

func (p *process) reap(j *jail, started chan<- error) {
	runtime.LockOSThread()
	var err error
	switch {
	case j == nil:
		defer runtime.UnlockOSThread()
	case unix.Gettid() == unix.Getpid():
		// /proc/self describes the main thread, so that one must stay out of jail. While we
		// occupy it here, the new goroutine gets another thread.
		defer runtime.UnlockOSThread()
		var other sync.WaitGroup
		other.Go(func() { p.reap(j, started) })
		other.Wait()
		return
	default: // the thread ends with this goroutine, which does not unlock it
		err = j.enter()
	}
	if err == nil {
		err = p.cmd.Start()
	}
	if err == nil {
		p.pid = p.cmd.Process.Pid
	}
	started <- err
	if err != nil {
		return
	}
	// Wait without reaping. While the leader is a zombie its group ID cannot be reused, so
	// it is safe to kill the rest of the group.
	for {
		err := unix.Waitid(unix.P_PID, p.pid, nil, unix.WEXITED|unix.WNOWAIT, nil)
		if err != unix.EINTR {
			break
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	_ = unix.Kill(-p.pid, unix.SIGKILL) // as in kill
	p.reaped = true
	if err := p.cmd.Wait(); err != nil && p.cmd.ProcessState == nil {
		fmt.Fprintf(&p.tail, "wait: %v\n", err)
	}
}

// awaitGroup waits briefly for the killed processes to release their working directory,
// which would keep a file system busy. They do so right after closing their descriptors. A
// zombie has none, so there is no need to wait for init to reap it.
func (p *process) awaitGroup() {
	for range 5 {
		if unix.Kill(-p.pid, 0) != nil {
			return
		}
		time.Sleep(200 * time.Microsecond)
	}
}

// kill kills the process group. It does not wait.
func (p *process) kill() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.reaped {
		p.ours = true
		// ESRCH cannot be: the leader is not reaped.
		_ = unix.Kill(-p.pid, unix.SIGKILL)
	}
}

// killAfter kills the group unless it exits within d.
func (p *process) killAfter(d time.Duration) {
	select {
	case <-p.done:
	case <-time.After(d):
		p.kill()
	}
}

// end kills the group and waits for it.
func (p *process) end() {
	p.kill()
	<-p.done
}

// code is the exit code, or 128 and the signal. Only after done.
func (p *process) code() int {
	st, ok := p.cmd.ProcessState.Sys().(syscall.WaitStatus)
	switch {
	case !ok:
		return 255
	case st.Signaled():
		return 128 + int(st.Signal())
	}
	return st.ExitStatus()
}

// killed tells whether SIGKILL ended the leader. Only after done.
func (p *process) killed() bool { return p.code() == 128+int(syscall.SIGKILL) }

// killedByOthers tells whether a signal ended the leader that was not ours: the kernel's, most
// likely, when there is no memory. Only after done.
func (p *process) killedByOthers() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.ours && p.code() > 128 && p.code() < 255
}

// A tail keeps the last maxStderr bytes written to it.
type tail struct {
	mu sync.Mutex
	b  []byte
}

func (t *tail) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.b = append(t.b, b...)
	if over := len(t.b) - maxStderr; over > 0 {
		t.b = append(t.b[:0], t.b[over:]...)
	}
	return len(b), nil
}

// String gives what was kept, escaped.
func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return escape(t.b)
}

func logger(l *slog.Logger) *slog.Logger {
	if l == nil {
		return slog.New(slog.DiscardHandler)
	}
	return l
}

// guard calls giveUp when ctx ends or the watchdog's time is up. The function it returns stops
// the guard, and tells which of the two has happened, if any.
func guard(ctx context.Context, dog *watchdog, giveUp func()) (stop func() error) {
	run, end := context.WithCancel(ctx)
	var idle error
	var owned sync.WaitGroup
	owned.Go(func() {
		if idle = dog.run(run); idle != nil || ctx.Err() != nil {
			giveUp()
		}
	})
	return func() error {
		end()
		owned.Wait()
		// A context ends those derived from it one by one, and another of them may have closed the
		// connection already. So only the caller's own tells in time.
		if why := cmp.Or(idle, context.Cause(ctx)); why != nil {
			return fmt.Errorf("run rsync: %w", why)
		}
		return nil
	}
}
