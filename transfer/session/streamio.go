package session

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/clsync/clsync/transfer/trust"
)

// Read reads the peer's data. io.EOF says that the peer sent all it had.
func (s *Stream) Read(p []byte) (int, error) {
	s.rmu.Lock()
	defer s.rmu.Unlock()
	if len(p) == 0 {
		return 0, nil
	}
	// Each return wakes whoever gets the data next. So a chunk is read whole, although TLS gives it in
	// pieces, and those that have arrived behind it are read too.
	n := 0
	for n < len(p) && s.rerr == nil && (n == 0 || s.rest > 0 || s.l.arrived()) {
		if s.rest == 0 {
			if s.eof || s.fin {
				break
			}
			s.next()
			continue
		}
		k, err := s.readRest(p[n:min(len(p), n+s.rest)])
		n, s.rest = n+k, s.rest-k
		if err != nil {
			s.broken(err)
		}
	}
	switch {
	case n > 0:
		return n, nil
	case s.rerr != nil:
		return 0, s.rerr
	case s.eof:
		return 0, io.EOF
	}
	return 0, ErrAborted
}

// readRest fills p from the chunk that is being read. s.rmu is held.
func (s *Stream) readRest(p []byte) (int, error) {
	if s.inZeros {
		clear(p)
		return len(p), nil
	}
	return io.ReadFull(s.l.r, p)
}

// broken notes why nothing more can be read. s.rmu is held.
func (s *Stream) broken(err error) {
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	s.rest, s.rerr = 0, fmt.Errorf("read from stream: %w", s.l.cause(err))
}

// next reads the head of the next chunk, and all of it unless it is data. s.rmu
// is held.
func (s *Stream) next() {
	if !s.hearing {
		s.rerr = fmt.Errorf("read from stream: %w", errState)
		return
	}
	kind, n, err := readHead(s.l.r)
	if err != nil {
		s.broken(err)
		return
	}
	if (kind == kindData || kind == kindZeros) && !s.eof {
		s.rest, s.inZeros = n, kind == kindZeros
		return
	}
	var body []byte
	if kind == kindStderr || kind == kindExit {
		body = make([]byte, n)
		if _, err := io.ReadFull(s.l.r, body); err != nil {
			s.broken(err)
			return
		}
	}
	switch {
	case kind == kindStderr:
		s.stderr = append(s.stderr, body...)
		if over := len(s.stderr) - maxStderr; over > 0 {
			s.stderr = append(s.stderr[:0], s.stderr[over:]...)
		}
	case kind == kindExit && s.exited == nil:
		e := decodeExit(body)
		s.exited = &e
	case kind == kindEOF && !s.eof:
		s.eof = true
	case kind == kindFin:
		s.fin = true
	default:
		s.broken(fmt.Errorf("%w: chunk of kind %d out of order", ErrFrame, kind))
	}
}

// skip reads on and drops data. s.rmu is held.
func (s *Stream) skip() {
	if s.rest > 0 && !s.inZeros {
		n, err := s.l.r.Discard(s.rest)
		s.rest -= n
		if err != nil {
			s.broken(err)
		}
		return
	}
	s.rest = 0
	s.next()
}

// Exit waits for the peer's exit status and the reason given with it. Data that
// was not read is dropped, so it is called when Read has returned io.EOF or
// nobody wants to read any more.
func (s *Stream) Exit() (code int, reason string, err error) {
	s.rmu.Lock()
	defer s.rmu.Unlock()
	for s.exited == nil {
		switch {
		case s.rerr != nil:
			return -1, "", s.rerr
		case s.fin:
			return -1, "", ErrNoExit
		}
		s.skip()
	}
	return s.exited.code, s.exited.reason, nil
}

// Stderr returns the end of what the peer wrote with WriteStderr and was read on
// the way to data or the exit status.
func (s *Stream) Stderr() []byte {
	s.rmu.Lock()
	defer s.rmu.Unlock()
	return append([]byte(nil), s.stderr...)
}

// send writes one chunk at once. s.wmu is held.
func (s *Stream) send(kind byte, body []byte) error {
	if err := s.put(kind, body); err != nil {
		return err
	}
	return s.flush()
}

// put writes one chunk, which may wait for flush. s.wmu is held.
func (s *Stream) put(kind byte, body []byte) error {
	if s.werr != nil {
		return s.werr
	}
	s.buf = append(s.buf[:0], make([]byte, chunkHead)...)
	if putHead(s.buf, kind, len(body)); kind != kindZeros {
		s.buf = append(s.buf, body...) // no larger than the stream needs
	}
	_, err := s.l.c.Write(s.buf)
	return s.wrote(err)
}

func (s *Stream) flush() error { return s.wrote(s.l.wire.flush()) }

// wrote notes why nothing more can be written, if err is an error. s.wmu is held.
func (s *Stream) wrote(err error) error {
	if err != nil {
		s.werr = fmt.Errorf("write to stream: %w", s.l.cause(err))
	}
	return s.werr
}

// writable tells whether chunks may be written. s.wmu is held.
func (s *Stream) writable(data bool) error {
	switch {
	case s.closed || data && s.wEOF:
		return ErrClosed
	case !s.accepted:
		return errState
	}
	return s.werr
}

func (s *Stream) write(kind byte, p []byte) (n int, err error) {
	s.wmu.Lock()
	defer s.wmu.Unlock()
	if err := s.writable(kind == kindData); err != nil {
		return 0, err
	}
	for n < len(p) {
		from, to := len(p)-n, len(p)-n
		if kind == kindData && s.peer.Protocol != trust.FirstALPN {
			from, to = nextZeros(p[n:])
		}
		if err := cmp.Or(s.putAll(kind, p[n:n+from]), s.putAll(kindZeros, p[n+from:n+to])); err != nil {
			return n, err
		}
		n += to
	}
	return n, s.flush()
}

// putAll writes p in as many chunks as it needs. s.wmu is held.
func (s *Stream) putAll(kind byte, p []byte) error {
	for body := range slices.Chunk(p, maxData) {
		if err := s.put(kind, body); err != nil {
			return err
		}
	}
	return nil
}

// Write sends data. It waits while the peer does not take it.
func (s *Stream) Write(p []byte) (int, error) { return s.write(kindData, p) }

// WriteStderr sends text beside the data; after CloseWrite too.
func (s *Stream) WriteStderr(p []byte) (int, error) { return s.write(kindStderr, p) }

// CloseWrite says that all data was sent.
func (s *Stream) CloseWrite() error {
	s.wmu.Lock()
	defer s.wmu.Unlock()
	if s.wEOF {
		return nil
	}
	if err := s.writable(true); err != nil {
		return err
	}
	s.wEOF = true
	return s.send(kindEOF, nil)
}

// SendExit sends the exit status of what ran at this end.
func (s *Stream) SendExit(code int) error { return s.Fail(code, "") }

// Fail sends an exit status with a reason for people.
func (s *Stream) Fail(code int, reason string) error {
	s.wmu.Lock()
	defer s.wmu.Unlock()
	if err := s.writable(false); err != nil {
		return err
	}
	return s.send(kindExit, exit{code, reason}.encode())
}
