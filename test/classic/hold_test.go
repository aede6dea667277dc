package classic

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestHoldStays: the status says that nothing is handed over for as long as that is
// so, and nothing is tried meanwhile.
func TestHoldStays(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("a")
	w.write("b/f", "x")
	r := w.start(`exec clsync -w0 -t0 -Mrsyncdirect -W/a -D/b --status-file /run/status`)
	w.eventually("a hold", 10*time.Second, func() bool { return w.read("run/status") == "hold on" })
	ticks := func() (user, system int) {
		stat := strings.Fields(w.read(fmt.Sprintf("proc/%d/stat", r.cmd.Process.Pid)))
		_, err := fmt.Sscan(stat[13]+" "+stat[14], &user, &system)
		w.check(err)
		return user, system
	}
	user, system := ticks()
	for end := time.Now().Add(2 * time.Second); time.Now().Before(end); time.Sleep(5 * time.Millisecond) { // it is watched for that long
		if s := w.read("run/status"); s != "hold on" {
			t.Fatalf("the status is %q", s)
		}
	}
	if u, s := ticks(); u+s-user-system > 20 { // hundredths of a second
		t.Errorf("%d ms of processor time in two seconds", 10*(u+s-user-system))
	}
}

// TestEndWhileHeld: a program that is on hold ends when it is told to.
func TestEndWhileHeld(t *testing.T) {
	t.Parallel()
	for _, s := range []syscall.Signal{syscall.SIGTERM, syscall.SIGQUIT} {
		for _, why := range []string{"destination", "source"} {
			t.Run(why+" "+s.String(), func(t *testing.T) {
				t.Parallel()
				w := newWorld(t)
				w.mkdir("a", "b")
				if why == "destination" {
					w.write("a/f", "1")
					w.mount("tmpfs", w.path("b"), "tmpfs", 0, "")
				} else {
					w.write("b/f", "1")
				}
				r := w.start(`exec clsync -w5 -t0 -Mrsyncdirect -W/a -D/b --status-file /run/status`)
				if why == "destination" {
					w.eventually("the first copy", 10*time.Second, func() bool { return w.exists("b/f") && w.read("run/status") == "running" })
					w.eventually("an unmount", 10*time.Second, func() bool { return unix.Unmount(w.path("b"), 0) == nil })
					w.write("a/g", "2")
				}
				w.eventually("a hold", 15*time.Second, func() bool { return w.read("run/status") == "hold on" })
				r.stop(s)
				if !strings.Contains(r.errout.String(), "not handed over at the end") {
					t.Error("it is not said that something was left")
				}
				if w.exists("b/g") {
					t.Error("it was copied all the same")
				}
			})
		}
	}
}

// TestLastChangeWhileHeld: a change that comes together with the signal to end is not left without a word.
func TestLastChangeWhileHeld(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mkdir("a")
	for i := range 6 {
		w.check(os.RemoveAll(w.path("run/standby")))
		r := w.start(`exec clsync -w0 -t0 -Mdirect -Strue -W/a --status-file /run/status --standby-file /run/standby`)
		w.eventually("the first pass", 10*time.Second, func() bool { return w.read("run/status") == "running" })
		w.write("run/standby", "")
		w.check(r.cmd.Process.Signal(syscall.SIGSTOP))
		w.write(fmt.Sprint("a/", i), "")
		w.check(r.cmd.Process.Signal(syscall.SIGTERM))
		r.stop(syscall.SIGCONT)
		if !strings.Contains(r.errout.String(), "not handed over at the end") {
			t.Fatal("it is not said that something was left")
		}
	}
}

// TestMountBeneath: what was copied of a file system beneath the source stays when
// that is unmounted, and is kept the same again once it is back.
func TestMountBeneath(t *testing.T) {
	t.Parallel()
	for name, line := range map[string]string{
		"paths":     `exec clsync`,
		"rules":     `printf '%s\n' '-f^no$' > /run/rules; exec clsync -R /run/rules`,
		"arguments": `exec clsync -- %RSYNC-ARGS% -A %watch-dir%/ %destination-dir%/`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.mkdir("a/sub/mnt", "b", "store")
			w.write("store/in/f", "1")
			w.write("store/goes", "1")
			w.write("a/g", "1")
			bind := func() { w.mount(w.path("store"), w.path("a/sub/mnt"), "", unix.MS_BIND, "") }
			bind()
			r := w.start(strings.Replace(line, "clsync", "clsync -w0 -t0 -Mrsyncdirect -W/a -D/b --status-file /run/status", 1))
			w.eventually("the first copy", 10*time.Second, func() bool { return w.exists("b/sub/mnt/in/f") && w.read("run/status") == "running" })
			w.eventually("an unmount", 10*time.Second, func() bool { return unix.Unmount(w.path("a/sub/mnt"), 0) == nil })
			w.eventually("word of it", 15*time.Second, func() bool { return strings.Contains(r.errout.String(), "unmounted") })
			w.write("a/sub/h", "1")
			w.eventually("a change beside it", 10*time.Second, func() bool { return w.exists("b/sub/h") })
			w.write("b/extra", "1")
			w.check(r.cmd.Process.Signal(syscall.SIGUSR2))
			w.eventually("a full pass", 10*time.Second, func() bool { return !w.exists("b/extra") })
			if !w.exists("b/sub/mnt/in/f") {
				t.Error("the copy of what was mounted is gone")
			}
			w.check(os.Remove(w.path("store/goes")))
			bind()
			w.equal("a", "b", 15*time.Second)
			w.check(os.Remove(w.path("a/sub/mnt/in/f")))
			w.equal("a", "b", 10*time.Second)
		})
	}
}
