package e2e

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

// Servers fail in the middle of a command, over slow links and while their clocks are set. Afterwards the unit must run
// on one server or be free to start, with its latest state.
func TestRandomInterruptions_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperatorOf(t, seed, cluster.Options{Nodes: 3, Observers: int(seed % 2), Clock: true}, "")
		if seed/8%2 == 1 {
			for i := range o.Nodes {
				throttleNode(t, o.Cluster, i, "20mbit")
			}
		}
		o.play([]func(){o.handoverFails, o.handoverFails, o.handoverFails, o.rollbackFails, o.checkpointFails, o.stepClock, o.handOver, o.death})
	})
}

// The same without leases, where nothing but the handover's own notes keeps the unit from running twice.
func TestRandomInterruptionsWithoutLeases_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperatorOf(t, seed, cluster.Options{Nodes: 2 + int(seed%2)}, withoutLeases+"\n"+[]string{"", withoutPoints}[seed/8%2])
		o.play([]func(){o.handoverFails, o.handoverFails, o.handoverFails, o.rollbackFails, o.checkpointFails, o.handOver})
	})
}

func (o *operator) stepClock() {
	n, off := pick(o.rnd, o.Nodes), pick(o.rnd, []time.Duration{-time.Hour, -20 * time.Second, 0, 20 * time.Second, time.Hour})
	o.log(n, "clock is off by", off)
	n.StepClock(off)
}

func (o *operator) handoverFails() {
	to := o.standby()
	o.interrupt(o.holder, pick(o.rnd, []*cluster.Node{o.holder, to}), "handover", to.Name)
	o.expectLatest(o.holder)
}

func (o *operator) checkpointFails() {
	o.interrupt(o.holder, pick(o.rnd, o.servers), "checkpoint")
	o.expectLatest(o.holder)
}

func (o *operator) rollbackFails() {
	if len(o.snapshots) == 0 {
		o.snapshot()
		o.work()
	}
	s := pick(o.rnd, o.snapshots)
	victim := pick(o.rnd, []*cluster.Node{o.holder, s.on})
	if o.noLeases && o.noPoints { // nothing tells that the unit runs on an absent node: see docs/points.md
		victim = s.on
	}
	o.interrupt(s.on, victim, "rollback", s.name)
	if o.noLeases { // the rollback may have gone ahead without the holder, whose return then brings a split
		o.awaitSplitsEnded()
		o.findHolder(false)
	}
	if len(o.diff(s.state, o.scan(o.holder))) == 0 {
		o.states = append(o.states, s.state)
	}
	o.expectLatest(o.holder)
}

func (o *operator) awaitSplitsEnded() {
	o.Until("all splits are known and ended", wait, func() string {
		for _, n := range o.servers {
			for _, p := range n.TreeStatus().Peers {
				if !p.Connected || p.Records > 0 {
					return fmt.Sprintf("%s may lack changes of %s", p.Name, n.Name)
				}
			}
		}
		for _, n := range o.servers {
			if held := o.unit(n).Held; held != "" {
				return held
			}
		}
		return ""
	})
}

// interrupt gives a command on one node, and lets the victim fail meanwhile.
func (o *operator) interrupt(n, victim *cluster.Node, verb string, args ...string) {
	o.log(n, verb, args)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		out, err := n.Clsync(append([]string{"units", verb, o.name}, args...)...)
		o.log(n, out, err)
	}()
	defer func() { <-ended }() // it logs, which must not outlast the test
	select {
	case <-ended:
	case <-time.After(time.Duration(o.rnd.IntN(1<<o.rnd.IntN(10))) * time.Millisecond):
	}
	away := pick(o.rnd, []time.Duration{0, time.Second, operatorTTL + time.Second})
	switch o.rnd.IntN(3) {
	case 0:
		o.down(victim)
		time.Sleep(away)
		o.up(victim)
	case 1:
		o.cutOff(victim)
		time.Sleep(away)
		o.heal()
	default:
		o.log(victim, "paused for", away)
		victim.Pause()
		time.Sleep(away)
		victim.Cont()
	}
	<-ended
	o.findHolder(away > operatorTTL)
}

// findHolder waits until the unit runs on one server with its lease, or starts it if it runs on none. There is
// no clsync-guard here, so a unit that has outlasted its lease runs on until its daemon is back.
func (o *operator) findHolder(outlasted bool) {
	var runs []*cluster.Node
	o.WaitConnected(wait)
	o.Until("the unit has one holder or none", 2*wait, func() string {
		runs = slices.DeleteFunc(slices.Clone(o.servers), func(n *cluster.Node) bool { return o.noted(n, "runs").IsZero() })
		thawed := slices.DeleteFunc(slices.Clone(runs), func(n *cluster.Node) bool { return !o.noted(n, "frozen").IsZero() || o.noted(n, "runs").IsZero() })
		if len(thawed) > 1 && !outlasted {
			o.t.Fatalf("it runs on %s and %s", thawed[0].Name, thawed[1].Name)
		}
		if len(runs) == 0 || len(runs) == 1 && len(thawed) == 1 && (o.noLeases || o.hasFreshLease(runs[0])) {
			return ""
		}
		return fmt.Sprintf("it is on %d servers, and thawed on %d", len(runs), len(thawed))
	})
	if len(runs) == 0 {
		n := pick(o.rnd, o.servers)
		if o.noLeases {
			o.WaitIdentical(wait)
		} else if i := slices.IndexFunc(o.servers, o.hasFreshLease); i >= 0 { // a rollback keeps a lease that was just being lost
			n = o.servers[i]
		}
		o.take(n)
		return
	}
	o.holder = runs[0]
}
