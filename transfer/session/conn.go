package session

import (
	"bufio"
	"crypto/tls"
	"net"
	"net/netip"
	"sync"
)

// connBuffer takes the 128 KiB that are relayed for rsync at a time, with the heads of their chunks and records.
const connBuffer = 132 << 10

// A conn lies between TLS and TCP. TLS seals 16 KiB at a time; gathering these
// saves three of four system calls on a stream.
type conn struct {
	net.Conn
	r *bufio.Reader

	mu     sync.Mutex // TLS may write by itself while a stream flushes
	w      *bufio.Writer
	gather bool
}

func newConn(raw net.Conn) *conn {
	return &conn{Conn: raw, r: bufio.NewReaderSize(raw, 4<<10)}
}

func (c *conn) Read(p []byte) (int, error) { return c.r.Read(p) }

func (c *conn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.gather {
		return c.Conn.Write(p)
	}
	return c.w.Write(p)
}

// gathering turns the buffers on. It is called between the handshake and the
// first stream, with nobody reading or writing. What was read ahead stays.
func (c *conn) gathering() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.r = bufio.NewReaderSize(c.r, connBuffer)
	c.w = bufio.NewWriterSize(c.Conn, connBuffer)
	c.gather = true
}

func (c *conn) flush() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.w.Flush()
}

// hangUp closes without TLS's close_notify, which may block on a peer that does not read.
// Frames and streams have their own end markers.
func hangUp(c *tls.Conn) { _ = c.NetConn().Close() }

func remoteIP(c net.Conn) netip.Addr {
	if a, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		return a.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}
