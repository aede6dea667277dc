package e2e

import (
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

// Without leases the operator alone knows where the unit may run. A split is won by the later change.
func TestRandomWithoutLeases_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		tree := withoutLeases + "\n" + []string{"", withoutPoints}[seed/8%3/2]
		o := newOperatorOf(t, seed, cluster.Options{Nodes: 2 + int(seed%2)}, tree)
		steps := []func(){o.handOver, o.handOver, o.checkpoint, o.snapshot, o.rollBack, o.restart, o.standbyAway, o.standbyCutOff, o.moveWhenEqual, o.rebootInPlace}
		if !o.noPoints { // nothing else tells a returning node that the unit ran there: see docs/units.md
			steps = append(steps, o.deathWithoutLease, o.deathWithoutLease, o.deathWithoutLease)
		}
		o.play(steps)
	})
}

func (o *operator) moveWhenEqual() {
	o.stop()
	o.WaitIdentical(wait)
	o.start(pick(o.rnd, o.servers))
}

func (o *operator) rebootInPlace() {
	o.up(o.crash())
	o.start(o.holder)
}

func (o *operator) deathWithoutLease() {
	o.noticeStart()
	o.checkpoint()
	o.work()
	dead := o.crash()
	time.Sleep(pick(o.rnd, []time.Duration{100 * time.Millisecond, time.Second, 15 * time.Second})) // the last is long enough to lose it
	o.takeOver()
	o.noticeStart() // which is the newest change too
	o.up(dead)
	o.WaitIdentical(wait)
	o.expectLatest(o.holder)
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
