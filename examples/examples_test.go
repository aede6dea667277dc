// Package examples holds scripts for what clsync is used for, and tries each.
package examples

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
)

// patience bounds every wait.
const patience = 40 * time.Second

func TestMain(m *testing.M) { cluster.Main(m) }

// private lays a file system of our own over what the program remembers as root.
var private = sync.OnceValue(func() error {
	if os.Getuid() != 0 {
		return nil
	}
	return unix.Mount("tmpfs", "/var/lib", "tmpfs", unix.MS_NOSUID, "mode=755")
})

// built returns a folder with clsync in it, for which nothing of the machine's own is
// in reach.
func built(t *testing.T) string {
	t.Helper()
	bin := filepath.Dir(cluster.Binary(t, false))
	if err := private(); err != nil {
		t.Fatalf("mount a private /var/lib: %v", err)
	}
	return bin
}

// A script is an example that runs.
type script struct {
	t    *testing.T
	cmd  *exec.Cmd
	out  bytes.Buffer
	done chan struct{}
	err  error // of Wait, after done
}

// start runs an example with dir first in PATH. It is killed at the end of the test.
func start(t *testing.T, dir, name string, args ...string) *script {
	t.Helper()
	bin := built(t)
	here, err := filepath.Abs(name)
	if err != nil {
		t.Fatal(err)
	}
	if name == "clsync" {
		here = filepath.Join(bin, name)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
	s := &script{t: t, cmd: exec.CommandContext(ctx, here, args...), done: make(chan struct{})}
	s.cmd.Env = append(os.Environ(), "PATH="+dir+":"+bin+":"+os.Getenv("PATH"), "HOME="+dir, "XDG_STATE_HOME=", "TMPDIR="+t.TempDir())
	s.cmd.Stdout, s.cmd.Stderr = &s.out, &s.out
	s.cmd.WaitDelay = time.Second
	if err := s.cmd.Start(); err != nil {
		cancel()
		t.Fatal(err)
	}
	go func() {
		s.err = s.cmd.Wait()
		cancel()
		close(s.done)
	}()
	t.Cleanup(func() {
		cancel()
		<-s.done
		if t.Failed() {
			t.Logf("%s: %v\n%s", name, s.err, s.out.String())
		}
	})
	return s
}

// await waits for a condition while the example runs.
func (s *script) await(what string, cond func() bool) {
	s.t.Helper()
	end := time.Now().Add(patience)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for !cond() {
		select {
		case <-s.done:
			if !cond() {
				s.t.Fatalf("ended, and not: %s", what)
			}
			return
		case <-tick.C:
		}
		if time.Now().After(end) {
			s.t.Fatalf("not in time: %s", what)
		}
	}
}

// stop ends it by a signal, as a service manager would.
func (s *script) stop() {
	s.t.Helper()
	if err := s.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		s.t.Fatal(err)
	}
	s.ended()
}

// ended waits until it has ended well.
func (s *script) ended() {
	s.t.Helper()
	select {
	case <-s.done:
	case <-time.After(patience):
		s.t.Fatal("does not end")
	}
	if s.err != nil {
		s.t.Errorf("ended with %v", s.err)
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	mode := os.FileMode(0o644)
	if strings.HasPrefix(text, "#!") {
		mode = 0o755
	}
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
}

// has tells whether a file says text, or, for "", is not there.
func has(path, text string) func() bool {
	return func() bool {
		b, err := os.ReadFile(path)
		return err == nil && text != "" && string(b) == text || text == "" && errors.Is(err, os.ErrNotExist)
	}
}

func holds(path, part string) func() bool {
	return func() bool {
		b, err := os.ReadFile(path)
		return err == nil && strings.Contains(string(b), part)
	}
}

// recorder is a program that writes its arguments to a file, one run a line, and fails
// for a file that is not there, as what it stands for does.
func recorder(t *testing.T, dir, name string) (log string) {
	t.Helper()
	log = filepath.Join(dir, name+".log")
	write(t, filepath.Join(dir, name), "#!/bin/sh\nfor f; do case $f in -*|[0-9]*) ;; *) [ -e \"$f\" ] || exit 1;; esac; done\nprintf '%s\\n' \"$*\" >>'"+log+"'\n")
	return log
}

func TestMirror(t *testing.T) {
	for _, speed := range []string{"", "fast", "instant"} {
		t.Run("speed "+speed, func(t *testing.T) {
			t.Parallel()
			d := t.TempDir()
			from, to := filepath.Join(d, "from"), filepath.Join(d, "to")
			write(t, from+"/a/f", "1")
			write(t, to+"/old", "1")
			args := []string{from, to}
			if speed != "" {
				args = append(args, speed)
			}
			s := start(t, d, "mirror.sh", args...)
			s.await("the first copy", has(to+"/a/f", "1"))
			s.await("the destination is like the source", has(to+"/old", ""))
			if speed != "" {
				write(t, from+"/a/f", "12")
				s.await("a change", has(to+"/a/f", "12"))
			}
			s.stop()
		})
	}
}

func TestAuthorizedKeys(t *testing.T) {
	d := t.TempDir()
	from, to := filepath.Join(d, "from"), filepath.Join(d, "to")
	for _, p := range []string{"ann/.ssh/authorized_keys", "ann/.ssh/id", "ann/.bashrc", "bob/f", "f"} {
		write(t, filepath.Join(from, p), "1")
	}
	if err := os.Mkdir(to, 0o755); err != nil {
		t.Fatal(err)
	}
	s := start(t, d, "authorized_keys.sh", from, to)
	s.await("the first copy", has(to+"/ann/.ssh/authorized_keys", "1"))
	write(t, from+"/bob/.ssh/id", "1")
	write(t, from+"/bob/.ssh/authorized_keys", "2")
	write(t, from+"/ann/.ssh/id", "2")
	s.await("a new one", has(to+"/bob/.ssh/authorized_keys", "2"))
	write(t, from+"/ann/.ssh/authorized_keys", "3")
	s.await("a change", has(to+"/ann/.ssh/authorized_keys", "3"))
	write(t, to+"/ann/doc", "1")
	write(t, to+"/zoe/.ssh/authorized_keys", "1")
	if err := os.Remove(from + "/ann/.ssh/authorized_keys"); err != nil {
		t.Fatal(err)
	}
	s.await("a key that is revoked", has(to+"/ann/.ssh/authorized_keys", ""))
	if err := os.Rename(from+"/bob", from+"/-x y"); err != nil {
		t.Fatal(err)
	}
	s.await("a home that is renamed", has(to+"/-x y/.ssh/authorized_keys", "2"))
	s.await("its old name", has(to+"/bob/.ssh/authorized_keys", ""))
	s.stop()
	if !has(to+"/ann/doc", "1")() || !has(to+"/zoe/.ssh/authorized_keys", "1")() {
		t.Error("the destination's own files are gone")
	}
	for _, p := range []string{"ann/.ssh/id", "ann/.bashrc", "bob/.ssh/id", "bob/f", "f"} {
		if !has(filepath.Join(to, p), "")() {
			t.Errorf("%s was copied", p)
		}
	}
}

// A user's link in place of his .ssh leads nobody's keys into another home.
func TestAuthorizedKeysFollowsNoLink(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to change owners")
	}
	d := t.TempDir()
	for _, p := range []string{"from/eve", "from/zoe", "to/ann", "root", "from/ivy"} {
		write(t, d+"/"+p+"/.ssh/authorized_keys", p)
	}
	for home, to := range map[string]string{d + "/to/eve": d + "/root/.ssh", d + "/to/ivy": "../ann/.ssh"} {
		if err := errors.Join(os.Mkdir(home, 0o755), os.Symlink(to, home+"/.ssh"), os.Lchown(home+"/.ssh", 12, 34)); err != nil {
			t.Fatal(err)
		}
	}
	s := start(t, d, "authorized_keys.sh", d+"/from", d+"/to")
	s.await("the first copy", has(d+"/to/zoe/.ssh/authorized_keys", "from/zoe"))
	for home, to := range map[string]string{d + "/to/eve": d + "/root/.ssh", d + "/to/ivy": "../ann/.ssh"} {
		if err := errors.Join(os.RemoveAll(home+"/.ssh"), os.Symlink(to, home+"/.ssh"), os.Lchown(home+"/.ssh", 12, 34)); err != nil {
			t.Fatal(err)
		}
	}
	for _, user := range []string{"eve", "ivy", "zoe"} {
		write(t, d+"/from/"+user+"/.ssh/authorized_keys", "changed")
	}
	s.await("a change", has(d+"/to/zoe/.ssh/authorized_keys", "changed"))
	s.stop()
	for _, p := range []string{"to/ann", "root"} {
		if !has(d+"/"+p+"/.ssh/authorized_keys", p)() {
			t.Errorf("the keys of %s were replaced", p)
		}
	}
}

// The example, and the same as the two manual pages have it.
func TestOwner(t *testing.T) {
	example := func(page, from string) string {
		text, err := os.ReadFile("../packaging/man/" + page)
		_, rest, ok := strings.Cut(strings.NewReplacer(`\-`, "-", `\e`, `\`).Replace(string(text)), from)
		if err != nil || !ok {
			t.Fatalf("%s has no %q: %v", page, from, err)
		}
		rest, _, _ = strings.Cut(rest, ".EE")
		return from + strings.NewReplacer("/var/www/site", "$1", "www-data:www-data", "$2").Replace(rest)
	}
	owner(t, "owner.sh")
	for _, text := range []string{
		"exec " + example("clsync.1", "clsync -w3 -t3"),
		"cat >$0.conf <<E\n" + example("clsync.conf.5", "[owner]") + "E\nexec clsync -H $0.conf -K owner -w1 -t1 -x1",
	} {
		script := filepath.Join(t.TempDir(), "manual.sh")
		if err := os.WriteFile(script, []byte("#!/bin/sh\n"+text), 0o755); err != nil {
			t.Fatal(err)
		}
		owner(t, script)
	}
}

func owner(t *testing.T, script string) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to change owners")
	}
	d := t.TempDir()
	web := filepath.Join(d, "web")
	write(t, web+"/a/f", "1")
	write(t, web+"/other", "1")
	if err := os.Chown(web+"/other", 12, 34); err != nil {
		t.Fatal(err)
	}
	owned := func(p string, uid uint32) func() bool {
		return func() bool {
			fi, err := os.Lstat(filepath.Join(web, p))
			return err == nil && fi.Sys().(*syscall.Stat_t).Uid == uid
		}
	}
	s := start(t, d, script, web, "56:78")
	s.await("what was there", owned("a/f", 56))
	write(t, web+"/a/--reference=other", "1")
	s.await("what is new, whatever its name", owned("a/--reference=other", 56))
	write(t, d+"/etc/victim", "1")
	write(t, web+"/a/victim", "1")
	if err := errors.Join(os.Rename(web+"/a", web+"/b"), os.Symlink(d+"/etc", web+"/a"), os.Symlink(d+"/etc/victim", web+"/link")); err != nil {
		t.Fatal(err)
	}
	s.await("a link itself", owned("link", 56))
	s.stop()
	if !owned("../etc/victim", 0)() {
		t.Error("a link has given a file outside away")
	}
	if !owned("other", 12)() {
		t.Error("another owner lost a file")
	}
}

func TestAtomic(t *testing.T) {
	d := t.TempDir()
	write(t, d+"/new/a/f", "2nd")
	write(t, d+"/live/a/f", "1")
	write(t, d+"/live/old", "1")
	start(t, d, "atomic.sh", d+"/new", d+"/live").ended()
	if !has(d+"/live/a/f", "2nd")() || !has(d+"/live/old", "")() {
		t.Error("the live folder is not the new one")
	}
}

func TestMoveServer(t *testing.T) {
	d := t.TempDir()
	write(t, d+"/here/f", "1")
	write(t, d+"/stop", "#!/bin/sh\necho stopped $1 >"+d+"/here/last\n")
	write(t, d+"/start", "#!/bin/sh\ncat "+d+"/there/last >"+d+"/started\n")
	if err := os.Mkdir(d+"/there", 0o755); err != nil {
		t.Fatal(err)
	}
	start(t, d, "move-server.sh", d+"/here", d+"/there", d+"/stop", d+"/start").ended()
	if !has(d+"/there/f", "1")() || !has(d+"/started", "stopped nolabel\n")() {
		t.Error("what the stop hook changed was not there at the start")
	}
}

func TestDistribution(t *testing.T) {
	d := t.TempDir()
	pdcp, uftp := recorder(t, d, "pdcp"), recorder(t, d, "uftp")
	src := filepath.Join(d, "src")
	write(t, src+"/a", "1")
	s := start(t, d, "pdcp.sh", src)
	s.await("pdcp", holds(pdcp, "-a -r "+src+" "+d+"/\n"))
	write(t, src+"/b", "1")
	s.await("pdcp, later", holds(pdcp, "-a "+src+"/b "+src+"/b\n"))
	// What is gone is no reason to end.
	if err := errors.Join(os.Remove(src+"/b"), os.Rename(src+"/a", src+"/-c d")); err != nil {
		t.Fatal(err)
	}
	s.await("pdcp, renamed", holds(pdcp, "-a "+src+"/-c d "+src+"/-c d\n"))
	s.stop()
	write(t, src+"/a", "1")
	s = start(t, d, "uftp.sh", src, "248.225.233.1")
	s.await("uftp", holds(uftp, "-M 248.225.233.1 . ./-c d a\n"))
	s.stop()
}

func TestBuild(t *testing.T) {
	if _, err := exec.LookPath("make"); err != nil {
		t.Skip("needs make")
	}
	d := t.TempDir()
	src := filepath.Join(d, "src")
	write(t, src+"/Makefile", "build:\n\tcat a.c >a.o && echo built >>../log\n")
	write(t, src+"/a.c", "1")
	s := start(t, d, "build.sh", src)
	// Nothing tells when it watches: change the file until it has seen it.
	s.await("a build", func() bool {
		write(t, src+"/a.c", "2")
		return holds(d+"/log", "built")()
	})
	s.await("of the change", has(src+"/a.o", "2"))
	write(t, src+"/a.c", "3")
	s.await("another one", has(src+"/a.o", "3"))
	s.stop()
}

func TestHelper(t *testing.T) {
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("needs python3")
	}
	d := t.TempDir()
	helper, err := filepath.Abs("helper.py")
	if err != nil {
		t.Fatal(err)
	}
	src, log := filepath.Join(d, "src"), filepath.Join(d, "log")
	write(t, src+"/a\xff\n", "1")
	s := start(t, d, "clsync", "-Mhelper", "-S", helper, "-W", src, "-w0", "-t0", "--", log)
	s.await("what is there", holds(log, "is a\xff\n\x00"))
	if err := os.Remove(src + "/a\xff\n"); err != nil {
		t.Fatal(err)
	}
	s.await("what is gone", holds(log, "gone a\xff\n\x00"))
	s.stop()
}

func TestLXCPair(t *testing.T) {
	d := t.TempDir()
	web := filepath.Join(d, "lxc/web")
	write(t, web+"/rootfs/etc/hostname", "web")
	write(t, web+"/rootfs/var/log/messages", "1")
	write(t, web+"/rootfs-readonly/f", "1")
	if err := os.Mkdir(filepath.Join(d, "brother"), 0o755); err != nil {
		t.Fatal(err)
	}
	here, err := filepath.Abs("lxc-pair")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("BROTHER", d+"/brother")
	s := start(t, d, "clsync", "-H", here+"/clsync.conf", "-K", "lxc-web", "-W", web, "-S", here+"/brother.sh", "-R", here+"/rules-lxc",
		"-L", d+"/lists", "-z", d+"/pid", "--status-file", d+"/status", "-w1", "-t1")
	copied := d + "/brother/web/rootfs"
	s.await("the first copy", has(copied+"/etc/hostname", "web"))
	s.await("the state", has(d+"/status", "running"))
	write(t, web+"/rootfs/etc/hostname", "other")
	s.await("a change", has(copied+"/etc/hostname", "other"))
	s.stop()
	if !has(copied+"/var/log/messages", "")() || !has(d+"/brother/web/rootfs-readonly/f", "")() {
		t.Error("what the rules leave out was copied")
	}
	text, err := os.ReadFile("lxc-pair/clsync.toml")
	if err != nil {
		t.Fatal(err)
	}
	checkConfig(t, d, string(text))
}

// checkConfig has clsync check a configuration beside a cluster key.
func checkConfig(t *testing.T, dir, text string) (said string) {
	t.Helper()
	if _, err := os.Stat(dir + "/key"); err != nil {
		start(t, dir, "clsync", "keygen", "-o", dir+"/key").ended()
	}
	write(t, dir+"/clsync.toml", fmt.Sprintf("key_file = %q\n", dir+"/key")+text)
	p := start(t, dir, "clsync", "check-config", dir+"/clsync.toml")
	p.ended()
	return p.out.String()
}

// The configurations of examples/lxc; what runs there test/lxc tries.
func TestLXC(t *testing.T) {
	d := t.TempDir()
	for name, node := range map[string]string{"clsync.toml": "server1", "observer.toml": "server3"} {
		text, err := os.ReadFile("lxc/" + name)
		if err != nil {
			t.Fatal(err)
		}
		if out := checkConfig(t, d, "name = \""+node+"\"\n"+string(text)); strings.Contains(out, "[[tree]]") {
			t.Errorf("an observer has no trees: %s", out)
		}
	}
}
