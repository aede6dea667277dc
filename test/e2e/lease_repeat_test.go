package e2e

import (
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// Each seed repeats one to three of the steps. A fault that needs the same step many times in a row, as on a link that flaps,
// hardly shows among all of them.
func TestRandomFewSteps_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		var o *operator
		var steps []func()
		if tree := []string{"", "", withoutPoints, wholeTree}[seed/16%4]; seed%3 == 0 {
			o = newOperatorWithDisks(t, seed, tree)
			steps = o.diskSteps()
		} else {
			o = newOperatorOf(t, seed, cluster.Options{Nodes: 3, Observers: int(seed % 2)}, tree)
			steps = o.commonSteps()
		}
		o.rnd.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
		o.play(steps[:1+o.rnd.IntN(3)])
	})
}

// The network fails every few seconds. No claim may go on without the changes of the former holder.
func TestRandomOutages_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperator(t, seed)
		o.play([]func(){o.outage})
	})
}
