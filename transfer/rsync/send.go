package rsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/rsync/rsh"
)

// A SendSpec is one batch to send.
type SendSpec struct {
	Binary string // rsync, as Probe accepted it
	Helper string // a program whose verb rsh calls rsh.Main; /proc/self/exe will do
	// Dir is the folder that Names are relative to, and that no link among them
	// leads out of. If it is renamed meanwhile, the rest may count as vanished.
	Dir   *os.File
	Lane  Lane
	Batch string // the receiver's name for it: letters, digits, - and _
	Names []signature.Path
	// CompareDest is, in lane LargeCompare, the way from the receiver's staging
	// folder to the folder that Names are relative to: ../.. and so on. Both ends
	// compose it by the same rule, and the receiver compares.
	CompareDest string
	// Dense says that the files have no holes. The receiver then does not search them for zeros, which
	// takes about as long as hashing them. A node of the first release refuses that.
	Dense      bool
	Jail       JailMode
	Unconfined bool          // Binary is older than ConfinedVersion
	Timeout    time.Duration // without a byte; DefaultTimeout if 0
	Logger     *slog.Logger
}

// MaxList bounds the names of one batch, in bytes.
const MaxList = 64 << 20

func (s SendSpec) check() error {
	if s.Binary == "" || s.Helper == "" || s.Dir == nil || len(s.Names) == 0 {
		return fmt.Errorf("%w: no program, helper, folder or names", ErrSpec)
	}
	if err := checkLane(s.Lane, s.Batch, s.CompareDest); err != nil {
		return fmt.Errorf("%w: %w", ErrSpec, err)
	}
	return nil
}

const (
	linger      = time.Second      // how long a broken run gets to report why
	exitTimeout = 10 * time.Second // how long a finished run may take to exit
)

// Send sends one batch over conn and closes it. It does not detect files that change
// meanwhile: the caller seals.
func Send(ctx context.Context, spec SendSpec, conn Conn) (Result, error) {
	defer conn.Close()
	began := clock.Now()
	if err := spec.check(); err != nil {
		return Result{}, err
	}
	ours, p, err := startSender(spec)
	if err != nil {
		return Result{}, err
	}
	defer ours.Close()

	s := sender{conn: conn, rsh: ours, p: p, dog: newWatchdog(spec.Timeout)}
	stop := guard(ctx, s.dog, func() {
		p.kill()
		ours.Close()
		conn.Close()
	})
	err = s.run()
	p.end()
	if why := stop(); err != nil && why != nil {
		err = why
	}
	res := s.res
	res.Took = time.Since(began)
	logger(spec.Logger).Debug("sent", "batch", spec.Batch, "lane", spec.Lane.String(), "paths", len(spec.Names),
		"bytes", res.Out, "code", res.Code, "peercode", res.PeerCode, "took", res.Took)
	return res, err
}

// A sender is one run of Send.
type sender struct {
	conn Conn
	rsh  *net.UnixConn
	p    *process
	dog  *watchdog
	res  Result
}

func (s *sender) run() error {
	h, err := awaitHelper(s.rsh)
	if err != nil {
		return s.noHelper(err)
	}
	defer h.Close()
	s.res.Started = true
	// Set the limits only now, because the helper needs more address space. rsync has not
	// read from the peer yet.
	if err := (Limits{}).set(s.p.pid); err != nil && !errors.Is(err, unix.ESRCH) {
		return err
	}
	if err := s.conn.Start(h.argv); err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	s.dog.moved()

	var both sync.WaitGroup
	var out, in pumped
	var peer peerExit
	left := time.AfterFunc(time.Hour, func() { s.conn.Close() })
	defer left.Stop()
	both.Go(func() {
		if out = s.dog.pump(s.conn, h.from); out.write != nil {
			// The peer has stopped reading. rsync would keep running in order to report that to it.
			h.from.Close()
			s.p.killAfter(linger)
		}
		<-s.p.done
		s.res.Code, s.res.Stderr, s.res.Out = s.p.code(), s.p.tail.String(), out.n
		if completed(s.res.Code) && out.write == nil {
			out.write = s.conn.CloseWrite()
		} else {
			// Give the peer a moment to report why, then close the connection.
			left.Reset(linger)
		}
	})
	both.Go(func() {
		in = s.dog.pump(h.to, s.conn)
		h.to.Close() // rsync gets EOF and reports whether that was early
		if in.write != nil {
			in.read = s.dog.drain(s.conn) // rsync has exited; the peer's exit code is still to come
		}
		if in.read == nil {
			peer.code, peer.words, peer.err = s.conn.Exit()
		}
		if in.read == nil && peer.err == nil && completed(peer.code) {
			left.Reset(exitTimeout)    // our end of the stream is still to be sent
			s.p.killAfter(exitTimeout) // it has read the goodbye and is about to leave
			return
		}
		s.p.kill()     // it might wait for ever to be read
		s.conn.Close() // nobody listens there: do not wait for what is being written
	})
	both.Wait()
	s.res.In = in.n
	return s.outcome(out, in, peer)
}

// peerExit is the exit status that the peer sent.
type peerExit struct {
	code  int
	words string
	err   error
}

// outcome picks the error that explains the run. If the stream broke, our rsync's exit code is only
// a consequence. If the peer sent its exit status, a failed write to it does not matter.
func (s *sender) outcome(out, in pumped, peer peerExit) error {
	own := classify("rsync", s.res.Code, s.res.Stderr)
	if in.read == nil && peer.err == nil {
		s.res.PeerCode, s.res.PeerStderr = peer.code, cutStderr(peer.words)
		return cmp.Or(classify("the peer's rsync", peer.code, s.res.PeerStderr), own)
	}
	switch {
	case errors.Is(own, ErrBug):
		return own
	case in.read != nil:
		return fmt.Errorf("%w: read from peer: %w", ErrBatch, in.read)
	case out.write != nil:
		return fmt.Errorf("%w: write to peer: %w", ErrBatch, out.write)
	case own != nil:
		return own
	}
	return fmt.Errorf("%w: wait for the peer's exit code: %w", ErrBatch, peer.err)
}

// noHelper is for an rsync that did not get as far as to call its helper.
func (s *sender) noHelper(err error) error {
	if !errors.Is(err, io.EOF) {
		return fmt.Errorf("wait for rsync's helper: %w", err)
	}
	<-s.p.done
	s.res.Code, s.res.Stderr = s.p.code(), s.p.tail.String()
	if err := classify("rsync", s.res.Code, s.res.Stderr); err != nil {
		return err
	}
	return fmt.Errorf("%w: it ended without calling its helper", ErrBug)
}

// startSender starts rsync in the folder, with the list on its standard input and
// the helper's socket as descriptor 3. Without a jail, the helper itself is descriptor 4.
func startSender(spec SendSpec) (ours *net.UnixConn, p *process, err error) {
	list, err := nameList(spec.Names)
	if err != nil {
		return nil, nil, err
	}
	defer list.Close()
	j, err := spec.Jail.prepare(spec.Logger, func() (*jail, error) { return senderJail(spec) })
	if err != nil {
		return nil, nil, err
	}
	defer j.close()
	dir, root, helper := "", jailedDir, jailedHelper
	var inherited []*os.File
	if j == nil {
		dir = opened(spec.Dir)
		if root, err = os.Readlink(dir); err != nil {
			return nil, nil, fmt.Errorf("find folder: %w", err)
		}
		program, err := os.OpenFile(spec.Helper, unix.O_PATH, 0)
		if err != nil {
			return nil, nil, err
		}
		defer program.Close()
		helper, inherited = "/proc/self/fd/4", []*os.File{program}
	}
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0) // a jail has none
	if err != nil {
		return nil, nil, err
	}
	defer null.Close()
	ours, theirs, err := rshPair()
	if err != nil {
		return nil, nil, err
	}
	defer theirs.Close()

	cmd := exec.Command(spec.Binary, sendArgs(spec, root, helper)...)
	cmd.Dir = dir
	cmd.Env = environment(rsh.Env + "=3")
	cmd.Stdin, cmd.Stdout = list, null
	cmd.ExtraFiles = append([]*os.File{theirs}, inherited...)
	p, err = launch(cmd, j)
	runtime.KeepAlive(spec.Dir)
	if err != nil {
		ours.Close()
		return nil, nil, err
	}
	return ours, p, nil
}

// nameList returns the names as an in-memory file, so that no goroutine has to feed a pipe.
func nameList(names []signature.Path) (*os.File, error) {
	var b []byte
	for _, n := range names {
		if _, err := signature.ParsePath(string(n)); err != nil || len(b) > MaxList {
			return nil, fmt.Errorf("%w: name %s, list of %d bytes", ErrSpec, n.Quote(), len(b))
		}
		// rsync silently skips such a name as a comment, even with -0.
		if n[0] == '#' || n[0] == ';' {
			b = append(b, "./"...)
		}
		b = append(b, n...)
		b = append(b, 0)
	}
	fd, err := unix.MemfdCreate("names", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("make name list: %w", err)
	}
	f := os.NewFile(uintptr(fd), "names")
	if _, err := f.Write(b); err != nil {
		f.Close()
		return nil, fmt.Errorf("write name list: %w", err)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		f.Close()
		return nil, fmt.Errorf("rewind name list: %w", err)
	}
	return f, nil
}
