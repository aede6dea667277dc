package lxc

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

func TestMain(m *testing.M) { cluster.Main(m) }

const (
	at   = "/var/lib/lxc"
	wait = 60 * time.Second
)

// hooks copies the example's programs to where only root can write, and returns the
// folder. Those named in other are replaced.
func hooks(t testing.TB, other map[string]string) string {
	t.Helper()
	// Not t.TempDir: other servers' containers must not be able to see each other's.
	dir := t.TempDir()
	for _, name := range []string{"running", "freeze", "thaw", "start", "stop", "lease-lost"} {
		b, err := os.ReadFile(filepath.Join("../../examples/lxc/hooks", name))
		if err != nil {
			t.Fatal(err)
		}
		if text, ok := other[name]; ok {
			b = []byte(text)
		}
		if err := os.WriteFile(filepath.Join(dir, name), b, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// servers makes a cluster of servers with /var/lib/lxc as their tree.
func servers(t testing.TB, nodes int, other map[string]string, more string) *cluster.Cluster {
	t.Helper()
	return serversWith(t, cluster.Options{Nodes: nodes}, other, more)
}

// serversWith makes one with more options.
func serversWith(t testing.TB, o cluster.Options, other map[string]string, more string) *cluster.Cluster {
	t.Helper()
	cluster.Need(t, "lxc-start", "busybox", "sqlite3")
	o.Shipped, o.FS, o.At = true, cmp.Or(o.FS, cluster.Ext4), at
	if !strings.Contains(more, "point_interval") {
		more += "\npoint_interval = \"2s\""
	}
	o.TreeConfig = fmt.Sprintf(`unit = "*"
hooks = %q
ignore = ["/*/*.log", "/*/partial"]
%s
`, hooks(t, other), more)
	c := cluster.New(t, o)
	c.WaitConnected(wait)
	t.Cleanup(func() { // before the servers go, so that LXC removes the cgroups
		for _, n := range c.Nodes {
			all, err := os.ReadDir(n.Tree())
			if err != nil {
				t.Error(err)
			}
			for _, e := range all {
				if !e.IsDir() || e.Name() == ".clsync" {
					continue
				}
				for _, verb := range [][]string{{"lxc-unfreeze"}, {"lxc-stop", "-k"}} {
					// Most have ended: these verbs then say so and fail.
					_, _ = n.In(append(verb, "-P", at, "-n", e.Name())...)
				}
			}
		}
	})
	return c
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// run runs a command on a server, which must succeed.
func run(t testing.TB, n *cluster.Node, args ...string) string {
	t.Helper()
	out, err := n.In(args...)
	must(t, err)
	return out
}

var creating sync.Mutex

// template returns a container as lxc-create makes it: once, for it takes seconds of work.
func template(t testing.TB) string {
	t.Helper()
	creating.Lock()
	defer creating.Unlock()
	beside := filepath.Dir(cluster.Binary(t, false)) // it goes with the programs
	dir := filepath.Join(beside, "template")
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	if out, err := exec.Command("lxc-create", "-P", beside, "-n", "template", "-t", "busybox").CombinedOutput(); err != nil {
		t.Fatalf("create a container: %v\n%s", err, out)
	}
	return dir
}

// create makes a container with a writer and a database under load, and does not start
// it. What more says is added to its configuration.
func create(t testing.TB, n *cluster.Node, name string, more ...string) {
	t.Helper()
	dir := n.Path(name)
	must(t, exec.Command("cp", "-a", template(t), dir).Run())
	config := fmt.Sprintf(`lxc.rootfs.path = dir:%s/%s/rootfs
lxc.uts.name = %s
lxc.net.0.type = empty
lxc.autodev = 1
lxc.tty.max = 1
lxc.pty.max = 8
lxc.mount.auto = proc:mixed sys:ro
lxc.mount.entry = /lib lib none ro,bind 0 0
lxc.mount.entry = /usr/lib usr/lib none ro,bind 0 0
lxc.mount.entry = /lib64 lib64 none ro,bind,optional 0 0
`, at, name, name) + strings.Join(more, "")
	must(t, os.WriteFile(filepath.Join(dir, "config"), []byte(config), 0o644))
	must(t, exec.Command("cp", cluster.Program(t, "./test/lxc/writer"), filepath.Join(dir, "rootfs", "writer")).Run())
	sqlite, err := exec.LookPath("sqlite3")
	must(t, err)
	must(t, exec.Command("cp", sqlite, filepath.Join(dir, "rootfs", "usr", "bin", "sqlite3")).Run())
	must(t, os.MkdirAll(filepath.Join(dir, "rootfs", "data"), 0o755))
	// The database has a row before the first line is written, which is what start waits for.
	const rc = `#!/bin/sh
/bin/mount -a
sqlite3 /data/db 'create table if not exists t(n integer primary key, s text); insert or ignore into t values(1, null)'
/writer /data/lines &
/load &
`
	must(t, os.WriteFile(filepath.Join(dir, "rootfs", "etc", "init.d", "rcS"), []byte(rc), 0o755))
	const load = `#!/bin/sh
while sleep 0.1; do
	echo 'insert into t(s) values(hex(randomblob(200)));'
done | sqlite3 /data/db
`
	must(t, os.WriteFile(filepath.Join(dir, "rootfs", "load"), []byte(load), 0o755))
}

// try starts a container, if its hooks let it.
func try(n *cluster.Node, name string) error {
	_, err := n.In("lxc-start", "-P", at, "-n", name, "-d")
	return err
}

// start starts a container as soon as its hooks let it, and waits until it has written.
func start(t testing.TB, n *cluster.Node, name string) {
	t.Helper()
	var err error
	defer func() {
		if t.Failed() && err != nil {
			t.Log(err)
		}
	}()
	within(t, n.Name+" may start "+name, func() bool { err = try(n, name); return err == nil })
	run(t, n, "lxc-wait", "-P", at, "-n", name, "-s", "RUNNING", "-t", "30")
	grows(t, n, name)
}

// end ends a container at once, as its user would.
func end(t testing.TB, n *cluster.Node, name string) {
	t.Helper()
	run(t, n, "lxc-stop", "-P", at, "-n", name, "-k")
	run(t, n, "lxc-wait", "-P", at, "-n", name, "-s", "STOPPED", "-t", "30")
}

// state says what the runtime says of a container.
func state(t testing.TB, n *cluster.Node, name string) string {
	t.Helper()
	return strings.TrimSpace(run(t, n, "lxc-info", "-P", at, "-n", name, "-sH"))
}

// running fails the test unless a container runs. A point may freeze it at any moment, and the first is
// made as soon as it has started, so only a freeze that ends is waited for.
func running(t testing.TB, n *cluster.Node, name string) {
	t.Helper()
	within(t, name+" on "+n.Name+" is thawed", func() bool {
		s := state(t, n, name)
		if s != "RUNNING" && s != "FREEZING" && s != "FROZEN" {
			t.Fatalf("%s on %s is %s", name, n.Name, s)
		}
		return s == "RUNNING"
	})
}

// pid is the first process of a container that runs.
func pid(t testing.TB, n *cluster.Node, name string) string {
	t.Helper()
	return strings.TrimSpace(run(t, n, "lxc-info", "-P", at, "-n", name, "-pH"))
}

// data is where a container writes.
func data(n *cluster.Node, name string) string { return n.Path(name, "rootfs", "data") }

func lines(t testing.TB, n *cluster.Node, name string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(data(n, name), "lines"))
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return string(b)
}

// grows waits until a container has written a few more lines.
func grows(t testing.TB, n *cluster.Node, name string) {
	t.Helper()
	was := len(lines(t, n, name))
	within(t, name+" writes on "+n.Name, func() bool { return len(lines(t, n, name)) > was+20 })
}

func within(t testing.TB, what string, is func() bool) {
	t.Helper()
	for end := time.Now().Add(wait); !is(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within %v: %s", wait, what)
		}
	}
}

// whole fails the test unless the lines are numbered without a gap and begin with those
// that were there before, and the database passes its own check.
func whole(t testing.TB, n *cluster.Node, name, before string) {
	t.Helper()
	sound(t, name+" on "+n.Name, data(n, name), before)
}

// sound is whole for what a container has written to any folder.
func sound(t testing.TB, what, dir, before string) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, "lines"))
	must(t, err)
	now := string(b)
	if !strings.HasPrefix(now, before) {
		t.Errorf("%s has lost lines: %d bytes were there, and are not the beginning of the %d now", what, len(before), len(now))
	}
	for i, l := range strings.Split(strings.TrimSuffix(now, "\n"), "\n") {
		if l != fmt.Sprintf("line %d", i+1) {
			t.Errorf("%s: line %d is %q", what, i+1, l)
			break
		}
	}
	out, err := exec.Command("sqlite3", "-cmd", ".timeout 20000", filepath.Join(dir, "db"), "PRAGMA integrity_check", "select count(*) > 0 from t").CombinedOutput()
	if string(out) != "ok\n1\n" {
		t.Errorf("%s: its database: %s%v", what, out, err)
	}
}
