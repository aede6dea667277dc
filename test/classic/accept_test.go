package classic

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// populate makes a small tree with what copiers trip over.
func populate(w *world, dir string) {
	w.t.Helper()
	for i := range 5 {
		w.write(fmt.Sprintf("%s/f%d", dir, i), strings.Repeat("x", i*100))
		w.write(fmt.Sprintf("%s/d%d/g", dir, i), fmt.Sprint(i))
	}
	w.check(os.Symlink("f1", w.path(dir+"/link")))
	w.check(os.Link(w.path(dir+"/f2"), w.path(dir+"/d1/hard")))
	for _, name := range []string{"x%PID%y", "--help", "a%%b", "100%", `back\slash`, "new\nline", "c\rr", "st*r", "wh?t", "[b]", "\xff\xfe", "-rf", " blank ", "#hash", "q'\"uote"} {
		w.write(dir+"/"+name, name)
		w.write(dir+"/dir"+name+"/in", name)
	}
}

// TestAccept01: a one-shot copy.
func TestAccept01(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	populate(w, "path/from")
	w.write("path/to/old/stale", "goes")
	code, r := w.run(command01)
	if code != 0 || w.same("path/from", "path/to") != "" || w.exists("dev/shm/clsync") || !strings.Contains(r.errout.String(), "DEBUG") {
		t.Errorf("code %d, difference %q, lists dir there %v", code, w.same("path/from", "path/to"), w.exists("dev/shm/clsync"))
	}
}

// TestLateChange: what changes while a single run copies is copied, too, however late.
func TestLateChange(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/f", "1")
	w.mkdir("b")
	w.script("our/late", `/usr/bin/rsync "$@"; n=$(ls /a | wc -l); [ $n -gt 20 ] || echo 1 > /a/late$n`)
	code, _ := w.run(`clsync --exit-on-no-events -Mrsyncdirect -S late -W/a -D/b`)
	if diff := w.same("a", "b"); code != 0 || diff != "" || !w.exists("b/late20") {
		t.Errorf("code %d, difference %q", code, diff)
	}
}

// TestAccept02: owners of a web root are repaired.
func TestAccept02(t *testing.T) {
	t.Parallel()
	repair(t, command02, false)
}

// TestAccept03: the same, each object handled once.
func TestAccept03(t *testing.T) {
	t.Parallel()
	repair(t, command03, true)
}

func repair(t *testing.T, line string, once bool) {
	w := newWorld(t)
	const dir = "var/www/site.example.org/root"
	w.write(dir+"/index.html", "x")
	w.write(dir+"/sub/--help", "an option to the careless")
	w.write(dir+"/-R", "another")
	w.write(dir+"/other", "x")
	w.check(os.Chown(w.path(dir+"/other"), 1234, 1234))
	w.script("our/chown", `echo "$@" >> /run/calls; exec /usr/bin/chown "$@"`)
	begin := time.Now()
	code, _ := w.run(line)
	if took := time.Since(begin); code != 0 || took > 3*time.Second {
		t.Fatalf("code %d after %s", code, took)
	}
	w.ends(w.daemon())
	owner := func(p string) uint32 {
		fi, err := os.Lstat(w.path(p))
		w.check(err)
		return fi.Sys().(*syscall.Stat_t).Uid
	}
	w.eventually("first owners", 5*time.Second, func() bool {
		return owner(dir+"/index.html") == 33 && owner(dir+"/sub/--help") == 33 && owner(dir+"/-R") == 33 && owner(dir) == 33
	})
	w.write(dir+"/sub/new", "x")
	w.eventually("owner of a new file", 7*time.Second, func() bool { return owner(dir+"/sub/new") == 33 })
	if owner(dir+"/other") != 1234 {
		t.Error("a file of another owner was touched")
	}
	calls := strings.Count(w.read("run/calls"), "\n")
	if once && calls != 2 {
		t.Errorf("%d runs, want 2:\n%s", calls, w.read("run/calls"))
	}
	quiet := 6 * time.Second
	<-time.After(quiet) // nothing may happen for that long: there is no condition to wait for
	if now := strings.Count(w.read("run/calls"), "\n"); now > calls+1 || once && now != calls {
		t.Errorf("it triggers itself: %d runs, then %d:\n%s", calls, now, w.read("run/calls"))
	}
}

// TestAccept04: rules, a missing block, threads.
func TestAccept04(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("testdir/from/a", "1")
	w.write("testdir/from/DontSync/b", "2")
	w.mkdir("testdir/to")
	w.write("rules", "-d^[Dd]ont[Ss]ync$\n+*.*\n")
	w.write("etc/clsync.conf", "[default]\nmode = simple\nlabel = other\n") // without that block
	r := w.start(command04)
	w.eventually("the first copy", 5*time.Second, func() bool { return w.exists("testdir/to/a") })
	w.write("testdir/from/c", "3")
	w.write("testdir/from/a", "11")
	w.write("testdir/from/dontsync/d", "4")
	w.eventually("create and modify", 8*time.Second, func() bool { return w.read("testdir/to/c") == "3" && w.read("testdir/to/a") == "11" })
	w.check(os.Remove(w.path("testdir/from/c")))
	w.eventually("delete", 8*time.Second, func() bool { return !w.exists("testdir/to/c") })
	if w.exists("testdir/to/DontSync") || w.exists("testdir/to/dontsync") {
		t.Error("what the rules exclude was copied")
	}
	if code := r.stop(syscall.SIGINT); code != 0 {
		t.Errorf("code %d", code)
	}
}

// TestAccept05: default delays.
func TestAccept05(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	populate(w, "path/to/source_dir")
	w.mkdir("path/to/destination_dir")
	r := w.start(command05)
	w.equal("path/to/source_dir", "path/to/destination_dir", 5*time.Second)
	w.write("path/to/source_dir/new", "x")
	took := w.eventually("a later change", 40*time.Second, func() bool { return w.exists("path/to/destination_dir/new") })
	if took < 25*time.Second {
		t.Errorf("a change was handed over after %s, not the 30 s that gather", took)
	}
	if code := r.stop(syscall.SIGTERM); code != 0 {
		t.Errorf("code %d", code)
	}
}

// TestAccept06: no delays. Each change is there within a second, and every way of
// making one comes across.
func TestAccept06(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	populate(w, "path/a")
	w.mkdir("path/b", "path/out")
	r := w.start(command06)
	w.equal("path/a", "path/b", 5*time.Second)
	var took []time.Duration
	for _, step := range []string{
		`echo new > a/new`, `echo more >> a/new`, `rm a/new`, `echo more >> "a/--help"`, `mv a/d1 a/moved`,
		`mkdir a/d1; echo again > a/d1/g`, `mv a/moved out/`, `mv out/moved a/back`, `rm -rf a/d2; echo now a file > a/d2`,
		`rm a/d2; mkdir a/d2; echo now a folder > a/d2/x`, `rm -rf a/d3; ln -s d4 a/d3`, `mkfifo a/pipe`, `chmod 600 a/f1`,
		`ln a/f3 a/d4/third; ln a/f3 a/fourth`, `touch -d @1 a/f4`, `mkdir -p a/deep/er/and/deeper; echo x > a/deep/er/and/deeper/f`,
		`echo x >> 'a/back\slash'; echo x >> 'a/st*r'; echo x >> 'a/dir[b]/in'`, `printf x >> "$(printf 'a/new\nline')"`,
		`rm -rf 'a/dirst*r' 'a/dirback\slash'`, `rm -rf a/deep`,
	} {
		if out, err := exec.Command("sh", "-c", "cd "+w.path("path")+"; "+step).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v %s", step, err, out)
		}
		begin := time.Now()
		w.equal("path/a", "path/b", 5*time.Second)
		took = append(took, time.Since(begin))
	}
	// One that comes late is the machine's, which runs other tests; half of them are ours.
	slices.Sort(took)
	if half := took[len(took)/2]; half > time.Second {
		t.Errorf("changes are there after %s", half)
	}
	if code := r.stop(syscall.SIGTERM); code != 0 {
		t.Errorf("code %d", code)
	}
}

// TestAccept08: an atomic-like copy; there is no -D.
func TestAccept08(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	populate(w, "var/www_new")
	w.write("var/www/old", "goes")
	code, _ := w.run(command08)
	if diff := w.same("var/www_new", "var/www"); code != 0 || diff != "" {
		t.Errorf("code %d, difference %q", code, diff)
	}
}

// TestAccept09: a server moves to another host. What its stop hook writes arrives,
// and only then it is started there.
func TestAccept09(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	moveServer(w)
	code, _ := w.run(command09)
	if got, want := w.read("run/hooks"), "stop nolabel\nstart nolabel\nbye\n"; code != 0 || got != want {
		t.Errorf("code %d, hooks %q, want %q", code, got, want)
	}
	if diff := w.same("var/www", "srv/www"); diff != "" {
		t.Error(diff)
	}
}

// moveServer makes a server to be moved, and another host with an rsync daemon.
func moveServer(w *world) {
	w.t.Helper()
	network := w.network(2)
	populate(w, "var/www")
	w.mkdir("srv/www")
	w.write("etc/hosts", network.Addr(1)+" another-host\n")
	w.write("etc/rsyncd.conf", "uid = 0\ngid = 0\nuse chroot = no\nmunge symlinks = no\n[var]\npath = /srv\nread only = no\nauth users = clsync\nsecrets file = /etc/secrets\n")
	w.write("etc/secrets", "clsync:secret\n")
	w.check(os.Chmod(w.path("etc/secrets"), 0o600))
	w.script("root/stop-here.sh", `echo "stop $1" >> /run/hooks; echo bye > /var/www/last-words`)
	w.script("root/start-there.sh", `echo "start $1" >> /run/hooks; cat /srv/www/last-words >> /run/hooks`)
	w.netns = network.Namespace(1)
	w.start(`exec rsync --daemon --no-detach --config=/etc/rsyncd.conf`)
	w.netns = network.Namespace(0)
	w.eventually("the rsync daemon", 5*time.Second, func() bool {
		code, _ := w.run(`RSYNC_PASSWORD=secret rsync rsync://clsync@another-host/var/ >/dev/null`)
		return code == 0
	})
}

// TestAccept10: a dry run shows what would be run.
func TestAccept10(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("path/to/source_dir", "path/to/destination_dir")
	w.write("path/to/source_dir/f", "x")
	r := w.start(command10)
	w.eventually("a line", 5*time.Second, func() bool { return strings.Contains(r.out.String(), "\n") })
	f := strings.Fields(r.out.String())
	if len(f) != 9 {
		t.Fatalf("first line: %q", f)
	}
	f[3], f[5] = "EX", "IN"
	if got, want := strings.Join(f, " "), "-aH --delete --exclude-from EX --include-from IN --exclude=* /path/to/source_dir/ /path/to/destination_dir/"; got != want {
		t.Errorf("%s\nwant %s", got, want)
	}
	if r.over() {
		t.Error("it does not stay")
	}
	if code := r.stop(syscall.SIGINT); code != 0 {
		t.Errorf("code %d", code)
	}
}

// TestAccept11: one run per object, with its absolute path twice.
func TestAccept11(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("opt/global/passwd", "x")
	w.write("opt/global/d/group", "x")
	r := w.start(command11)
	has := func(p string) bool { return strings.Contains(r.out.String(), "pdcp -a "+p+" "+p+"\n") }
	w.eventually("lines", 5*time.Second, func() bool {
		return has("/opt/global") && has("/opt/global/passwd") && has("/opt/global/d") && has("/opt/global/d/group")
	})
	w.write("opt/global/shadow", "x")
	w.eventually("a line for a new file", 5*time.Second, func() bool { return has("/opt/global/shadow") })
}

// TestAccept12: only what the rules permit, tracked.
func TestAccept12(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("mnt/master/home/ann/.ssh/authorized_keys", "ann")
	w.write("mnt/master/home/ann/.ssh/id", "secret")
	w.write("mnt/master/home/ann/notes", "private")
	w.write("mnt/master/home/bob/.ssh/authorized_keys", "bob")
	w.mkdir("home")
	r := w.start(command12)
	w.eventually("the first keys", 5*time.Second, func() bool {
		return w.read("home/ann/.ssh/authorized_keys") == "ann" && w.read("home/bob/.ssh/authorized_keys") == "bob"
	})
	w.write("mnt/master/home/bob/.ssh/authorized_keys", "bob 2")
	w.write("mnt/master/home/bob/.ssh/id", "secret")
	w.eventually("a changed key, after the 30 s that gather", 40*time.Second, func() bool { return w.read("home/bob/.ssh/authorized_keys") == "bob 2" })
	for _, p := range []string{"home/ann/.ssh/id", "home/ann/notes", "home/bob/.ssh/id"} {
		if w.exists(p) {
			t.Errorf("%s was copied", p)
		}
	}
	if code := r.stop(syscall.SIGTERM); code != 0 {
		t.Errorf("code %d", code)
	}
}

// TestAccept13: a build per batch of changed sources.
func TestAccept13(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("src/a.c", "1")
	w.write("src/b.h", "1")
	w.script("our/make", `echo "$@" >> /run/builds; echo o > a.o`)
	w.start(command13)
	builds := func() int { return strings.Count(w.read("run/builds"), "build\n") }
	w.eventually("the first build", 5*time.Second, func() bool { return builds() == 1 })
	w.eventually("its output", 5*time.Second, func() bool { return w.exists("src/a.o") })
	w.write("src/a.c", "2")
	w.write("src/c.c", "2")
	w.write("src/b.h", "2")
	w.eventually("the second build", 5*time.Second, func() bool { return builds() == 2 })
	<-time.After(2500 * time.Millisecond) // nothing may happen for that long
	if n := builds(); n != 2 {
		t.Errorf("%d builds for two batches", n)
	}
}

// TestAccept14: all from a configuration block.
func TestAccept14(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("srv/tree/f", "x")
	w.write("etc/clsync/clsync.conf", "[SomeConfig]\nmode = simple\nwatch-dir = /srv/tree\nsync-handler = echo\n")
	r := w.start(command14)
	w.eventually("the first lines", 5*time.Second, func() bool {
		return strings.Contains(r.out.String(), "sync nolabel 256 /srv/tree/f\n") && strings.Contains(r.out.String(), "sync nolabel 1073742080 /srv/tree\n")
	})
	w.check(os.Remove(w.path("srv/tree/f")))
	w.eventually("a delete", 5*time.Second, func() bool { return strings.Contains(r.out.String(), "sync nolabel 512 /srv/tree/f\n") })
	if code := r.stop(syscall.SIGTERM); code != 0 {
		t.Errorf("code %d", code)
	}
}

// TestAccept15: one run per batch, with relative paths.
func TestAccept15(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("opt/global/a", "x")
	w.write("opt/global/d/b", "x")
	w.script("our/uftp", `echo "$@" >> /run/calls`)
	code, _ := w.run(command15)
	if code != 0 {
		t.Fatalf("code %d", code)
	}
	w.ends(w.daemon())
	w.eventually("the first run", 5*time.Second, func() bool { return w.read("run/calls") == "-M 248.225.233.1 . a d d/b\n" })
	w.write("opt/global/c", "x")
	w.write("opt/global/d/e", "x")
	w.eventually("the second run, after the 30 s that gather", 40*time.Second, func() bool { return strings.HasSuffix(w.read("run/calls"), "\n-M 248.225.233.1 c d/e\n") })
}
