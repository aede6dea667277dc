package e2e

import (
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// System calls fail at random while users work, as on a disk that is full or about to die, or on a machine without memory.
// No error may pass for a change, or be forgotten: afterwards all nodes have the users' tree, with nobody's help.
func TestRandomErrors_I1_I2_I3(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		f := newFlakyCluster(t, seed, "")
		f.play(f.live, f.live, f.awayAndFlaky, f.behind, f.conflicts, f.conflicts)
	})
}

func TestRandomErrorsInBulk_I1_I2_I3(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		f := newFlakyCluster(t, seed, "")
		f.play(f.manyFiles, f.renamedFolder, f.largeFiles, f.restoredState)
	})
}

func TestRandomErrorsInUndo_I2(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		f := newFlakyCluster(t, seed, "")
		f.undoDeletion(f.Nodes[0], f.Nodes[1])
	})
}

func TestRandomErrorsInRecoveries_I2_I5(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		f := newFlakyCluster(t, seed, "")
		f.beforeReturn = func(n *cluster.Node) { f.fail(n) }
		f.play(f.oldTree, f.oldState, f.oldMachine, f.oldCopy, f.lostIndex, f.newDisk, f.emptyDisk)
	})
}

func TestRandomErrorsInSplits_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		f := newFlakyCluster(t, seed, "c1")
		f.play(f.split)
	})
}

// faultsLast is how long a node works with faults. No result depends on it.
const faultsLast = 1500 * time.Millisecond

// A flakyCluster has two nodes on which system calls can be made to fail.
type flakyCluster struct {
	*recovery
	disks flakyDisks
}

type flakyDisks map[*cluster.Node]*cluster.Flaky

func (d flakyDisks) mend(t *testing.T) {
	for n, disk := range d {
		disk.Mend()
		t.Log(time.Now().Format("15:04:05.000"), n.Name, "[MENDED]", disk.Failed())
	}
}

func newFlakyCluster(t *testing.T, seed uint64, unit string) *flakyCluster {
	options := cluster.Options{Stopped: true, Monitor: cluster.Backends[seed%2], StateOnDisk: seed/2%2 == 1}
	if unit != "" {
		options.TreeConfig = aUnit
	}
	f := &flakyCluster{&recovery{Cluster: cluster.New(t, options), t: t, rnd: rand.New(rand.NewPCG(seed, 0)), unit: unit}, flakyDisks{}}
	f.plain = options.Monitor == "fsnotify" // it would miss a change through a short-lived link
	f.large = seed/4%2 == 1
	for _, n := range f.Nodes {
		f.disks[n] = n.MakeFlaky()
		n.Start()
	}
	f.WaitConnected(wait)
	must(t, os.MkdirAll(f.Nodes[0].Path(unit), 0o755))
	f.work(f.Nodes[0], 40)
	f.expect()
	return f
}

func (f *flakyCluster) play(steps ...func(n, other *cluster.Node)) {
	for range 5 {
		order := f.rnd.Perm(2)
		pick(f.rnd, steps)(f.Nodes[order[0]], f.Nodes[order[1]])
		f.mend()
		if strings.Contains(f.Nodes[0].Log()+f.Nodes[1].Log(), "index.damaged") {
			f.WaitDecided(wait)
			f.WaitIdentical(wait)
			return // without its index the node cannot tell what its users have changed, so the nodes need only agree
		}
		f.expect()
	}
}

func (f *flakyCluster) fail(n *cluster.Node) { f.disks.fail(f.t, f.rnd, n) }

func (d flakyDisks) fail(t *testing.T, rnd *rand.Rand, n *cluster.Node) {
	faults := cluster.RandomFaults(rnd)
	t.Log(time.Now().Format("15:04:05.000"), n.Name, "[FAILS]", faults)
	d[n].Fail(faults)
}

func (f *flakyCluster) mend() {
	time.Sleep(faultsLast)
	f.disks.mend(f.t)
	f.WaitConnected(wait)
	f.WaitQuiet(2 * wait)
}

func (f *flakyCluster) live(n, _ *cluster.Node) {
	f.fail(pick(f.rnd, f.Nodes))
	for range 6 {
		f.work(n, 10)
		time.Sleep(faultsLast / 8)
	}
}

func (f *flakyCluster) awayAndFlaky(n, _ *cluster.Node) {
	n.Stop()
	f.log(n, "AWAY")
	f.work(n, 30)
	f.fail(n)
	n.Start()
}

func (f *flakyCluster) behind(n, other *cluster.Node) {
	f.log(n, "BEHIND")
	n.Kill9()
	f.work(other, 30)
	f.fail(n)
	n.Start()
}

// apart lets users work on both nodes while those are cut off from each other.
func (f *flakyCluster) apart(n, other *cluster.Node) {
	losses := func(n *cluster.Node) int { return strings.Count(n.Log(), "msg=lost ") }
	before := map[*cluster.Node]int{n: losses(n), other: losses(other)}
	f.Unplug(0)
	for n, count := range before {
		f.Until("apart", wait, func() string {
			if f.unit != "" && losses(n) == count {
				return n.Name + " has not noticed"
			}
			return ""
		})
	}
	f.work(n, 16)
	f.work(other, 16)
	f.WaitAtRest(wait)
}

// meet heals the network while calls fail on both nodes.
func (f *flakyCluster) meet() {
	f.fail(f.Nodes[0])
	f.fail(f.Nodes[1])
	f.Heal()
	f.Until("met", wait, func() string {
		if p := f.Nodes[0].Status().Peers; len(p) == 0 || !p[0].Connected {
			return "not yet"
		}
		return ""
	})
	f.mend()
	f.WaitAtRest(wait)
	f.WaitDecided(wait)
	f.WaitIdentical(wait)
}

func (f *flakyCluster) expectKept(before, after map[compare.Sum]string) {
	f.Until("kept", wait, func() string { // a loser that could not be stored waits for the next sweep
		left := sums(f.t, append(f.Trees(), f.Stores()...)...)
		for sum, p := range after {
			if before[sum] == "" && left[sum] == "" {
				return p + " is lost"
			}
		}
		return ""
	})
}

func (f *flakyCluster) conflicts(n, other *cluster.Node) {
	f.log(n, "CONFLICTS")
	before := sums(f.t, n.Tree())
	f.apart(n, other)
	after := sums(f.t, f.Trees()...)
	f.meet()
	f.expectKept(before, after)
	f.remember(n)
}

func (f *flakyCluster) split(n, other *cluster.Node) {
	f.log(n, "SPLIT")
	f.apart(n, other)
	variants, after := []compare.Tree{f.scan(n), f.scan(other)}, sums(f.t, f.Trees()...)
	f.meet()
	f.expectKept(nil, after)
	f.remember(n)
	if one, two := compare.Diff(variants[0], f.want), compare.Diff(variants[1], f.want); len(one) > 0 && len(two) > 0 {
		f.t.Fatalf("the unit is neither side's variant:\n%v\n%v", one, two)
	}
}
