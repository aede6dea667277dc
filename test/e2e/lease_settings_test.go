package e2e

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

// Without points a death leaves a copy of several moments. All must follow that copy, and orderly moves still lose nothing.
func TestRandomWithoutPoints_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperatorWithDisks(t, seed, withoutPoints)
		o.play(append(o.commonSteps(), o.diskSteps()...))
	})
}

// The third server is a backup node. It votes and must follow, but can neither win nor decide a split.
func TestRandomWithBackupNode_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		options := cluster.Options{Nodes: 3, FS: cluster.Ext4, DiskSize: 400 << 20, StateOnDisk: true}
		o := newOperatorOf(t, seed, options, []string{"", withoutPoints, wholeTree}[seed/8%3])
		backup := o.Nodes[2]
		o.down(backup)
		file := filepath.Join(backup.Dir, "clsync.toml")
		write(t, file, strings.Replace(read(t, file), "lease = true", "receive_only = true", 1))
		o.up(backup)
		o.servers = o.servers[:2]
		o.play(append(o.commonSteps(), o.diskSteps()...))
	})
}

// Of five servers two may fail at once.
func TestRandomOperatorOfFive_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperatorOf(t, seed, cluster.Options{Nodes: 5, Observers: int(seed % 2)}, "")
		o.play([]func(){o.handOver, o.move, o.checkpoint, o.rollBack, o.restart, o.reboot, o.death, o.holderCutOff, o.twoDeaths, o.twoDeaths, o.twoDeaths})
	})
}

// twoDeaths lets the server die that has just taken over. The two return in any order.
func (o *operator) twoDeaths() {
	all := o.servers
	var dead []*cluster.Node
	for range 2 {
		dead = append(dead, o.crash())
		o.takeOver()
		o.servers = slices.DeleteFunc(slices.Clone(o.servers), func(n *cluster.Node) bool { return slices.Contains(dead, n) })
	}
	o.servers = all
	for _, i := range o.rnd.Perm(2) {
		o.up(dead[i])
		o.work()
	}
}

// Without leases the operator alone knows where the unit may run. A split is won by the later change.
func TestRandomWithoutLeases_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		options := cluster.Options{Nodes: 2 + int(seed%2), FS: cluster.Ext4, DiskSize: 400 << 20, StateOnDisk: true}
		o := newOperatorOf(t, seed, options, withoutLeases+"\n"+[]string{"", wholeTree, withoutPoints}[seed/8%3])
		steps := []func(){o.handOver, o.handOver, o.move, o.editAndMove, o.checkpoint, o.snapshot, o.rollBack, o.restart, o.standbyAway, o.standbyCutOff,
			o.reboot, o.rebootInPlace, o.standbyLosesPower, o.holderReturnsWithPower, o.blackout, o.standbyLosesIndex, o.standbyLosesDisk}
		if o.noPoints { // nothing else tells a returning node that the unit ran there: see docs/units.md
			o.play(steps)
			return
		}
		for _, step := range []func(){o.death, o.death, o.lateTakeOver, o.runsTwice, o.holderLosesPower, o.blackoutWithoutHolder, o.holderLosesIndex, o.holderLosesDisk, o.deadHolderLosesDisk} {
			steps = append(steps, func() {
				o.noticeStart()
				o.checkpoint()
				o.work()
				step()
				o.WaitIdentical(wait)
				o.expectLatest(o.holder)
			})
		}
		o.play(steps)
	})
}

func (o *operator) rebootInPlace() {
	o.up(o.crash())
	o.take(o.holder)
	o.expectLatest(o.holder)
}

// runsTwice starts the unit on a standby while its holder is cut off and writes on.
func (o *operator) runsTwice() {
	o.cutOff(o.holder)
	o.noticeStart()
	o.takeOver()
	o.heal()
}

// lateTakeOver waits until the others have lost the dead node.
func (o *operator) lateTakeOver() {
	dead := o.crash()
	time.Sleep(15 * time.Second) // no result depends on it
	o.takeOver()
	o.up(dead)
}

// noticeStart makes a change, by which the daemon notices that the unit runs.
func (o *operator) noticeStart() {
	o.Until("c1 is thawed", wait, func() string {
		defer o.lock(o.holder).Close()
		if !o.noted(o.holder, "frozen").IsZero() {
			return "not yet"
		}
		write(o.t, o.holder.Path(o.name, "started"), time.Now().String())
		o.states = append(o.states, o.scan(o.holder))
		return ""
	})
}
