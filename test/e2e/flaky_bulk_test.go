package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// Steps of a flakyCluster for the ways that small changes do not take.

// prepare runs a script on a node, and waits for its changes.
func (f *flakyCluster) prepare(n *cluster.Node, script string) {
	f.run(n, script)
	f.expect()
}

func (f *flakyCluster) run(n *cluster.Node, script string) {
	f.count++
	f.log(n, "RUNS", script)
	inTree(f.t, n, fmt.Sprintf("N=%d; %s", f.count, script))
	f.remember(n)
}

const makeMany = "mkdir -p many/$N/sub; seq $N 4 1600 | split -l 2 - many/$N/; seq $N 200000 | split -l 20000 - many/$N/sub/"

func (f *flakyCluster) manyFiles(n, _ *cluster.Node) {
	f.fail(pick(f.rnd, f.Nodes))
	f.run(n, makeMany)
	time.Sleep(time.Duration(f.rnd.IntN(800)) * time.Millisecond) // varies what the next change meets
	f.run(n, pick(f.rnd, []string{"chmod -R g+w many", "chown -R $N many", "cp -a many copy$N"}))
}

func (f *flakyCluster) renamedFolder(n, _ *cluster.Node) {
	f.prepare(n, makeMany)
	f.fail(pick(f.rnd, f.Nodes))
	f.run(n, "mv many renamed$N")
}

func (f *flakyCluster) largeFiles(n, _ *cluster.Node) {
	f.prepare(n, "head -c 9M /dev/urandom >image; seq $N 300000 >log")
	f.fail(pick(f.rnd, f.Nodes))
	for range 3 {
		f.run(n, pick(f.rnd, []string{
			"dd if=/dev/urandom of=image bs=4k seek=$N count=3 conv=notrunc status=none", "dd if=/dev/urandom of=image bs=1M seek=1 count=2 conv=notrunc status=none",
			"seq $N 999 >>log", "cp log log.1; : >log", "mv log log.1; seq $N >log", "truncate -s +20M image", "cp image copy", "head -c 17M /dev/urandom >new"}))
		time.Sleep(faultsLast / 4)
	}
}

// repeat gives a command until it succeeds. The disks are mended once it has failed twice.
func (f *flakyCluster) repeat(n *cluster.Node, args ...string) {
	tries := 0
	defer time.AfterFunc(5*time.Second, func() { f.disks.mend(f.t) }).Stop()
	f.Until(strings.Join(args, " "), wait, func() string {
		out, err := n.Clsync(args...)
		if f.log(n, args, out, err); err == nil || strings.Contains(err.Error(), "this takes effect once it goes on") {
			return ""
		}
		if tries++; tries == 2 {
			f.disks.mend(f.t)
		}
		return err.Error()
	})
}

func (f *flakyCluster) undoDeletion(n, other *cluster.Node) {
	f.prepare(n, "mkdir -p spool/a spool/b; seq $N 9999 | head -3000 | split -a 3 -l 2 - spool/a/; echo $N >spool/b/file")
	f.log(n, "DELETES")
	must(f.t, os.RemoveAll(n.Path("spool")))
	f.Until("braked", wait, func() string {
		if other.TreeStatus().Braked == 0 || n.TreeStatus().Queue > 0 {
			return "not yet"
		}
		return ""
	})
	time.Sleep(time.Second) // the last deletions arrive
	f.fail(other)
	f.repeat(other, "brake", "undo", "data")
	f.mend()
	f.WaitIdentical(wait)
	for _, d := range compare.Diff(f.want, f.scan(n)) {
		// The undo also brings back what was deleted while the tree was set up. A folder keeps the time of its last deletion.
		if strings.HasPrefix(d.Path, "spool") && (d.Kind != compare.MTime || f.want[d.Path].Type != unix.S_IFDIR) {
			f.t.Fatalf("the users' tree, and that of the cluster: %v", d)
		}
	}
}

func (f *flakyCluster) restoredState(n, other *cluster.Node) {
	f.prepare(n, "seq $N 9999 >kept")
	before, _ := filepath.Glob(other.Store() + "/emptied/*")
	want := read(f.t, n.Path("kept"))
	f.prepare(n, ": >kept")
	after, _ := filepath.Glob(other.Store() + "/emptied/*")
	f.fail(other)
	for _, entry := range after {
		if !strings.Contains(strings.Join(before, " "), entry) {
			f.repeat(other, "conflicts", "restore", strings.TrimPrefix(entry, other.Store()+"/"))
		}
	}
	if read(f.t, other.Path("kept")) != want {
		f.t.Fatal("the users' tree lacks the restored content")
	}
	f.remember(other)
}
