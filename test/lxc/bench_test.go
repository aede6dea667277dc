package lxc

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/test/cluster"
)

// BenchmarkHandover hands a container of 1 GB in 20 000 files over, there and back, while
// it writes. freeze-s is how long it stood still until all had landed, gone-s until it ran
// on the other server: the worst of all, as is total-s. They should be under 1 and 10 s.
func BenchmarkHandover(b *testing.B) {
	from, to := largeContainer(b, cluster.Ext4, `point_interval = "30s"`)
	worst := map[string]float64{}
	for b.Loop() {
		for range 4 {
			before := lines(b, from, "c1")
			handOver(b, from, to, "c1")
			client := control.NewClient(from.Socket())
			all, err := client.Units(b.Context(), "")
			client.Close()
			must(b, err)
			seconds := map[string]float64{"total": all[0].LastRun.Seconds}
			for _, p := range all[0].LastRun.Phases {
				seconds[p.Name] = p.Seconds
			}
			still := seconds["freeze"] + seconds["delta"]
			for unit, s := range map[string]float64{"freeze-s": still, "gone-s": still + seconds["start"], "total-s": seconds["total"]} {
				worst[unit] = max(worst[unit], s)
			}
			from, to = to, from
			grows(b, from, "c1")
			whole(b, from, "c1", before)
		}
	}
	for unit, s := range worst {
		b.ReportMetric(s, unit)
	}
}

// largeContainer starts a container of 1 GB in 20 000 files on the first of two servers.
func largeContainer(b *testing.B, fs cluster.FS, config string) (from, to *cluster.Node) {
	c := serversWith(b, cluster.Options{Nodes: 2, DiskSize: 4 << 30, FS: fs}, nil, config)
	from, to = c.Nodes[0], c.Nodes[1]
	create(b, from, "c1")
	const files, size = 20_000, 50_000
	for i := range files {
		dir := from.Path("c1", "rootfs", "srv", fmt.Sprint(i%200))
		must(b, os.MkdirAll(dir, 0o755))
		must(b, os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), bytes.Repeat(fmt.Appendf(nil, "%09d\n", i), size/10), 0o644))
	}
	c.WaitIdentical(10 * wait)
	start(b, from, "c1")
	return from, to
}

// BenchmarkPoint makes points of that container, while 32 MiB of it are written without pause.
// frozen-s is how long it stands still for one, and complete-s how old that is when the other
// server has it: medians. cpu-s is what both daemons use from one point to the next.
func BenchmarkPoint(b *testing.B) {
	for _, fs := range []cluster.FS{cluster.Ext4, cluster.XFS} {
		b.Run(string(fs), func(b *testing.B) {
			from, to := largeContainer(b, fs, `point_interval = "10s"`)
			run(b, from, "lxc-attach", "-P", at, "-n", "c1", "--", "sh", "-c", `dd if=/dev/urandom of=/data/table bs=1M count=32 2>/dev/null
				while sleep 0.02; do dd if=/dev/urandom of=/data/table bs=8k count=1 seek=$((RANDOM % 4096)) conv=notrunc; done </dev/null >/dev/null 2>&1 &`)
			next := func() (now control.Behind) {
				for last := -1.0; now.Seconds >= last; now = behind(b, from) {
					last = now.Seconds
					time.Sleep(100 * time.Millisecond)
				}
				return now
			}
			next()
			var frozen, complete []float64
			began := processorTime(b, from) + processorTime(b, to)
			for b.Loop() {
				for range 5 {
					p := next()
					frozen, complete = append(frozen, p.FrozenSeconds), append(complete, p.Seconds)
				}
			}
			b.ReportMetric((processorTime(b, from)+processorTime(b, to)-began)/float64(len(frozen)), "cpu-s")
			for unit, all := range map[string][]float64{"frozen-s": frozen, "complete-s": complete} {
				slices.Sort(all)
				b.ReportMetric(all[len(all)/2], unit)
			}
		})
	}
}

// processorTime is how many seconds a daemon has used, with its hooks and rsyncs.
func processorTime(b *testing.B, n *cluster.Node) (seconds float64) {
	stat := run(b, n, "sh", "-c", "grep -hs '^[0-9]* (clsync' /proc/[0-9]*/stat | sort -n | head -n 1")
	for _, field := range strings.Fields(stat)[13:17] {
		ticks, err := strconv.ParseFloat(field, 64)
		must(b, err)
		seconds += ticks / 100
	}
	return seconds
}

// behind is how the first unit that runs stands with its points on a server.
func behind(t testing.TB, n *cluster.Node) control.Behind {
	t.Helper()
	client := control.NewClient(n.Socket())
	defer client.Close()
	s, err := client.Status(t.Context())
	must(t, err)
	if len(s.Trees[0].Behind) == 0 {
		return control.Behind{}
	}
	return s.Trees[0].Behind[0]
}
