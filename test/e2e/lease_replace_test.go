package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// Servers are drained, or die for good and are replaced by new ones of the same name.
func TestRandomReplacements_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		if seed%3 == 2 {
			o := newOperatorOf(t, seed, cluster.Options{Nodes: 2}, "")
			o.play([]func(){o.handOver, o.move, o.drain, func() { o.holderIsReplaced("--alone") }})
			return
		}
		o := newOperator(t, seed)
		replace := func() { o.holderIsReplaced() }
		o.play([]func(){o.handOver, o.move, o.death, o.drain, o.otherIsReplaced, replace, replace})
	})
}

func (o *operator) drain() {
	from := o.holder
	for _, args := range [][]string{{"drain"}, {"drain", "--undo"}} {
		out, err := from.Clsync(args...)
		o.log(from, args, out)
		must(o.t, err)
		o.findHolder(false)
		o.expectLatest(o.holder)
		o.work()
	}
	if o.holder != from {
		o.t.Fatalf("the unit has stayed on %s", o.holder.Name)
	}
}

func (o *operator) otherIsReplaced() {
	n := pick(o.rnd, slices.DeleteFunc(slices.Clone(o.Nodes), func(n *cluster.Node) bool { return n == o.holder }))
	o.down(n)
	o.remove(n)
	o.work()
	o.installAnew(n)
	o.checkpoint()
}

// holderIsReplaced takes the unit over before the dead server is removed, before the new one is there, or afterwards.
func (o *operator) holderIsReplaced(flags ...string) {
	o.checkpoint()
	o.work()
	dead := o.crash()
	steps := []func(){func() { o.remove(dead) }, func() { o.installAnew(dead) }}
	for _, step := range slices.Insert(steps, o.rnd.IntN(3), func() { o.takeOver(flags...) }) {
		step()
	}
	o.awaitMajority(o.holder)
	o.checkpoint()
}

// remove tells all other nodes that one is gone for good.
func (o *operator) remove(gone *cluster.Node) {
	for _, n := range o.Nodes {
		if n == gone {
			continue
		}
		o.log(n, "removes", gone.Name)
		o.Until(gone.Name+" is removed", wait, func() string {
			if out, err := n.Clsync("nodes", "remove", gone.Name); err != nil { // as long as it seems connected
				return out + err.Error()
			}
			return ""
		})
		o.pause()
	}
}

// installAnew starts a node without its files and its state, and waits until it votes.
func (o *operator) installAnew(n *cluster.Node) {
	o.log(n, "installed anew")
	for _, dir := range []string{n.Tree(), n.State(), filepath.Dir(n.Socket())} {
		empty(o.t, dir)
	}
	o.up(n)
	o.Until(n.Name+" votes", wait, func() string {
		if out, _ := n.Clsync("status", "--json"); out == "" || strings.Contains(out, "does not vote") { // it may have other problems
			return "not yet"
		}
		return ""
	})
}

func empty(t *testing.T, dir string) {
	entries, err := os.ReadDir(dir)
	must(t, err)
	for _, e := range entries {
		must(t, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
}
