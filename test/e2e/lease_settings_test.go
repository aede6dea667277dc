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
		if o.noPoints { // other deaths may mix two runs: see docs/units.md
			o.play(append(steps, o.calmly(o.lateTakeOver), o.calmly(o.lateTakeOver)))
			return
		}
		for _, step := range []func(){o.death, o.death, o.lateTakeOver, o.runsTwice, o.holderLosesPower, o.blackoutWithoutHolder, o.holderLosesIndex, o.holderLosesDisk, o.deadHolderLosesDisk} {
			steps = append(steps, o.calmly(step))
		}
		o.play(steps)
	})
}

// Leases are turned on and off, server by server, while the unit runs. In half of the seeds the voters come and go with them.
func TestRandomLeaseSwitches_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperatorOf(t, seed, cluster.Options{Nodes: 3}, []string{"", wholeTree}[seed/8%2])
		switchLeases := func() { o.switchLeases(seed%2 == 1) }
		o.play([]func(){o.handOver, o.move, o.rollBack, o.restart, o.reboot, switchLeases, switchLeases, o.calmly(o.death), o.calmly(o.death), o.calmly(o.runsTwice)})
	})
}

func (o *operator) switchLeases(withVoters bool) {
	edits := []string{"lease = true", "lease = false"}
	if withVoters {
		edits = append(edits, "\nvoters =", "\n# voters =")
	}
	if o.noLeases {
		slices.Reverse(edits)
		time.Sleep(operatorTTL) // a lease that was not released still counts until then
	}
	for _, i := range o.rnd.Perm(len(o.servers)) {
		n := o.servers[i]
		o.down(n)
		file := filepath.Join(n.Dir, "clsync.toml")
		write(o.t, file, strings.NewReplacer(edits...).Replace(read(o.t, file)))
		o.log(n, "lease =", o.noLeases)
		o.up(n)
		o.work()
	}
	o.noLeases = !o.noLeases
	o.take(o.holder)
	o.checkpoint()
}

// calmly returns a step that begins when all know where the unit runs, and ends when all have followed. Without leases no claim waits for that.
func (o *operator) calmly(step func()) func() {
	return func() {
		o.noticeStart()
		o.checkpoint()
		o.work()
		step()
		o.WaitIdenticalBut(wait, o.loose...)
		o.expectLatest(o.holder)
	}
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

// lateTakeOver waits until the others have lost the dead node. Without points that needs a change of which they have not heard.
func (o *operator) lateTakeOver() {
	losses := func(n *cluster.Node) int { return strings.Count(n.Log(), "msg=lost ") }
	before := map[*cluster.Node]int{}
	for _, n := range o.servers {
		before[n] = losses(n)
	}
	dead := o.crash()
	if o.noPoints {
		write(o.t, dead.Path(o.name, "late"), time.Now().String())
	}
	o.Until(dead.Name+" is lost", lostBound, func() string {
		for _, n := range o.servers {
			if n != dead && losses(n) == before[n] {
				return "not on " + n.Name
			}
		}
		return ""
	})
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
