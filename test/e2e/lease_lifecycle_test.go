package e2e

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// The unit is destroyed and made anew, renamed and renamed back, or replaced by its own copy. Daemons restart in between.
func TestRandomLifecycles_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperatorOf(t, seed, cluster.Options{Nodes: 3}, []string{"", withoutLeases, withoutPoints, nested}[seed/8%4])
		steps := []func(){o.handOver, o.checkpoint, o.rollBack, o.restart, o.reboot, o.recreate, o.destroyInPlace, o.destroyWhileAway, o.renameAndBack, o.replaceByCopy}
		if !o.noLeases { // otherwise the newest change wins, also a deletion
			steps = append(steps, o.destroyAfterADeath, o.destroyAfterADeath, o.calmly(o.destroyOnTheDead))
		}
		o.play(steps)
	})
}

func (o *operator) perhapsRestart() {
	if o.pause(); o.rnd.IntN(2) == 0 {
		o.restart()
	}
}

func (o *operator) destroy(n *cluster.Node) {
	o.log(n, "unit destroyed")
	must(o.t, os.RemoveAll(n.Path(o.name)))
}

func (o *operator) awaitGone() {
	for _, n := range o.servers {
		o.Until("the unit is gone on "+n.Name, wait, func() string {
			if _, err := os.Lstat(n.Path(o.name)); err == nil {
				return "not yet"
			}
			return ""
		})
	}
}

// create makes a new unit on any server, and starts it on any.
func (o *operator) create() {
	n := pick(o.rnd, o.servers)
	o.log(n, "unit created")
	must(o.t, os.Mkdir(n.Path(o.name), 0o755))
	o.startEdited(n)
}

func (o *operator) startEdited(n *cluster.Node) {
	o.states = []compare.Tree{o.transact(n)}
	o.awaitLatest()
	o.perhapsRestart()
	o.start(pick(o.rnd, o.servers))
	o.checkpoint()
}

func (o *operator) recreate() {
	o.stop()
	o.awaitLatest()
	o.destroy(pick(o.rnd, o.servers))
	o.perhapsRestart()
	o.awaitGone()
	o.create()
}

// destroyInPlace is lxc-destroy --force, with a yield that comes late.
func (o *operator) destroyInPlace() {
	o.end(o.holder)
	o.destroy(o.holder)
	o.perhapsRestart()
	if !o.noLeases {
		if _, err := o.holder.Clsync("units", "yield", o.name); err != nil && !strings.Contains(err.Error(), "not found") { // a restart has let it go
			o.t.Fatal(err)
		}
		o.awaitVoters() // after a restart they keep the lease for that node, so a new unit elsewhere would lose
	}
	o.awaitGone()
	o.create()
}

// destroyWhileAway lets a standby miss the end of one unit and the beginning of the next.
func (o *operator) destroyWhileAway() {
	away := o.standby()
	o.awaitVoters()
	o.down(away)
	o.stop()
	o.destroy(o.holder)
	o.pause()
	must(o.t, os.Mkdir(o.holder.Path(o.name), 0o755))
	o.up(away)
	o.startEdited(o.holder)
}

// destroyAfterADeath lets a dead holder return when its unit is gone, or has been made anew.
func (o *operator) destroyAfterADeath() {
	dead := o.crash()
	o.takeOver()
	o.stop()
	o.destroy(o.holder)
	if o.pause(); o.rnd.IntN(2) == 0 {
		o.up(dead)
		o.awaitGone()
		o.create()
		return
	}
	must(o.t, os.Mkdir(o.holder.Path(o.name), 0o755))
	o.transact(o.holder)
	o.up(dead)
	o.startEdited(o.holder)
}

// destroyOnTheDead cleans up on a dead holder before its daemon returns. That must not reach the unit that runs.
func (o *operator) destroyOnTheDead() {
	dead := o.crash()
	o.takeOver()
	o.destroy(dead)
	o.up(dead)
}

func (o *operator) renameAndBack() {
	o.stop()
	o.awaitLatest()
	n := pick(o.rnd, o.servers)
	o.log(n, "unit renamed and back")
	must(o.t, os.Rename(n.Path(o.name), n.Path("renamed")))
	o.perhapsRestart()
	must(o.t, os.Rename(n.Path("renamed"), n.Path(o.name)))
	o.startEdited(n)
}

func (o *operator) replaceByCopy() {
	o.stop()
	o.awaitLatest()
	n := pick(o.rnd, o.servers)
	o.log(n, "unit replaced by its copy")
	must(o.t, os.Rename(n.Path(o.name), n.Path("old")))
	must(o.t, exec.Command("cp", "-a", n.Path("old"), n.Path(o.name)).Run())
	o.perhapsRestart()
	must(o.t, os.RemoveAll(n.Path("old")))
	o.startEdited(n)
}

// The commands that status advises must still know a unit that has been deleted everywhere.
func TestDeletedUnitIsResolved_I8(t *testing.T) {
	t.Parallel()
	c := withUnits(t, cluster.Options{TreeConfig: "on_split_brain = \"manual\"\n"})
	a := c.Nodes[0]
	run := func(args ...string) {
		_, err := a.Clsync(append([]string{"units"}, args...)...)
		must(t, err)
	}
	run("hold", "c2")
	splitUnits(t, c, []string{"c3"})
	c.WaitProblem(wait, a, "units resolve c3")
	for _, n := range c.Nodes {
		must(t, errors.Join(os.RemoveAll(n.Path("c2")), os.RemoveAll(n.Path("c3"))))
	}
	write(t, a.Path("c1", "later"), "than the deletions")
	awaitPath(c, c.Nodes[1], "c1/later")
	c.WaitAtRest(wait)
	run("unhold", "c2")
	run("resolve", "c3", "--winner", a.Name)
	c.Until("all are well", wait, func() string { return strings.Join(append(a.Status().Problems, c.Nodes[1].Status().Problems...), "; ") })
	c.WaitIdentical(wait)
}

// A unit is deleted, and its node restarts before it has noticed the stop. The node must follow the next unit of that name.
func TestDeletedUnitEndsItsRun_I2(t *testing.T) {
	t.Parallel()
	o := newOperatorOf(t, 4, cluster.Options{Nodes: 3}, "")
	a, b := o.Nodes[0], o.Nodes[1]
	o.noticeStart()
	must(t, os.RemoveAll(a.Path("c1")))
	o.run(a, "checkpoint")
	a.Kill9()
	o.end(a)
	o.up(a)
	o.awaitVoters() // they keep the lease for a, and the new folder could lose to it
	must(t, os.Mkdir(b.Path("c1"), 0o755))
	awaitPath(o.Cluster, a, "c1")
	o.take(b)
	o.noticeStart()
	o.checkpoint()
}
