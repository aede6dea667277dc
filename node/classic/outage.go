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

// An outage is a series of handler failures that the program survives, as when the target reboots. It
// is logged when it begins, when its reason changes, once an hour, and when it ends. The handler's
// output is limited likewise. Concurrent jobs share it.
type outage struct {
	mu     sync.Mutex
	since  time.Time // zero: there is none
	tries  int
	away   bool // the target did not answer
	errs   recentTexts
	output recentTexts // of the handler
}

// reminder is how often a lasting outage is logged.
const reminder = time.Hour

// failed records a failure, and tells whether to log it. away means that the target did not answer.
func (o *outage) failed(now time.Time, err error, away bool) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.since.IsZero() {
		o.since = now
	}
	o.tries++
	o.away = away
	return o.errs.isNew(now, err.Error())
}

// recentTexts maps recently logged texts, without their digits, to the time of logging.
type recentTexts map[string]time.Time

// maxRecentTexts keeps an error whose text always varies from flooding the log.
const maxRecentTexts = 8

// isNew tells whether text should be logged, and if so records it.
func (t *recentTexts) isNew(now time.Time, text string) bool {
	text = strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' {
			return -1
		}
		return r
	}, text)
	if *t == nil {
		*t = recentTexts{}
	}
	maps.DeleteFunc(*t, func(_ string, at time.Time) bool { return now.Sub(at) >= reminder })
	if _, known := (*t)[text]; known || len(*t) >= maxRecentTexts {
		return false
	}
	(*t)[text] = now
	return true
}

// succeeded records a success and logs the end of the outage. If the target was reachable all along,
// the outage lasts while failed paths are left.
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

// quietRunner runs commands with r. During an outage their output is passed on only if it is new or
// the command succeeds.
func (o *outage) quietRunner(r handler.Runner) runFunc {
	return func(ctx context.Context, cmd handler.Command) (int, error) {
		o.mu.Lock()
		quiet := !o.since.IsZero()
		o.mu.Unlock()
		if !quiet {
			return r.Run(ctx, cmd)
		}
		out, errs := &outputBuffer{to: r.Stdout}, &outputBuffer{to: r.Stderr}
		buffered := r
		buffered.Stdout, buffered.Stderr = out, errs
		code, err := buffered.Run(ctx, cmd)
		o.mu.Lock()
		defer o.mu.Unlock()
		if text := out.String() + errs.String(); err == nil || text != "" && o.output.isNew(time.Now(), text) {
			out.release()
			errs.release()
		}
		return code, err
	}
}

// maxBuffered bounds the buffered output of a handler, in bytes; more is passed on.
const maxBuffered = 64 << 10

// An outputBuffer delays a handler's output. One goroutine writes to it at a time.
type outputBuffer struct {
	bytes.Buffer
	to io.Writer // nil: nowhere
}

func (h *outputBuffer) Write(b []byte) (int, error) {
	n, err := h.Buffer.Write(b)
	if h.Len() > maxBuffered {
		h.release()
	}
	return n, err
}

// release passes the buffered output on. There is nowhere to report a write error.
func (h *outputBuffer) release() {
	if h.to != nil && h.Len() > 0 {
		_, _ = h.to.Write(h.Bytes())
	}
	h.Reset()
}
