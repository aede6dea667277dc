package classic

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestOneFails: what a handler never takes holds nothing else up, and is not tried
// with it.
func TestOneFails(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("a")
	for _, f := range []string{"a", "b", "c", "d", "zz"} {
		w.write("a/"+f, "1")
	}
	w.script("our/h", `echo "$4" >> /run/log; [ "$4" != /a/c ]`)
	r := w.start(`exec clsync -w0 -t0 -Msimple -Sh -W/a --ignore-failures --status-file /run/status`)
	count := func(p string) int { return strings.Count(w.read("run/log"), p+"\n") }
	w.eventually("all of the first pass", 10*time.Second, func() bool { return count("/a/zz") == 1 })
	w.write("a/d", "later")
	w.write("a/zz", "later")
	w.eventually("later changes", 10*time.Second, func() bool { return count("/a/d") > 1 && count("/a/zz") > 1 })
	w.eventually("another try", 10*time.Second, func() bool { return count("/a/c") > 1 })
	if count("/a/a") != 1 || count("/a/b") != 1 {
		t.Errorf("what was taken is handed over again:\n%s", w.read("run/log"))
	}
	if s := w.read("run/status"); s != "synchandler error" {
		t.Errorf("the status is %q", s)
	}
	if code := r.stop(syscall.SIGTERM); code != 0 {
		t.Errorf("code %d", code)
	}
}

// TestDeletionBeforeFullPass: a full pass takes the place of all that waits, but only rsync finds deletions by itself.
func TestDeletionBeforeFullPass(t *testing.T) {
	t.Parallel()
	for name, options := range map[string]string{
		"a list":              "-Mshell -Sh",
		"a list that fails":   "-Mshell -Sh --ignore-failures",
		"a possible pair":     "-Mrsyncdirect --rsync-prefer-include --modification-signature '*'",
		"rsync that fails":    "-Mrsyncdirect --rsync-prefer-include --ignore-failures",
		"recursive":           "-Mshell -Sh --have-recursive-sync",
		"rsync, each by name": "-Mrsyncdirect --rsync-prefer-include",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.write("a/gone", "1")
			const mayFail = `if [ -e /run/fail ]; then rm /run/fail; exit 1; fi; `
			w.script("our/rsync", mayFail+`exec /usr/bin/rsync "$@"`)
			w.script("our/h", mayFail+`if [ "$1" = synclist ] && grep -q ' 512 gone$' "$3"; then rm /b/gone; else cp -a /a/. /b; fi`)
			m := startMirror(w, options+" -d3")
			w.write("run/standby", "")
			w.check(os.Remove(w.path("a/gone")))
			m.awaitInspection("marker")
			if strings.Contains(options, "--ignore-failures") {
				w.write("run/fail", "")
			}
			w.check(m.cmd.Process.Signal(syscall.SIGUSR2))
			w.eventually("the signal", 10*time.Second, func() bool { return strings.Contains(m.errout.String(), "USR2") })
			w.check(os.Remove(w.path("run/standby")))
			w.eventually("the deletion", 10*time.Second, func() bool { return !w.exists("b/gone") })
		})
	}
}

// TestFailedBuild: a handler that is told no paths is run again with the next change,
// and not before.
func TestFailedBuild(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/f.c", "1")
	w.script("our/h", `echo run >> /run/log; exit 2`)
	w.start(`exec clsync -w0 -t0 -Mdirect -Sh -W/a -r1 --ignore-failures -- build`)
	runs := func() int { return strings.Count(w.read("run/log"), "run") }
	w.eventually("the first run", 10*time.Second, func() bool { return runs() == 1 })
	<-time.After(2500 * time.Millisecond) // nothing may happen for that long: there is no condition to wait for
	if runs() != 1 {
		t.Errorf("%d runs without a change", runs())
	}
	w.mkdir("a/new")
	w.eventually("a run for a change", 10*time.Second, func() bool { return runs() == 2 })
}

// TestSingleRunFails: a single run ends though its handler fails, with 0 only where
// failures are to be ignored.
func TestSingleRunFails(t *testing.T) {
	t.Parallel()
	for options, want := range map[string]int{
		"--only-initialsync":                      23,
		"--exit-on-no-events":                     23,
		"--max-iterations=1":                      23,
		"--only-initialsync --ignore-failures":    0,
		"--exit-on-no-events --ignore-failures":   0,
		"--max-iterations=1 --ignore-failures":    0,
		"--exit-on-no-events --max-iterations=20": 23,
	} {
		t.Run(options, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.write("a/f", "1")
			w.mkdir("b")
			w.script("our/h", "exit 23")
			code, r := w.run(`clsync -t0 -Mrsyncdirect -S h -W/a -D/b ` + options)
			if code != want || !strings.Contains(r.errout.String(), "handler failed") {
				t.Errorf("code %d, want %d", code, want)
			}
		})
	}
}
