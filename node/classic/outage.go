package classic

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/clsync/clsync/node/classic/handler"
)

// An outage is a row of failures that the program outlives, as when the target reboots.
// It is told of when it begins, when its reason changes, once an hour and when it is
// over; so is what the handler prints. Jobs that run side by side share it.
type outage struct {
	mu     sync.Mutex
	since  time.Time // zero: there is none
	tries  int
	away   bool // the target did not answer
	errs   told
	output told // of the handler
}

// reminder is how often an outage that goes on is told of.
const reminder = time.Hour

// failed takes in a failure, and tells whether it is news. away says that the target did
// not answer.
func (o *outage) failed(now time.Time, err error, away bool) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.since.IsZero() {
		o.since = now
	}
	o.tries++
	o.away = away
	return o.errs.news(now, err.Error())
}

// A told is what was told lately, numbers aside, and when.
type told map[string]time.Time

// maxTold bounds it: what has a new text each time is not told for ever.
const maxTold = 8

// news tells whether text was not told lately. If so it counts as told.
func (t *told) news(now time.Time, text string) bool {
	text = strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' {
			return -1
		}
		return r
	}, text)
	if *t == nil {
		*t = told{}
	}
	maps.DeleteFunc(*t, func(_ string, at time.Time) bool { return now.Sub(at) >= reminder })
	if _, known := (*t)[text]; known || len(*t) >= maxTold {
		return false
	}
	(*t)[text] = now
	return true
}

// succeeded takes in a success, and says if it ends the outage: where the target answers,
// something may still be left that it does not take.
func (o *outage) succeeded(now time.Time, left bool, log *slog.Logger) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case left && !o.away:
		return
	case o.away:
		log.Info("the target is back", "after", now.Sub(o.since).Round(time.Second), "tries", o.tries)
	case !o.since.IsZero():
		log.Info("the handler succeeds again", "after", now.Sub(o.since).Round(time.Second), "tries", o.tries)
	}
	o.since, o.tries, o.away, o.errs, o.output = time.Time{}, 0, false, nil, nil
}

// hushed has a command run by r; during an outage what it prints is told only if it is
// news, or the command succeeds.
func (o *outage) hushed(r handler.Runner) runs {
	return func(ctx context.Context, cmd handler.Command) (int, error) {
		o.mu.Lock()
		quiet := !o.since.IsZero()
		o.mu.Unlock()
		if !quiet {
			return r.Run(ctx, cmd)
		}
		out, errs := &held{to: r.Stdout}, &held{to: r.Stderr}
		r.Stdout, r.Stderr = out, errs
		code, err := r.Run(ctx, cmd)
		o.mu.Lock()
		defer o.mu.Unlock()
		if text := out.String() + errs.String(); err == nil || text != "" && o.output.news(time.Now(), text) {
			out.release()
			errs.release()
		}
		return code, err
	}
}

// maxHeld bounds what is kept of a handler's output, in bytes; more is passed on.
const maxHeld = 64 << 10

// held is output that is kept back. One goroutine writes to it at a time.
type held struct {
	bytes.Buffer
	to io.Writer // nil: nowhere
}

func (h *held) Write(b []byte) (int, error) {
	n, err := h.Buffer.Write(b)
	if h.Len() > maxHeld {
		h.release()
	}
	return n, err
}

// release passes on what was kept. Nobody is left to tell that it cannot be.
func (h *held) release() {
	if h.to != nil && h.Len() > 0 {
		_, _ = h.to.Write(h.Bytes())
	}
	h.Reset()
}
