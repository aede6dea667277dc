package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

// The operator gives the rarer commands too, and reloads the configuration. Each server has an ignored file in the unit, which must stay.
func TestRandomChores_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		tree := "ignore = [\"" + ignoredName + "\"]\n" + []string{"", wholeTree, withoutLeases}[seed/8%3]
		o := newOperatorOf(t, seed, cluster.Options{Nodes: 3}, tree)
		o.stop()
		for _, n := range o.servers {
			write(t, n.Path(o.name, ignoredName), "local")
			must(t, os.Chtimes(n.Path(o.name, ignoredName), time.Time{}, time.Unix(1, 0)))
		}
		o.noticeStart() // which gives the unit's folder one time again
		o.start(o.holder)
		o.play([]func(){o.handOver, o.move, o.checkpoint, o.rollBack, o.restart, o.standbyIsHeld, o.resync, o.standbyDropsTree, o.pointsPause, o.restore, o.revive, o.revive})
	})
}

// ignoredName is left alone by the workload.
const ignoredName = "ignored"

func (o *operator) standbyIsHeld() {
	n := o.standby()
	o.run(n, "hold")
	o.work()
	o.run(n, "unhold")
}

func (o *operator) resync() {
	n := pick(o.rnd, o.servers)
	out, err := n.Clsync("resync")
	o.log(n, "resync", out)
	must(o.t, err)
}

// reloadWith lets the unit work for a while under another configuration of one node.
func (o *operator) reloadWith(n *cluster.Node, edit func(string) string) {
	was := read(o.t, filepath.Join(n.Dir, "clsync.toml"))
	for _, text := range []string{edit(was), was} {
		o.log(n, "reload")
		reload(o.t, o.Cluster, n, "clsync.toml", func(string) string { return text })
		o.work()
	}
	o.WaitConnected(wait)
}

func (o *operator) standbyDropsTree() {
	o.reloadWith(o.standby(), func(config string) string {
		config, _, _ = strings.Cut(config, "[[tree]]")
		return config
	})
}

func (o *operator) pointsPause() {
	o.reloadWith(pick(o.rnd, o.servers), func(config string) string {
		return regexp.MustCompile(`point_interval = .*`).ReplaceAllString(config, withoutPoints)
	})
}

// restore puts a snapshot back while the unit is stopped.
func (o *operator) restore() {
	o.stopAndRestore()
	o.start(pick(o.rnd, o.servers))
}

// The unit is back before its server has noticed the stop. That start must count as one, or two runs would mix.
func TestStartRightAfterARestore_I9(t *testing.T) {
	t.Parallel()
	o := newOperatorOf(t, 4, cluster.Options{Nodes: 2}, withoutLeases)
	o.noticeStart()
	o.stopAndRestore()
	o.start(o.standby())
	o.revive()
}

func (o *operator) stopAndRestore() {
	o.snapshot()
	s := o.snapshots[len(o.snapshots)-1]
	o.work()
	o.stop()
	id := regexp.MustCompile(`\S*-` + s.name + `/\w+`).FindString(o.says(s.on, s.name, "conflicts", "list"))
	out, err := s.on.Clsync("conflicts", "restore", id)
	o.log(s.on, "restore", id, out)
	must(o.t, err)
	o.snapshots, o.states = o.snapshots[:len(o.snapshots)-1], append(o.states, s.state)
}

// revive goes back to the variant of a dead holder, after another server has taken over.
func (o *operator) revive() {
	o.noticeStart()
	o.checkpoint()
	dead := o.crash()
	o.noticeStart()
	variant, last := o.latest(), read(o.t, dead.Path(o.name, "started"))
	o.takeOver()
	o.up(dead)
	o.kept(dead, last)
	o.work()
	o.run(pick(o.rnd, o.servers), "resolve", "--winner", dead.Name)
	o.holder, o.states = dead, append(o.states, variant)
	o.expectLatest(dead)
}
