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

// fill writes n files named after the side, and one that both have, different.
func fill(w *world, dir, side string, n int) {
	w.t.Helper()
	w.mkdir(dir)
	for i := range n {
		w.write(fmt.Sprintf("%s/%s%d/f%d", dir, side, i%20, i), fmt.Sprint(side, i))
	}
	if n > 0 {
		w.write(dir+"/both", "of "+side)
	}
}

// startPair starts both commands, in the order given, with what is done between.
func startPair(w *world, lines []string, between func()) {
	w.t.Helper()
	for i, line := range lines {
		if i > 0 && between != nil {
			between()
		}
		if code, _ := w.run(line); code != 0 {
			w.t.Fatalf("code %d: %s", code, line)
		}
	}
	w.ends(w.pid("var/run/clsync0.pid"))
	w.ends(w.pid("var/run/clsync1.pid"))
}

// has tells whether all files of a side are in both folders.
func has(w *world, side string, n int) bool {
	for i := range n {
		for _, dir := range []string{"path/to/dir1", "path/to/dir2"} {
			if w.read(fmt.Sprintf("%s/%s%d/f%d", dir, side, i%20, i)) != fmt.Sprint(side, i) {
				return false
			}
		}
	}
	return true
}

// TestAccept07: nothing is lost in any start order with any content, both sides are
// equal, and then nothing moves.
func TestAccept07(t *testing.T) {
	t.Parallel()
	copied := func(w *world) func() {
		return func() {
			w.eventually("the first one's copy", 10*time.Second, func() bool { return w.exists("path/to/dir2/a0/f0") || w.exists("path/to/dir1/b0/f0") })
		}
	}
	// A copy that stays alone is a mirror in the end, and nothing of the other side's is
	// lost by that.
	mirrored := func(w *world) func() {
		return func() {
			w.write("path/to/dir1/both", "of a") // its first copy may be of the same second, and pass for the same
			w.equal("path/to/dir1", "path/to/dir2", 30*time.Second)
			w.write("path/to/dir1/b1/f1", "b1 of a")
			w.eventually("a change", 10*time.Second, func() bool { return w.exists("path/to/dir2/b1/f1") })
			w.check(os.RemoveAll(w.path("path/to/dir1/b1")))
			w.equal("path/to/dir1", "path/to/dir2", 10*time.Second)
		}
	}
	for _, c := range []struct {
		name    string
		a, b    int
		lines   []string
		between func(*world) func()
	}{
		{"full and empty, back to back", 2000, 0, []string{first, second}, nil},
		{"empty first", 2000, 0, []string{second, first}, nil},
		{"both full, back to back", 300, 200, []string{first, second}, nil},
		{"both full, other order", 300, 200, []string{second, first}, nil},
		{"both full, one alone for a while", 300, 200, []string{first, second}, copied},
		{"both full, one alone for long", 300, 200, []string{first + " -w0 -t0", second}, mirrored},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			fill(w, "path/to/dir1", "a", c.a)
			fill(w, "path/to/dir2", "b", c.b)
			var between func()
			if c.between != nil {
				between = c.between(w)
			}
			startPair(w, c.lines, between)
			w.eventually("all on both sides", 30*time.Second, func() bool { return has(w, "a", c.a) && has(w, "b", c.b) })
			w.become("path/to/dir1", "path/to/dir2", 20*time.Second, w.sameBeneath)
			if c.b > 0 {
				both := w.read("path/to/dir1/both")
				other := map[string]string{"of a": "of b", "of b": "of a"}[both]
				if other == "" || !kept(w, other) {
					t.Errorf("both have %q, and %q is kept nowhere", both, other)
				}
			}
			rest(w)
		})
	}
}

// kept tells whether a content stands somewhere in the private folders.
func kept(w *world, content string) bool {
	found := false
	for _, dir := range []string{"path/to/dir1/.clsync", "path/to/dir2/.clsync"} {
		walk(w, dir, func(p string, fi os.FileInfo) {
			if fi.Mode().IsRegular() && w.read(p) == content {
				found = true
			}
		})
	}
	return found
}

func walk(w *world, dir string, fn func(p string, fi os.FileInfo)) {
	entries, err := os.ReadDir(w.path(dir))
	if os.IsNotExist(err) {
		return
	}
	w.check(err)
	for _, e := range entries {
		fi, err := e.Info()
		if os.IsNotExist(err) {
			continue
		}
		w.check(err)
		fn(dir+"/"+e.Name(), fi)
		if e.IsDir() {
			walk(w, dir+"/"+e.Name(), fn)
		}
	}
}

// rest sees that nothing moves any more: no ctime changes for a while.
func rest(w *world) {
	w.t.Helper()
	times := func() string {
		var b strings.Builder
		for _, dir := range []string{"path/to/dir1", "path/to/dir2"} {
			walk(w, dir, func(p string, fi os.FileInfo) {
				if !strings.Contains(p, "/.clsync") {
					fmt.Fprintln(&b, p, fi.Sys().(*syscall.Stat_t).Ctim)
				}
			})
		}
		return b.String()
	}
	last, since := times(), time.Now()
	w.eventually("rest for two seconds", 15*time.Second, func() bool {
		if now := times(); now != last {
			last, since = now, time.Now()
		}
		return time.Since(since) > 2*time.Second
	})
}

// TestPairAside: of what an instance overwrites while it is alone, all that is not its own
// copy stays, and nothing else does.
func TestPairAside(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/f", "first")
	w.write("b/f", "own")
	w.write("a/log", "")
	w.write("b/log", "own log")
	one := w.start(`exec clsync -w0 -t0 -T0 -Mrsyncdirect -W/a -D/b --modification-signature '*'`)
	edit := func(text string) {
		w.write("a/f", text)
		w.eventually("edit "+text, 5*time.Second, func() bool { return w.read("b/f") == text })
	}
	w.eventually("the first copy", 5*time.Second, func() bool { return w.read("b/f") == "first" })
	log, err := os.OpenFile(w.path("a/log"), os.O_APPEND|os.O_WRONLY, 0)
	w.check(err)
	defer log.Close()
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() { // it never rests
		defer close(stopped)
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			case <-time.After(time.Millisecond):
				fmt.Fprintln(log, i)
			}
		}
	}()
	for i := range 20 {
		edit(fmt.Sprint("copy ", i))
	}
	w.write("b/f", "edited there")
	for i := range 5 {
		edit(fmt.Sprint("later ", i))
	}
	close(stop)
	<-stopped
	w.equal("a", "b", 10*time.Second)
	one.stop(syscall.SIGQUIT) // TERM would kill a run that is still under way, whose folder then waits for the next start
	var all []string
	walk(w, "b/.clsync/aside", func(p string, fi os.FileInfo) { all = append(all, w.read(p)) })
	slices.Sort(all)
	if want := []string{"edited there", "own", "own log"}; !slices.Equal(all, want) {
		t.Errorf("aside is %.300q", all)
	}
}

// TestPairKilled: what an instance overwrote before it was killed is found by the next one.
func TestPairKilled(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/f", "first")
	w.write("b/f", "own")
	w.write("run/hang", "")
	w.script("our/rsync", `/usr/bin/rsync "$@"; code=$?; case "$*" in *--backup-dir*) while [ -e /run/hang ]; do sleep .1; done;; esac; exit $code`)
	const line = `exec clsync -w0 -t0 -T0 -Mrsyncdirect -W/a -D/b --modification-signature '*'`
	one := w.start(line)
	w.eventually("the first copy", 5*time.Second, func() bool { return w.read("b/f") == "first" })
	one.stop(syscall.SIGKILL)
	w.check(os.Remove(w.path("run/hang")))
	two := w.start(line)
	w.eventually("a word of it", 5*time.Second, func() bool { return strings.Contains(two.errout.String(), "was put aside") })
	for _, text := range []string{"second", "third"} {
		w.write("a/f", text)
		w.eventually(text, 5*time.Second, func() bool { return w.read("b/f") == text })
	}
	two.stop(syscall.SIGTERM)
	if got := w.read("b/.clsync/aside/f"); got != "own" {
		t.Errorf("aside is %q", got)
	}
}

// TestPairAgain: an rsync that is run again does not overwrite what the first try put aside.
func TestPairAgain(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/f", "first")
	w.write("b/f", "own")
	w.write("run/fail", "")
	w.script("our/rsync", `/usr/bin/rsync "$@" || exit; case "$*" in *--backup-dir*) [ ! -e /run/fail ];; esac`)
	one := w.start(`exec clsync -w0 -t0 -T0 -Mrsyncdirect -W/a -D/b --modification-signature '*' --retries=0 --status-file /run/status`)
	for _, text := range []string{"first", "second", "third"} {
		w.write("a/f", text)
		w.eventually(text, 5*time.Second, func() bool { return w.read("b/f") == text })
	}
	w.check(os.Remove(w.path("run/fail")))
	w.eventually("success", 5*time.Second, func() bool { return w.read("run/status") == "running" })
	one.stop(syscall.SIGQUIT) // TERM would kill a run that is still under way, whose folder then waits for the next start
	var all []string
	walk(w, "b/.clsync/aside", func(p string, fi os.FileInfo) { all = append(all, w.read(p)) })
	if !slices.Equal(all, []string{"own"}) {
		t.Errorf("aside is %q", all)
	}
}

// TestPairAppend: a log that grows on one side grows on both, whole.
func TestPairAppend(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("path/to/dir1", "path/to/dir2")
	startPair(w, []string{first, second}, nil)
	f, err := os.OpenFile(w.path("path/to/dir1/log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	w.check(err)
	defer f.Close()
	tick := time.NewTicker(250 * time.Millisecond)
	defer tick.Stop()
	var want strings.Builder
	for i := range 100 {
		<-tick.C
		line := fmt.Sprintf("line %d\n", i)
		want.WriteString(line)
		_, err := f.WriteString(line)
		w.check(err)
	}
	w.eventually("100 lines on both sides", 20*time.Second, func() bool {
		return w.read("path/to/dir1/log") == want.String() && w.read("path/to/dir2/log") == want.String()
	})
}

// TestPairBothWays: creates, edits, deletes and renames on both sides arrive, also
// when one instance ends and the other goes on alone, and when both start again.
func TestPairBothWays(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	fill(w, "path/to/dir1", "a", 20)
	w.mkdir("path/to/dir2")
	startPair(w, []string{first, second}, nil)
	w.eventually("the first content", 20*time.Second, func() bool { return has(w, "a", 20) })
	w.write("path/to/dir2/there", "1")
	w.eventually("a file from the other side", 20*time.Second, func() bool { return w.read("path/to/dir1/there") == "1" })
	w.check(os.Remove(w.path("path/to/dir1/there")))
	w.eventually("its delete", 20*time.Second, func() bool { return !w.exists("path/to/dir2/there") })
	w.check(os.Rename(w.path("path/to/dir2/a3"), w.path("path/to/dir2/renamed")))
	w.eventually("a rename", 20*time.Second, func() bool {
		return w.exists("path/to/dir1/renamed/f3") && !w.exists("path/to/dir1/a3")
	})

	w.check(syscall.Kill(w.pid("var/run/clsync0.pid"), syscall.SIGTERM))
	w.eventually("the end of the first", 15*time.Second, func() bool { return !w.exists("var/run/clsync0.pid") })
	w.write("path/to/dir1/alone", "1")
	w.write("path/to/dir2/alone too", "2")
	w.eventually("both ways with one instance", 30*time.Second, func() bool {
		return w.read("path/to/dir2/alone") == "1" && w.read("path/to/dir1/alone too") == "2"
	})
	w.check(syscall.Kill(w.pid("var/run/clsync1.pid"), syscall.SIGTERM))
	w.eventually("the end of the second", 15*time.Second, func() bool { return !w.exists("var/run/clsync1.pid") })

	w.write("path/to/dir1/meanwhile", "1")
	w.check(os.Remove(w.path("path/to/dir2/alone")))
	startPair(w, []string{second, first}, nil)
	w.eventually("what happened meanwhile", 30*time.Second, func() bool {
		return w.read("path/to/dir2/meanwhile") == "1" && !w.exists("path/to/dir1/alone")
	})
	w.become("path/to/dir1", "path/to/dir2", 10*time.Second, w.sameBeneath)
}

// TestPairOnce: a change is carried over once: nothing of it comes back, to either
// side's file or anything beside it.
func TestPairOnce(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	fill(w, "path/to/dir1", "a", 20)
	w.mkdir("path/to/dir2")
	startPair(w, []string{first, second}, nil)
	w.eventually("the first content", 20*time.Second, func() bool { return has(w, "a", 20) })
	rest(w)
	var before syscall.Stat_t
	for i, step := range []string{"new", "edited", "again"} {
		side := fmt.Sprintf("path/to/dir%d/f", 1+i%2)
		other := fmt.Sprintf("path/to/dir%d/f", 2-i%2)
		w.write(side, step)
		w.check(syscall.Stat(w.path(side), &before))
		w.eventually(step, 20*time.Second, func() bool { return w.read(other) == step })
		rest(w)
		var after syscall.Stat_t
		w.check(syscall.Stat(w.path(side), &after))
		if before.Ctim != after.Ctim || before.Ino != after.Ino {
			t.Errorf("%s: the author's file was touched", step)
		}
	}
}

// TestPairConflicts: of what both sides change at once none is lost. A folder renamed
// on one side stays renamed, and what came into it on the other side comes along.
func TestPairConflicts(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	fill(w, "path/to/dir1", "a", 40)
	w.mkdir("path/to/dir2")
	startPair(w, []string{first, second}, nil)
	w.eventually("the first content", 20*time.Second, func() bool { return has(w, "a", 40) })
	rest(w)
	daemons := []int{w.pid("var/run/clsync0.pid"), w.pid("var/run/clsync1.pid")}
	atOnce := func(do func()) { // neither hears of the other side before both are done
		for _, pid := range daemons {
			w.check(syscall.Kill(pid, syscall.SIGSTOP))
		}
		do()
		for _, pid := range daemons {
			w.check(syscall.Kill(pid, syscall.SIGCONT))
		}
	}
	atOnce(func() {
		w.write("path/to/dir1/a0/f0", "edit of 1")
		w.write("path/to/dir2/a0/f0", "edit of 2")
		w.check(os.Remove(w.path("path/to/dir1/a1/f1")))
		w.write("path/to/dir2/a1/f1", "edit beside a delete")
		w.check(os.Rename(w.path("path/to/dir1/a2"), w.path("path/to/dir1/renamed")))
		w.write("path/to/dir2/a2/late", "late")
	})
	there := func(content string) bool {
		found := kept(w, content)
		for _, dir := range []string{"path/to/dir1", "path/to/dir2"} {
			walk(w, dir, func(p string, fi os.FileInfo) {
				if fi.Mode().IsRegular() && !strings.Contains(p, "/.clsync") && w.read(p) == content {
					found = true
				}
			})
		}
		return found
	}
	w.become("path/to/dir1", "path/to/dir2", 20*time.Second, w.sameBeneath)
	for _, content := range []string{"edit of 1", "edit of 2", "edit beside a delete", "late", "a2", "a22"} {
		w.eventually(content, 20*time.Second, func() bool { return there(content) })
	}
	w.become("path/to/dir1", "path/to/dir2", 20*time.Second, w.sameBeneath)
	if !w.exists("path/to/dir2/renamed/f2") || w.exists("path/to/dir1/a2/f2") {
		t.Error("the rename is undone")
	}
	rest(w)
}

// TestPairTwice: several instances may copy the same way, but not beside two-way
// replication.
func TestPairTwice(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("path/to/dir1/f", "1")
	w.mkdir("path/to/dir2")
	one := w.start(`exec clsync -w0 -t0 -Mrsyncdirect -W/path/to/dir1 -D/path/to/dir2 --status-file /run/one`)
	w.eventually("the first", 5*time.Second, func() bool { return w.read("run/one") == "running" })
	two := w.start(`exec clsync -w0 -t0 -Mrsyncdirect -W/path/to/dir1 -D/path/to/dir2 --status-file /run/two`)
	w.eventually("the second", 5*time.Second, func() bool { return w.read("run/two") == "running" })
	w.start(`exec clsync -w0 -t0 -Mrsyncdirect -W/path/to/dir2 -D/path/to/dir1`)
	if code := two.wait(10 * time.Second); code != int(syscall.EBUSY) {
		t.Errorf("the second ends with %d", code)
	}
	w.write("path/to/dir2/there", "1")
	w.eventually("two ways", 20*time.Second, func() bool { return w.read("path/to/dir1/there") == "1" })
	if one.over() {
		t.Error("the first ended")
	}
	if code, _ := w.run(`clsync -w0 -t0 -Mrsyncdirect -W/path/to/dir1 -D/path/to/dir2`); code != int(syscall.EBUSY) {
		t.Errorf("a late one ends with %d", code)
	}
}

// TestPairTerms: beside an instance that leaves something out there is none in the
// opposite direction, in whatever order they start; nor is it left in once they have met.
func TestPairTerms(t *testing.T) {
	t.Parallel()
	const there, back = `clsync -w0 -t0 -Mrsyncdirect -W/path/to/dir1 -D/path/to/dir2 --status-file /run/status -R /rules`, `clsync -w0 -t0 -Mrsyncdirect -W/path/to/dir2 -D/path/to/dir1 --status-file /run/status`
	for name, lines := range map[string][2]string{
		"rules first":  {there, back},
		"rules second": {back, there},
		"exclude":      {`clsync live --exclude='*secret' --status-file /run/status /path/to/dir1/ /path/to/dir2`, back},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.write("rules", "-*secret\n")
			from, to := "path/to/dir1", "path/to/dir2"
			if lines[0] == back {
				from, to = to, from
			}
			w.mkdir(to)
			w.write(from+"/f", "1")
			one := w.start("exec " + lines[0])
			w.eventually("the first copy", 10*time.Second, func() bool { return w.exists(to+"/f") && w.read("run/status") == "running" })
			w.write("path/to/dir1/secret", "1")
			code, r := w.run(strings.Replace(lines[1], "/run/status", "/run/other", 1))
			if code != 22 || !strings.Contains(r.errout.String(), "opposite direction") {
				t.Errorf("the second ends with %d", code)
			}
			w.write(from+"/g", "1")
			w.eventually("a later change", 10*time.Second, func() bool { return w.exists(to + "/g") })
			if w.exists("path/to/dir2/secret") || one.over() {
				t.Errorf("the secret is copied, or the first one over: %v", one.over())
			}
		})
	}
	t.Run("met", func(t *testing.T) {
		t.Parallel()
		w := newWorld(t)
		w.write("rules", "-*secret\n")
		w.write("path/to/dir1/f", "1")
		w.mkdir("path/to/dir2")
		one, two := w.start("exec "+strings.TrimSuffix(there, "-R /rules")), w.start("exec "+strings.Replace(back, "/run/status", "/run/other", 1))
		w.eventually("both", 20*time.Second, func() bool { return w.read("run/status") == "running" && w.read("run/other") == "running" })
		w.write("path/to/dir2/g", "1")
		w.eventually("two ways", 30*time.Second, func() bool { return w.exists("path/to/dir1/g") && w.exists("path/to/dir2/f") })
		one.stop(syscall.SIGTERM)
		two.stop(syscall.SIGTERM)
		w.write("path/to/dir1/secret", "1")
		if code, r := w.run(there); code != 22 || !strings.Contains(r.errout.String(), "/var/lib/clsync/pairs/") {
			t.Errorf("with rules it ends with %d", code)
		}
	})
}

// TestPairOptions: options of rsync that change nothing in the copy are no obstacle.
func TestPairOptions(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("a", "b")
	w.start(`exec clsync live -azv --stats --status-file /run/one /a/ /b`)
	w.start(`exec clsync live -z --status-file /run/two /b/ /a`)
	w.eventually("both", 20*time.Second, func() bool { return w.read("run/one") == "running" && w.read("run/two") == "running" })
	f, err := os.OpenFile(w.path("a/log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	w.check(err)
	defer f.Close()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	var want strings.Builder
	for i := range 60 {
		<-tick.C
		fmt.Fprintln(&want, i)
		_, err := fmt.Fprintln(f, i)
		w.check(err)
	}
	defer func() {
		if t.Failed() {
			t.Logf("%d lines written, %d in a, %d in b", strings.Count(want.String(), "\n"), strings.Count(w.read("a/log"), "\n"), strings.Count(w.read("b/log"), "\n"))
		}
	}()
	w.eventually("all lines on both sides", 20*time.Second, func() bool { return w.read("a/log") == want.String() && w.read("b/log") == want.String() })
}

// TestPairHold: a standby file of either instance, or a pause, holds both directions up,
// and both say so.
func TestPairHold(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("path/to/dir1/f", "1")
	w.mkdir("path/to/dir2")
	line := func(from, to, name string) string {
		return fmt.Sprintf(`exec clsync -w0 -t0 -Mrsyncdirect -W/path/to/dir%s -D/path/to/dir%s --standby-file /run/standby%s --status-file /run/status%s -s /run/sock%s`, from, to, name, name, name)
	}
	w.start(line("1", "2", "1"))
	w.eventually("the first copy", 10*time.Second, func() bool { return w.exists("path/to/dir2/f") })
	second := w.start(line("2", "1", "2"))
	say := func(state string) {
		t.Helper()
		w.eventually("both say "+state, 20*time.Second, func() bool { return w.read("run/status1") == state && w.read("run/status2") == state })
	}
	w.write("path/to/dir2/g", "1")
	w.eventually("two ways", 30*time.Second, func() bool { return w.exists("path/to/dir1/g") })
	say("running")
	holds := map[string][2]func(){
		"standby1": {func() { w.write("run/standby1", "") }, func() { w.check(os.Remove(w.path("run/standby1"))) }},
		"standby2": {func() { w.write("run/standby2", "") }, func() { w.check(os.Remove(w.path("run/standby2"))) }},
		"pause":    {func() { w.ask("run/sock1", `{"command":"pause"}`) }, func() { w.ask("run/sock1", `{"command":"resume"}`) }},
	}
	for name, hold := range holds {
		hold[0]()
		say("hold on")
		w.write("path/to/dir1/"+name, "1")
		w.write("path/to/dir2/too "+name, "1")
		<-time.After(500 * time.Millisecond) // nothing may happen for that long: there is no condition to wait for
		if w.exists("path/to/dir2/"+name) || w.exists("path/to/dir1/too "+name) {
			t.Errorf("%s: it is copied all the same", name)
		}
		hold[1]()
		w.eventually("going on after "+name, 30*time.Second, func() bool { return w.exists("path/to/dir2/"+name) && w.exists("path/to/dir1/too "+name) })
		say("running")
	}
	if code := second.stop(syscall.SIGTERM); code != 0 || strings.Contains(second.errout.String(), "not handed over") {
		t.Errorf("the one that waits ends: code %d\n%s", code, second.errout.String())
	}
}

// TestPairWithFewPorts: where the kernel has so few ports that it hands out the one that was just given back,
// both nodes still get theirs.
func TestPairWithFewPorts(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	network := w.network(1)
	w.check(network.Do(0, func() error { // the setting belongs to the namespace
		return os.WriteFile("/proc/sys/net/ipv4/ip_local_port_range", []byte("40000 40011"), 0)
	}))
	w.netns = network.Namespace(0)
	w.write("path/to/dir1/f", "1")
	w.mkdir("path/to/dir2")
	w.start(`exec clsync -w0 -t0 -Mrsyncdirect -W/path/to/dir1 -D/path/to/dir2`)
	w.eventually("the first copy", 10*time.Second, func() bool { return w.exists("path/to/dir2/f") })
	w.start(`exec clsync -w0 -t0 -Mrsyncdirect -W/path/to/dir2 -D/path/to/dir1`)
	w.write("path/to/dir2/g", "1")
	w.eventually("two ways", 30*time.Second, func() bool { return w.exists("path/to/dir1/g") })
}

// TestPairHomeless: who has no place for state copies one way all the same.
func TestPairHomeless(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("srv/a/f", "1")
	w.mkdir("srv/b")
	w.check(os.Chmod(w.path("srv/b"), 0o777))
	code, r := w.run(`HOME=/nonexistent exec setpriv --reuid 65534 --regid 65534 --clear-groups timeout --preserve-status -s TERM 3 clsync -w0 -t0 -Mrsyncdirect -W/srv/a -D/srv/b -x23`)
	if code != 0 || w.read("srv/b/f") != "1" || !strings.Contains(r.errout.String(), "opposite direction") {
		t.Errorf("code %d, copied %q", code, w.read("srv/b/f"))
	}
}
