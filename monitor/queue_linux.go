package monitor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature/clock"
)

// Under a steady stream of events, reads are delayed a little: a read costs as much as a
// hundred events, and the kernel merges equal ones. The first reads after a pause, which
// cover a single change, are not delayed.
const (
	gatherAfter = 16 // reads
	gatherFor   = 3 * time.Millisecond
)

// An eventQueue is a descriptor of inotify or fanotify, with one reader.
//
// Go's poller would be woken by each event even while the reader sleeps, and every program that writes to
// the file system would pay for that. So the poller gets an epoll descriptor instead, which the queue
// leaves during a stream.
type eventQueue struct {
	fd     int // used only within a call of conn, which close waits for
	epoll  *os.File
	conn   syscall.RawConn
	closed atomic.Bool

	polled bool // fd is in epoll
	busy   int  // reads without a pause
}

// newEventQueue takes over fd, which must not block.
func newEventQueue(fd int) (*eventQueue, error) {
	ep, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("epoll: %w", err), unix.Close(fd))
	}
	err = unix.SetNonblock(ep, true) // or the poller would not take it
	q := &eventQueue{fd: fd, epoll: os.NewFile(uintptr(ep), "events")}
	if err == nil {
		q.conn, err = q.epoll.SyscallConn()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("epoll: %w", err), q.close())
	}
	return q, nil
}

// read waits for events, after a short sleep if they have been coming without a pause. Once the queue is
// closed it returns os.ErrClosed.
func (q *eventQueue) read(buf []byte) (n int, err error) {
	if q.busy > gatherAfter {
		q.unpoll()
		time.Sleep(gatherFor)
	}
	asked := clock.Now()
	waitErr := q.conn.Read(func(ep uintptr) (done bool) {
		for n, err = unix.Read(q.fd, buf); err == unix.EINTR; {
			n, err = unix.Read(q.fd, buf)
		}
		if err != unix.EAGAIN {
			return true
		}
		err = q.setPolled(ep, true)
		return err != nil
	})
	if q.busy++; time.Since(asked) > gatherFor {
		q.busy = 0
	}
	if waitErr != nil && q.closed.Load() {
		return 0, os.ErrClosed
	}
	return max(n, 0), errors.Join(waitErr, err)
}

// sleep lets events pile up for a time, or until ctx ends. It reports whether wake, which may be nil, has cut that short.
func (q *eventQueue) sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) (woken bool) {
	q.unpoll()
	q.busy = 0
	select {
	case <-time.After(d):
	case <-ctx.Done():
	case <-wake:
		return true
	}
	return false
}

// unpoll comes before a sleep. If it fails, that only saves less.
func (q *eventQueue) unpoll() { _ = q.conn.Control(func(ep uintptr) { _ = q.setPolled(ep, false) }) }

func (q *eventQueue) setPolled(ep uintptr, polled bool) error {
	if q.polled == polled {
		return nil
	}
	op := unix.EPOLL_CTL_DEL
	if polled {
		op = unix.EPOLL_CTL_ADD
	}
	if err := unix.EpollCtl(int(ep), op, q.fd, &unix.EpollEvent{Events: unix.EPOLLIN}); err != nil {
		return fmt.Errorf("epoll: %w", err)
	}
	q.polled = polled
	return nil
}

// control calls f with the descriptor, unless the queue is closed.
func (q *eventQueue) control(f func(fd int) error) (err error) {
	if q.conn.Control(func(uintptr) { err = f(q.fd) }) != nil {
		return os.ErrClosed
	}
	return err
}

// setDeadline makes read fail from a time on; the zero time is never.
func (q *eventQueue) setDeadline(t time.Time) error { return q.epoll.SetReadDeadline(t) }

// close ends read.
func (q *eventQueue) close() error {
	if q.closed.Swap(true) {
		return os.ErrClosed
	}
	return errors.Join(q.epoll.Close(), unix.Close(q.fd))
}

// settleFor is how long the first hint waits for the rest of its change: the content of a new file, the
// other name of a rename, the new file where one was unlinked. Each would otherwise be a change of its own.
// It does not wait once fanotify has reported the close of a written file, or both names of a rename.
// The kernel's timer slack adds up to 50 µs.
const settleFor = 50 * time.Microsecond

// settle does not use time.Sleep, which rounds up to a millisecond.
func settle() {
	pause := unix.NsecToTimespec(int64(settleFor))
	_ = unix.Nanosleep(&pause, nil) // a signal only makes it shorter
}
