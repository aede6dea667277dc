package classic

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/node/classic/handler"
)

// TestOutage: an hour of failures is a few lines, and its end is told.
func TestOutage(t *testing.T) {
	var o outage
	start := time.Now()
	told := 0
	for now := start; now.Before(start.Add(150 * time.Minute)); now = now.Add(time.Minute) {
		if o.failed(now, errors.New("rsync: exit code 255, try "+now.String()), true) {
			told++
		}
	}
	if told != 3 {
		t.Errorf("told %d times in 150 minutes, want at 0, 60 and 120", told)
	}
	if !o.failed(start.Add(150*time.Minute), errors.New("rsync: killed"), true) {
		t.Error("another reason is not told")
	}
	var log bytes.Buffer
	o.succeeded(start.Add(3*time.Hour), true, slog.New(slog.NewTextHandler(&log, nil)))
	o.succeeded(start.Add(4*time.Hour), false, slog.New(slog.NewTextHandler(&log, nil)))
	if strings.Count(log.String(), "\n") != 1 || !strings.Contains(log.String(), "after=3h0m0s tries=151") {
		t.Errorf("the end is told as %q", log.String())
	}
	if !o.failed(start.Add(5*time.Hour), errors.New("rsync: killed"), false) {
		t.Error("the next outage is not told")
	}
	// A path that always fails is not logged again just because others succeed.
	o.succeeded(start.Add(5*time.Hour), true, slog.New(slog.NewTextHandler(&log, nil)))
	if o.failed(start.Add(5*time.Hour), errors.New("rsync: killed"), false) || strings.Count(log.String(), "\n") != 1 {
		t.Errorf("told again: %s", log.String())
	}
}

// TestHushed: what a handler prints again and again while it fails is told once.
func TestHushed(t *testing.T) {
	var o outage
	var out, errs bytes.Buffer
	r := handler.Runner{UID: -1, GID: -1, Stdout: &out, Stderr: &errs}
	run := func(script string) {
		if _, err := o.quietRunner(r)(context.Background(), handler.Command{Program: "sh", Args: []string{"-c", script}}); err != nil {
			o.failed(time.Now(), err, false)
		} else {
			o.succeeded(time.Now(), false, slog.New(slog.DiscardHandler))
		}
	}
	for range 3 { // rsync's own words depend on who is first to see that ssh has ended
		run("echo a; echo refused $$ >&2; exit 255")
		run("echo refused, broken $$ >&2; exit 12")
	}
	if got := strings.Count(errs.String(), "refused"); got != 3 || strings.Count(out.String(), "a") != 2 { // live, and the first of each that was kept back
		t.Errorf("told %d times: %q, %q", got, out.String(), errs.String())
	}
	run("echo denied >&2; exit 255")
	run("echo sent")
	run("echo sent")
	if !strings.HasSuffix(errs.String(), "denied\n") || !strings.HasSuffix(out.String(), "sent\nsent\n") {
		t.Errorf("what is new is not told: %q, %q", out.String(), errs.String())
	}
}

// TestWayOut: a handler that always ends with 1 is met with the option for that.
func TestWayOut(t *testing.T) {
	failed := errors.New("cp: exit code 1")
	for _, tt := range []struct {
		mode Mode
		code int
		err  error
		want bool
	}{{Direct, 1, failed, true}, {RsyncDirect, 23, failed, false}, {Shell, 137, failed, false}, {Simple, handler.CodeTimeout, handler.ErrTimeout, false}} {
		got := ignoreAdvice(&Config{Mode: tt.mode}, result{code: tt.code, err: tt.err})
		if (len(got) == 2) != tt.want || tt.want && !strings.Contains(got[1].(string), "--ignore-exitcode=1") {
			t.Errorf("%+v: %v", tt, got)
		}
	}
}
