package classic

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// rsyncShell is a handler for mode rsyncshell that copies /a to /b.
const rsyncShell = `exec rsync -aH --delete --modify-window=-1 ${4:+--exclude-from="$4"} --include-from="$3" --exclude='*' /a/ /b/`

// A mirror is a run of the program from /a to /b, which the file /run/standby holds.
type mirror struct {
	*world
	*running
}

// startMirror returns once the first copy is done. /rules leaves out what ends in .tmp.
func startMirror(w *world, options string) mirror {
	w.mkdir("b")
	w.write("a/first", "1")
	w.write("rules", `-*\.tmp$`)
	w.script("our/handler", rsyncShell)
	r := w.start(`exec clsync -w0 -t0 -T0 -W/a -D/b --status-file /run/status --standby-file /run/standby ` + options)
	w.eventually("the first copy", 10*time.Second, func() bool { return w.exists("b/first") && w.read("run/status") == "running" })
	return mirror{w, r}
}

// awaitInspection makes a file and waits until the program has seen it. That needs -d3.
func (m mirror) awaitInspection(name string) {
	m.write("a/"+name, "1")
	m.eventually("the inspection of "+name, 10*time.Second, func() bool { return strings.Contains(m.errout.String(), "changed path="+name) })
}

// exchange swaps two paths at once, so that the program sees neither absent.
func (m mirror) exchange(a, b string) {
	m.check(unix.Renameat2(unix.AT_FDCWD, m.path(a), unix.AT_FDCWD, m.path(b), unix.RENAME_EXCHANGE))
}

var folderTimes = regexp.MustCompile(`(?m)^\.d\.\.t\.{6} .*\n`)

// awaitEqual waits until /b is like /a. The times of folders are left out: with rules, a deletion does not sync them.
func (m mirror) awaitEqual() {
	m.t.Helper()
	m.become("a", "b", 20*time.Second, func(a, b string) string {
		if m.over() {
			m.t.Fatal("the program has ended")
		}
		return folderTimes.ReplaceAllString(m.same(a, b), "")
	})
}

// TestFolderReplacedAmongMany: a folder becomes a symlink, as in the upgrade of a package, beside so many
// other changes that a wildcard stands for them. The program cannot look at the destination.
func TestFolderReplacedAmongMany(t *testing.T) {
	t.Parallel()
	for name, option := range map[string]string{"no table": "", "a table": "--exclude-mount-points", "polling": "--monitor=poll"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.write("a/doc/package/copyright", "1")
			m := startMirror(w, "-Mrsyncdirect "+option+" -- --exclude=.git %RSYNC-ARGS% /a/ /b/")
			w.write("run/standby", "")
			for i := range 120 {
				w.write(fmt.Sprint("a/doc/", i), "1")
			}
			w.check(os.Rename(w.path("a/doc/package"), w.path("old")))
			w.check(os.Symlink("1", w.path("a/doc/package")))
			w.check(os.Remove(w.path("run/standby")))
			m.awaitEqual()
		})
	}
}

// TestFolderReplacedWhileQueued: changes in a folder still wait when a file takes its name. They fill several lists.
func TestFolderReplacedWhileQueued(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/d/old", "1")
	m := startMirror(w, "-Mrsyncshell -S /our/handler --rsync-inclimit=2 -d3")
	w.write("run/standby", "")
	w.write("a/d/f", "1")
	w.check(os.Link(w.path("a/d/f"), w.path("a/d/link"))) // hard links go first
	m.awaitInspection("marker")
	w.check(os.Rename(w.path("a/d"), w.path("old")))
	w.write("a/d", "a file")
	w.check(os.Remove(w.path("run/standby")))
	m.awaitEqual()
}

// TestFolderWasAFileMeanwhile: rsync never sees the file, so it has to be told what the first folder had.
func TestFolderWasAFileMeanwhile(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/d/old", "1")
	w.write("file", "1")
	w.write("folder/new", "1")
	m := startMirror(w, "-Mrsyncdirect -R /rules -d3")
	w.write("run/standby", "")
	for _, next := range []string{"file", "folder"} {
		m.exchange(next, "a/d")
		m.awaitInspection("after-" + next)
	}
	w.check(os.Remove(w.path("run/standby")))
	m.awaitEqual()
}

// TestExcludedTakesAName: changes of some paths still wait when things of another kind take their names. The rules leave those out.
func TestExcludedTakesAName(t *testing.T) {
	t.Parallel()
	for name, args := range map[string]string{"files-from": "", "patterns": "-- --exclude=.git %RSYNC-ARGS% /a/ /b/"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.write("kinds", "-f^d$\n-d^cache$\n+f.*\n+d.*\n-*.*\n")
			for _, p := range []string{"a/d/f", "a/edited", "a/deleted"} {
				w.write(p, "1")
			}
			m := startMirror(w, "-Mrsyncdirect -R /kinds -d3 "+args)
			w.write("run/standby", "")
			w.write("a/d/f", "22")
			w.write("a/edited", "22")
			w.write("a/cache", "1")
			w.check(os.Chmod(w.path("a/d"), 0o700))
			w.check(os.Remove(w.path("a/deleted")))
			m.awaitInspection("marker")
			w.write("file", "a secret")
			w.write("folder/f", "a secret")
			m.exchange("file", "a/d")
			m.exchange("folder", "a/cache")
			for _, p := range []string{"a/edited", "a/deleted"} {
				w.check(os.Symlink("a secret", w.path("link")))
				w.check(os.Rename(w.path("link"), w.path(p)))
			}
			w.check(os.Remove(w.path("run/standby")))
			w.eventually("the batch", 10*time.Second, func() bool { return w.exists("b/marker") })
			w.write("a/later", "1")
			w.eventually("the next batch", 10*time.Second, func() bool { return w.exists("b/later") })
			for p, want := range map[string]os.FileMode{"b/d": os.ModeDir, "b/cache": 0, "b/edited": 0, "b/deleted": 0} {
				if fi, err := os.Lstat(w.path(p)); err == nil && fi.Mode().Type() != want {
					t.Errorf("%s was copied", p)
				}
			}
		})
	}
}

// TestFolderInTheWayIsPutAside: also by the first pass of an instance that may get a partner, which deletes nothing else.
func TestFolderInTheWayIsPutAside(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/d", "a file")
	w.write("b/d/f", "theirs")
	w.write("b/extra", "theirs")
	startMirror(w, "-Mrsyncdirect --modification-signature '*'")
	for p, want := range map[string]string{"b/d": "a file", "b/.clsync/aside/d/f": "theirs", "b/extra": "theirs"} {
		if got := w.read(p); got != want {
			t.Errorf("%s has %q, want %q", p, got, want)
		}
	}
}

// TestFolderComesBack: rsync sees another state of a folder than the program did.
func TestFolderComesBack(t *testing.T) {
	t.Parallel()
	for name, option := range map[string]string{"rules": "-R /rules", "a table": "--exclude-mount-points", "no table": ""} {
		t.Run("made again, "+name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.write("a/build/old", "1")
			wrapRsync(w, "--files-from", "mkdir /a/build; echo 1 > /a/build/new")
			w.mkdir("run/once")
			m := startMirror(w, "-Mrsyncdirect "+option)
			w.check(os.Remove(w.path("run/once")))
			w.check(os.Rename(w.path("a/build"), w.path("old")))
			w.eventually("the new folder", 10*time.Second, func() bool { return w.exists("b/build/new") })
			m.awaitEqual()
		})
		t.Run("renamed back, "+name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.write("a/d/f", "1")
			w.script("our/rsync", `[ -e /run/away ] && rm /run/away || exec /usr/bin/rsync "$@"
				kill -STOP $PPID; mv /a/d /away; /usr/bin/rsync "$@"; mv /away /a/d; kill -CONT $PPID; touch /run/back`)
			m := startMirror(w, "-Mrsyncdirect "+option)
			w.write("run/away", "")
			w.check(os.Chmod(w.path("a/d"), 0o750))
			w.eventually("the renames", 10*time.Second, func() bool { return w.exists("run/back") })
			m.awaitEqual()
		})
	}
}
