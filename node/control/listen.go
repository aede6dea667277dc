package control

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature/clock"
)

// ErrRuns is why a second daemon does not start.
var ErrRuns = errors.New("clsync runs here already")

// maxConns bounds the open connections; further ones wait in the kernel's queue.
const maxConns = 32

func listen(socket string, group int) (*listener, error) {
	u, err := bind(socket, group)
	if err != nil {
		return nil, err
	}
	return &listener{socket: socket, group: group, bound: u, slots: make(chan struct{}, maxConns), done: make(chan struct{})}, nil
}

// bind creates the socket. Until its mode is set only its owner can connect: connecting needs write
// permission, which no usual umask gives to others.
func bind(socket string, group int) (*net.UnixListener, error) {
	dir := filepath.Dir(socket)
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, err
	}
	if group >= 0 { // operators must get through the folder
		if err := os.Chown(dir, -1, group); err != nil {
			return nil, err
		}
	}
	if err := removeStale(socket); err != nil {
		return nil, err
	}
	u, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket, Net: "unix"})
	if err != nil {
		return nil, err
	}
	mode := fs.FileMode(0o600)
	if group >= 0 {
		mode = 0o660
		err = os.Lchown(socket, -1, group)
	}
	if err == nil {
		err = os.Chmod(socket, mode)
	}
	if err != nil {
		return nil, errors.Join(err, u.Close())
	}
	return u, nil
}

// removeStale removes a socket that a dead daemon left behind.
func removeStale(socket string) error {
	st, err := os.Lstat(socket)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if st.Mode().Type() != fs.ModeSocket {
		return fmt.Errorf("%s is in the way and is not a socket", socket)
	}
	if err := Free(socket); !errors.Is(err, unix.ECONNREFUSED) {
		return err
	}
	return os.Remove(socket)
}

// Free returns nil if the socket does not exist, ErrRuns with the process ID if a daemon answers on
// it, and otherwise the error of connecting.
func Free(socket string) error {
	awaitClose(socket)
	c, err := net.DialTimeout("unix", socket, time.Second)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	process := ""
	if who, err := credOf(c.(*net.UnixConn)); err == nil && who.pid > 0 {
		process = fmt.Sprintf(", process %d", who.pid)
	}
	return errors.Join(fmt.Errorf("%w%s: another clsync answers on %s", ErrRuns, process, socket), c.Close())
}

// awaitClose gives a socket a second to close. If a daemon is killed while it starts a program, that child has the socket until its exec.
func awaitClose(socket string) {
	if c, err := net.DialTimeout("unix", socket, time.Second); err == nil {
		defer c.Close()
		if c.SetReadDeadline(clock.Now().Add(time.Second)) == nil {
			_, _ = c.Read(make([]byte, 1)) // a daemon sends nothing unasked, so this ends with the socket or the deadline
		}
	}
}

// A listener accepts at most maxConns connections at once, and reads the credentials of each caller.
type listener struct {
	socket string
	group  int
	slots  chan struct{}
	done   chan struct{}

	mu     sync.Mutex
	bound  *net.UnixListener // replaced by restore
	closed bool
}

func (l *listener) current() *net.UnixListener {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bound
}

// restore creates the socket again if it was deleted. Open connections stay.
func (l *listener) restore() (restored bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, err := os.Lstat(l.socket); l.closed || !errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	u, err := bind(l.socket, l.group)
	if err != nil {
		return false, err
	}
	old := l.bound
	l.bound = u
	old.SetUnlinkOnClose(false) // the name is the new one's
	return true, old.Close()
}

func (l *listener) Addr() net.Addr { return l.current().Addr() }

type conn struct {
	*net.UnixConn
	who  cred
	free func()
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case l.slots <- struct{}{}:
	case <-l.done:
		return nil, net.ErrClosed
	}
	for {
		bound := l.current()
		u, err := bound.AcceptUnix()
		if err != nil && bound != l.current() {
			continue
		}
		if err != nil {
			<-l.slots
			return nil, err
		}
		who, err := credOf(u)
		if err != nil { // an unidentified caller gets no answer
			if err := u.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
				<-l.slots
				return nil, err
			}
			continue
		}
		return &conn{UnixConn: u, who: who, free: sync.OnceFunc(func() { <-l.slots })}, nil
	}
}

func (l *listener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.closed = true
		close(l.done)
	}
	return l.bound.Close()
}

func (c *conn) Close() error {
	c.free()
	return c.UnixConn.Close()
}
