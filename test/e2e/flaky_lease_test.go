package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

// Calls fail on the holder or a standby. A command may fail by that, but one that succeeds has done what it says.
func TestRandomErrorsWithLeases_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperatorOf(t, seed, cluster.Options{Nodes: 3, Observers: 1}, "")
		o.rich = seed%2 == 0
		f := flakyOperator{o, flakyDisks{}}
		o.stop()
		for _, n := range o.servers {
			n.Stop()
			f.disks[n] = n.MakeFlaky()
			o.up(n)
		}
		o.start(o.servers[0])
		for range 8 {
			f.disks.fail(o.t, o.rnd, pick(o.rnd, o.servers))
			for range 3 {
				o.work()
				time.Sleep(faultsLast / 5)
			}
			pick(o.rnd, []func(){f.tryCheckpoint, f.tryHandover, f.trySnapshot, f.tryRollback, f.die, f.die, f.restartFailing})()
			f.disks.mend(t)
			o.WaitConnected(wait)
			f.recovered()
			o.checkpoint()
		}
	})
}

type flakyOperator struct {
	*operator
	disks flakyDisks
}

// recovered waits until the trees run, can read all paths, and have ended the transfers that may have met a fault.
func (f flakyOperator) recovered() {
	f.Until("running", wait, func() string {
		for _, n := range f.servers {
			if s := n.TreeStatus(); s.State != cluster.Running || len(s.Unreadable) > 0 || s.Queue > 0 {
				return fmt.Sprint(s.State, s.Reason, s.Unreadable, s.Queue)
			}
		}
		return ""
	})
}

// try gives a command. It mends the disks if that takes long.
func (f flakyOperator) try(verb string, args ...string) bool {
	defer time.AfterFunc(5*time.Second, func() { f.disks.mend(f.t) }).Stop()
	f.log(f.holder, "TRY", verb, args)
	out, err := f.holder.Clsync(append([]string{"units", verb, f.name}, args...)...)
	f.log(f.holder, out, err)
	return err == nil
}

func (f flakyOperator) tryCheckpoint() {
	if f.try("checkpoint") {
		for _, n := range f.servers {
			f.expectLatest(n)
		}
	}
}

// resume finds out where the unit runs after a command has failed, or starts it again.
func (f flakyOperator) resume() {
	f.disks.mend(f.t)
	f.recovered()
	for _, n := range f.servers {
		if !f.noted(n, "runs").IsZero() {
			f.holder = n
			return
		}
	}
	f.log(f.holder, "RUNS NOWHERE")
	for _, n := range f.servers {
		out, err := n.Clsync("units", "yield", f.name)
		f.log(n, out, err)
	}
	f.take(f.holder)
}

func (f flakyOperator) tryHandover() {
	to := f.standby()
	if f.try("handover", to.Name) {
		f.holder = to
	} else {
		f.resume()
	}
	f.expectLatest(f.holder)
}

func (f flakyOperator) trySnapshot() {
	f.taken++
	s := takenSnapshot{"s" + name(f.taken), f.holder, f.latest()}
	if f.try("snapshot", s.name) {
		f.disks.mend(f.t)
		f.recovered()
		f.snapshots = []takenSnapshot{s}
		f.work()
		f.rollBack()
	}
}

func (f flakyOperator) tryRollback() {
	f.disks.mend(f.t)
	f.recovered()
	f.snapshot()
	s := f.snapshots[len(f.snapshots)-1]
	f.work()
	f.disks.fail(f.t, f.rnd, f.holder)
	if !f.try("rollback", s.name) {
		if f.resume(); len(f.diff(f.latest(), f.scan(f.holder))) == 0 {
			return
		}
	}
	f.states = append(f.states, s.state)
	f.expectLatest(f.holder)
}

// restartFailing kills the standby, perhaps in the middle of a point. Its start meets the faults.
func (f flakyOperator) restartFailing() {
	n := f.standby()
	f.work()
	f.log(n, "KILL")
	n.Kill9()
	f.disks.fail(f.t, f.rnd, n)
	n.Start()
	f.work()
	time.Sleep(faultsLast)
}

func (f flakyOperator) die() {
	f.log(f.holder, "DIES")
	dead := f.crash()
	defer time.AfterFunc(9*time.Second, func() { f.disks.mend(f.t) }).Stop()
	f.takeOver()
	f.up(dead)
	time.Sleep(faultsLast)
}
