package bench

import (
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
	d.stop()
	row("a scan every 10 minutes adds", "% of a core", 100*seconds(scanCost(b, d))/600)
	row("a bare find as often would add", "% of a core", 100*seconds(findCost(b, x))/600)
	equal(b, d)
	d.close()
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
