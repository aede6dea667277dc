package classic

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
)

func TestMain(m *testing.M) { cluster.Main(m) }

// A world is a root folder for programs to run in.
type world struct {
	t      testing.TB
	root   string
	netns  string // to run in; "" is the sandbox's
	syslog *safeBuffer
	prefix []string // run before everything else
}

func newWorld(t testing.TB) *world {
	t.Helper()
	cluster.Need(t, "ionice", "chroot")
	program := cluster.Binary(t, false)
	dir, err := os.MkdirTemp("", "clsync-world-")
	if err != nil {
		t.Fatal(err)
	}
	w := &world{t: t, root: dir}
	w.mount("tmpfs", dir, "tmpfs", unix.MS_NOSUID, "mode=755")
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
		if err := os.Remove(dir); err != nil {
			t.Error(err)
		}
	})
	for _, d := range []string{"usr", "proc", "dev", "tmp", "etc", "run", "var/run", "root", "our"} {
		w.check(os.MkdirAll(w.path(d), 0o755))
	}
	w.check(os.Chmod(w.path("tmp"), 0o1777))
	w.mount("/usr", w.path("usr"), "", unix.MS_BIND, "")
	w.check(unix.Mount("", w.path("usr"), "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	w.mount("/proc", w.path("proc"), "", unix.MS_BIND|unix.MS_REC, "")
	w.mount("tmpfs", w.path("dev"), "tmpfs", unix.MS_NOSUID, "mode=755")
	w.check(os.Mkdir(w.path("dev/shm"), 0o1777))
	for name, minor := range map[string]uint32{"null": 3, "zero": 5, "urandom": 9} {
		w.check(unix.Mknod(w.path("dev/"+name), unix.S_IFCHR|0o666, int(unix.Mkdev(1, minor))))
	}
	w.check(os.Symlink("/proc/self/fd", w.path("dev/fd")))
	w.check(os.Symlink("/proc/self/fd/0", w.path("dev/stdin")))
	for _, link := range []string{"bin", "sbin", "lib", "lib64"} {
		if target, err := os.Readlink("/" + link); err == nil {
			w.check(os.Symlink(target, w.path(link)))
		} else if _, err := os.Stat("/" + link); err == nil {
			w.check(os.Mkdir(w.path(link), 0o755))
			w.mount("/"+link, w.path(link), "", unix.MS_BIND, "")
		}
	}
	if _, err := os.Stat("/etc/alternatives"); err == nil {
		w.mkdir("etc/alternatives")
		w.mount("/etc/alternatives", w.path("etc/alternatives"), "", unix.MS_BIND, "")
	}
	for _, f := range []string{"passwd", "group", "nsswitch.conf", "ld.so.cache"} {
		if b, err := os.ReadFile("/etc/" + f); err == nil {
			w.check(os.WriteFile(w.path("etc/"+f), b, 0o644))
		}
	}
	w.listenSyslog()
	w.write("our/clsync", "")
	w.mount(program, w.path("our/clsync"), "", unix.MS_BIND, "")
	return w
}

// listenSyslog keeps what is said to syslog.
func (w *world) listenSyslog() {
	l, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: w.path("dev/log"), Net: "unixgram"})
	w.check(err)
	w.syslog = new(safeBuffer)
	done := make(chan struct{})
	go func() { // ends with the socket, which cleanup closes
		defer close(done)
		b := make([]byte, 64<<10)
		for {
			n, err := l.Read(b)
			if err != nil {
				return
			}
			if _, err := w.syslog.Write(append(b[:n:n], '\n')); err != nil {
				return
			}
		}
	}()
	w.t.Cleanup(func() {
		l.Close()
		<-done
		if w.t.Failed() && w.syslog.String() != "" {
			w.t.Logf("syslog: %s", tail(w.syslog.String()))
		}
	})
}

// network makes hosts that last as long as the test.
func (w *world) network(hosts int) *cluster.Network {
	w.t.Helper()
	network, err := cluster.NewNetwork(hosts)
	if network != nil {
		w.t.Cleanup(func() {
			if err := network.Close(); err != nil {
				w.t.Error(err)
			}
		})
	}
	w.check(err)
	return network
}

func (w *world) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) mount(from, to, kind string, flags uintptr, data string) {
	w.t.Helper()
	if err := unix.Mount(from, to, kind, flags, data); err != nil {
		w.t.Fatalf("mount %s: %v", to, err)
	}
}

// path is where a path of the world is for us.
func (w *world) path(p string) string { return filepath.Join(w.root, p) }

// write makes a file with its folders.
func (w *world) write(p, text string) {
	w.t.Helper()
	w.check(os.MkdirAll(filepath.Dir(w.path(p)), 0o755))
	w.check(os.WriteFile(w.path(p), []byte(text), 0o644))
}

func (w *world) mkdir(ps ...string) {
	w.t.Helper()
	for _, p := range ps {
		w.check(os.MkdirAll(w.path(p), 0o755))
	}
}

// script makes a program. No process is started meanwhile: until it execs it would have the
// file open for writing, too, and no program that is can be run.
func (w *world) script(p, text string) {
	w.t.Helper()
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	w.write(p, "#!/bin/sh\n"+text+"\n")
	w.check(os.Chmod(w.path(p), 0o755))
}

func (w *world) read(p string) string {
	b, err := os.ReadFile(w.path(p))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		w.t.Fatal(err)
	}
	return string(b)
}

func (w *world) exists(p string) bool {
	_, err := os.Lstat(w.path(p))
	return err == nil
}

// A running is a command that was started.
type running struct {
	w           *world
	line        string
	cmd         *exec.Cmd
	out, errout *safeBuffer
	done        chan struct{}
}

// safeBuffer is a buffer that may be read while it grows.
type safeBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *safeBuffer) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(b)
}

func (s *safeBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// start runs a line of shell in the world. "exec" makes the last command the
// process that signals reach.
func (w *world) start(line string) *running {
	w.t.Helper()
	r := &running{w: w, line: line, out: new(safeBuffer), errout: new(safeBuffer), done: make(chan struct{})}
	args := []string{"chroot", w.root, "/bin/sh", "-c", line}
	if w.netns != "" {
		args = append([]string{"nsenter", "--net=" + w.netns, "--"}, args...)
	}
	args = append(slices.Clone(w.prefix), args...)
	r.cmd = exec.Command(args[0], args[1:]...)
	r.cmd.Stdout, r.cmd.Stderr = r.out, r.errout
	r.cmd.Env = []string{"PATH=/our:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "LC_ALL=C"}
	r.cmd.Dir = "/"
	r.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	r.cmd.WaitDelay = 5 * time.Second
	w.check(r.cmd.Start())
	go func() { // ends with the process, which cleanup ends
		_ = r.cmd.Wait() // what it was is in its state
		close(r.done)
	}()
	w.t.Cleanup(func() {
		_ = syscall.Kill(-r.cmd.Process.Pid, syscall.SIGKILL) // it may be gone
		<-r.done
		if w.t.Failed() {
			w.t.Logf("%s\nstdout: %s\nstderr: %s", line, tail(r.out.String()), tail(r.errout.String()))
		}
	})
	return r
}

func tail(s string) string { return s[max(0, len(s)-4000):] }

// run runs a line to its end and returns its exit code.
func (w *world) run(line string) (code int, r *running) {
	w.t.Helper()
	r = w.start(line)
	return r.wait(30 * time.Second), r
}

func (r *running) wait(limit time.Duration) int {
	r.w.t.Helper()
	select {
	case <-r.done:
		return r.cmd.ProcessState.ExitCode()
	case <-time.After(limit):
		r.w.t.Fatalf("does not end: %s", r.line)
		return -1
	}
}

func (r *running) over() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// stop sends a signal and returns the exit code.
func (r *running) stop(s syscall.Signal) int {
	r.w.t.Helper()
	r.w.check(r.cmd.Process.Signal(s))
	return r.wait(10 * time.Second)
}

// eventually waits until ok holds.
func (w *world) eventually(what string, limit time.Duration, ok func() bool) time.Duration {
	w.t.Helper()
	start := time.Now()
	for late := false; !ok(); late = time.Since(start) > limit {
		if late { // a look that began in time may be out of date when it ends
			w.t.Fatalf("not within %s: %s", limit, what)
		}
		time.Sleep(10 * time.Millisecond) // between two looks, for no other end
	}
	return time.Since(start)
}

// same tells how two trees differ; "" if they do not.
func (w *world) same(a, b string) string {
	out, err := exec.Command("rsync", "-aHn", "--delete", "--itemize-changes", "--checksum", "--exclude=/.clsync", w.path(a)+"/", w.path(b)+"/").CombinedOutput()
	if err != nil {
		return string(out) + err.Error()
	}
	return string(out)
}

// sameBeneath is same, but for the times of the two folders themselves, which two
// nodes leave alone.
func (w *world) sameBeneath(a, b string) string {
	return strings.TrimPrefix(w.same(a, b), ".d..t...... ./\n")
}

// equal waits until two trees are the same.
func (w *world) equal(a, b string, limit time.Duration) {
	w.t.Helper()
	w.become(a, b, limit, w.same)
}

func (w *world) become(a, b string, limit time.Duration, compare func(a, b string) string) {
	w.t.Helper()
	deadline := time.Now().Add(limit)
	for pause := 20 * time.Millisecond; ; pause = min(2*pause, 200*time.Millisecond) {
		late := time.Now().After(deadline) // before the look, which may take long
		diff := compare(a, b)
		if diff == "" {
			return
		}
		if late {
			w.t.Fatalf("%s and %s differ after %s:\n%s", a, b, limit, diff)
		}
		time.Sleep(pause) // only spaces the comparisons, each of which starts rsync; the deadline alone judges
	}
}

// ask says a line to a control socket and returns the answer.
func (w *world) ask(socket, q string) string {
	w.t.Helper()
	conn, err := net.Dial("unix", w.path(socket))
	w.check(err)
	defer conn.Close()
	w.check(conn.SetDeadline(time.Now().Add(30 * time.Second)))
	_, err = fmt.Fprintln(conn, q)
	w.check(err)
	answer, err := bufio.NewReader(conn).ReadString('\n')
	w.check(err)
	return answer
}

// pid reads a pid file of the world.
func (w *world) pid(file string) int {
	w.t.Helper()
	var n int
	if _, err := fmt.Sscanf(w.read(file), "%d", &n); err != nil {
		w.t.Fatalf("pid file %s holds %q", file, w.read(file))
	}
	return n
}

// ends kills a daemon of the world at the end of the test.
func (w *world) ends(pid int) {
	w.t.Cleanup(func() {
		_ = syscall.Kill(pid, syscall.SIGTERM) // it may be gone
		for range 500 {
			if syscall.Kill(pid, 0) != nil {
				return
			}
			time.Sleep(10 * time.Millisecond) // between two looks, for no other end
		}
		w.t.Errorf("process %d does not end", pid)
		_ = syscall.Kill(pid, syscall.SIGKILL)
	})
}

// daemon waits for the only clsync that is left of a command in the background.
func (w *world) daemon() int {
	w.t.Helper()
	w.eventually("the daemon", 5*time.Second, func() bool { return len(w.daemons()) == 1 })
	return w.daemons()[0]
}

// daemons are the clsync processes whose root is the world's, for those that have
// no pid file.
func (w *world) daemons() (pids []int) {
	names, err := filepath.Glob("/proc/[0-9]*/root")
	w.check(err)
	for _, n := range names {
		if target, err := os.Readlink(n); err != nil || target != w.root {
			continue
		}
		exe, err := os.Readlink(filepath.Join(filepath.Dir(n), "exe"))
		var pid int
		if _, serr := fmt.Sscanf(n, "/proc/%d/", &pid); err == nil && serr == nil && filepath.Base(exe) == "clsync" {
			pids = append(pids, pid)
		}
	}
	return pids
}
