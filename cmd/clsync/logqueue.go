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
	written chan error
}

// newLogQueue starts a goroutine that writes to w until lines is closed, or the program ends.
func newLogQueue(w io.Writer) *logQueue {
	q := &logQueue{lines: make(chan logLine, maxLogLines)}
	go func() {
		for l := range q.lines {
			_, err := w.Write(l.text)
			q.unwritten.Add(-1)
			l.written <- err
		}
	}()
	return q
}

// Write is called by one goroutine at a time. It cannot report the error of a line for which it has not waited.
func (q *logQueue) Write(text []byte) (int, error) {
	if len(q.lines) == cap(q.lines) {
		return 0, errLogFull
	}
	l := logLine{bytes.Clone(text), make(chan error, 1)}
	keepsUp := q.unwritten.Add(1) == 1
	q.lines <- l
	if keepsUp {
		select {
		case err := <-l.written:
			if err != nil {
				return 0, err
			}
		case <-time.After(logWait):
		}
	}
	return len(text), nil
}
