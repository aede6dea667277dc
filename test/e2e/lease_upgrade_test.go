package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// Nodes change between the first release and this one, while the unit is moved and servers fail. The first release refuses
// commands that meet a returning node, so the operator waits until all is calm.
func TestRandomUpgrades_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		first := cluster.FirstRelease(t)
		o := newOperatorOf(t, seed, cluster.Options{Nodes: 3}, "")
		o.noPoints, o.rich = true, seed/8%2 == 1
		change := func() {
			n := pick(o.rnd, o.Nodes)
			o.down(n)
			o.changeRelease(n, first)
			o.up(n)
		}
		changeWhileDead := func() {
			dead := o.crash()
			o.takeOver()
			o.changeRelease(dead, first)
			o.up(dead)
		}
		change()
		steps := []func(){o.handOver, o.handOver, o.move, o.checkpoint}
		for _, step := range []func(){change, change, change, changeWhileDead, o.standbyAway, o.reboot, o.death, o.standbyCutOff, o.holderCutOff} {
			steps = append(steps, func() {
				step()
				o.awaitMajority(o.holder)
				o.awaitCheckpoint()
				o.checkpoint()
			})
		}
		o.awaitMajority(o.holder)
		o.play(steps)
	})
}

// changeRelease upgrades a node that is down, or takes it back to the first release, which knows no points.
func (o *operator) changeRelease(n *cluster.Node, first string) {
	from, to := "\npoint_interval", "\n#point_interval"
	if n.Program == "" {
		o.log(n, "goes back to the first release")
		n.Program = first
	} else {
		o.log(n, "is upgraded")
		n.Program, from, to = "", to, from
	}
	file := filepath.Join(n.Dir, "clsync.toml")
	write(o.t, file, strings.Replace(read(o.t, file), from, to, 1))
}
