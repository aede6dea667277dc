package bench

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// afterReboots gives a new cluster and an old one the same work. Each reboot adds an actor to all version vectors for good.
func afterReboots(b *testing.B, table *report) {
	for _, actors := range []int{0, sized().reboots} {
		row := func(what, unit string, value float64) {
			table.ours(fmt.Sprintf("%d reboots: %s", actors, what), unit, value, "")
		}
		b.Run(fmt.Sprint("files", actors), func(b *testing.B) {
			replaceMany(b, newDaemons(b, onTmpfs.make(b), options{reboots: actors / 2, tree: "brake_percent = 100\n"}), row)
		})
		for _, nodes := range []int{2, 8} {
			b.Run(fmt.Sprintf("%dnodes%d", nodes, actors), func(b *testing.B) {
				d := newDaemons(b, onTmpfs.make(b), options{nodes: nodes, reboots: actors / nodes})
				row(fmt.Sprintf("an edit, CPU of %d nodes", nodes), "ms", ms(costOfEdit(b, d)))
			})
		}
		b.Run(fmt.Sprint("units", actors), func(b *testing.B) {
			const units = 100
			row(fmt.Sprintf("%d running units, CPU", units), "% of a core", 100*costOfUnits(b, runningUnits(b, onTmpfs.make(b), units, actors/2), units))
		})
	}
}

// reboot restarts all nodes without their continuity proofs. Each then deletes a file, so that its actor gets into the pruned vector too.
func (d *daemons) reboot(round int) {
	d.stop()
	name := func(i int) string { return fmt.Sprintf("/tree/boot%d-%d", round, i) }
	for i, n := range d.nodes {
		must(d.b, os.RemoveAll(n.dir+"/run"))
		must(d.b, os.WriteFile(n.dir+name(i), nil, 0o644))
	}
	d.start()
	for i, n := range d.nodes {
		there := d.nodes[(i+1)%len(d.nodes)].dir + name(i)
		until(d.b, time.Now(), there, func() bool { return !gone(there) })
		must(d.b, os.Remove(n.dir+name(i)))
		until(d.b, time.Now(), there+" is deleted", func() bool { return gone(there) })
	}
}

// replaceMany gives many files another mode, renames their folder and deletes it.
func replaceMany(b *testing.B, d *daemons, row func(what, unit string, value float64)) {
	x, _ := d.trees()
	files := 2 * sized().files
	fill(b, x+"/old", files)
	same(b, d, time.Now())
	d.rest()
	before := used(b)
	for _, argv := range [][]string{{"chmod", "-R", "g+w", x + "/old"}, {"mv", x + "/old", x + "/new"}, {"rm", "-r", x + "/new"}} {
		must(b, run(exec.Command(argv[0], argv[1:]...)))
		same(b, d, time.Now())
		d.rest()
	}
	_, own := memory(b, d.nodes[1].cmd.Process.Pid)
	d.stop() // writes the history
	history, err := os.Stat(filepath.Join(d.nodes[1].dir, "state/trees/data/past.db"))
	must(b, err)
	row(fmt.Sprintf("chmod, mv and rm of %d files, CPU", files), "s", seconds(used(b)-before))
	row("memory then", "MiB", own)
	row("history on disk", "MiB", float64(history.Size())/(1<<20))
}

func costOfEdit(b *testing.B, d *daemons) time.Duration {
	x, y := d.trees()
	before := used(b)
	for i := range sized().others {
		time.Sleep(300 * time.Millisecond) // or the changes would share their heads
		name, content := fmt.Sprint("/f", i%20), fmt.Sprint(i)
		must(b, os.WriteFile(x+name, []byte(content), 0o644))
		until(b, time.Now(), name, func() bool { return has(y+name, content) })
	}
	return (used(b) - before) / time.Duration(sized().others)
}

// costOfUnits changes a file in each unit between two of its points, and returns how many cores that keeps busy.
func costOfUnits(b *testing.B, d *daemons, units int) float64 {
	x, _ := d.trees()
	before, begin := used(b), time.Now()
	for i := 0; time.Since(begin) < sized().idle; i++ {
		time.Sleep(10 * time.Second / time.Duration(units)) // the writers' pace
		must(b, os.WriteFile(fmt.Sprintf("%s/c%d/log", x, i%units), fmt.Append(nil, i), 0o644))
	}
	cores := seconds(used(b)-before) / seconds(time.Since(begin))
	same(b, d, time.Now())
	return cores
}
