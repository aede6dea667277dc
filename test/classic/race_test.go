package classic

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// wrapRsync has something done in the moment between our look and rsync's: the first
// time that it is started and told what.
func wrapRsync(w *world, what, do string) {
	w.script("our/rsync", fmt.Sprintf(`case "$*" in *'%s'*) if mkdir /run/once 2>/dev/null; then %s; fi;; esac; /usr/bin/rsync "$@"; code=$?; grep -rl "a secret" /b >> /run/leaks; exit $code`, what, do))
}

// TestRulesRace: what comes up while rsync is being told what to copy, and is
// excluded, is not copied, neither by the initial sync nor later. What is admitted
// comes as its own change.
func TestRulesRace(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/sub/f", "1")
	w.write("a/old", "1")
	w.write("a/secret0", "1")
	w.write("b/stale/x", "goes")
	w.write("rules", "-*secret")
	wrapRsync(w, "-aH", "echo 1 > /a/secret1; echo 1 > /a/sub/secret2; mkdir /a/sub/secret3; echo 1 > /a/sub/secret3/f; echo 1 > /a/sub/fine")
	w.start(`exec clsync -w0 -t0 -T0 -Mrsyncdirect -W/a -D/b -R /rules`)
	w.eventually("the first copy", 5*time.Second, func() bool { return w.exists("b/sub/fine") && w.exists("b/old") && !w.exists("b/stale") })
	// A name that goes and comes again, as a folder with what must not be copied.
	w.check(os.Remove(w.path("run/once")))
	wrapRsync(w, "-aH", "mkdir /a/old; echo 1 > /a/old/secret4; echo 1 > /a/old/fine")
	w.check(os.Remove(w.path("a/old")))
	w.eventually("what came again", 5*time.Second, func() bool { return w.exists("b/old/fine") })
	walk(w, "b", func(p string, _ os.FileInfo) {
		if strings.Contains(p, "secret") {
			t.Errorf("%s was copied", p)
		}
	})
}

// TestRulesRaceOld: the same for a name that goes and comes again, where rsync can only be
// told patterns.
func TestRulesRaceOld(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/old", "1")
	w.mkdir("b")
	w.write("rules", "-*secret")
	w.script("our/rsync", `case "$1" in -VV|--version) echo "rsync  version 3.2.7  protocol version 31"; exit;; esac
	if [ ! -e /a/old ] && mkdir /run/once; then mkdir /a/old; echo 1 > /a/old/secret; echo 1 > /a/old/fine; fi; exec /usr/bin/rsync "$@"`)
	w.start(`exec clsync -w0 -t0 -T0 -Mrsyncdirect -W/a -D/b -R /rules --status-file /run/status`)
	w.eventually("the first copy", 5*time.Second, func() bool { return w.exists("b/old") && w.read("run/status") == "running" })
	w.check(os.Remove(w.path("a/old")))
	w.eventually("what came again", 5*time.Second, func() bool { return w.exists("b/old/fine") })
	if w.exists("b/old/secret") {
		t.Error("what is excluded was copied")
	}
}

// TestLinkBecameFolder: where a link stands at the destination a folder has come since; with
// rules, too, what the link leads to stays as it is.
func TestLinkBecameFolder(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/d/f", "1")
	w.write("outside/x", "1")
	w.mkdir("b")
	w.check(os.Symlink("/outside", w.path("b/d")))
	w.write("rules", "-*secret")
	if code, _ := w.run(`exec clsync --only-initialsync -Mrsyncdirect -W/a -D/b -R /rules`); code != 0 {
		t.Errorf("code %d", code)
	}
	w.equal("a", "b", time.Second)
	if !w.exists("outside/x") || w.exists("outside/f") {
		t.Error("what the link led to was changed")
	}
}

// TestLinkRace: a folder that becomes a link out of the tree, in the moment between
// our look and rsync's, leads nobody out. Its owner is not ours.
func TestLinkRace(t *testing.T) {
	t.Parallel()
	for _, owner := range []string{"nobody", "root"} {
		t.Run(owner, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.write("a/d/f", "1")
			w.write("outside/f", "a secret")
			w.mkdir("b")
			wrapRsync(w, "--files-from", "mv /a/d /a/was; ln -s /outside /a/d; chown -h "+owner+" /a/d")
			w.start(`exec clsync -w0 -t0 -T0 -Mrsyncdirect -W/a -D/b --status-file /run/status`)
			w.eventually("the first copy", 5*time.Second, func() bool { return w.exists("b/d/f") && w.read("run/status") == "running" })
			w.write("a/d/f", "22")
			w.equal("a", "b", 10*time.Second)
			if _, err := os.Readlink(w.path("b/d")); err != nil {
				t.Errorf("the link is none: %v", err)
			}
			if !w.exists("run/once") {
				t.Error("no list of paths was told")
			}
			if leaks := w.read("run/leaks"); leaks != "" {
				t.Errorf("what lies outside was copied to:\n%s", leaks)
			}
		})
	}
}

// TestBusyTree: rsync fails again and again where something changes under its hands. That
// ends nothing, unless it goes on when all is quiet.
func TestBusyTree(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		mode string
		code int
	}{{"rsyncdirect", 2}, {"rsyncdirect", 23}, {"rsyncshell -S /our/handler", 23}} {
		code := tt.code
		t.Run(fmt.Sprint(strings.Fields(tt.mode)[0], " ", code), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.write("a/f", "1")
			w.mkdir("b")
			w.script("our/rsync", fmt.Sprintf(`if [ -e /run/busy ] && [ "$1" = -aH ]; then
	echo >> /run/failed; [ -e /run/quiet ] || echo "$$" > /a/other; exit %d; fi; exec /usr/bin/rsync "$@"`, code))
			w.script("our/handler", rsyncShell)
			r := w.start(`exec clsync -w0 -t0 -T0 -M` + tt.mode + ` -W/a -D/b --status-file /run/status`)
			w.eventually("the first copy", 5*time.Second, func() bool { return w.exists("b/f") && w.read("run/status") == "running" })
			w.write("run/busy", "")
			w.write("a/f", "22")
			w.eventually("a few failures", 10*time.Second, func() bool { return strings.Count(w.read("run/failed"), "\n") >= 6 || r.over() }) // two a sync
			w.check(os.Remove(w.path("run/busy")))
			w.equal("a", "b", 10*time.Second)
			w.write("run/quiet", "")
			w.write("run/busy", "")
			w.write("a/f", "333")
			if got := r.wait(10 * time.Second); got != code {
				t.Errorf("with a failure that stays it ends with %d", got)
			}
		})
	}
}

// TestHardLinkVanishes: the first name of a changed file goes after rsync has listed it. Left to itself, rsync would
// hang or leave the other name as it was.
func TestHardLinkVanishes(t *testing.T) {
	t.Parallel()
	for name, option := range map[string]string{"files-from": "", "patterns": "--exclude=.git"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.write("a/x", "1")
			w.check(os.Link(w.path("a/x"), w.path("a/y")))
			m := startMirror(w, "-Mrsyncdirect -d3 -- "+option+" %RSYNC-ARGS% --bwlimit=1000 %watch-dir%/ /b/")
			w.write("run/standby", "")
			w.write("a/big", strings.Repeat("x", 3<<20)) // it goes first, and takes three seconds
			w.write("a/x", "22")
			m.awaitInspection("marker")
			w.check(os.Remove(w.path("run/standby")))
			w.eventually("the transfer", 10*time.Second, func() bool {
				begun, _ := filepath.Glob(w.path("b/.big.*")) // the pattern is well formed
				return len(begun) > 0 || w.exists("b/big")
			})
			w.check(os.Remove(w.path("a/x")))
			m.awaitEqual()
		})
	}
}

// TestTempName: a name that is used again and again, and was there just when rsync looked,
// does not stay at the destination.
func TestTempName(t *testing.T) {
	t.Parallel()
	for name, option := range map[string]string{"rules": "-R /rules", "signature": "--modification-signature size,mtime", "no table": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.write("rules", "-*^secret")
			w.write("a/f.tmp", "1")
			w.mkdir("b")
			// Nobody but rsync sees what is there meanwhile.
			w.script("our/rsync", `case "$*" in *files-from*) if [ ! -e /a/f.tmp ] && mkdir /run/once 2>/dev/null; then
	kill -STOP $PPID; echo 1 > /a/f.tmp; /usr/bin/rsync "$@"; code=$?; rm /a/f.tmp; kill -CONT $PPID; exit $code; fi;; esac; exec /usr/bin/rsync "$@"`)
			w.start(`exec clsync -w0 -t0 -T0 -Mrsyncdirect -W/a -D/b --status-file /run/status ` + option)
			w.eventually("the first copy", 5*time.Second, func() bool { return w.exists("b/f.tmp") && w.read("run/status") == "running" })
			w.check(os.Rename(w.path("a/f.tmp"), w.path("a/f")))
			w.equal("a", "b", 10*time.Second)
			if !w.exists("run/once") {
				t.Error("no list of paths was told")
			}
		})
	}
}

// TestBrokenConnection: an rsync that could not do anything for a while is told lists after
// that, as before.
func TestBrokenConnection(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/f", "1")
	w.mkdir("b")
	w.script("our/rsync", `if [ -e /run/down ] && [ "$1" = -aH ]; then echo >> /run/failed; exit 12; fi; echo "$@" >> /run/args; exec /usr/bin/rsync "$@"`)
	w.start(`exec clsync -w0 -t0 -T0 -r0 -Mrsyncdirect -W/a -D/b --status-file /run/status`)
	w.eventually("the first copy", 5*time.Second, func() bool { return w.exists("b/f") && w.read("run/status") == "running" })
	w.write("run/down", "")
	w.write("a/f", "22")
	w.eventually("two failures", 10*time.Second, func() bool { return strings.Count(w.read("run/failed"), "\n") >= 2 })
	w.check(os.Remove(w.path("run/down")))
	w.equal("a", "b", 10*time.Second)
	w.write("run/args", "")
	w.write("a/f", "333")
	w.equal("a", "b", 10*time.Second)
	if args := w.read("run/args"); !strings.Contains(args, "files-from") {
		t.Errorf("rsync was told:\n%s", args)
	}
}

// TestOldRsync: one that knows no lists of paths, here or at the other end, is told
// patterns, and no change is lost.
func TestOldRsync(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"here":  `case "$1" in -VV|--version) echo "rsync  version 3.1.3  protocol version 31"; exit;; esac`,
		"there": `case "$*" in *files-from*) exit 12;; esac`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.write("a/d/f", "1")
			w.mkdir("b")
			w.script("our/rsync", script+`; echo "$@" >> /run/args; exec /usr/bin/rsync "$@"`)
			w.start(`exec clsync -w0 -t0 -T0 -Mrsyncdirect -W/a -D/b --status-file /run/status`)
			w.eventually("the first copy", 5*time.Second, func() bool { return w.exists("b/d/f") && w.read("run/status") == "running" })
			for i := range 3 {
				w.write("a/d/f", fmt.Sprint("edit ", i))
				w.equal("a", "b", 5*time.Second)
			}
			if args := w.read("run/args"); strings.Contains(args, "files-from") || strings.Count(args, "include-from") < 4 {
				t.Errorf("rsync was told:\n%s", args)
			}
		})
	}
}
