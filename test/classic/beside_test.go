package classic

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// oldProgram is where Debian's package clsync has the C program.
const oldProgram = "/usr/bin/clsync"

// A besideCase is an acceptance command as both programs run it. do runs it and
// says, in a few words, what a user sees; it ends within a few seconds.
type besideCase struct {
	name    string
	prepare func(*world)
	do      func(*world) string
}

// TestBeside runs every acceptance command with both programs, at the same time in
// worlds of their own, and prints what came of it. It decides nothing; without the C
// program it says so.
func TestBeside(t *testing.T) {
	t.Parallel()
	out, err := exec.Command(oldProgram, "-V").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "0.4.5") {
		t.Logf("needs clsync 0.4.5 at %s, of Debian's package clsync, to compare with; it is not there (%v)", oldProgram, err)
		return
	}
	said := make([][2]string, len(besideCases))
	t.Run("both", func(t *testing.T) {
		for i, c := range besideCases {
			for n, program := range []string{"/our/clsync", oldProgram} {
				t.Run(c.name+" "+program, func(t *testing.T) {
					t.Parallel()
					w := newWorld(t)
					t.Cleanup(w.stopAll)
					if program == oldProgram {
						w.check(unix.Unmount(w.path("our/clsync"), 0))
						w.check(os.Remove(w.path("our/clsync")))
						w.check(os.Symlink(oldProgram, w.path("our/clsync")))
					}
					c.prepare(w)
					said[i][n] = c.do(w)
				})
			}
		}
	})
	var b strings.Builder
	for i, c := range besideCases {
		fmt.Fprintf(&b, "%s\n     ours  %s\n     0.4.5 %s\n", c.name, said[i][0], said[i][1])
	}
	t.Logf("the acceptance commands beside clsync 0.4.5:\n%s", b.String())
}

// stopAll ends what runs in the world.
func (w *world) stopAll() {
	for _, pid := range w.daemons() {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may be gone
	}
}

// within tells after how long something is so, or that it is not.
func within(limit time.Duration, ok func() bool) string {
	begin := time.Now()
	for !ok() {
		if time.Since(begin) > limit {
			return fmt.Sprintf("not within %s", limit)
		}
		time.Sleep(10 * time.Millisecond) // between two looks, for no other end
	}
	return fmt.Sprintf("after %.2f s", time.Since(begin).Seconds())
}

// ended tells how a command ends.
func ended(r *running) string {
	begin := time.Now()
	select {
	case <-r.done:
		return fmt.Sprintf("code %d after %.2f s", r.cmd.ProcessState.ExitCode(), time.Since(begin).Seconds())
	case <-time.After(12 * time.Second):
		return "does not end"
	}
}

// difference counts what differs between two trees.
func (w *world) difference(a, b string) string {
	if n := strings.Count(w.sameBeneath(a, b), "\n"); n > 0 {
		return fmt.Sprintf("%d paths differ", n)
	}
	return "trees equal"
}

func (w *world) there(p string, want bool) func() bool {
	return func() bool { return w.exists(p) == want }
}

func (w *world) put(p, text string) error { return os.WriteFile(w.path(p), []byte(text), 0o644) }

// lines counts those of a file that have a text in them.
func (w *world) lines(p, text string) int {
	b, _ := os.ReadFile(w.path(p)) // none is none
	n := 0
	for line := range strings.SplitSeq(string(b), "\n") {
		if line != "" && strings.Contains(line, text) {
			n++
		}
	}
	return n
}

func (w *world) owner(p string) int {
	fi, err := os.Lstat(w.path(p))
	if err != nil {
		return -1
	}
	return int(fi.Sys().(*syscall.Stat_t).Uid)
}

var besideCases = []besideCase{
	{" 1 one-shot copy", func(w *world) { populate(w, "path/from"); w.write("path/to/old/stale", "goes") }, func(w *world) string {
		return ended(w.start("exec "+command01)) + ", " + w.difference("path/from", "path/to")
	}},
	{" 2 owners of a web root", webRoot, func(w *world) string { return owners(w, command02) }},
	{" 3 the same by signature", webRoot, func(w *world) string { return owners(w, command03) }},
	{" 4 rules and threads", func(w *world) {
		w.write("testdir/from/a", "1")
		w.write("testdir/from/DontSync/b", "2")
		w.mkdir("testdir/to")
		w.write("rules", "-d^[Dd]ont[Ss]ync$\n+*.*\n")
		w.write("etc/clsync.conf", "[example-simple]\nlabel = example\n")
	}, func(w *world) string {
		r := w.start(command04)
		first := within(6*time.Second, w.there("testdir/to/a", true))
		if err := w.put("testdir/from/c", "3"); err != nil {
			return err.Error()
		}
		later := within(9*time.Second, w.there("testdir/to/c", true))
		_ = r.cmd.Process.Signal(syscall.SIGINT) // it may be gone
		return fmt.Sprintf("first copy %s, change %s, excluded folder there: %v, at the end %s", first, later, w.exists("testdir/to/DontSync"), ended(r))
	}},
	{" 5 mirror", func(w *world) { populate(w, "path/to/source_dir"); w.mkdir("path/to/destination_dir") }, func(w *world) string {
		w.start(command05)
		return "first copy " + within(8*time.Second, func() bool { return w.same("path/to/source_dir", "path/to/destination_dir") == "" }) + ", " + w.difference("path/to/source_dir", "path/to/destination_dir")
	}},
	{" 6 mirror at once", func(w *world) { populate(w, "path/a"); w.mkdir("path/b") }, func(w *world) string {
		w.start(command06)
		_ = within(4*time.Second, w.there("path/b/f1", true))
		var took []string
		for i := range 3 {
			p := fmt.Sprintf("new%d", i)
			if err := w.put("path/a/"+p, p); err != nil {
				return err.Error()
			}
			took = append(took, within(4*time.Second, w.there("path/b/"+p, true)))
		}
		if err := os.Rename(w.path("path/a/d1"), w.path("path/a/moved")); err != nil {
			return err.Error()
		}
		_ = within(4*time.Second, w.there("path/b/moved/g", true))
		return fmt.Sprintf("changes %s; after a folder was renamed: %s", strings.Join(took, ", "), w.difference("path/a", "path/b"))
	}},
	{" 7 two directories synchronous", func(w *world) { fill(w, "path/to/dir1", "a", 2000); w.mkdir("path/to/dir2") }, func(w *world) string {
		for _, line := range []string{first, second} {
			ended(w.start(line))
		}
		whole := within(10*time.Second, func() bool { return has(w, "a", 2000) })
		return fmt.Sprintf("2000 files on both sides: %s; then %d and %d", whole, w.files("path/to/dir1"), w.files("path/to/dir2"))
	}},
	{" 8 atomic-like copy", func(w *world) { populate(w, "var/www_new"); w.write("var/www/old", "goes") }, func(w *world) string {
		return ended(w.start("exec "+command08)) + ", " + w.difference("var/www_new", "var/www")
	}},
	{" 9 moving a server", moveServer, func(w *world) string {
		return fmt.Sprintf("%s, hooks %q, %s", ended(w.start(command09)), w.text("run/hooks"), w.difference("var/www", "srv/www"))
	}},
	{"10 dry run", func(w *world) { w.write("path/to/source_dir/f", "x"); w.mkdir("path/to/destination_dir") }, func(w *world) string {
		r := w.start(command10)
		_ = within(4*time.Second, func() bool { return strings.Contains(r.out.String(), "\n") })
		f := strings.Fields(r.out.String())
		for i, word := range f {
			if strings.Contains(word, ".clsync-") {
				f[i] = "LIST"
			}
		}
		return fmt.Sprintf("says %q, stays: %v", strings.Join(f, " "), !r.over())
	}},
	{"11 one run per object", func(w *world) { w.write("opt/global/passwd", "x"); w.write("opt/global/d/group", "x") }, func(w *world) string {
		r := w.start(command11)
		_ = within(4*time.Second, func() bool { return strings.Contains(r.out.String(), "group") })
		if err := w.put("opt/global/shadow", "x"); err != nil {
			return err.Error()
		}
		later := within(4*time.Second, func() bool { return strings.Contains(r.out.String(), "/opt/global/shadow\n") })
		return fmt.Sprintf("a new file %s; %d lines: %q", later, strings.Count(r.out.String(), "\n"), lastLineOf(r.out.String()))
	}},
	{"12 authorized_keys only", func(w *world) {
		w.write("mnt/master/home/ann/.ssh/authorized_keys", "ann")
		w.write("mnt/master/home/ann/.ssh/id", "secret")
		w.write("mnt/master/home/ann/notes", "private")
		w.mkdir("home")
	}, func(w *world) string {
		w.start(command12)
		first := within(5*time.Second, w.there("home/ann/.ssh/authorized_keys", true))
		return fmt.Sprintf("the keys %s; the secret key is copied: %v, the notes: %v", first, w.exists("home/ann/.ssh/id"), w.exists("home/ann/notes"))
	}},
	{"13 build on change", func(w *world) {
		w.write("src/a.c", "1")
		w.script("our/make", `echo "$@" >> /run/builds`)
	}, func(w *world) string {
		w.start(command13)
		first := within(5*time.Second, func() bool { return w.lines("run/builds", "build") > 0 })
		for _, p := range []string{"src/a.c", "src/b.c", "src/c.h"} {
			if err := w.put(p, "2"); err != nil {
				return err.Error()
			}
		}
		second := within(6*time.Second, func() bool { return w.lines("run/builds", "build") > 1 })
		return fmt.Sprintf("first build %s, after changes %s", first, second)
	}},
	{"14 from a configuration", func(w *world) {
		w.write("srv/tree/f", "x")
		w.write("etc/clsync/clsync.conf", "[SomeConfig]\nmode = simple\nwatch-dir = /srv/tree\nsync-handler = echo\n")
	}, func(w *world) string {
		r := w.start(command14)
		first := within(4*time.Second, func() bool { return strings.Contains(r.out.String(), "/srv/tree/f\n") })
		return fmt.Sprintf("lines %s: %q", first, lastLineOf(r.out.String()))
	}},
	{"15 multicast distribution", func(w *world) {
		w.write("opt/global/a", "x")
		w.write("opt/global/d/b", "x")
		w.script("our/uftp", `echo "$@" >> /run/calls; chmod 666 /run/calls`)
	}, func(w *world) string {
		ended(w.start(command15))
		first := within(4*time.Second, func() bool { return w.lines("run/calls", "-M") > 0 })
		for _, p := range []string{"opt/global/c", "opt/global/d/e"} {
			if err := w.put(p, "x"); err != nil {
				return err.Error()
			}
		}
		second := within(5*time.Second, func() bool { return w.lines("run/calls", "-M") > 1 })
		return fmt.Sprintf("first run %s, then %s: %q", first, second, w.text("run/calls"))
	}},
}

func webRoot(w *world) {
	const dir = "var/www/site.example.org/root"
	w.write(dir+"/index.html", "x")
	w.write(dir+"/sub/--help", "an option to the careless")
	w.script("our/chown", `echo "$@" >> /run/calls; exec /usr/bin/chown "$@"`)
}

// owners runs an owner repair and counts what it takes.
func owners(w *world, line string) string {
	const dir = "var/www/site.example.org/root"
	back := ended(w.start("exec " + line))
	first := within(6*time.Second, func() bool { return w.owner(dir+"/index.html") == 33 })
	if err := w.put(dir+"/sub/new", "x"); err != nil {
		return err.Error()
	}
	later := within(8*time.Second, func() bool { return w.owner(dir+"/sub/new") == 33 })
	return fmt.Sprintf("back with %s, owners %s, a new file %s, --help repaired: %v, %d runs", back, first, later, w.owner(dir+"/sub/--help") == 33, w.lines("run/calls", "--from"))
}

// text is read without an end to the test.
func (w *world) text(p string) string {
	b, err := os.ReadFile(w.path(p))
	if err != nil {
		return ""
	}
	return string(b)
}

// files counts those of a pair that stand there.
func (w *world) files(dir string) (n int) {
	// A file that goes meanwhile does not count.
	_ = fs.WalkDir(os.DirFS(w.path(dir)), ".", func(p string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() && !strings.HasPrefix(p, ".clsync") {
			n++
		}
		return nil
	})
	return n
}

func lastLineOf(s string) string {
	all := slices.DeleteFunc(strings.Split(s, "\n"), func(l string) bool { return l == "" })
	if len(all) == 0 {
		return ""
	}
	return all[len(all)-1]
}
