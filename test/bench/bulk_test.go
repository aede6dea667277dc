package bench

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"
)

// besideBulk measures small changes in one folder while another has very many, and in the tree that this leaves.
func besideBulk(b *testing.B, on string, table *report) {
	d := newDaemons(b, on, options{tree: "brake_percent = 100\n"})
	x, y := d.trees()
	files, n := 2*sized().many, 0
	small := func(folder string) time.Duration {
		time.Sleep(50 * time.Millisecond) // or the changes would be gathered as a stream
		n++
		name, begin := fmt.Sprintf("%s/f%d", folder, n), time.Now()
		must(b, os.MkdirAll(x+folder, 0o755))
		must(b, os.WriteFile(x+name, []byte(name), 0o644))
		return until(b, begin, name, func() bool { return has(y+name, name) })
	}
	beside := func(what string, cmd *exec.Cmd) {
		what, peaks, begin := fmt.Sprintf("%d files %s", files, what), d.watchPeaks(), time.Now()
		must(b, run(cmd))
		var took []time.Duration
		for more := true; more; more = d.busy() != "" {
			took = append(took, small("/site"), small(fmt.Sprint("/site/new", n)))
			time.Sleep(time.Second) // these changes themselves must come to rest
		}
		table.ours(what, "s", seconds(time.Since(begin)), "")
		table.ours(what+": slowest small change", "s", seconds(slices.Max(took)), "")
		most := peaks()
		table.ours(what+": memory", "MiB", most.memory, "")
		table.ours(what+": slowest status", "s", seconds(most.answer), "0.1")
	}
	small("/site")
	fill(b, d.beside()+"/bulk", files)
	beside("are moved in", exec.Command("mv", d.beside()+"/bulk", x))
	beside("get another mode", exec.Command("chmod", "-R", "g+w", x+"/bulk"))
	beside("have their folder renamed", exec.Command("mv", x+"/bulk", x+"/renamed"))

	time.Sleep(2 * releasedAfter) // the tombstones are pruned, and the index is compacted
	var took []time.Duration
	before := used(b)
	for range sized().creates {
		took = append(took, small("/site"))
	}
	table.took("a small change afterwards", d.name(), took)
	table.ours("a small change afterwards: CPU", "ms", ms(used(b)-before)/float64(len(took)), "")
	equal(b, d)
	beside("are deleted", exec.Command("rm", "-r", x+"/renamed"))
	equal(b, d)
}

// besideNeighbour measures the checkpoints of a small unit while another has very many changes.
func besideNeighbour(b *testing.B, on string, table *report) {
	d := runningUnits(b, on, 1, 0)
	x, _ := d.trees()
	files, round := 2*sized().many, 0
	beside := func(what string, cmd *exec.Cmd) {
		what = fmt.Sprintf("checkpoints while %d files %s: ", files, what)
		must(b, run(cmd))
		var frozen, took []float64
		for more := true; more; more = d.busy() != "" {
			must(b, os.RemoveAll(fmt.Sprint(x, "/c0/", round)))
			round++
			fill(b, fmt.Sprint(x, "/c0/", round), 500)
			begin := time.Now()
			frozen = append(frozen, checkpoint(b, d, "c0"))
			took = append(took, seconds(time.Since(begin)))
			time.Sleep(4 * time.Second) // the neighbour's batches are large again
		}
		table.ours(what+"the slowest", "s", slices.Max(took), "")
		table.ours(what+"the longest freeze", "s", slices.Max(frozen), "")
	}
	fill(b, d.beside()+"/bulk", files)
	beside("are moved in", exec.Command("mv", d.beside()+"/bulk", x))
	beside("get another mode", exec.Command("chmod", "-R", "g+w", x+"/bulk"))
	equal(b, d)
}

// checkpoint makes one on the first node, and returns for how many seconds the unit was frozen.
func checkpoint(b *testing.B, d *daemons, unit string) (frozen float64) {
	client := d.nodes[0].client
	must(b, client.Checkpoint(b.Context(), "data", unit, false))
	for {
		time.Sleep(100 * time.Millisecond)
		last, err := client.LastRun(b.Context(), "data", unit)
		if must(b, err); last.Running {
			continue
		}
		if last.Error != "" {
			b.Fatal(last.Error)
		}
		for _, p := range last.Phases {
			if p.Name != "hot pass" {
				frozen += p.Seconds
			}
		}
		return frozen
	}
}

// mistakenDeletion deletes all files of a large tree one by one, and undoes that on the peer.
func mistakenDeletion(b *testing.B, on string, table *report) {
	d := newDaemons(b, on, options{})
	x, y := d.trees()
	files := 2 * sized().many
	all := fill(b, x+"/bulk", files) + 1
	await := func(begin time.Time, what string, yes func() bool) time.Duration {
		return until(b, begin, what, func() bool {
			time.Sleep(time.Second) // a status costs the daemons much while so many paths wait
			return yes()
		})
	}
	atRest := func() bool { return d.busy() == "" }
	await(time.Now(), "the copy", atRest)
	what, peaks, begin := fmt.Sprintf("%d files are deleted", files), d.watchPeaks(), time.Now()
	must(b, run(exec.Command("find", x+"/bulk", "-type", "f", "-delete")))
	took := await(begin, "all have landed or are held back", func() bool {
		s, err := d.nodes[1].status()
		return err == nil && s.Trees[0].Braked > 0 && s.Trees[0].Files == int64(all-files)
	})
	table.ours(what+": held back after", "s", seconds(took), "")
	table.ours(what+": landed before", "%", 100*float64(all-names(y))/float64(files), "")
	table.ours(what+": memory", "MiB", peaks().memory, "")

	begin = time.Now()
	_, err := d.nodes[1].client.ReleaseBrake(b.Context(), "data", true)
	must(b, err)
	await(begin, "the undo", atRest)
	table.ours(what+": undone after", "s", seconds(time.Since(begin)), "")
	if n := names(x); n != all {
		b.Errorf("%d of %d are back", n, all)
	}
	equal(b, d)
}
