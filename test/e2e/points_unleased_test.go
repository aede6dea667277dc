package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/test/cluster"
)

// newUnleased returns two servers without leases. The unit runs on the first, which has noticed that.
func newUnleased(t *testing.T) *operator {
	o := newOperatorOf(t, 0, cluster.Options{Nodes: 2}, withoutLeases)
	o.noticeStart()
	o.checkpoint()
	return o
}

// A server dies with a change that it has not recorded. That must not end up in the unit that the other has run since.
func TestDeathWithoutLeases_I9(t *testing.T) {
	t.Parallel()
	o := newUnleased(t)
	dead := o.holder
	dead.Kill9()
	o.end(dead)
	write(t, dead.Path("c1", "late"), "never sent")
	o.takeOver()
	o.noticeStart()
	o.up(dead)
	o.kept(dead, "never sent")
	o.stop()
	o.WaitIdentical(wait)
	o.expectLatest(dead)
}

// A point lands in several batches. Who holds the unit may start it at once, so the command waits for all of them.
func TestHoldWaitsForThePoint_I9(t *testing.T) {
	t.Parallel()
	o := newUnleased(t)
	a, b := o.Nodes[0], o.Nodes[1]
	script := `if [ -e %[1]s ]; then touch %[2]s; while [ -e %[1]s ]; do sleep 0.05; done; fi`
	write(t, o.note(b, "slow"), "")
	program(t, filepath.Join(o.state, "..", "hooks"), "before-apply", fmt.Sprintf(script, o.note(b, "slow"), o.note(b, "begun")))
	inTree(t, a, `mkdir `+a.Beside()+`/new; (cd `+a.Beside()+`/new; seq 6000 | split -a3 -l1); mv `+a.Beside()+`/new c1/`)
	o.Until("the point begins to land", wait, func() string {
		if o.noted(b, "begun").IsZero() {
			return "not yet"
		}
		return ""
	})
	landed := make(chan int, 1)
	go func() {
		if out, err := b.Clsync("units", "hold", "c1"); err != nil {
			t.Error(out, err)
		}
		names, _ := os.ReadDir(b.Path("c1", "new"))
		landed <- len(names)
	}()
	o.Until("b holds it", wait, func() string {
		if out, err := b.Clsync("units", "show", "c1"); !strings.Contains(out, "held by an operator") {
			return fmt.Sprint(out, err)
		}
		return ""
	})
	must(t, os.Remove(o.note(b, "slow")))
	if n := <-landed; n != 6000 {
		t.Errorf("%d files had landed", n)
	}
}

// What the hook stop writes after a handover is no variant of the unit, however new it is.
func TestStopAfterAHandoverSplitsNothing_I9(t *testing.T) {
	t.Parallel()
	o := newUnleased(t)
	a, b := o.Nodes[0], o.Nodes[1]
	hook := filepath.Join(o.state, "..", "hooks", "stop")
	write(t, hook, "#!/bin/sh\necho killed >$CLSYNC_PATH/log\nwhile [ ! -e "+o.note(a, "may-end")+" ]; do sleep 0.05; done\nrm "+o.note(a, "runs")+"\n")
	done := make(chan error, 1)
	go func() {
		_, err := a.Clsync("units", "handover", "c1", "b")
		done <- err
	}()
	o.Until("b has heard of the log", wait, func() string {
		if _, err := os.Lstat(b.Path("c1", "log")); err != nil && (o.noted(b, "runs").IsZero() || b.TreeStatus().Pending == 0) {
			return "not yet"
		}
		return ""
	})
	write(t, o.note(a, "may-end"), "")
	must(t, <-done)
	must(t, os.Remove(o.note(a, "frozen")))
	o.holder = b
	o.noticeStart()
	o.run(b, "checkpoint")
	o.end(b)
	o.WaitIdentical(wait)
	if got := conflicts(t, o.Nodes); got != "" || read(t, b.Path("c1", "log")) != "killed\n" {
		t.Errorf("kept: %s", got)
	}
}

// A server loses its index while a unit runs that was once split. The peer's branch has not won over its disk.
func TestRunningUnitOutlastsItsIndex_I2(t *testing.T) {
	t.Parallel()
	o := newUnleased(t)
	o.runsTwice()
	o.WaitIdentical(wait)
	o.holderLosesIndex()
}

// A standby without its index has a folder that the unit has replaced since. That stays until its files' conflicts are decided.
func TestOperationsWaitForVerdicts_I9(t *testing.T) {
	t.Parallel()
	for name, operate := range map[string]func(*operator){"checkpoint": (*operator).checkpoint, "handover": (*operator).handOver} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newUnleased(t)
			a, b := o.Nodes[0], o.Nodes[1]
			must(t, os.Mkdir(a.Path("c1", "folder"), 0o755))
			for i := range 200 {
				write(t, a.Path("c1", "folder", fmt.Sprint(i)), fmt.Sprint(i))
			}
			o.run(a, "checkpoint")
			b.Stop()
			must(t, os.Remove(filepath.Join(b.State(), "trees", "data", index.FileName)))
			write(t, b.Path("c1", "folder", "0"), "of a backup") // so it is no old copy that a knows
			must(t, os.Chtimes(b.Path("c1", "folder", "0"), time.Time{}, time.Now().Add(-time.Hour)))
			must(t, os.RemoveAll(a.Path("c1", "folder")))
			write(t, a.Path("c1", "folder"), "now a file")
			o.states = append(o.states, o.scan(a))
			o.up(b)
			operate(o)
		})
	}
}

// The first scan of a new index may take long to reach a unit. It runs all the same, so commands must know it.
func TestUnitsAreKnownDuringTheFirstScan(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Nodes: 1, Stopped: true, TreeConfig: "unit = \"lxc/*\"\nignore = [\"/lxc/cache\"]\n"})
	a := c.Nodes[0]
	for _, dir := range []string{"big", "lxc/c1/rootfs", "lxc/cache"} {
		must(t, os.MkdirAll(a.Path(dir), 0o755))
	}
	for i := range 20_000 {
		must(t, os.Mkdir(a.Path("big", fmt.Sprint(i)), 0o755))
	}
	a.Start()
	out, err := a.Clsync("units", "list")
	if err != nil || !strings.Contains(out, " lxc/c1 ") || strings.Count(out, " lxc/") != 1 {
		t.Errorf("want lxc/c1 alone: %s%v", out, err)
	}
}

// A new index records nothing until it has heard the other nodes.
func TestUnitsAreKnownDuringAJoin(t *testing.T) {
	t.Parallel()
	o := newUnleased(t)
	a, b := o.Nodes[0], o.Nodes[1]
	b.Stop()
	a.Stop()
	must(t, os.Remove(filepath.Join(a.State(), "trees", "data", index.FileName)))
	a.Start()
	o.Until("the first scan has ended", wait, func() string {
		if s := a.TreeStatus(); s.State == string(control.Scanning) || s.Queue > 0 {
			return s.State
		}
		return ""
	})
	o.run(a, "show")
}
