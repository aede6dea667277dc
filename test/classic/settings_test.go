package classic

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestIds: whom the program and its handlers run as.
func TestIds(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, options, program, handler string }{
		{"as started", "", "0:0", "0:0"},
		{"another user", "-u nobody -g nogroup", "65534:65534", "0:0"},
		{"by numbers", "--uid 1234 --gid 1235", "1234:1235", "0:0"},
		{"handlers as another", "--sync-handler-uid nobody --sync-handler-gid nogroup", "0:0", "65534:65534"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.write("a/f", "1")
			w.mkdir("run/out")
			w.check(os.Chmod(w.path("run/out"), 0o777))
			w.script("our/h", `{ echo $(id -u):$(id -g); cat "$3"; } > /run/out/$$ && mv /run/out/$$ /run/out/said`)
			r := w.start(`exec clsync -w0 -t0 -Mshell -Sh -W/a --status-file /run/status -z /run/pid -L /run/lists ` + c.options)
			w.eventually("a handler", 5*time.Second, func() bool { return w.exists("run/out/said") })
			if said := w.read("run/out/said"); !strings.HasPrefix(said, c.handler+"\n") || !strings.Contains(said, " f\n") {
				t.Errorf("the handler says %q, want %s and its list", said, c.handler)
			}
			w.eventually("the truth", 5*time.Second, func() bool { return w.read("run/status") == "running" })
			var uid, gid [2]int // real, effective
			for line := range strings.SplitSeq(w.read(fmt.Sprintf("proc/%d/status", r.cmd.Process.Pid)), "\n") {
				if _, err := fmt.Sscanf(line, "Uid: %d %d", &uid[0], &uid[1]); err == nil {
					continue
				}
				_, _ = fmt.Sscanf(line, "Gid: %d %d", &gid[0], &gid[1]) // most lines are none
			}
			if got := fmt.Sprintf("%d:%d", uid[1], gid[1]); got != c.program || uid[0] != 0 || gid[0] != 0 {
				t.Errorf("the program is %s, really %d:%d; want %s, really 0:0", got, uid[0], gid[0], c.program)
			}
			if code := r.stop(syscall.SIGTERM); code != 0 || w.exists("run/status") || w.exists("run/pid") || w.exists("run/lists") {
				t.Errorf("code %d; status, pid, lists stay behind: %v %v %v", code, w.exists("run/status"), w.exists("run/pid"), w.exists("run/lists"))
			}
		})
	}
}

// TestClosedFolders: a program that becomes another user hands over what only root may
// read.
func TestClosedFolders(t *testing.T) {
	t.Parallel()
	for _, ids := range []string{"-u nobody -g nogroup", "-u nobody --sync-handler-uid 0"} {
		t.Run(ids, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.mkdir("b")
			w.write("a/f", "1")
			w.check(os.Chmod(w.path("a"), 0o700))
			r := w.start(`exec clsync -w0 -t0 -Mrsyncdirect -W/a -D/b --status-file /run/status ` + ids)
			w.eventually("the first copy", 10*time.Second, func() bool { return w.exists("b/f") && w.read("run/status") == "running" })
			w.check(os.Mkdir(w.path("a/closed"), 0o700))
			w.eventually("a closed folder", 10*time.Second, func() bool { return w.exists("b/closed") })
			w.write("a/closed/in", "2")
			w.check(os.Chmod(w.path("a/closed/in"), 0o600))
			w.equal("a", "b", 10*time.Second)
			if code := r.stop(syscall.SIGTERM); code != 0 || strings.Contains(r.errout.String(), "permission") {
				t.Errorf("code %d", code)
			}
		})
	}
}

// TestHandlerIds: handlers run as a third user where there are no lists to be read.
func TestHandlerIds(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/f", "1")
	w.script("our/h", `echo $(id -u):$(id -g)`)
	const ids = ` --only-initialsync -W/a -Sh -u nobody -g nogroup --sync-handler-uid 33 --sync-handler-gid 34`
	if code, r := w.run(`clsync -Mdirect` + ids); code != 0 || r.out.String() != "33:34\n" {
		t.Errorf("code %d, the handler was %q", code, r.out.String())
	}
	if code, r := w.run(`clsync -Mshell` + ids); code != 22 || !strings.Contains(r.errout.String(), "lists") {
		t.Errorf("with lists: code %d, %q", code, r.errout.String())
	}
}

// TestBlocks: a block inherits from another, and that from a third; the nearest
// setting counts, and the command line before all. What no option is, is told of.
func TestBlocks(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("a", "other")
	w.write("etc/clsync.conf", "[default]\nmode = wrong\n")
	w.write("conf", `[base]
mode = direct
sync-handler = echo
watch-dir = /other
label = base
# a comment
-- = %label% "two words" %INCLUDE-LIST%
[middle]
config-block-inherits = base
watch-dir = /a
label = middle
nonsense = 1
[leaf]
config-block-inherits = middle
only-initialsync = 1
[plain]
label = plain
`)
	for options, want := range map[string]string{
		"-K leaf":                               "middle two words .\n",
		"-K leaf -l mine":                       "mine two words .\n",
		"-K leaf -- a '' %label%":               "a  middle\n",
		"-K base --only-initialsync=1":          "base two words .\n",
		"-K plain --config-block-inherits leaf": "plain two words .\n",
	} {
		code, r := w.run("clsync -H /conf " + options)
		if code != 0 || r.out.String() != want {
			t.Errorf("%s: code %d, %q, want %q\n%s", options, code, r.out.String(), want, r.errout.String())
		}
		if told := strings.Contains(r.errout.String(), "nonsense"); told == strings.Contains(options, "base") {
			t.Errorf("%s: the key that is no option is told of: %v", options, told)
		}
	}
	if code, r := w.run("clsync -H /conf -K none"); code != 14 || !strings.Contains(r.errout.String(), "leaf") {
		t.Errorf("a block that is not there: code %d, %s", code, r.errout.String())
	}
	w.write("root/.clsync.conf", "[default]\nmode = direct\nsync-handler = echo\nwatch-dir = /a\nonly-initialsync = 1\n")
	if code, r := w.run("HOME=/root exec clsync"); code != 0 || r.out.String() != ".\n" {
		t.Errorf("nothing but the usual file: code %d, %q", code, r.out.String())
	}
	w.check(os.Remove(w.path("root/.clsync.conf")))
	if code, _ := w.run("clsync -H/NULL/ -Mdirect -Strue -W/a --only-initialsync"); code != 0 {
		t.Errorf("no file: code %d", code)
	}
	if code, _ := w.run("clsync -Mdirect -Strue -W/a --only-initialsync"); code != 0 {
		t.Errorf("the command line counts before the usual file: code %d", code)
	}
	if code, _ := w.run("clsync -Strue -W/a --only-initialsync"); code != 14 {
		t.Errorf("the usual file is read: code %d", code)
	}
}

// TestMessages: where they go, and how many there are.
func TestMessages(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/f", "1")
	w.script("our/h", `[ "$1" != . ]`) // an error
	line := `clsync -Mdirect -Sh -W/a --only-initialsync -L /run/lists --cancel-syscalls mon_stat `
	for options, want := range map[string]struct{ out, errout, syslog, info, debug bool }{
		"":              {errout: true, info: true},
		"-Ystdout":      {out: true, errout: true, info: true}, // what is said of options before that is known
		"-Ysyslog":      {syslog: true, errout: true, info: true},
		"-q":            {},
		"-v1":           {errout: true},
		"-v2":           {errout: true},
		"-v3":           {errout: true, info: true},
		"-d":            {errout: true, info: true, debug: true},
		"-d -d":         {errout: true, info: true, debug: true},
		"--debug=1":     {errout: true, info: true, debug: true},
		"-d0 --verbose": {errout: true, info: true}, // it never changed anything
	} {
		before := w.syslog.String()
		code, r := w.run(line + options)
		w.eventually("syslog", 3*time.Second, func() bool { // its lines are read one by one, and this is the last
			got := strings.TrimPrefix(w.syslog.String(), before)
			return want.syslog && strings.Contains(got, "handler failed") || !want.syslog && got == ""
		})
		said := r.out.String() + r.errout.String() + strings.TrimPrefix(w.syslog.String(), before)
		if code != 1 || (r.out.String() != "") != want.out || (r.errout.String() != "") != want.errout ||
			strings.Contains(said, "folder for lists made") != want.info || strings.Contains(said, "watching") && !want.debug || strings.Contains(said, "msg=run ") != want.debug {
			t.Errorf("%q: code %d, stdout %q, stderr %q, all %q", options, code, r.out.String(), r.errout.String(), said)
		}
		if options != "-q" && !strings.Contains(said, "handler failed") {
			t.Errorf("%q: the error is not told: %q", options, said)
		}
	}
}

// TestBackground: it lets go of the terminal, its folder and its session, and says so
// by ending.
func TestBackground(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("a", "home/me")
	code, r := w.run(`cd /home/me; clsync -b -z /run/pid -Ysyslog -Mdirect -Strue -W/a; echo back`)
	pid := w.pid("run/pid")
	w.ends(pid)
	if code != 0 || r.out.String() != "back\n" {
		t.Errorf("code %d, %q", code, r.out.String())
	}
	for fd, want := range map[int]string{0: "/dev/null", 1: "/dev/null", 2: "/dev/null"} {
		if got, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", pid, fd)); err != nil || !strings.HasSuffix(got, want) {
			t.Errorf("descriptor %d is %s, %v", fd, got, err)
		}
	}
	stat := strings.Fields(w.read(fmt.Sprintf("proc/%d/stat", pid)))
	if cwd, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid)); err != nil || strings.Contains(cwd, "home") || stat[5] != fmt.Sprint(pid) {
		t.Errorf("folder %s, session %s of process %d", cwd, stat[5], pid)
	}
}

// TestBackgroundOutput: in the background the handler writes where the command line says.
func TestBackgroundOutput(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("a")
	const clsync = `clsync -Msimple -S echo --skip-initialsync -W/a -b -z /run/pid`
	if code, _ := w.run(clsync + `1 >>/run/list; (` + clsync + `2 | cat >/run/piped) >/dev/null 2>&1 &`); code != 0 {
		t.Errorf("code %d", code)
	}
	for _, n := range []string{"1", "2"} {
		w.eventually("the daemon", 5*time.Second, func() bool { return w.exists("run/pid" + n) })
		w.ends(w.pid("run/pid" + n))
	}
	w.eventually("what changed, in the file and in the pipe", 10*time.Second, func() bool {
		w.write("a/f", "1")
		return strings.Contains(w.read("run/list"), " /a/f\n") && strings.Contains(w.read("run/piped"), " /a/f\n")
	})
}

// TestSocketOwner: who may talk to the control socket.
func TestSocketOwner(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("a")
	r := w.start(`exec clsync -Mdirect -Strue -W/a -s /run/sock --socket-own nobody:nogroup --socket-mod 620`)
	w.eventually("the socket", 5*time.Second, func() bool { return w.exists("run/sock") })
	w.eventually("its mode and owner", 5*time.Second, func() bool {
		fi, err := os.Lstat(w.path("run/sock"))
		w.check(err)
		st := fi.Sys().(*syscall.Stat_t)
		return fi.Mode().Perm() == 0o620 && st.Uid == 65534 && st.Gid == 65534
	})
	if code := r.stop(syscall.SIGTERM); code != 0 {
		t.Errorf("code %d", code)
	}
}

// TestInitialRules: with --full-initialsync the rules count from then on only.
func TestInitialRules(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"-Mrsyncdirect -D/b", `-Mdirect -Scp -D/b -- -pr --parents %INCLUDE-LIST% /b`} {
		w := newWorld(t)
		w.write("a/no1", "1")
		w.write("a/yes", "1")
		w.mkdir("b")
		w.write("rules", "-*^no")
		w.start(`exec clsync -w0 -t0 -W/a -F -R /rules --status-file /run/status ` + mode)
		w.eventually("the first copy", 5*time.Second, func() bool { return w.exists("b/no1") && w.exists("b/yes") && w.read("run/status") == "running" })
		w.write("a/no2", "1")
		w.write("a/later", "1")
		w.eventually("a later change", 5*time.Second, func() bool { return w.exists("b/later") })
		if w.exists("b/no2") {
			t.Errorf("%s: the rules do not count after the first copy", mode)
		}
	}
}

// TestSkipInitial: nothing is handed over at the start.
func TestSkipInitial(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/old", "1")
	w.mkdir("b")
	w.start(`exec clsync -w0 -t0 -Mrsyncdirect -W/a -D/b --skip-initialsync --status-file /run/status`)
	w.eventually("idle", 5*time.Second, func() bool { return w.read("run/status") == "running" })
	w.write("a/new", "1")
	w.eventually("a change", 5*time.Second, func() bool { return w.exists("b/new") })
	if w.exists("b/old") {
		t.Error("there was an initial sync")
	}
}

// TestChangesWhileSkipping: without an initial sync the tree is still read once. What changes meanwhile is told.
func TestChangesWhileSkipping(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for i := range 20000 { // the reading takes a while, and comes to z last
		w.write(fmt.Sprintf("a/d%d/%d", i/500, i), "")
	}
	w.write("a/z/edited", "1")
	w.write("a/z/deleted", "1")
	w.write("outside/in", "1")
	w.script("our/h", `printf '%s\n' "$@" >> /run/told`)
	w.start(`exec clsync -w0 -t0 -Mdirect -Sh -W/a --skip-initialsync --status-file /run/status -- %INCLUDE-LIST%`)
	w.eventually("idle", 10*time.Second, func() bool { return w.read("run/status") == "running" })
	w.write("a/z/edited", "2")
	w.write("a/z/new", "1")
	w.check(os.Remove(w.path("a/z/deleted")))
	w.check(os.Rename(w.path("outside"), w.path("a/z/moved")))
	for _, p := range []string{"z/edited", "z/new", "z/deleted", "z/moved/in"} {
		w.eventually("word of "+p, 30*time.Second, func() bool { return strings.Contains(w.read("run/told"), p+"\n") })
	}
	if told := w.read("run/told"); strings.Contains(told, "d0") {
		t.Errorf("there was an initial sync: %.100q", told)
	}
}

// TestRecursiveSync: a new folder is one "initialsync", with its absolute path.
func TestRecursiveSync(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/old/f", "1")
	w.mkdir("made")
	w.write("made/sub/f", "1")
	w.script("our/h", `echo "$@" >> /run/calls`)
	w.start(`exec clsync -w0 -t0 -Mshell -Sh -W/a --have-recursive-sync -l me`)
	w.eventually("the first one", 5*time.Second, func() bool { return w.read("run/calls") == "initialsync me /a\n" })
	w.check(os.Rename(w.path("made"), w.path("a/new")))
	w.eventually("a new folder", 5*time.Second, func() bool { return strings.Contains(w.read("run/calls"), "initialsync me /a/new\n") })
}

// TestPreferInclude: a full sync names all it takes, and nothing to exclude.
func TestPreferInclude(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/d/f", "1")
	w.write("a/no", "1")
	w.write("a/.clsync/x", "1")
	w.mkdir("b")
	w.write("rules", "-*^no$")
	w.script("our/h", `echo "$@" > /run/call; while [ $# -gt 0 ]; do case $1 in --include-from|nolabel) cat "$2" > /run/list; esac; shift; done`)
	for mode, want := range map[string]string{
		"rsyncdirect": "-aH --delete --include-from LIST --exclude=* /a/ /b/",
		"rsyncshell":  "rsynclist nolabel LIST",
	} {
		if code, _ := w.run(`clsync -M` + mode + ` -Sh -W/a -D/b -R/rules --only-initialsync --rsync-prefer-include`); code != 0 {
			t.Errorf("code %d", code)
		}
		words := strings.Fields(w.read("run/call"))
		for i, word := range words {
			if strings.Contains(word, "/.clsync-list.") {
				words[i] = "LIST"
			}
		}
		if got := strings.Join(words, " "); got != want {
			t.Errorf("%s: told %s\nwant %s", mode, got, want)
		}
		if list := w.read("run/list"); !strings.Contains(list, "/d/f\n") || strings.Contains(list, "***") || strings.Contains(list, "no\n") || strings.Contains(list, "clsync") {
			t.Errorf("%s: the list is\n%s", mode, list)
		}
	}
}

// TestAttributes: extended attributes and ACLs are copied where rsync is told so.
func TestAttributes(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/f", "1")
	w.mkdir("b")
	set := func(value string) { w.check(syscall.Setxattr(w.path("a/f"), "trusted.note", []byte(value), 0)) }
	get := func() string {
		b := make([]byte, 100)
		n, err := syscall.Getxattr(w.path("b/f"), "trusted.note", b)
		if err != nil {
			return ""
		}
		return string(b[:n])
	}
	set("one")
	w.write("a/not.tmp", "1")
	w.write("b/stays.tmp", "1")
	w.start(`exec clsync live -A -X --exclude='*.tmp' /a/ /b`)
	w.eventually("an attribute", 5*time.Second, func() bool { return get() == "one" })
	set("two")
	w.write("a/neither.tmp", "1")
	w.eventually("a changed one", 5*time.Second, func() bool { return get() == "two" })
	w.write("a/last", "1")
	w.eventually("a new file", 5*time.Second, func() bool { return w.exists("b/last") })
	if w.exists("b/not.tmp") || w.exists("b/neither.tmp") || !w.exists("b/stays.tmp") {
		t.Error("what is excluded is copied or deleted")
	}
	out, err := exec.Command("chroot", w.root, "/bin/sh", "-c", `PATH=/our:$PATH clsync live --print-command -A -X /a/ /b`).Output()
	if err != nil || !strings.HasPrefix(string(out), "clsync --mode=rsyncdirect --watch-dir=/a --destination-dir=/b ") {
		t.Errorf("it stands for %q, %v", out, err)
	}
}

// TestLiveOptions: what rsync is told by "clsync live" means what it means to rsync, in
// later passes, too.
func TestLiveOptions(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for p, text := range map[string]string{"a/f": "new", "a/x.o": "1", "a/left": "1", "b/f": "old", "home/me/list": "left\n"} {
		w.write(p, text)
	}
	for range 2 {
		if code, _ := w.run(`cd /home/me; clsync live --only-initialsync -abC --exclude-from=list /a/ /b`); code != 0 {
			t.Fatalf("code %d", code)
		}
	}
	if w.read("b/f") != "new" || w.read("b/f~") != "old" || w.exists("b/x.o") || w.exists("b/left") {
		t.Errorf("copied otherwise than rsync does: f is %q, f~ %q, x.o there %v, left there %v", w.read("b/f"), w.read("b/f~"), w.exists("b/x.o"), w.exists("b/left"))
	}
	if code, _ := w.run(`clsync live --only-initialsync -a --delete-excluded /a/ /b`); code != 22 || !w.exists("b/f~") {
		t.Errorf("--delete-excluded: code %d", code)
	}
}
