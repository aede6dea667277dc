package bench

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// BenchmarkAtRest: what daemons cost that have nothing to do, how long they take
// until they have nothing to do, and what one change takes then.
func BenchmarkAtRest(b *testing.B) {
	s := sized()
	for _, at := range []place{onTmpfs, onDisk} {
		b.Run(at.name, func(b *testing.B) {
			var table report
			for range b.N {
				atRest(b, at.make(b), s.many, &table)
			}
			table.print("at rest, " + at.name)
		})
	}
}

// releasedAfter is the time by which a node has returned the memory of its start. It does that once, not at rest.
const releasedAfter = 22 * time.Second

func atRest(b *testing.B, on string, files int, table *report) {
	d := prepareDaemons(b, on, options{tree: "scrub_rate = 0\n"}) // as between two scrubs
	x, y := d.trees()
	fill(b, x, files)
	must(b, run(exec.Command("rsync", "-a", x+"/", y+"/")))
	row := func(what, unit string, value float64) {
		table.add(fmt.Sprintf("%d files: %s", files, what), unit, d.name(), value)
	}
	for _, when := range []string{"first start", "next start"} {
		begin := time.Now()
		d.start()
		row(when+" to at rest", "s", seconds(time.Since(begin)))
		if when == "first start" {
			if sent := contentBytes(b, d); sent > 0 {
				b.Errorf("%d bytes of content travelled between trees that were the same", sent)
			}
			all, own := memory(b, d.nodes[0].cmd.Process.Pid)
			row("memory after the first start", "MiB", all)
			row("of that anonymous", "MiB", own)
			d.stop()
		}
	}
	all, own := memory(b, d.nodes[0].cmd.Process.Pid)
	row("memory after the next start", "MiB", all)
	row("of that anonymous, then", "MiB", own)

	var took []time.Duration
	for i := range sized().others {
		time.Sleep(50 * time.Millisecond)
		name := fmt.Sprintf("d%d/new-%d", i%(files/100), i)
		begin := time.Now()
		must(b, os.WriteFile(filepath.Join(x, name), []byte(name), 0o644))
		took = append(took, until(b, begin, "create", func() bool {
			got, err := os.ReadFile(filepath.Join(y, name))
			return err == nil && string(got) == name
		}))
	}
	table.took(fmt.Sprintf("%d files: create", files), d.name(), took)
	d.rest()
	time.Sleep(releasedAfter)

	before := [2]time.Duration{}
	for i, n := range d.nodes {
		before[i] = ran(b, n.cmd.Process.Pid)
	}
	time.Sleep(sized().idle)
	for i, n := range d.nodes {
		share := (ran(b, n.cmd.Process.Pid) - before[i]).Seconds() / sized().idle.Seconds()
		what := fmt.Sprintf("idle CPU of %c", 'a'+i)
		row(what, "% of a core", 100*share)
		table.target(fmt.Sprintf("%d files: %s", files, what), "0.05")
	}
	share, wait := besideQueue(b, d)
	row("beside a queue outside the tree: idle CPU", "% of a core", 100*share)
	row("a file is created then", "ms", ms(wait))
	d.stop()
	row("a scan every 10 minutes adds", "% of a core", 100*seconds(scanCost(b, d))/600)
	row("a bare find as often would add", "% of a core", 100*seconds(findCost(b, x))/600)
	equal(b, d)
	d.close()
}

// besideQueue passes 100 messages a second through a folder on the tree's file system, as a mail server does. It returns
// the first node's share of a core once that has lasted a while, and then how long a change in the tree takes.
func besideQueue(b *testing.B, d *daemons) (share float64, wait time.Duration) {
	pass := func(lasts time.Duration) {
		for end := time.Now().Add(lasts); time.Now().Before(end); time.Sleep(10 * time.Millisecond) { // the server's pace
			must(b, errors.Join(os.WriteFile(d.beside()+"/in", []byte("text"), 0o600), os.Rename(d.beside()+"/in", d.beside()+"/out"), os.Remove(d.beside()+"/out")))
		}
	}
	pass(12 * time.Second)
	before := ran(b, d.nodes[0].cmd.Process.Pid)
	pass(sized().idle)
	share = (ran(b, d.nodes[0].cmd.Process.Pid) - before).Seconds() / sized().idle.Seconds()
	x, y := d.trees()
	begin := time.Now()
	must(b, os.WriteFile(x+"/late", []byte("late"), 0o644))
	return share, until(b, begin, "a change beside the queue", func() bool { return has(y+"/late", "late") })
}

// scanCost starts the first node alone with frequent scans, and returns the processor time of one.
func scanCost(b *testing.B, d *daemons) time.Duration {
	n := d.nodes[0]
	text, err := os.ReadFile(n.dir + "/clsync.toml")
	must(b, err)
	must(b, os.WriteFile(n.dir+"/clsync.toml", append(text, "scan_interval = \"3s\"\n"...), 0o600))
	d.launch(n)
	atScan := func(number int64) time.Duration {
		until(b, time.Now(), "scan", func() bool {
			time.Sleep(100 * time.Millisecond)
			s, err := n.status()
			return err == nil && s.Trees[0].Counters.Scans >= number
		})
		return cpu(b, n.cmd.Process.Pid)
	}
	before := atScan(2)
	return (atScan(4) - before) / 2
}

// findCost is the processor time of a find that takes the stat of each path, as any scan must.
func findCost(b *testing.B, dir string) time.Duration {
	cmd := exec.Command("find", dir, "-size", "+1G")
	must(b, run(cmd))
	return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
}
