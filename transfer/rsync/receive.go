package rsync

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature/clock"
)

// A ReceiveSpec is one batch to receive.
type ReceiveSpec struct {
	Binary string // rsync, as Probe accepted it
	Lane   Lane
	// StagingDir is absolute, exists, lies beneath TreeRoot and holds nothing of
	// anybody else's. Beneath the root it is reached through no symbolic link.
	StagingDir string
	// TreeRoot is the root on staging's file system. In lane LargeCompare it can be read.
	TreeRoot    string
	CompareDest string // as in SendSpec
	Build       string // of the peer's rsync, as Build says; empty: the usual one
	Dense       bool   // likewise, as Dense says
	Jail        JailMode
	Unconfined  bool // Binary is older than ConfinedVersion
	Limits      Limits
	Timeout     time.Duration // without a byte; DefaultTimeout if 0
	Logger      *slog.Logger
}

// pipeSize lets the network go on while rsync writes. It is the most that Linux allows by default.
const pipeSize = 1 << 20

// Limits bound an rsync. Zero is the default.
type Limits struct {
	FileSize    uint64 // bytes of one staged file; default none
	Memory      uint64 // bytes of address space; default DefaultMemory
	Descriptors uint64 // default DefaultDescriptors
}

// Defaults of Limits. --max-alloc is 512 MiB, and two processes share nothing. rsync holds a
// descriptor for each folder of a path, which has up to 2047.
const (
	DefaultMemory      = 2 << 30
	DefaultDescriptors = 4096
)

func (l Limits) rlimits() map[int]unix.Rlimit {
	both := func(v, def uint64) unix.Rlimit {
		if v == 0 {
			v = def
		}
		return unix.Rlimit{Cur: v, Max: v}
	}
	return map[int]unix.Rlimit{
		unix.RLIMIT_FSIZE:  both(l.FileSize, unix.RLIM_INFINITY),
		unix.RLIMIT_AS:     both(l.Memory, DefaultMemory),
		unix.RLIMIT_NOFILE: both(l.Descriptors, DefaultDescriptors),
		unix.RLIMIT_CORE:   {},
	}
}

// set sets the limits of process pid.
func (l Limits) set(pid int) error {
	for which, lim := range l.rlimits() {
		var was unix.Rlimit
		err := unix.Prlimit(pid, which, nil, &was)
		if most := min(lim.Max, was.Max); err == nil { // one that is lower already cannot be raised
			err = unix.Prlimit(pid, which, &unix.Rlimit{Cur: most, Max: most}, nil)
		}
		if err != nil {
			return fmt.Errorf("set limit %d: %w", which, err)
		}
	}
	return nil
}

func (s ReceiveSpec) check() error {
	switch {
	case s.Binary == "" || !filepath.IsAbs(s.Binary):
		return fmt.Errorf("%w: rsync is %q, which is no absolute path", ErrSpec, s.Binary)
	case !filepath.IsAbs(s.TreeRoot) || s.TreeRoot == "/" || filepath.Clean(s.TreeRoot) != s.TreeRoot:
		return fmt.Errorf("%w: tree root %q", ErrSpec, s.TreeRoot)
	case filepath.Clean(s.StagingDir) != s.StagingDir ||
		!strings.HasPrefix(s.StagingDir, s.TreeRoot+"/"):
		return fmt.Errorf("%w: staging %q is not beneath %q", ErrSpec, s.StagingDir, s.TreeRoot)
	}
	if err := checkLane(s.Lane, "x", s.CompareDest); err != nil {
		return fmt.Errorf("%w: %w", ErrSpec, err)
	}
	return nil
}

// Receive receives one batch into staging and closes conn. It may be called as
// soon as the batch was asked for, so that our rsync starts while the peer's does;
// conn must not give it a byte before CheckPeerArgs said yes.
func Receive(ctx context.Context, spec ReceiveSpec, conn ServerConn) (Result, error) {
	defer conn.Close()
	began := clock.Now()
	if err := spec.check(); err != nil {
		return Result{}, err
	}
	r, err := startReceiver(spec)
	if err != nil {
		return Result{}, err
	}
	r.conn, r.dog = conn, newWatchdog(spec.Timeout)
	stop := guard(ctx, r.dog, func() {
		r.p.kill()
		conn.Close()
	})
	err = r.run()
	if why := stop(); err != nil && why != nil {
		err = why
	}
	res := r.res
	res.Took = time.Since(began)
	logger(spec.Logger).Debug("received", "lane", spec.Lane.String(), "bytes", res.In, "code", res.Code,
		"early", res.Early, "jailed", res.Jailed, "took", res.Took)
	return res, err
}

// A receiver is one run of Receive.
type receiver struct {
	conn ServerConn
	p    *process
	to   *os.File // our end of rsync's standard input
	from *os.File // our end of its standard output
	dog  *watchdog
	res  Result
}

func startReceiver(spec ReceiveSpec) (r *receiver, err error) {
	tree, staging, err := spec.open()
	if err != nil {
		return nil, err
	}
	defer tree.Close()
	defer staging.Close()

	j, err := spec.Jail.prepare(spec.Logger, func() (*jail, error) { return receiverJail(spec, tree, staging) })
	if err != nil {
		return nil, err
	}
	defer j.close()
	if j == nil {
		// rsync compares the root with the path that the kernel gives a basis, which leads
		// through no symbolic link. In a jail there is none on the way.
		if spec.TreeRoot, err = os.Readlink(opened(tree)); err != nil {
			return nil, fmt.Errorf("find tree: %w", err)
		}
	}
	cmd := exec.Command(spec.Binary, ServerArgs(spec)...)
	if j == nil {
		cmd.Dir = opened(staging)
	}
	cmd.Env = environment()

	r = &receiver{}
	r.res.Jailed = j != nil
	in, to, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("open pipe: %w", err)
	}
	defer in.Close()
	_, _ = unix.FcntlInt(in.Fd(), unix.F_SETPIPE_SZ, pipeSize) // if the kernel refuses, it is only slower
	from, out, err := os.Pipe()
	if err != nil {
		to.Close()
		return nil, fmt.Errorf("open pipe: %w", err)
	}
	defer out.Close()
	cmd.Stdin, cmd.Stdout = in, out
	r.to, r.from = to, from
	if r.p, err = launch(cmd, j); err == nil {
		// It has seen no byte yet, and so has forked nothing.
		if err = spec.Limits.set(r.p.pid); errors.Is(err, unix.ESRCH) {
			err = nil // it left already, and its exit code will say why
		}
		if err != nil {
			r.p.end()
		}
	}
	if err != nil {
		to.Close()
		from.Close()
		return nil, err
	}
	return r, nil
}

func (r *receiver) run() error {
	var in, out pumped
	var early, ended atomic.Bool // ended: by us
	var over atomic.Bool         // the peer has finished sending
	inDone := make(chan struct{})
	go func() {
		defer close(inDone)
		in = r.dog.pump(r.to, r.conn)
		over.Store(in.write == nil)
		if in.write != nil {
			// Nobody reads any more; how the peer ends still matters.
			in.read = r.dog.drain(r.conn)
		}
		if ended.Load() {
			in.read = nil
		}
		switch {
		case in.read != nil:
			r.p.kill() // a broken stream: no more will come
		case in.write == nil && writerGone(r.to):
			early.Store(true)
			r.p.kill()
		}
		r.to.Close()
	}()
	outDone := make(chan struct{})
	go func() {
		defer close(outDone)
		if out = r.dog.pump(r.conn, r.from); out.write != nil {
			r.from.Close()
			r.p.killAfter(linger)
		}
	}()
	<-r.p.done
	<-outDone // its other end is closed
	r.from.Close()

	code, words := r.p.code(), r.p.tail.String()
	if early.Load() && r.p.killed() {
		code, r.res.Early = 0, true
		if words != "" { // an attribute it may not set, for instance
			code = partial
		}
	}
	r.res.Code, r.res.Stderr, r.res.Out = code, words, out.n
	r.res.Killed = !r.res.Early && r.p.killedByOthers() || !over.Load() && halfKilled(code, words)
	ended.Store(true)
	exitErr := r.conn.Exit(code, words)
	if completed(code) && exitErr == nil { // the peer's end of the stream is on its way, and comes before its answer to the want
		select {
		case <-inDone:
		case <-time.After(exitTimeout):
		}
	}
	r.conn.Close() // ends the other direction, if the peer did not
	<-inDone
	r.res.In = in.n

	own := classify("rsync", code, words)
	switch {
	case errors.Is(own, ErrBug):
		return own
	case in.read != nil && r.p.killed():
		return fmt.Errorf("%w: read from peer: %w", ErrBatch, in.read)
	case out.write != nil && own == nil:
		return fmt.Errorf("%w: write to peer: %w", ErrBatch, out.write)
	case own == nil && exitErr != nil:
		return fmt.Errorf("%w: tell the exit code: %w", ErrBatch, exitErr)
	}
	return own
}

// writerGone tells whether rsync's writing process has exited; only it has the other end of the pipe.
// After a clean end the generator is just telling it to, hence the short wait. See the package comment.
func writerGone(to *os.File) bool {
	raw, err := to.SyscallConn()
	if err != nil {
		return false
	}
	gone := false
	err = raw.Control(func(fd uintptr) {
		fds := []unix.PollFd{{Fd: int32(fd)}}
		for {
			n, err := unix.Poll(fds, 5)
			if err == unix.EINTR {
				continue
			}
			gone = n == 1 && fds[0].Revents&unix.POLLERR != 0
			return
		}
	})
	return err == nil && gone
}

// open opens the tree's root and staging beneath it, through no symbolic link and
// out of no bind mount: whoever owns a part of the tree may plant one.
func (s ReceiveSpec) open() (tree, staging *os.File, err error) {
	if tree, err = openBeneath(unix.AT_FDCWD, s.TreeRoot, 0); err != nil {
		return nil, nil, fmt.Errorf("open tree: %w", err)
	}
	rel := strings.TrimPrefix(s.StagingDir, s.TreeRoot+"/")
	staging, err = openBeneath(int(tree.Fd()), rel, unix.RESOLVE_BENEATH|unix.RESOLVE_NO_SYMLINKS|unix.RESOLVE_NO_XDEV)
	if err != nil {
		tree.Close()
		return nil, nil, fmt.Errorf("open staging: %w", err)
	}
	return tree, staging, nil
}

// opened returns the /proc path of an open file.
func opened(f *os.File) string { return fmt.Sprintf("/proc/self/fd/%d", f.Fd()) }

func openBeneath(at int, path string, resolve uint64) (*os.File, error) {
	fd, err := unix.Openat2(at, path, &unix.OpenHow{
		Flags:   unix.O_DIRECTORY | unix.O_CLOEXEC | unix.O_RDONLY,
		Resolve: resolve,
	})
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}
