package bench

import (
	"strings"
	"testing"
)

// A work adds its rows to the table for one pair.
type work struct {
	name string
	do   func(b *testing.B, p pair, table *report)
}

// A contender makes pairs.
type contender struct {
	name string
	make func(b *testing.B, on string) pair
}

// targets hold on tmpfs, as ratios to rsync.
var targets = map[string]string{
	"create p50": "0.25x", "overwrite p50": "0.25x", "create: CPU": "0.15x", "rename p50": "0.25x", "delete p50": "0.25x",
	"50 changes/s on both: CPU": "0.25x", "many files": "1x", "root file system": "1x", "a quarter of them deleted": "1x",
	"their folder renamed": "0.1x", "big file new": "1.5x", "changed in its middle": "0.7x", "big file renamed": "0.03x",
}

// BenchmarkTable gives each contender the same work. Its parts are named like tmpfs/small/rsync.
func BenchmarkTable(b *testing.B) {
	works := []work{{"small", smallChanges}, {"steady", steadyChanges}, {"many", manyFiles}, {"rootfs", rootFileSystem}, {"big", bigFile}}
	for _, at := range []place{onTmpfs, onDisk} {
		b.Run(at.name, func(b *testing.B) { compareAll(b, at, works, append(contenders(), rivals(b)...)) })
	}
	b.Run(onXFS.name, func(b *testing.B) { compareAll(b, onXFS, []work{{"big", bigFile}}, contenders()) })
}

func contenders() []contender {
	return []contender{
		{"clsync", func(b *testing.B, on string) pair { return newDaemons(b, on, options{tree: "big_delay = \"0s\"\n"}) }},
		{"rsync", func(b *testing.B, on string) pair { return newMirror(b, newLayout(b, on), "rsync", rsyncBatch) }},
	}
}

func compareAll(b *testing.B, at place, works []work, all []contender) {
	var table report
	for _, c := range all[1:] {
		table.others = append(table.others, strings.TrimPrefix(c.name, rivalPrefix))
	}
	for _, w := range works {
		b.Run(w.name, func(b *testing.B) {
			for _, c := range all {
				b.Run(c.name, func(b *testing.B) {
					p := c.make(b, at.make(b))
					defer p.close()
					w.do(b, p, &table)
				})
			}
		})
	}
	if at.name == onTmpfs.name {
		for what, target := range targets {
			table.target(what, target)
		}
	}
	table.print("until it is on the other side, " + at.name)
}
