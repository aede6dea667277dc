package classic

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestCustomSignals: what a block says is put over what counts, in the background too,
// where the file was named from another folder. What cannot change is told.
func TestCustomSignals(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("a")
	w.write("home/conf", "[default]\nmode = direct\nwatch-dir = /a\nsync-handler = h\ndelay-collect = 0\ndelay-sync = 0\n[night]\ndebug = 2\nthreshold-bigfile = 10\n[other]\nuid = nobody\n")
	w.script("our/h", `echo "$@" >> /run/calls`)
	code, _ := w.run(`cd /home && clsync -b -Ysyslog -H conf --custom-signals 40:night,41:other`)
	if code != 0 {
		t.Fatalf("code %d", code)
	}
	pid := w.daemon()
	w.ends(pid)
	w.write("a/1", strings.Repeat("x", 20))
	w.eventually("a file that is not big", 5*time.Second, func() bool {
		return strings.HasSuffix(w.read("run/calls"), " 1\n") || strings.HasSuffix(w.read("run/calls"), "\n1\n")
	})
	w.check(syscall.Kill(pid, 40))
	w.eventually("the block", 5*time.Second, func() bool { return strings.Contains(w.syslog.String(), "configuration taken over") })
	w.write("home/2", strings.Repeat("x", 20)) // and never small, as a file is that is just made
	w.check(os.Rename(w.path("home/2"), w.path("a/2")))
	w.write("a/3", "x")
	w.eventually("a small file", 5*time.Second, func() bool { // a late event of the first may share its run
		return slices.Contains(strings.Fields(w.read("run/calls")), "3")
	})
	if calls := w.read("run/calls"); strings.Contains(calls, "2") {
		t.Errorf("threshold-bigfile has not changed: %q", calls)
	}
	w.eventually("debugging", 5*time.Second, func() bool { return strings.Contains(w.syslog.String(), `msg="hands over" path=3`) })
	w.check(syscall.Kill(pid, 41))
	w.eventually("what needs a restart", 5*time.Second, func() bool {
		return strings.Contains(w.syslog.String(), "these need a restart") && strings.Contains(w.syslog.String(), "[uid]")
	})
}

// TestQuitHook: the pre-exit hook runs when a daemon is told to end by QUIT, and what
// it changes is handed over. TERM does not wait for it.
func TestQuitHook(t *testing.T) {
	t.Parallel()
	for _, s := range []syscall.Signal{syscall.SIGQUIT, syscall.SIGTERM} {
		w := newWorld(t)
		w.write("a/f", "1")
		w.mkdir("b")
		w.script("our/stop", `echo "$1" > /a/last`)
		r := w.start(`exec clsync -Mrsyncdirect -W/a -D/b --status-file /run/status -l me --pre-exit-hook stop`)
		w.eventually("the first copy", 5*time.Second, func() bool { return w.exists("b/f") && w.read("run/status") == "running" })
		if code := r.stop(s); code != 0 || (w.read("b/last") == "me\n") != (s == syscall.SIGQUIT) {
			t.Errorf("%v: code %d, the hook's file: %q", s, code, w.read("b/last"))
		}
	}
}

// TestExitHook: a daemon that is told to end has ended well. One that has not copied
// all once, or that was to end by itself, has not.
func TestExitHook(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		options string
		copied  bool
	}{{"", true}, {"", false}, {"--exit-on-no-events", false}} {
		for _, s := range []syscall.Signal{syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGINT} {
			if s == syscall.SIGQUIT && !c.copied {
				continue // that waits
			}
			w := newWorld(t)
			w.write("a/f", "1")
			w.script("our/h", map[bool]string{true: `touch /run/called`, false: `touch /run/called; exec sleep 60`}[c.copied])
			w.script("our/end", `echo "$1 $CLSYNC_STATUS $CLSYNC_ITERATION" > /run/end`)
			r := w.start(`exec clsync -Mdirect -Sh -W/a --status-file /run/status --exit-hook end ` + c.options)
			w.eventually("the handler", 5*time.Second, func() bool {
				return w.exists("run/called") && (!c.copied || w.read("run/status") == "running")
			})
			code := r.stop(s)
			if !c.copied {
				if code != 0 || w.exists("run/end") {
					t.Errorf("%v %s: code %d; the hook has run: %v", s, c.options, code, w.exists("run/end"))
				}
			} else if code != 0 || w.read("run/end") != "nolabel exiting 2\n" {
				t.Errorf("%v: code %d, the hook said %q", s, code, w.read("run/end"))
			}
		}
	}
}

// TestDebugLevels: each level says more than the one before.
func TestDebugLevels(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("a")
	w.script("our/h", `[ -e /a/new ] || echo 1 > /a/new`)
	said := []string{"msg=run ", `msg="hands over"`, "msg=changed", "msg=hint", "msg=turn"}
	for level := range 7 {
		w.check(os.RemoveAll(w.path("a/new")))
		code, r := w.run(fmt.Sprintf(`clsync -Mdirect -Sh -W/a --exit-on-no-events -d%d`, level))
		if code != 0 {
			t.Errorf("level %d: code %d", level, code)
		}
		for i, what := range said {
			if strings.Contains(r.errout.String(), what) != (level > i) {
				t.Errorf("level %d says %s: %v", level, what, level <= i)
			}
		}
	}
}
