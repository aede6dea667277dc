//go:build soak

package soak

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
	"github.com/clsync/clsync/test/load"
)

var (
	during  = flag.Duration("soak.time", 10*time.Minute, "how long users and faults go on, the rests between them apart")
	seed    = flag.Uint64("soak.seed", 0, "of the faults and of the users; 0: drawn")
	monitor = flag.String("soak.monitor", "", "how changes are noticed; empty: the daemon chooses")
	apart   = flag.Bool("soak.subvolume", false, "use btrfs, with a subvolume's boundary between .clsync and all that is replicated")
	judge   = flag.String("soak.record", "", "judge this record instead, and run nothing")
)

const (
	nodes    = 3
	diskSize = 256 << 20
	roundFor = 60 * time.Second  // of users and faults, then a rest
	restIn   = 300 * time.Second // a machine that is busy with other things is slow
)

func TestMain(m *testing.M) { cluster.Main(m) }

// TestRecord judges a record that an earlier run has left.
func TestRecord(t *testing.T) {
	if *judge == "" {
		t.Skip("needs a record to judge: -soak.record=FILE")
	}
	f, err := os.Open(*judge)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	record, err := Read(f)
	if err != nil {
		t.Fatal(err)
	}
	for _, wrong := range Check(record) {
		t.Error(wrong)
	}
}

// A recorder writes down what happens as it happens.
type recorder struct {
	mu    sync.Mutex
	began time.Time
	file  *os.File
	err   error
}

func newRecorder(path string) (*recorder, error) {
	f, err := os.Create(path)
	return &recorder{began: time.Now(), file: f}, err
}

func (r *recorder) add(l Line) {
	r.mu.Lock()
	defer r.mu.Unlock()
	l.At = time.Since(r.began)
	b, err := json.Marshal(l)
	if err == nil {
		_, err = r.file.Write(append(b, '\n'))
	}
	if r.err == nil {
		r.err = err
	}
}

// TestSoak_I1_I2_I3_I5_I10_I12 lets three nodes be used and maltreated, round by round,
// and judges after each.
func TestSoak_I1_I2_I3_I5_I10_I12(t *testing.T) {
	if *judge != "" {
		t.Skip("needs to be left alone to judge: -soak.record is set")
	}
	if *seed == 0 {
		*seed = rand.Uint64()
	}
	path := filepath.Join(os.TempDir(), fmt.Sprintf("clsync-soak-%d.jsonl", *seed))
	t.Logf("seed %d; the record: %s", *seed, path)
	rec, err := newRecorder(path)
	must(t, err)
	defer rec.file.Close()
	c := cluster.New(t, options())
	c.WaitConnected(restIn)
	must(t, os.MkdirAll(c.Nodes[0].Path("shared", "d0"), 0o755))
	c.WaitIdentical(restIn)

	var own load.History
	var users []*user
	var loads []*load.Writer
	var free [nodes]sync.RWMutex // held for writing while a node's disk is full: users stay away
	for i, n := range c.Nodes {
		must(t, os.MkdirAll(n.Beside()+"/out", 0o755))
		users = append(users, &user{node: n, rec: rec, rnd: rand.New(rand.NewPCG(*seed, uint64(i)))})
		loads = append(loads, &load.Writer{Node: n.Name, Root: n.Tree(), Dir: "of-" + n.Name, Rate: 100, Seed: *seed + uint64(i), History: &own})
		must(t, loads[i].Run(t.Context(), 0))
	}
	hurt := newNemesis(c, rec, &free, rand.New(rand.NewPCG(*seed, 1<<32)))
	for round, left := 1, *during; left > 0 && !t.Failed(); round, left = round+1, left-roundFor {
		stop := make(chan struct{})
		var g errgroup.Group
		for i := range c.Nodes {
			g.Go(func() error { return repeat(stop, &free[i], 60*time.Millisecond, users[i].step) })
			g.Go(func() error { return repeat(stop, &free[i], 50*time.Millisecond, loads[i].Step) })
		}
		hurt.round(min(left, roundFor))
		close(stop)
		must(t, g.Wait())
		t.Logf("round %d: %d lines of users, %d changes of writers, faults: %v", round, users[0].n+users[1].n+users[2].n, own.Changes(), hurt.done)
		rest(t, c, rec, loads, &own)
	}
	must(t, rec.err)
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()
	record, err := Read(f)
	must(t, err)
	for _, wrong := range Check(record) {
		t.Error(wrong)
	}
	if !t.Failed() {
		must(t, os.Remove(path))
	}
}

func options() cluster.Options {
	o := cluster.Options{Nodes: nodes, Clock: true, Monitor: *monitor, DiskSize: diskSize, TreeConfig: `scan_interval = "30s"` + "\n"}
	if *apart {
		o.FS, o.DiskSize = cluster.Btrfs, 2*diskSize
		o.Prepare = func(n *cluster.Node) error {
			private := n.Path(compare.Private)
			return errors.Join(exec.Command("btrfs", "-q", "subvolume", "create", private).Run(), os.Chmod(private, 0o700))
		}
	}
	return o
}

// rest waits until all is at rest, and records what it is like then.
func rest(t *testing.T, c *cluster.Cluster, rec *recorder, loads []*load.Writer, own *load.History) {
	t.Helper()
	c.WaitConnected(restIn)
	c.WaitIdentical(restIn)
	c.AssertSilent(3 * time.Second)
	for _, n := range c.Nodes {
		rec.add(Line{Node: n.Name, View: look(t, n)})
	}
	for _, w := range loads {
		for _, n := range c.Nodes {
			wrong, err := w.Wrong(n.Tree())
			must(t, err)
			for _, what := range wrong {
				t.Errorf("%s, of the writer of %s: %s", n.Name, w.Node, what)
			}
		}
	}
	lost, err := load.Lost(own, c.Trees(), c.Stores())
	must(t, err)
	for _, l := range lost {
		t.Error("lost: ", l)
	}
	if n := cluster.Sum(c.Counters(), "echoes"); n != 0 {
		t.Errorf("I3: %d echoes", n)
	}
	c.AssertNoStaging()
}

func look(t *testing.T, n *cluster.Node) *View {
	t.Helper()
	v := &View{Shows: map[string]string{}, Sums: map[string]string{}}
	tree, err := compare.Scan(n.Tree(), compare.Contents)
	must(t, err)
	for path, e := range tree {
		sum := text(e.Sum)
		v.Shows[path] = fmt.Sprintf("%o %o %d:%d %d %d %q %q %v %s", e.Type, e.Mode, e.UID, e.GID, e.Size, e.MTime, e.Target, e.Leader, e.Xattrs, sum)
		if e.Type == unix.S_IFREG && strings.HasPrefix(path, "shared/") {
			v.Sums[path] = sum
		}
	}
	if _, err := os.Lstat(n.Store()); os.IsNotExist(err) {
		return v
	}
	store, err := compare.Scan(n.Store(), compare.Contents)
	must(t, err)
	for _, e := range store {
		if e.Type == unix.S_IFREG {
			v.Store = append(v.Store, text(e.Sum))
		}
	}
	return v
}

func sumOf(content []byte) string { return text(compare.SumOf(content)) }

func text(s compare.Sum) string { return fmt.Sprintf("%016x", s) }

// repeat makes a step again and again, at that pace, but not while the node is locked.
func repeat(stop <-chan struct{}, free *sync.RWMutex, pace time.Duration, step func() error) error {
	tick := time.NewTicker(pace)
	defer tick.Stop()
	for {
		select {
		case <-stop:
			return nil
		case <-tick.C:
		}
		free.RLock()
		err := step()
		free.RUnlock()
		if err != nil {
			return err
		}
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
