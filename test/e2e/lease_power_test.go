package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// The same as TestRandomOperator, but servers lose their power, and with it what they have not synced.
func TestRandomPowerCuts_I9_I10(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperatorWithDisks(t, seed, "")
		o.play(o.diskSteps())
	})
}

// A container on a file system of its own is a whole tree. Its root has no record, and cannot be exchanged.
func TestRandomWholeTree_I9_I10(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperatorWithDisks(t, seed, wholeTree)
		o.play(append(o.commonSteps(), o.diskSteps()...))
	})
}

func newOperatorWithDisks(t *testing.T, seed uint64, tree string) *operator {
	fs := []cluster.FS{cluster.Ext4, cluster.XFS}[seed/8%2]
	return newOperatorOf(t, seed, cluster.Options{Nodes: 3, Observers: int(seed % 2), FS: fs, DiskSize: 400 << 20, StateOnDisk: true}, tree)
}

func (o *operator) powerSteps() []func() {
	steps := []func(){o.handOver, o.move, o.checkpoint, o.snapshot, o.rollBack, o.standbyLosesPower, o.standbyLosesPower,
		o.holderLosesPower, o.holderReturnsWithPower, o.blackout, o.blackoutWithoutHolder, o.standbyLosesIndex, o.standbyIsFull, o.holderLosesIndex,
		o.holderCutOff, o.restart}
	if o.noPoints { // only a point shows that a disk without an index has the latest: see docs/recovery.md
		return steps
	}
	return append(steps, func() { o.rebootWithoutIndex() })
}

func (o *operator) diskSteps() []func() {
	steps := append(o.powerSteps(), o.standbyLosesDisk, o.deadHolderLosesDisk)
	if o.noPoints { // the others may wait for contents that went with the disk
		return steps
	}
	return append(steps, o.holderLosesDisk)
}

// The unit is changed while each new index is filled.
func TestRandomLostIndexes_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperator(t, seed)
		o.play([]func(){o.holderLosesIndex})
	})
}

// cutPower ends the daemons of some nodes, and the workload if it runs there. Their disks are mounted again.
func (o *operator) cutPower(nodes ...*cluster.Node) {
	for _, n := range nodes {
		how := pick(o.rnd, []cluster.Cut{cluster.LogFlush, cluster.NoLogFlush})
		o.log(n, "power cut", how)
		must(o.t, n.PowerCut(how))
	}
	for _, n := range nodes {
		n.Repower()
	}
	for _, o := range []*operator{o, o.neighbour} {
		if o != nil && slices.Contains(nodes, o.holder) {
			o.end(o.holder)
			o.states = append(o.states, o.scan(o.holder))
			// The cut may leave space that was reserved and never written. Linux shows that as a hole until it is read, and then as data.
			if slices.ContainsFunc(o.diff(o.latest(), o.scan(o.holder)), func(d compare.Difference) bool { return d.Kind == compare.Holes }) {
				o.loose = append(o.loose, compare.Holes)
			}
		}
	}
}

func (o *operator) standbyLosesPower() {
	n := o.standby()
	o.cutPower(n)
	o.work()
	o.up(n)
}

func (o *operator) holderLosesPower() {
	dead := o.holder
	o.cutPower(dead)
	o.takeOver()
	o.up(dead)
}

func (o *operator) holderReturnsWithPower() {
	o.cutPower(o.holder)
	o.up(o.holder)
	o.start(pick(o.rnd, o.servers))
}

func (o *operator) blackout() {
	o.cutPower(o.Nodes...)
	for _, i := range o.rnd.Perm(len(o.Nodes)) {
		o.Nodes[i].Start()
	}
	o.WaitConnected(wait)
	o.start(pick(o.rnd, o.servers))
}

// blackoutWithoutHolder shows that a standby has its point on the disk, and not only in memory.
func (o *operator) blackoutWithoutHolder() {
	dead := o.holder
	o.cutPower(o.Nodes...)
	for _, n := range o.Nodes {
		if n != dead {
			n.Start()
		}
	}
	o.takeOver()
	o.up(dead)
}

func (o *operator) standbyLosesIndex() {
	n := o.standby()
	o.down(n)
	o.log(n, "index removed")
	must(o.t, os.Remove(filepath.Join(n.State(), "trees", "data", "index.db")))
	o.work()
	o.up(n)
	o.checkpoint()
}

// holderLosesIndex leaves the unit running meanwhile.
func (o *operator) holderLosesIndex() {
	o.checkpoint()
	o.down(o.holder)
	o.log(o.holder, "index removed")
	must(o.t, os.Remove(filepath.Join(o.holder.State(), "trees", "data", "index.db")))
	after, _ := o.tryTransact(o.holder) // only the daemon would thaw it
	o.states = append(o.states, after)
	o.up(o.holder)
	o.work()
	o.checkpoint()
}

// holderLosesDisk refills the holder's tree before the unit is claimed anywhere.
func (o *operator) holderLosesDisk() {
	o.checkpoint()
	o.work()
	dead := o.crash()
	o.replaceDisk(dead)
	o.up(dead)
	o.WaitIdenticalBut(wait, o.loose...)
	o.expectKnown(o.take(pick(o.rnd, o.servers)))
}

func (o *operator) standbyLosesDisk() {
	n := o.standby()
	o.down(n)
	o.replaceDisk(n)
	o.work()
	o.up(n)
	o.checkpoint()
}

// deadHolderLosesDisk returns it with a new disk after another server has taken over.
func (o *operator) deadHolderLosesDisk() {
	dead := o.crash()
	o.takeOver()
	o.replaceDisk(dead)
	o.up(dead)
	o.work()
	o.checkpoint()
}

// fill fills the disk that has a node's tree and state, but for so many bytes.
func (o *operator) fill(n *cluster.Node, free int64) (makeRoom func()) {
	o.log(n, "disk is full")
	f, err := os.Create(n.Path("..", "filler"))
	must(o.t, err)
	var size int64
	for step := int64(1 << 28); step >= 4096; {
		if unix.Fallocate(int(f.Fd()), 0, size, step) == nil {
			size += step
		} else {
			step /= 2
		}
	}
	must(o.t, f.Truncate(size-free))
	return func() {
		o.log(n, "disk has room")
		must(o.t, errors.Join(f.Close(), os.Remove(f.Name())))
	}
}

// standbyIsFull fills a standby's disk to the last block.
func (o *operator) standbyIsFull() {
	makeRoom := o.fill(o.standby(), 0)
	o.work()
	o.work()
	makeRoom()
	if o.rnd.IntN(2) == 0 {
		o.holderLosesPower()
	}
	o.awaitCheckpoint()
	if o.neighbour != nil { // its paths were refused too, and each is tried again at its own time
		o.neighbour.resume()
		o.neighbour.awaitCheckpoint()
	}
}

// awaitCheckpoint tries until all servers have the latest state.
func (o *operator) awaitCheckpoint() {
	o.Until("a checkpoint is made", wait, func() string {
		if out, err := o.holder.Clsync("units", "checkpoint", o.name); err != nil {
			o.log(o.holder, err)
			return out + err.Error()
		}
		return ""
	})
}
