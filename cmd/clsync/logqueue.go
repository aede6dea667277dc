package main

import (
	"bytes"
	"errors"
	"io"
	"sync/atomic"
	"time"
)

const (
	logWait     = time.Second // well below a lease's term
	maxLogLines = 4096
)

var errLogFull = errors.New("the log is not read")

// A logQueue keeps a reader that hangs from holding up whoever logs. While the reader keeps up, a line
// is written when Write returns, so that a crash loses none.
type logQueue struct {
	lines     chan logLine
	unwritten atomic.Int64
}

type logLine struct {
	text    []byte
	written chan struct{}
}

// newLogQueue starts a goroutine that writes to w until lines is closed, or the program ends.
func newLogQueue(w io.Writer) *logQueue {
	q := &logQueue{lines: make(chan logLine, maxLogLines)}
	go func() {
		for l := range q.lines {
			_, _ = w.Write(l.text) // there is nowhere to report it
			q.unwritten.Add(-1)
			close(l.written)
		}
	}()
	return q
}

// Write is called by one goroutine at a time.
func (q *logQueue) Write(text []byte) (int, error) {
	if len(q.lines) == cap(q.lines) {
		return 0, errLogFull
	}
	l := logLine{bytes.Clone(text), make(chan struct{})}
	keepsUp := q.unwritten.Add(1) == 1
	q.lines <- l
	if keepsUp {
		select {
		case <-l.written:
		case <-time.After(logWait):
		}
	}
	return len(text), nil
}
