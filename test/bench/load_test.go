package bench

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/clsync/clsync/test/compare"
)

// BenchmarkLoad has the work that only the daemons get.
func BenchmarkLoad(b *testing.B) {
	for _, at := range []place{onTmpfs, onDisk} {
		b.Run(at.name, func(b *testing.B) {
			var table report
			b.Run("overwrites", func(b *testing.B) { overwrites(b, at.make(b), &table) })
			b.Run("stress", func(b *testing.B) { stress(b, at.make(b), &table) })
			b.Run("sixteen", func(b *testing.B) { sixteenNodes(b, at.make(b), &table) })
			b.Run("eight", func(b *testing.B) { eightNodes(b, at.make(b), &table) })
			b.Run("join", func(b *testing.B) { join(b, at.make(b), &table) })
			table.print("under load, " + at.name)
		})
	}
}

// overwrites makes 10 000 changes a second to 5 000 files.
func overwrites(b *testing.B, on string, table *report) {
	d := newDaemons(b, on, options{})
	x, _ := d.trees()
	fill(b, x, 5000)
	same(b, d, time.Now())
	peak := d.watchPeaks()
	begin, n := time.Now(), 0
	for ; time.Since(begin) < sized().overwrites; n++ {
		time.Sleep(time.Until(begin.Add(time.Duration(n) * time.Second / 10_000)))
		i := n * 7 % 5000
		must(b, os.WriteFile(fmt.Sprintf("%s/d%d/f%d", x, i/100, i), []byte(strconv.Itoa(n)), 0o644))
	}
	table.ours("overwrites: changes", "per s", float64(n)/seconds(sized().overwrites), "10000")
	table.ours("overwrites: equal after its end", "s", seconds(same(b, d, time.Now())), "10")
	table.ours("overwrites: most anonymous memory", "MiB", peak().memory, "")
}

// stress has stress-ng link, rename and delete on both nodes.
func stress(b *testing.B, on string, table *report) {
	if _, err := exec.LookPath("stress-ng"); err != nil {
		b.Skip("needs stress-ng")
	}
	d := newDaemons(b, on, options{tree: "brake_percent = 99\n"}) // it may delete more than half of the tree at once
	x, y := d.trees()
	done := make(chan error, 2)
	for _, dir := range []string{x + "/s", y + "/t"} {
		must(b, os.Mkdir(dir, 0o755))
		go func() { // awaited below
			done <- run(exec.Command("stress-ng", "--rename", "1", "--link", "1", "--symlink", "1", "--chmod", "1", "--timeout", "6", "--keep-files", "-q", "--temp-path", dir))
		}()
	}
	must(b, <-done)
	must(b, <-done)
	var took time.Duration
	end := time.Now()
	until(b, end, "equal trees", func() bool {
		time.Sleep(100 * time.Millisecond) // each comparison takes processor time from the daemons
		if names(x) != names(y) {
			return false
		}
		took = time.Since(end) // as in same, the comparison that finds them equal is not counted
		here, err := compare.Scan(x, compare.Facts)
		there, other := compare.Scan(y, compare.Facts)
		return err == nil && other == nil && len(compare.Diff(here, there)) == 0
	})
	table.ours("stress-ng: equal after its end", "s", seconds(took), "2")
	table.ours("stress-ng: entries left", "", float64(names(x)), "")
}

func sixteenNodes(b *testing.B, on string, table *report) {
	d := newDaemons(b, on, options{nodes: 16})
	var took []time.Duration
	for i := range sized().others {
		time.Sleep(300 * time.Millisecond) // the heads of the last change are not to be measured
		name, begin := "/tree/f"+strconv.Itoa(i), time.Now()
		must(b, os.WriteFile(d.nodes[i%len(d.nodes)].dir+name, []byte(name), 0o644))
		for _, n := range d.nodes {
			until(b, begin, name, func() bool { return has(n.dir+name, name) })
		}
		took = append(took, time.Since(begin))
	}
	table.took("16 nodes: everywhere", d.name(), took)
	table.target("16 nodes: everywhere p50", "60")
}

// eightNodes writes many files on one node. Each other node should get each record once.
func eightNodes(b *testing.B, on string, table *report) {
	d := newDaemons(b, on, options{nodes: 8})
	x, _ := d.trees()
	before := used(b)
	count := fill(b, x, sized().files)
	var received int64
	for _, n := range d.nodes[1:] {
		until(b, time.Now(), n.dir, func() bool {
			time.Sleep(250 * time.Millisecond) // each answer takes processor time from the daemon
			s, err := n.status()
			return err == nil && s.Trees[0].Files == int64(count) && s.Trees[0].Pending == 0
		})
	}
	d.rest()
	table.ours("8 nodes, many files: CPU", "s", seconds(used(b)-before), "")
	for _, n := range d.nodes[1:] {
		s, err := n.status()
		must(b, err)
		received += s.Trees[0].Counters.RecordsReceived
		equalTrees(b, d, x, n.dir+"/tree")
	}
	table.ours("8 nodes, many files: times that a node gets a record", "", float64(received)/float64(count*len(d.nodes[1:])), "")
}

// join starts an empty node beside one with a large tree.
func join(b *testing.B, on string, table *report) {
	d := prepareDaemons(b, on, options{})
	x, y := d.trees()
	files := sized().join
	row := func(what, unit string, value float64, target string) {
		table.ours(fmt.Sprintf("%d files: %s", files, what), unit, value, target)
	}
	count := fill(b, x, files)
	complete := func(n *daemon) float64 {
		begin := time.Now()
		for d.launch(n); time.Since(begin) < 10*patience(b); time.Sleep(250 * time.Millisecond) {
			if s, err := n.status(); err == nil && s.Trees[0].Files == int64(count) && s.Trees[0].Pending+s.Trees[0].Queue == 0 {
				return seconds(time.Since(begin))
			}
		}
		b.Fatal("not complete: ", d.busy())
		return 0
	}
	row("first scan", "s", complete(d.nodes[0]), "")
	peak := d.watchPeaks()
	row("a second node joins", "s", complete(d.nodes[1]), "100")
	most := peak()
	row("most anonymous memory", "MiB", most.memory, "400")
	row("slowest answer of status", "ms", ms(most.answer), "100")
	for i := range files / 100 {
		dir := "d" + strconv.Itoa(i)
		equalTrees(b, d, filepath.Join(x, dir), filepath.Join(y, dir))
	}
	row("anonymous memory afterwards", "MiB", d.watchPeaks()().memory, "240")
}

// peaks are the greatest values of any daemon.
type peaks struct {
	memory float64
	answer time.Duration
}

// watchPeaks samples the daemons until the returned function is called.
func (d *daemons) watchPeaks() func() peaks {
	stop, result := make(chan struct{}), make(chan peaks, 1)
	go func() { // ends with the benchmark at the latest
		var most peaks
		for {
			for _, n := range d.nodes {
				begin := time.Now()
				if _, err := n.status(); err == nil {
					most.answer = max(most.answer, time.Since(begin))
					_, own := memory(d.b, int(n.pid.Load()))
					most.memory = max(most.memory, own)
				}
			}
			select {
			case <-time.After(500 * time.Millisecond):
				continue
			case <-stop:
			case <-d.b.Context().Done():
			}
			result <- most
			return
		}
	}()
	return func() peaks { close(stop); return <-result }
}
