package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature"
)

// stderrLog makes the log of a program that must outlive the log's reader. Go would end it by SIGPIPE, which
// systemd takes for a clean exit. The signal is caught, since hooks would inherit that it is ignored.
func stderrLog(format string, level slog.Leveler) *slog.Logger {
	signal.Notify(make(chan os.Signal, 1), unix.SIGPIPE)
	return newLog(newLogQueue(os.Stderr), format, level, toJournal(os.Stderr))
}

// newLog makes a log. For the journal, which has its own clock, lines
// carry no time, and begin with their priority as sd-daemon(3) has it.
func newLog(w io.Writer, format string, level slog.Leveler, journal bool) *slog.Logger {
	h := &logHandler{out: &logOutput{w: w, journal: journal}}
	o := &slog.HandlerOptions{Level: level, ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
		if journal && len(groups) == 0 && a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		if format == "json" { // the text handler escapes by itself
			return escapeAttr(a)
		}
		return a
	}}
	if format == "json" {
		h.inner = slog.NewJSONHandler(&h.out.buf, o)
	} else {
		h.inner = slog.NewTextHandler(&h.out.buf, o)
	}
	h.out.plain = h.inner
	return slog.New(h)
}

// escapeAttr keeps the bytes of names: the JSON encoder would replace those that
// are not UTF-8.
func escapeAttr(a slog.Attr) slog.Attr {
	switch v := a.Value.Any().(type) {
	case string:
		if !utf8.ValidString(v) {
			a.Value = slog.StringValue(control.Escape(v))
		}
	case signature.Path:
		a.Value = slog.StringValue(control.Escape(string(v)))
	case error:
		if s := v.Error(); !utf8.ValidString(s) {
			a.Value = slog.StringValue(control.Escape(s))
		}
	}
	return a
}

// A logOutput is shared by all handlers of one log, and serialises their lines.
type logOutput struct {
	mu      sync.Mutex
	buf     bytes.Buffer
	w       io.Writer
	journal bool
	plain   slog.Handler // without the attributes of any part
	lost    int          // lines that w has refused since it last took one
}

type logHandler struct {
	inner slog.Handler
	out   *logOutput
}

func (h *logHandler) Enabled(ctx context.Context, l slog.Level) bool { return h.inner.Enabled(ctx, l) }

func (h *logHandler) Handle(ctx context.Context, r slog.Record) error {
	h.out.mu.Lock()
	defer h.out.mu.Unlock()
	h.out.buf.Reset()
	if h.out.lost > 0 {
		gap := slog.NewRecord(r.Time, slog.LevelWarn, "lines are missing here, since they could not be written", 0)
		gap.Add("lines", h.out.lost)
		if err := h.out.format(ctx, h.out.plain, gap); err != nil {
			return err
		}
	}
	if err := h.out.format(ctx, h.inner, r); err != nil {
		return err
	}
	if _, err := h.out.w.Write(h.out.buf.Bytes()); err != nil {
		h.out.lost++
		return err
	}
	h.out.lost = 0
	return nil
}

// format appends a line to buf.
func (o *logOutput) format(ctx context.Context, by slog.Handler, r slog.Record) error {
	if o.journal {
		fmt.Fprintf(&o.buf, "<%d>", priority(r.Level))
	}
	return by.Handle(ctx, r)
}

func (h *logHandler) WithAttrs(as []slog.Attr) slog.Handler {
	return &logHandler{h.inner.WithAttrs(as), h.out}
}

func (h *logHandler) WithGroup(name string) slog.Handler {
	return &logHandler{h.inner.WithGroup(name), h.out}
}

// priority is the level as syslog counts.
func priority(l slog.Level) int {
	switch {
	case l >= slog.LevelError:
		return 3
	case l >= slog.LevelWarn:
		return 4
	case l >= slog.LevelInfo:
		return 6
	}
	return 7
}

// toJournal tells whether f is the stream that systemd connected to the journal.
func toJournal(f *os.File) bool {
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return false
	}
	return os.Getenv("JOURNAL_STREAM") == fmt.Sprintf("%d:%d", st.Dev, st.Ino)
}
