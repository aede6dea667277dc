package classic

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestBadInput: what is wrong is said first, with the code it always had.
func TestBadInput(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("a", "b", "lists")
	w.write("file", "")
	w.write("rules.bad", "+x^foo$\n")
	w.write("rules.sign", "f^foo$\n")
	for line, want := range map[string]int{
		`-Mrsyncdirect -W/none -D/b`:                                     2,
		`-Mrsyncdirect -W/a -D/none`:                                     2,
		`-Mrsyncdirect -W/a`:                                             22,
		`-W/a -D/b`:                                                      22,
		`-Mwrong -W/a -D/b`:                                              14,
		`-Mrsyncdirect -D/b`:                                             14,
		`-Mrsyncdirect -W/file -D/b`:                                     20,
		`-Mrsyncdirect -W/a -D/file`:                                     20,
		`-Mrsyncdirect -W/a -D/`:                                         22,
		`-Mrsyncdirect -W/a -D/b -x abc`:                                 14,
		`-Mrsyncdirect -W/a -D/b -t abc`:                                 14,
		`-Mrsyncdirect -W/a -D/b -t 1.5`:                                 14,
		`-Mrsyncdirect -W/a -D/b -ddd`:                                   14,
		`-Mrsyncdirect -W/a -D/b --nonsense`:                             22,
		`-Mrsyncdirect -W/a -D/b -Y nowhere`:                             22,
		`-Mrsyncdirect -W/a -D/b --monitor bsm`:                          14,
		`-Mrsyncdirect -W/a -D/b --exit-hook /file`:                      2,
		`-Mrsyncdirect -W/a -D/b -L /none/lists`:                         2,
		`-Mrsyncdirect -W/a -D/b -L /lists`:                              13,
		`-Mrsyncdirect -W/a -D/b -z /none/pid`:                           2,
		`-Mrsyncdirect -W/a -D/b -H /none/conf`:                          255,
		`-Mrsyncdirect -W/a -D/b -R none`:                                2,
		`-Mrsyncdirect -W/a -D/b -R /rules.bad`:                          22,
		`-Mrsyncdirect -W/a -D/b -R /rules.sign`:                         22,
		`-Mso -W/a`:                                                      22,
		`-Mrsyncso -W/a`:                                                 22,
		`-Mshell -W/a`:                                                   22,
		`-Mrsyncdirect -W/a -D/b --modification-signature nonsense`:      22,
		`-Mrsyncdirect -W/a -D/b --seccomp-filter`:                       22,
		`-Mrsyncdirect -W/a -D/b --chroot /x`:                            22,
		`-Mrsyncdirect -W/a -D/b -c 10.0.0.1`:                            22,
		`-Mrsyncdirect -W/a -D/b --socket-mod 600`:                       22,
		`-Mrsyncdirect -W/a -D/b --skip-initialsync --exit-on-no-events`: 22,
		`-Mrsyncdirect -W/a -D/b --only-initialsync --exit-on-no-events`: 22,
		`-Mrsyncdirect -W/a -D/b --skip-initialsync --only-initialsync`:  22,
		`-Mrsyncdirect -W/a -D/b --skip-initialsync -F`:                  22,
		`-Mrsyncdirect -W/a -D/b -p safe --only-initialsync`:             22,
		`-Mrsyncdirect -W/a -D/b --have-recursive-sync`:                  22,
		`-Mrsyncdirect -W/a -D/b --synclist-simplify`:                    22,
		`-Msimple -S echo -W/a --standby-file /x`:                        22,
		`-Mrsyncdirect -W/a -D/b --mod uid --cancel-syscalls mon_stat`:   22,
		`-Mrsyncdirect -W/a -D/b --max-iterations 1 -p full`:             22,
		`-h`:        0,
		`--version`: 0,
		`-Mrsyncdirect -W/a -D/b --only-i -o1 -O2`: 61, // accepted; the source is empty
	} {
		if want == 61 {
			w.write("b/f", "")
		}
		code, r := w.run("clsync " + line)
		if code != want {
			t.Errorf("%s: code %d, want %d\n%s", line, code, want, r.errout.String())
		}
		if code != 0 && strings.Count(r.errout.String(), "\n") < 1 {
			t.Errorf("%s: nothing is said", line)
		}
		if q, r := w.run("clsync " + line + " -q"); q != want {
			t.Errorf("quiet: %s: code %d, want %d\n%s", line, q, want, r.errout.String())
		}
	}
}

// TestIgnoredOptions: each is told of in one line.
func TestIgnoredOptions(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/f", "1")
	w.mkdir("b")
	code, r := w.run(`clsync -Mrsyncdirect -W/a -D/b --only-initialsync -C CAP_KILL --fts-experimental-optimization -o1 -O 2 --cluster-scan-dl-max=3 --cancel-syscalls mon_stat`)
	if n := strings.Count(r.errout.String(), "has no effect"); code != 0 || n != 6 || w.same("a", "b") != "" {
		t.Errorf("code %d, %d options told of, difference %q\n%s", code, n, w.same("a", "b"), r.errout.String())
	}
}

// TestHostPath: host:path is another host, with or without a user.
func TestHostPath(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("a")
	w.write("a/f", "")
	w.script("our/rsync", `echo "$@" > /run/args`)
	for _, dest := range []string{"another:/x", "u@another:x", "another::mod/x", "rsync://another/x"} {
		if code, _ := w.run(`clsync -Mrsyncdirect --only-initialsync -W/a -D ` + dest); code != 0 || !strings.HasSuffix(w.read("run/args"), " /a/ "+dest+"/\n") {
			t.Errorf("%s: code %d, %q", dest, code, w.read("run/args"))
		}
	}
}

// TestPidFile: it is a lock, whose holder is named.
func TestPidFile(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("a", "b")
	line := `clsync -Mdirect -Strue -W/a -z /run/pid`
	r := w.start("exec " + line)
	w.eventually("the pid", 5*time.Second, func() bool { return w.read("run/pid") == fmt.Sprint(r.cmd.Process.Pid) })
	code, again := w.run(line)
	if code != int(syscall.EBUSY) || !strings.Contains(again.errout.String(), fmt.Sprint(r.cmd.Process.Pid)) {
		t.Errorf("second instance: code %d, %s", code, again.errout.String())
	}
	w.check(r.cmd.Process.Kill())
	r.wait(5 * time.Second)
	third := w.start("exec " + line) // a file that a crash left is no obstacle
	w.eventually("the third one's pid", 5*time.Second, func() bool { return w.read("run/pid") == fmt.Sprint(third.cmd.Process.Pid) })
	if third.stop(syscall.SIGTERM); w.exists("run/pid") {
		t.Error("the pid file stays behind")
	}
}

// TestSameSecond: edits of the same size within one second arrive.
func TestSameSecond(t *testing.T) {
	t.Parallel()
	for _, signature := range []string{"''", "'*'"} {
		t.Run(signature, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.mkdir("a", "b")
			w.start(`exec clsync -w0 -t0 -T0 -Mrsyncdirect -W/a -D/b --status-file /run/status --modification-signature ` + signature)
			w.eventually("idle", 5*time.Second, func() bool { return w.read("run/status") == "running" })
			for i := range 40 {
				text := fmt.Sprintf("%04d", i)
				w.write("a/f", text)
				w.eventually("edit "+text, 3*time.Second, func() bool { return w.read("b/f") == text })
			}
		})
	}
}

// TestSameSecondAgain: so does one of before the program began.
func TestSameSecondAgain(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("b")
	second := time.Now().Truncate(time.Second)
	for i, text := range []string{"old", "new"} {
		w.write("a/f", text)
		w.check(os.Chtimes(w.path("a/f"), time.Time{}, second.Add(time.Duration(i+1))))
		if code, _ := w.run(`clsync -Mrsyncdirect -W/a -D/b --only-initialsync`); code != 0 || w.read("b/f") != text {
			t.Errorf("code %d, %q where it should be %q", code, w.read("b/f"), text)
		}
	}
}

// TestDestinationInside: a copy kept in the watched folder is no part of it.
func TestDestinationInside(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/d/f", "1")
	w.write("a/d/copy/old", "1") // not there any more
	w.start(`exec clsync -w0 -t0 -T0 -Mrsyncdirect -W/a -D/a/d/copy --status-file /run/status`)
	w.eventually("the first copy", 5*time.Second, func() bool { return w.exists("a/d/copy/d/f") && w.read("run/status") == "running" })
	for i := range 5 {
		name := fmt.Sprintf("d/%d", i)
		w.write("a/"+name, "1")
		w.eventually("a change", 3*time.Second, func() bool { return w.exists("a/d/copy/" + name) })
	}
	if w.exists("a/d/copy/old") || w.exists("a/d/copy/d/copy") {
		t.Error("the copy is no mirror of the rest, or holds itself")
	}
}

// TestDestinationInsideDeepChange: a folder that is copied as a whole does not take the destination along.
func TestDestinationInsideDeepChange(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("a/d/copy")
	w.write("a/f", "1")
	w.start(`exec clsync -w0 -t1 -Mrsyncdirect -W/a -D/a/d/copy --status-file /run/status`)
	w.eventually("the first copy", 5*time.Second, func() bool { return w.exists("a/d/copy/f") && w.read("run/status") == "running" })
	w.check(os.Rename(w.path("a/d"), w.path("a/away")))
	w.write("a/away/new", "1")
	w.check(os.Rename(w.path("a/away"), w.path("a/d")))
	w.eventually("the folder", 15*time.Second, func() bool { return w.exists("a/d/copy/d/new") && w.read("run/status") == "running" })
	if w.exists("a/d/copy/d/copy") {
		t.Error("the copy holds itself")
	}
}

// TestSignature: deleted and made again is another thing, whatever the fields.
func TestSignature(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/f", "1")
	w.mkdir("b")
	w.start(`exec clsync -w0 -t0 -T0 -Mrsyncdirect -W/a -D/b --status-file /run/status --modification-signature uid,gid`)
	w.eventually("the first copy", 5*time.Second, func() bool { return w.exists("b/f") && w.read("run/status") == "running" })
	w.check(os.Remove(w.path("a/f")))
	w.eventually("a delete", 3*time.Second, func() bool { return !w.exists("b/f") })
	w.write("a/f", "2")
	w.eventually("made again", 3*time.Second, func() bool { return w.read("b/f") == "2" })
	w.check(os.Chown(w.path("a/f"), 7, 7))
	w.equal("a", "b", 3*time.Second)
}

// TestNames: no name is an option, a macro or two lines.
func TestNames(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	populate(w, "a")
	w.script("our/h", `for a in "$@"; do printf '%s\0' "$a"; done >> /run/args`)
	if code, _ := w.run(`clsync -Mdirect -Sh -W/a --only-initialsync -- %INCLUDE-LIST%`); code != 0 {
		t.Fatalf("code %d", code)
	}
	got := map[string]bool{}
	for a := range strings.SplitSeq(w.read("run/args"), "\x00") {
		got[a] = true
		if strings.HasPrefix(a, "-") {
			t.Errorf("%q is an option", a)
		}
	}
	names := 0
	walk(w, "a", func(p string, _ os.FileInfo) {
		names++
		rel := strings.TrimPrefix(p, "a/")
		if !got[rel] && !got["./"+rel] {
			t.Errorf("%q was not told", rel)
		}
	})
	if names < 30 {
		t.Errorf("only %d names", names)
	}
	w.script("our/h", `cat "$3" > /run/list`)
	if code, _ := w.run(`clsync -Mshell -Sh -W/a -L /dev/shm/l --only-initialsync --synclist-simplify --nul-lists`); code != 0 {
		t.Fatalf("code %d", code)
	}
	list := strings.Split(strings.TrimSuffix(w.read("run/list"), "\x00"), "\x00")
	if len(list) != names+1 {
		t.Errorf("%d names in the list, want %d", len(list), names+1)
	}
	for _, p := range list {
		if !w.exists("a/" + p) {
			t.Errorf("%q is told, and is no path", p)
		}
	}
	code, r := w.run(`clsync -Mshell -Sh -W/a --only-initialsync`)
	if code != 0 || !strings.Contains(r.errout.String(), "--nul-lists") || strings.Contains(w.read("run/list"), "new\nline") {
		t.Errorf("code %d; a name of two lines:\n%s", code, r.errout.String())
	}
	for line := range strings.SplitSeq(strings.TrimSuffix(w.read("run/list"), "\n"), "\n") {
		if !strings.HasPrefix(line, "sync nolabel ") {
			t.Errorf("line %q", line)
		}
	}
}

// TestStandby: nothing starts while the file is there.
func TestStandby(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("b")
	w.write("a/f", "1")
	w.write("run/standby", "")
	w.start(`exec clsync -w0 -t0 -Mrsyncdirect -W/a -D/b --standby-file /run/standby --status-file /run/status`)
	w.eventually("a hold", 5*time.Second, func() bool { return w.read("run/status") == "hold on" })
	if w.exists("b/f") {
		t.Error("it was synced")
	}
	w.check(os.Remove(w.path("run/standby")))
	w.equal("a", "b", 5*time.Second)
}

// TestIterations: one is the initial sync alone.
func TestIterations(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/f", "1")
	w.mkdir("b")
	w.script("our/h", "echo run >> /run/log")
	for n := 1; n <= 3; n++ {
		w.check(os.RemoveAll(w.path("run/log")))
		r := w.start(fmt.Sprintf(`exec clsync -w0 -t0 -Mdirect -Sh -W/a --max-iterations=%d`, n))
		for i := 1; i <= n; i++ {
			w.eventually("a run", 5*time.Second, func() bool { return strings.Count(w.read("run/log"), "run") == i })
			// One change, one run: a file written anew is emptied first, which at zero delay may be a run of its own.
			w.check(os.Chmod(w.path("a/f"), os.FileMode(0o600+n<<3+i)))
		}
		if code := r.wait(5 * time.Second); code != 0 || strings.Count(w.read("run/log"), "run") != n {
			t.Errorf("%d iterations: code %d, %q", n, code, w.read("run/log"))
		}
	}
}

// TestSignals: what each of them does.
func TestSignals(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/f", "1")
	w.write("a/no", "1")
	w.mkdir("b")
	w.write("rules", "-f^no$")
	w.write("etc/clsync.conf", "[default]\nlabel = one\n[other]\nlabel = two\ndelay-collect = 0\n")
	r := w.start(`exec clsync -w0 -t0 -Mrsyncdirect -W/a -D/b -R /rules --status-file /run/status --dump-dir /run/dump-%label% --custom-signals 40:other -s /run/sock`)
	w.eventually("the first copy", 5*time.Second, func() bool { return w.exists("b/f") && w.read("run/status") == "running" })
	if w.exists("b/no") {
		t.Error("the rules do not count")
	}
	w.write("rules", "+*.*")
	w.check(r.cmd.Process.Signal(syscall.SIGHUP))
	w.eventually("new rules", 5*time.Second, func() bool { return w.exists("b/no") && w.read("run/status") == "running" })
	w.write("b/extra", "")
	w.check(r.cmd.Process.Signal(syscall.SIGUSR2))
	w.eventually("a full pass", 5*time.Second, func() bool { return !w.exists("b/extra") })
	w.check(r.cmd.Process.Signal(syscall.SIGIO))
	w.eventually("a dump", 5*time.Second, func() bool { return strings.Contains(w.read("run/dump-one/state.json"), `"label": "one"`) })
	w.check(r.cmd.Process.Signal(syscall.Signal(40)))
	ask := func(q string) string { return w.ask("run/sock", q) }
	w.eventually("another block", 5*time.Second, func() bool { return strings.Contains(ask(`{"command":"status"}`), `"label":"two"`) })
	if got := ask(`{"command":"set","key":"watch-dir","value":"/b"}`); !strings.Contains(got, `cannot be set`) {
		t.Error(got)
	}
	for _, q := range []string{`nonsense`, `{"command":"nonsense"}`} {
		if got := ask(q); !strings.Contains(got, `"ok":false`) || !strings.Contains(got, "status") {
			t.Error(got)
		}
	}
	if got := ask(`{"command":"pause"}`); !strings.Contains(got, `"paused":true`) {
		t.Error(got)
	}
	w.write("a/later", "")
	w.eventually("a pause", 5*time.Second, func() bool { return w.read("run/status") == "hold on" })
	if got := ask(`{"command":"resume"}`); strings.Contains(got, "hold on") {
		t.Error(got)
	}
	w.equal("a", "b", 5*time.Second)
	w.check(r.cmd.Process.Signal(syscall.SIGUSR1))
	w.check(r.cmd.Process.Signal(syscall.SIGWINCH))
	w.check(r.cmd.Process.Signal(syscall.Signal(16)))
	if code := r.stop(syscall.SIGQUIT); code != 0 || w.exists("run/sock") {
		t.Errorf("code %d, socket there %v", code, w.exists("run/sock"))
	}
}

// TestEnds: QUIT waits for the handler; TERM kills it; both hand over what waits
// when none runs.
func TestEnds(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("a")
	w.script("our/h", `[ -e /run/slow ] && touch /run/started && sleep 2; echo done >> /run/log`)
	for _, s := range []syscall.Signal{syscall.SIGQUIT, syscall.SIGTERM} {
		w.check(os.RemoveAll(w.path("run/log")))
		r := w.start(`exec clsync -w0 -t60 -Mdirect -Sh -W/a --status-file /run/status`)
		w.eventually("idle", 5*time.Second, func() bool { return w.read("run/status") == "running" })
		w.write("a/"+s.String(), "1")
		if code := r.stop(s); code != 0 || strings.Count(w.read("run/log"), "done") < 2 {
			t.Errorf("%v: code %d; what waited was not handed over: %q", s, code, w.read("run/log"))
		}
		w.check(os.RemoveAll(w.path("run/log")))
		w.write("run/slow", "")
		r = w.start(`exec clsync -w0 -t0 -Mdirect -Sh -W/a`)
		w.eventually("a handler", 5*time.Second, func() bool { return w.exists("run/started") })
		begin := time.Now()
		code := r.stop(s)
		if waited := w.read("run/log") == "done\n"; code != 0 || waited != (s == syscall.SIGQUIT) || s == syscall.SIGTERM && time.Since(begin) > time.Second {
			t.Errorf("%v: code %d after %s, handler ended by itself: %v", s, code, time.Since(begin), waited)
		}
		w.check(os.Remove(w.path("run/slow")))
		w.check(os.Remove(w.path("run/started")))
	}
}

// TestMounts: other file systems beneath are copied, or not, as told.
func TestMounts(t *testing.T) {
	t.Parallel()
	for option, want := range map[string][2]bool{"": {true, true}, "--one-file-system": {true, false}, "-X": {false, false}} {
		t.Run("with "+option, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.mkdir("a/mnt", "b")
			w.mount("tmpfs", w.path("a/mnt"), "tmpfs", 0, "")
			w.write("a/f", "1")
			w.write("a/mnt/in", "1")
			w.start(`exec clsync -w0 -t0 -Mrsyncdirect -W/a -D/b ` + option)
			w.eventually("the first copy", 5*time.Second, func() bool { return w.exists("b/f") })
			w.write("a/mnt/later", "2")
			w.write("a/g", "2")
			w.eventually("a later change", 5*time.Second, func() bool { return w.exists("b/g") })
			if want[1] {
				w.eventually("a change in a mount", 5*time.Second, func() bool { return w.exists("b/mnt/later") })
			}
			if got := [2]bool{w.exists("b/mnt"), w.exists("b/mnt/in")}; got != want {
				t.Errorf("mount point and what is in it are there: %v, want %v", got, want)
			}
			if w.exists("b/mnt/later") != want[1] {
				t.Errorf("a change in a mount is there: %v", !want[1])
			}
		})
	}
}

// TestCovered: what a mount hides has not gone.
func TestCovered(t *testing.T) {
	t.Parallel()
	for _, option := range []string{"--one-file-system", "-X"} {
		w := newWorld(t)
		w.write("a/d/f", "1")
		w.mkdir("b")
		r := w.start(`exec clsync -w0 -t0 -Mrsyncdirect -W/a -D/b -d4 --status-file /run/status ` + option)
		w.eventually("the first copy", 5*time.Second, func() bool { return w.exists("b/d/f") && w.read("run/status") == "running" })
		w.mount("tmpfs", w.path("a/d"), "tmpfs", 0, "")
		w.eventually("the mount", 5*time.Second, func() bool { return strings.Contains(r.errout.String(), "hint path=d deep=true") })
		w.write("a/d/other", "2")
		w.write("a/g", "2")
		w.eventually("a later change", 5*time.Second, func() bool { return w.exists("b/g") })
		w.write("a/h", "3")
		w.check(r.cmd.Process.Signal(syscall.SIGUSR2))
		w.eventually("a full pass", 5*time.Second, func() bool { return w.exists("b/h") })
		if code := r.stop(syscall.SIGTERM); code != 0 || !w.exists("b/d/f") || w.exists("b/d/other") {
			t.Errorf("%s: code %d; what is hidden is there: %v, what hides it: %v", option, code, w.exists("b/d/f"), w.exists("b/d/other"))
		}
	}
}

// TestHelper: a long-lived handler gets batches as JSON lines.
func TestHelper(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/f", "1")
	w.script("our/h", `exec python3 -c '
import json, sys
for line in sys.stdin:
    q = json.loads(line)
    open("/run/log", "a").write(line)
    print(json.dumps({"id": q["id"], "code": 0}), flush=True)
'`)
	r := w.start(`exec clsync -w0 -t0 -Mhelper -Sh -W/a`)
	w.eventually("the first batch", 5*time.Second, func() bool {
		return strings.Contains(w.read("run/log"), `"id":1,`) && strings.Contains(w.read("run/log"), `"path":"f"`)
	})
	w.write("a/\xff", "2")
	w.eventually("the second", 5*time.Second, func() bool { return strings.Contains(w.read("run/log"), `"path_b64":"/w=="`) })
	if code := r.stop(syscall.SIGTERM); code != 0 {
		t.Errorf("code %d", code)
	}
}

// TestHelperEnds: a helper that ends after a batch is started again for the next one.
func TestHelperEnds(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/f", "1")
	w.script("our/h", `exec python3 -c '
import json, sys
line = sys.stdin.readline()
open("/run/log", "a").write(line)
print(json.dumps({"id": json.loads(line)["id"], "code": 0}), flush=True)
'`)
	r := w.start(`exec clsync -w0 -t0 -Mhelper -Sh -W/a`)
	w.eventually("the first batch", 10*time.Second, func() bool { return strings.Contains(w.read("run/log"), `"id":1,`) })
	for i := range 3 {
		name := fmt.Sprint("later", i)
		w.write("a/"+name, "2")
		w.eventually(name, 10*time.Second, func() bool { return strings.Contains(w.read("run/log"), name) })
	}
	if code := r.stop(syscall.SIGTERM); code != 0 {
		t.Errorf("code %d", code)
	}
}

// TestListsInside: list files in the watched folder are no changes of it.
func TestListsInside(t *testing.T) {
	t.Parallel()
	for name, line := range map[string]string{
		"made":       `exec clsync -L /a/lists`,
		"there":      `mkdir -m 700 /a/mine; exec clsync -L /a/mine`,
		"for itself": `mkdir /a/tmp; TMPDIR=/a/tmp exec clsync`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, mode := range []string{"-Mshell -Sh", "-Mrsyncdirect -Sh -D/b"} {
				w := newWorld(t)
				w.mkdir("b")
				w.write("a/f", "1")
				w.script("our/h", `echo run >> /run/log; case $1 in -*) exec rsync "$@"; esac`)
				r := w.start(line + ` -w0 -t0 -W/a ` + mode)
				runs := func() int { return strings.Count(w.read("run/log"), "run") }
				w.eventually("the first run", 10*time.Second, func() bool { return runs() == 1 })
				w.check(os.Chmod(w.path("a/f"), 0o600))
				w.eventually("a change", 10*time.Second, func() bool { return runs() == 2 })
				<-time.After(time.Second) // nothing may happen for that long: there is no condition to wait for
				if n := runs(); n != 2 {
					t.Errorf("%s: %d runs for one change", mode, n-1)
				}
				r.stop(syscall.SIGTERM)
				if copied, err := filepath.Glob(w.path("b/*/.clsync-*")); err != nil || len(copied) > 0 {
					t.Errorf("%s: lists are copied: %v %v", mode, copied, err)
				}
			}
		})
	}
}

// TestLists: files for handlers, and what stays of them.
func TestLists(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for i := range 10 {
		w.write(fmt.Sprintf("a/f%d", i), "1")
	}
	w.mkdir("b")
	w.script("our/h", `echo "$@" >> /run/log; cat "$3" >> /run/log`)
	if code, _ := w.run(`clsync -Mrsyncshell -Sh -W/a -L /run/lists -U --only-initialsync --rsync-prefer-include --rsync-inclimit 3`); code != 0 {
		t.Errorf("code %d", code)
	}
	if n := strings.Count(w.read("run/log"), "rsynclist nolabel /run/lists/.clsync-list."); n < 4 {
		t.Errorf("%d runs:\n%s", n, w.read("run/log"))
	}
	kept, err := filepath.Glob(w.path("run/lists/.clsync-list.*"))
	w.check(err)
	if n := strings.Count(w.read("run/log"), "rsynclist "); len(kept) != n {
		t.Errorf("%d lists kept of %d", len(kept), n)
	}
}
