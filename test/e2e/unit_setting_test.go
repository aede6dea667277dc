package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// The setting unit changes, server by server, while nothing runs. What the nodes remember of the former units must not get in the way.
func TestRandomUnitSettings_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperatorOf(t, seed, cluster.Options{Nodes: 3}, []string{"", withoutLeases, withoutPoints}[seed/8%3])
		death := o.death
		if o.noLeases {
			death = o.calmly(o.death)
		}
		o.play([]func(){o.handOver, o.move, o.rollBack, o.reboot, death, o.switchUnits, o.switchUnits, o.withoutUnits})
	})
}

// A server is added to a cluster that has had a split, and its operator forgets the setting unit at first.
func TestForgottenUnitSetting_I1(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Nodes: 3, Stopped: true, TreeConfig: aUnit})
	all, a, late := c.Nodes, c.Nodes[0], c.Nodes[2]
	c.Nodes = all[:2]
	for _, n := range c.Nodes {
		n.Start()
	}
	splitUnits(t, c, []string{"c1"})
	c.WaitIdentical(wait)
	c.Nodes = all
	file := filepath.Join(late.Dir, "clsync.toml")
	right := read(t, file)
	for i, config := range []string{unitLine.ReplaceAllString(right, ""), right} {
		write(t, file, config)
		late.Start()
		c.WaitIdentical(wait)
		write(t, late.Path("c1", fmt.Sprint("from late ", i)), "x")
		write(t, a.Path("c1", fmt.Sprint("from a ", i)), "x")
		c.WaitIdentical(wait)
		late.Stop()
	}
	if kept := keptUnits(t, late); len(kept) > 0 {
		t.Errorf("a unit was replaced: %q", kept)
	}
}

var unitLine = regexp.MustCompile(`(?m)^unit = .*`)

// reconfigure restarts the servers one after the other, each with an edited configuration. Files may change in between.
func (o *operator) reconfigure(edit func(string) string) {
	for _, i := range o.rnd.Perm(len(o.servers)) {
		n := o.servers[i]
		o.down(n)
		file := filepath.Join(n.Dir, "clsync.toml")
		write(o.t, file, edit(read(o.t, file)))
		o.log(n, unitLine.FindString(read(o.t, file)))
		o.up(n)
		if o.rnd.IntN(3) == 0 {
			o.states = append(o.states, o.transact(o.holder))
		}
	}
	o.awaitLatest()
}

func (o *operator) switchUnits() {
	o.stop()
	o.awaitLatest()
	pattern, name := ".", "."
	if o.name == "." {
		pattern, name = "*", "c1"
	}
	o.reconfigure(func(config string) string {
		return unitLine.ReplaceAllString(config, fmt.Sprintf("unit = %q", pattern))
	})
	n := pick(o.rnd, o.servers)
	o.name, o.snapshots = name, nil
	must(o.t, os.MkdirAll(n.Path(name), 0o755))
	o.startEdited(n)
}

func (o *operator) withoutUnits() {
	o.stop()
	o.awaitLatest()
	comment := []string{"\nunit =", "\n# unit =", "\nlease =", "\n# lease =", "\npoint_interval =", "\n# point_interval ="}
	o.reconfigure(strings.NewReplacer(comment...).Replace)
	o.holder = pick(o.rnd, o.servers)
	o.work()
	o.awaitLatest()
	slices.Reverse(comment)
	o.reconfigure(strings.NewReplacer(comment...).Replace)
	o.startEdited(pick(o.rnd, o.servers))
}
