package e2e

import (
	"testing"
)

// The standbys are full up to their reserve when the unit starts on one of them. What it had no room for must never land in that run.
func TestRandomFullStandbys_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperatorWithDisks(t, seed, "reserve = \"100MiB\"\n"+[]string{"", withoutPoints, wholeTree}[seed/2%3])
		o.play([]func(){o.handOver, o.move, o.checkpoint, o.restart, o.death, o.fullStandbyTakesOver})
	})
}

func (o *operator) fullStandbyTakesOver() {
	var later []func()
	for _, n := range o.servers {
		if n != o.holder {
			later = append(later, o.fill(n, 80<<20))
		}
	}
	o.work()
	o.work()
	switch former := o.holder; o.rnd.IntN(3) {
	case 0:
		o.stop()
	case 1:
		o.cutOff(former)
		later = append(later, o.heal)
	default:
		o.crash()
		later = append(later, func() { o.up(former) })
	}
	o.takeOver()
	for _, i := range o.rnd.Perm(len(later)) {
		later[i]()
		o.work()
	}
	o.awaitCheckpoint()
	o.checkpoint()
}
