package lxc

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// A machine is a server as one finds it: with a host name, with /etc, /usr/bin, /var/lib
// and /var/log of its own, which outlive its power, and the package's files. What the test machine has
// installed shows through.
type machine struct {
	t    testing.TB
	name string
	dir  string
	net  *cluster.Network
	at   int
	cmd  *exec.Cmd
	said string // what its shell remembers
}

// machines makes server1 and so on, on one network, which know each other by name.
func machines(t testing.TB, count int) []*machine {
	t.Helper()
	cluster.Need(t, "lxc-start", "busybox", "mkfs.ext4")
	net, err := cluster.NewNetwork(count)
	must(t, err)
	t.Cleanup(func() {
		if err := net.Close(); err != nil {
			t.Error(err)
		}
	})
	hosts := "127.0.0.1 localhost\n"
	for i := range count {
		hosts += fmt.Sprintf("%s server%d\n", net.Addr(i), i+1)
	}
	var all []*machine
	for i := range count {
		m := &machine{t: t, name: fmt.Sprintf("server%d", i+1), dir: t.TempDir(), net: net, at: i}
		disk, err := cluster.NewDisk(cluster.Ext4, filepath.Join(m.dir, "lxc"), 1<<30)
		must(t, err)
		t.Cleanup(func() {
			if err := disk.Close(); err != nil {
				t.Error(err)
			}
		})
		for _, dir := range []string{"etc", "usr/bin", "var/lib", "var/log", "root", "etc/systemd/system", "usr/share/clsync/examples"} {
			must(t, os.MkdirAll(filepath.Join(m.dir, dir), 0o755))
		}
		must(t, os.WriteFile(filepath.Join(m.dir, "etc", "hosts"), []byte(hosts), 0o644))
		for to, from := range map[string]string{
			"usr/bin/systemctl":                       cluster.Program(t, "./test/lxc/systemctl"),
			"usr/bin/clsync":                          cluster.Binary(t, false),
			"etc/systemd/system/clsync.service":       "../../packaging/clsync.service",
			"etc/systemd/system/clsync-guard.service": "../../packaging/clsync-guard.service",
			"usr/share/clsync/examples/":              "../../examples/lxc",
		} {
			must(t, exec.Command("cp", "-r", from, filepath.Join(m.dir, to)).Run())
		}
		m.on()
		t.Cleanup(m.off)
		all = append(all, m)
	}
	t.Cleanup(func() { // the cause is often on another machine than the failure
		for _, m := range all {
			if t.Failed() {
				t.Logf("%s:\n%s", m.name, m.logs())
			}
		}
	})
	return all
}

// on boots the machine, and what is enabled on it.
func (m *machine) on() {
	m.t.Helper()
	const script = `set -e
mount --make-rprivate /
mount -t proc proc /proc
hostname "$1"
for d in etc usr/bin usr/share var/lib var/log; do
	mkdir -p "$2/.work/$d"
	mount -t overlay overlay -o "lowerdir=/$d,upperdir=$2/$d,workdir=$2/.work/$d" "/$d"
done
mount --bind "$2/root" /root
mkdir -p /var/lib/lxc
mount --bind "$2/lxc" /var/lib/lxc
mount -t tmpfs tmpfs /run
mkdir -p /run/systemd/system /run/lxc /run/lock
echo up
set +e
while :; do sleep 1; done` // waiting for its sleep, the shell reaps whatever has ended
	m.cmd = exec.Command("nsenter", "--net="+m.net.Namespace(m.at), "--", "sh", "-c", script, "server", m.name, m.dir)
	m.cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS, Setpgid: true}
	out, err := m.cmd.StdoutPipe()
	must(m.t, err)
	var errs bytes.Buffer
	m.cmd.Stderr = &errs
	must(m.t, m.cmd.Start())
	if _, err := out.Read(make([]byte, 3)); err != nil {
		m.t.Fatalf("boot %s: %v: %s", m.name, err, errs.String())
	}
	if _, err := os.Stat(filepath.Join(m.dir, "etc/systemd/enabled")); err == nil {
		m.must("systemctl boot")
	}
}

// off takes the power away.
func (m *machine) off() { cluster.KillNamespace(m.cmd) }

// sh runs lines of shell, as root does who is logged in.
func (m *machine) sh(lines string) (string, error) {
	cmd := exec.Command("nsenter", "--target", strconv.Itoa(m.cmd.Process.Pid), "--net="+m.net.Namespace(m.at), "--mount", "--pid", "--uts", "--",
		"sh", "-c", "cd /root && "+lines)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (m *machine) must(lines string) string {
	m.t.Helper()
	out, err := m.sh(lines)
	if err != nil {
		m.t.Fatalf("%s# %s\n%s%v", m.name, lines, out, err)
	}
	return out
}

// logs are the ends of what the services have said.
func (m *machine) logs() string {
	out, _ := m.sh("clsync status; clsync units show c1; tail -n 40 /var/log/*@*.log /var/log/clsync*.log") // there may be none yet
	return strings.TrimSpace(out)
}
