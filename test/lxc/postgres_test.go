//go:build soak

package lxc

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/test/cluster"
)

var (
	deaths = flag.Int("postgres.deaths", 15, "how often the server dies, on each file system")
	tries  = flag.Int("postgres.tries", 7, "how often the idle copy is tried before each death")
)

const nobody = 65534

// A postgres is a database, as its clients reach it.
type postgres struct {
	t            *testing.T
	bin, sockets string
	nice         int // a copy that is only tried takes no time from the servers
}

// TestPostgres has the server of a PostgreSQL under load die again and again, at moments that go
// through the interval of points and of its checkpoints. Each time, and whenever the idle copy is
// tried in between, the database starts, is sound, and lacks no more than the interval and 5 s.
func TestPostgres(t *testing.T) {
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if err != nil || len(found) == 0 {
		cluster.Unable(t, "no PostgreSQL: tools/install-deps soak")
	}
	for _, fs := range []cluster.FS{cluster.Ext4, cluster.XFS} {
		t.Run(string(fs), func(t *testing.T) {
			t.Parallel()
			c := serversWith(t, cluster.Options{Nodes: 3, Observers: 1, FS: fs, DiskSize: 4 << 30,
				Config: fmt.Sprintf("voters = [\"a\", \"b\", \"c\"]\nlease_ttl = %q\n", 2*leaseTTL)}, nil, "lease = true\npoint_interval = \"30s\"")
			db := postgres{t, filepath.Dir(found[0]), nobodysFolder(t), 0}
			holder, idle := c.Nodes[0], c.Nodes[1]
			db.create(holder, claiming(t, c))
			c.WaitQuiet(3 * wait)
			start(t, holder, "c1")
			db.ready()
			for i := range *deaths {
				db.lifeAndDeath(c, holder, idle, i)
				holder, idle = idle, holder
			}
		})
	}
}

func (db postgres) lifeAndDeath(c *cluster.Cluster, holder, idle *cluster.Node, round int) {
	t := db.t
	load := db.command("pgbench", "-n", "-R", "100", "-c", "2", "-T", "3600")
	must(t, load.Start())
	loaded := time.Now()
	if !idle.Running() {
		idle.PowerOn()
		own(t, idle)
		c.Heal()
		idle.Start()
	}
	c.Until("the idle server has a point", 3*wait, func() string {
		if b := behind(t, idle); b.Points != control.PointsFollowed || b.Seconds > time.Since(loaded).Seconds() {
			return fmt.Sprintf("%+v, %+v", b, behind(t, holder))
		}
		return ""
	})
	// Every third death comes while the next point is made or lands.
	began, life := time.Now(), time.Duration(round*7919%40_000)*time.Millisecond
	if round%3 == 2 {
		b := behind(t, idle)
		life = time.Duration((b.IntervalSeconds - b.Seconds - 4 + float64(round)/4) * float64(time.Second))
	}
	for i := range *tries {
		time.Sleep(time.Until(began.Add(life * time.Duration(i) / time.Duration(*tries))))
		db.try(idle)
	}
	time.Sleep(time.Until(began.Add(life)))

	said := behind(t, holder)
	if round%2 == 0 { // else its connections are closed
		c.Unplug(slices.Index(c.Nodes, holder))
	}
	died := time.Now()
	holder.PowerOff()
	_ = load.Wait() // it has lost its connections
	start(t, idle, "c1")
	db.ready()
	lost := died.Sub(db.check())
	t.Logf("death %d: %.1f s lost; interval %.0f s, frozen for %.2f s", round+1, lost.Seconds(), said.IntervalSeconds, said.FrozenSeconds)
	if lost.Seconds() > said.IntervalSeconds+5 {
		t.Errorf("death %d: rows of %v are lost: %+v", round+1, lost, said)
	}
	whole(t, idle, "c1", "") // SQLite, in the same container
}

func nobodysFolder(t *testing.T) string {
	dir, err := os.MkdirTemp("", "postgres")
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	must(t, os.Chown(dir, nobody, nobody))
	return dir
}

func (db postgres) command(name string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithCancel(context.Background())
	db.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "nice", append([]string{"-n", strconv.Itoa(db.nice), filepath.Join(db.bin, name)}, args...)...)
	cmd.Dir, cmd.Env = "/", []string{"PGHOST=" + db.sockets, "PGUSER=postgres", "PGDATABASE=postgres", "PGTZ=UTC"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	return cmd
}

func (db postgres) run(name string, args ...string) string {
	db.t.Helper()
	out, err := db.command(name, args...).CombinedOutput()
	if err != nil {
		log, _ := os.ReadFile(db.sockets + "/log") // if there is one
		db.t.Fatalf("%s %v: %v\n%s%s", name, args, err, out, log)
	}
	return strings.TrimSpace(string(out))
}

// beside runs f on a server outside of any container, whose data fill has put in place.
func (db postgres) beside(fill func(db postgres, data string), f func(postgres)) (data string) {
	db.sockets, db.nice = nobodysFolder(db.t), 19
	data = db.sockets + "/data"
	fill(db, data)
	db.run("pg_ctl", "start", "-w", "-D", data, "-l", db.sockets+"/log", "-o", "-F -h '' -k "+db.sockets)
	defer db.run("pg_ctl", "stop", "-w", "-D", data)
	f(db)
	return data
}

// create makes the usual container, with PostgreSQL from this machine's /usr beside the rest.
func (db postgres) create(n *cluster.Node, hooks string) {
	t := db.t
	made := db.beside(func(db postgres, data string) { db.run("initdb", "-N", "-U", "postgres", "--no-locale", data) }, func(db postgres) {
		db.run("pgbench", "-i", "-s", "2")
		db.run("pgbench", "-t", "1")
		db.run("psql", "-c", "create extension amcheck")
	})
	create(t, n, "c1", hooks, "lxc.mount.entry = /usr/share usr/share none ro,bind,create=dir 0 0\n",
		"lxc.mount.entry = tmpfs dev/shm tmpfs create=dir 0 0\n", "lxc.mount.entry = "+db.sockets+" sockets none bind,create=dir 0 0\n")
	must(t, exec.Command("cp", "-a", made, filepath.Join(data(n, "c1"), "pg")).Run())
	for file, line := range map[string]string{
		"passwd":     "postgres:x:65534:65534::/:/bin/sh",
		"init.d/rcS": "rm -f /data/pg/postmaster.pid /sockets/.s.*; su postgres -c '" + db.bin + `/postgres -D /data/pg -h "" -k /sockets -c checkpoint_timeout=30s' >/sockets/log 2>&1 &`,
	} {
		must(t, exec.Command("sh", "-c", `echo "$1" >>"$0"`, n.Path("c1", "rootfs", "etc", file), line).Run())
	}
}

func (db postgres) ready() {
	for end := time.Now().Add(wait); db.command("pg_isready").Run() != nil && time.Now().Before(end); {
		time.Sleep(100 * time.Millisecond)
	}
	db.run("pg_isready")
}

// check fails unless the database is sound. It returns when its last row was written.
func (db postgres) check() time.Time {
	db.run("pg_amcheck", "--heapallindexed", "--parent-check")
	row := strings.Split(db.run("psql", "-Atc", `select sum(delta), (select sum(abalance) from pgbench_accounts), (select sum(bbalance) from pgbench_branches),
		(extract(epoch from max(mtime)) * 1000)::bigint from pgbench_history`), "|")
	if row[0] != row[1] || row[0] != row[2] {
		db.t.Errorf("the sums of history, accounts and branches differ: %v", row)
	}
	ms, err := strconv.ParseInt(row[3], 10, 64)
	must(db.t, err)
	return time.UnixMilli(ms)
}

// try starts a copy of what a claim would find on the idle server now.
func (db postgres) try(idle *cluster.Node) {
	t := db.t
	_, err := idle.Clsync("units", "snapshot", "c1", "try")
	must(t, err)
	kept, err := idle.Clsync("conflicts", "list")
	must(t, err)
	from := filepath.Join(idle.Store(), regexp.MustCompile(`snapshot-try/\w+`).FindString(kept), "content/rootfs/data/pg")
	must(t, os.RemoveAll(db.beside(func(_ postgres, data string) {
		must(t, exec.Command("nice", "-n", "19", "cp", "-a", from, data).Run())
		must(t, os.RemoveAll(data+"/postmaster.pid"))
	}, func(db postgres) { db.check() })))
	for _, id := range regexp.MustCompile(`(?m)^\S+/\w+`).FindAllString(kept, -1) {
		_, err := idle.Clsync("conflicts", "drop", id)
		must(t, err)
	}
}
