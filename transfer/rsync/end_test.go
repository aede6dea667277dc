package rsync

import (
	"io"
	"sync/atomic"
	"testing"
	"time"
)

// A distantSender's end of the stream takes longer than the receiver's rsync needs to exit.
type distantSender struct {
	Conn
	exited        chan struct{}
	ended, unkept atomic.Bool
}

func (c *distantSender) Exit() (int, string, error) {
	defer close(c.exited)
	return c.Conn.Exit()
}

func (c *distantSender) CloseWrite() error {
	<-c.exited
	time.Sleep(50 * time.Millisecond) // an end that does not wait has closed by then; one that waits passes whenever it comes
	defer c.ended.Store(true)
	return c.Conn.CloseWrite()
}

func (c *distantSender) Close() error {
	c.unkept.CompareAndSwap(false, !c.ended.Load())
	return c.Conn.Close()
}

type watchedReceiver struct {
	ServerConn
	ended, unkept atomic.Bool
}

func (c *watchedReceiver) Read(b []byte) (int, error) {
	n, err := c.ServerConn.Read(b)
	c.ended.CompareAndSwap(false, err == io.EOF)
	return n, err
}

func (c *watchedReceiver) Close() error {
	c.unkept.CompareAndSwap(false, !c.ended.Load())
	return c.ServerConn.Close()
}

// Otherwise each run over a long link would begin with a handshake and a slow start.
func TestStreamEndsInOrderBeforeItIsClosed(t *testing.T) {
	r := newRun(t, Small)
	r.write("f", "content")
	sender, receiver := &distantSender{exited: make(chan struct{})}, &watchedReceiver{}
	r.wrapSend = func(c Conn) Conn { sender.Conn = c; return sender }
	r.wrap = func(c ServerConn) ServerConn { receiver.ServerConn = c; return receiver }
	e := r.do(t.Context())
	if e.sendErr != nil || e.gotErr != nil || sender.unkept.Load() || receiver.unkept.Load() {
		t.Errorf("closed too early: sender %v (%v), receiver %v (%v)", sender.unkept.Load(), e.sendErr, receiver.unkept.Load(), e.gotErr)
	}
}
