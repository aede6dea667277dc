package bench

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/test/load"
)

// BenchmarkAwkward has work that the table lacks: changes beside much that waits, and batches of other shapes.
func BenchmarkAwkward(b *testing.B) {
	var table report
	b.Run("stuck", func(b *testing.B) { besideStuck(b, onTmpfs.make(b), &table) })
	b.Run("bulk", func(b *testing.B) { besideBulk(b, onTmpfs.make(b), &table) })
	b.Run("mistake", func(b *testing.B) { mistakenDeletion(b, onTmpfs.make(b), &table) })
	b.Run("units", func(b *testing.B) { besideUnits(b, onTmpfs.make(b), &table) })
	b.Run("leases", func(b *testing.B) { manyLeases(b, onTmpfs.make(b), &table) })
	b.Run("idle-units", func(b *testing.B) { idleUnits(b, onTmpfs.make(b), &table) })
	b.Run("conflicts", func(b *testing.B) { manyConflicts(b, onTmpfs.make(b), 2*sized().files, &table) })
	b.Run("folders", func(b *testing.B) { manyFolders(b, onTmpfs.make(b), &table) })
	b.Run("photos", func(b *testing.B) { photos(b, onTmpfs.make(b), &table) })
	b.Run("large", func(b *testing.B) {
		for _, at := range []place{onTmpfs, onXFS} {
			b.Run(at.name, func(b *testing.B) { largeChanges(b, at.make(b), &table) })
		}
	})
	b.Run("logs", func(b *testing.B) { busyLogs(b, onTmpfs.make(b), &table) })
	b.Run("busy-unit", func(b *testing.B) { busyUnit(b, onTmpfs.make(b), &table) })
	b.Run("big-unit", func(b *testing.B) { bigUnit(b, onTmpfs.make(b), &table) })
	b.Run("neighbour", func(b *testing.B) { besideNeighbour(b, onTmpfs.make(b), &table) })
	b.Run("replaced", func(b *testing.B) { replacedUnit(b, onTmpfs.make(b), &table) })
	b.Run("spool", func(b *testing.B) { spool(b, onTmpfs.make(b), &table) })
	b.Run("bursts", func(b *testing.B) { bursts(b, onTmpfs.make(b), &table) })
	b.Run("renames", func(b *testing.B) { manyRenames(b, onTmpfs.make(b), &table) })
	b.Run("equal", func(b *testing.B) { equalFiles(b, onTmpfs.make(b), &table) })
	b.Run("reboots", func(b *testing.B) { afterReboots(b, &table) })
	b.Run("mass", func(b *testing.B) { massChanges(b, onTmpfs.make(b), &table) })
	table.print("awkward work, " + onTmpfs.name)
}

// besideStuck measures a small change while the peer has no room for many files.
func besideStuck(b *testing.B, on string, table *report) {
	d := newDaemons(b, on, options{tree: "reserve = \"1000TiB\"\n"})
	x, y := d.trees()
	files := 2 * sized().files
	fill(b, x, files)
	until(b, time.Now(), "all wait", func() bool {
		time.Sleep(time.Second) // each status goes through all pending paths
		s, err := d.nodes[1].status()
		return err == nil && s.Trees[0].Pending == int64(files)
	})
	var took []time.Duration
	before := used(b)
	for i := range sized().others {
		time.Sleep(50 * time.Millisecond) // or the changes would be gathered as a stream
		name, begin := "/empty"+strconv.Itoa(i), time.Now()
		must(b, os.WriteFile(x+name, nil, 0o644))
		took = append(took, until(b, begin, name, func() bool { return !gone(y + name) }))
	}
	what := fmt.Sprintf("an empty file beside %d that wait for room", files)
	table.took(what, d.name(), took)
	table.ours(what+": CPU", "ms", ms(used(b)-before)/float64(len(took)), "")
}

// besideUnits makes many files in one unit, while the peer follows the points of others.
func besideUnits(b *testing.B, on string, table *report) {
	const units = 40
	d := runningUnits(b, on, units, 0)
	x, _ := d.trees()
	begin, files := time.Now(), 2*sized().files
	fill(b, x+"/new", files)
	table.ours(fmt.Sprintf("%d files beside %d running units", files, units), "s", seconds(same(b, d, begin)), "")
}

// unitHooks returns a folder of hooks. By them a unit runs on the first node while it has a file "on".
func unitHooks(b *testing.B, on string) string {
	hooks := filepath.Join(on, "hooks")
	must(b, os.Mkdir(hooks, 0o755))
	for name, text := range map[string]string{"running": `[ "$CLSYNC_NODE" = a ] && [ -e "$CLSYNC_PATH/on" ]`, "freeze": "", "thaw": ""} {
		must(b, os.WriteFile(filepath.Join(hooks, name), []byte("#!/bin/sh\n"+text+"\n"), 0o755))
	}
	return hooks
}

// runningUnits returns a pair whose second node follows the points of units that run on the first.
func runningUnits(b *testing.B, on string, units, reboots int) *daemons {
	d := newDaemons(b, on, options{reboots: reboots, tree: fmt.Sprintf("unit = \"*\"\nhooks = %q\npoint_interval = \"10s\"\n", unitHooks(b, on))})
	x, _ := d.trees()
	for i := range units {
		must(b, os.Mkdir(fmt.Sprintf("%s/c%d", x, i), 0o755))
		must(b, os.WriteFile(fmt.Sprintf("%s/c%d/on", x, i), nil, 0o644))
	}
	awaitFollowed(b, d, units)
	return d
}

// awaitFollowed waits until the second node follows the points of that many units, and both are at rest.
func awaitFollowed(b *testing.B, d *daemons, units int) {
	until(b, time.Now(), "all are followed", func() bool {
		time.Sleep(time.Second) // each list runs a hook for each unit
		all, err := d.nodes[1].client.Units(b.Context(), "data")
		followed := 0
		for _, u := range all {
			if u.Behind.Points == control.PointsFollowed && u.Pending == 0 {
				followed++
			}
		}
		return err == nil && followed == units
	})
	d.rest()
}

// bigUnit measures the points of a running unit with many files, of which none changes.
func bigUnit(b *testing.B, on string, table *report) {
	d := runningUnits(b, on, 1, 0)
	x, _ := d.trees()
	must(b, os.Remove(x+"/c0/on"))
	d.rest()
	fill(b, x+"/c0/files", sized().many)
	same(b, d, time.Now())
	d.rest()
	must(b, os.WriteFile(x+"/c0/on", nil, 0o644))
	nextPoint := func() (frozen float64) {
		begin := time.Now()
		until(b, begin, "a point is made", func() bool {
			time.Sleep(time.Second) // each list runs a hook
			all, err := d.nodes[0].client.Units(b.Context(), "data")
			must(b, err)
			frozen = all[0].Behind.FrozenSeconds
			return all[0].Behind.Points == control.PointsMade && all[0].Behind.Seconds < time.Since(begin).Seconds()-1
		})
		return frozen
	}
	nextPoint() // this one reads all files again
	peak, before := d.watchPeaks(), used(b)
	frozen := (nextPoint() + nextPoint()) / 2
	cpu, most, what := (used(b)-before)/2, peak(), fmt.Sprintf("points of %d files: ", sized().many)
	table.ours(what+"it stands still", "s", frozen, "")
	table.ours(what+"processor time from one to the next", "s", seconds(cpu), "")
	table.ours(what+"slowest answer of status", "ms", ms(most.answer), "100")
	table.ours(what+"it stands still for a checkpoint", "s", checkpoint(b, d, "c0"), "")
}

// manyConflicts edits all files on both nodes while the daemons are stopped. Each node has half of the losers.
func manyConflicts(b *testing.B, on string, files int, table *report) {
	d := newDaemons(b, on, options{})
	x, y := d.trees()
	fill(b, x, files)
	same(b, d, time.Now())
	d.rest()
	d.stop()
	for i := range files {
		for k, tree := range []string{x, y} {
			name := fmt.Sprintf("%s/d%d/f%d", tree, i/100, i)
			must(b, os.WriteFile(name, []byte(name), 0o644))
			must(b, os.Chtimes(name, time.Time{}, time.Now().Add(-time.Duration((i+k)%2)*time.Second)))
		}
	}
	begin := time.Now()
	for _, n := range d.nodes {
		d.launch(n)
	}
	until(b, begin, "conflicts", func() bool {
		time.Sleep(200 * time.Millisecond) // each status takes processor time from the daemons
		s, err := d.nodes[0].status()
		return err == nil && s.Trees[0].Counters.ConflictsMade == int64(files) && s.Trees[0].Undecided == 0 && d.busy() == ""
	})
	table.ours(fmt.Sprintf("%d conflicts are decided", files), "s", seconds(time.Since(begin)), "")
	same(b, d, time.Now())
}

func manyFolders(b *testing.B, on string, table *report) {
	d := newDaemons(b, on, options{})
	x, _ := d.trees()
	begin, folders := time.Now(), 2*sized().files
	for i := range folders {
		must(b, os.Mkdir(x+"/d"+strconv.Itoa(i), 0o755))
	}
	table.ours(fmt.Sprintf("%d new folders", folders), "s", seconds(same(b, d, begin)), "")
}

func photos(b *testing.B, on string, table *report) {
	d := newDaemons(b, on, options{})
	x, _ := d.trees()
	content, random, files := make([]byte, 5<<20), rand.NewChaCha8([32]byte{}), sized().files/125
	for i := range files {
		_, err := random.Read(content)
		must(b, err)
		must(b, os.WriteFile(d.beside()+"/"+strconv.Itoa(i), content, 0o644))
	}
	begin := time.Now()
	must(b, os.Rename(d.beside(), x+"/photos"))
	table.ours(fmt.Sprintf("%d new files of 5 MiB", files), "s", seconds(same(b, d, begin)), "")
}

// massChanges has one node learn of very many changes at once: they are made while it is stopped. All lie in one unit.
func massChanges(b *testing.B, on string, table *report) {
	d := newDaemons(b, on, options{tree: "unit = \"*\"\nbrake_percent = 100\n"})
	x, y := d.trees()
	files := 20 * sized().files
	for _, step := range []struct {
		what   string
		change func()
		done   func() bool
	}{
		{"made", func() { fill(b, x+"/unit/old", files) }, func() bool { return !gone(y + "/unit/old") }},
		{"renamed", func() { must(b, os.Rename(x+"/unit/old", x+"/unit/new")) }, func() bool { return gone(y + "/unit/old") }},
		{"deleted", func() { must(b, os.RemoveAll(x+"/unit/new")) }, func() bool { return gone(y + "/unit/new") }},
	} {
		d.stop()
		step.change()
		d.launch(d.nodes[0])
		calm := 0
		until(b, time.Now(), "all is recorded", func() bool {
			time.Sleep(time.Second) // between two phases of a scan the queue may be empty for a moment
			s, err := d.nodes[0].status()
			if calm++; err != nil || s.Trees[0].State != "running" || s.Trees[0].Queue > 0 {
				calm = 0
			}
			return calm > 1
		})
		begin := time.Now()
		d.launch(d.nodes[1])
		peak := d.watchPeaks()
		took := until(b, begin, step.what, func() bool {
			time.Sleep(200 * time.Millisecond) // each status takes processor time from the daemons
			return step.done() && d.busy() == ""
		})
		what := fmt.Sprintf("%d files were %s during an absence", files, step.what)
		table.ours(what, "s", seconds(took), "")
		table.ours(what+": most anonymous memory", "MiB", peak().memory, "")
		same(b, d, time.Now())
	}
}

// spool makes short-lived files in one folder.
func spool(b *testing.B, on string, table *report) {
	d := newDaemons(b, on, options{tree: "brake_percent = 100\n"}) // the tree has nothing else
	x, _ := d.trees()
	must(b, os.Mkdir(x+"/spool", 0o755))
	same(b, d, time.Now())
	before := used(b)
	_, err := load.Spool(x+"/spool", sized().steady)
	must(b, err)
	table.ours("a spool: equal after its end", "s", seconds(same(b, d, time.Now())), "")
	table.ours("a spool: CPU", "s", seconds(used(b)-before), "")
}
