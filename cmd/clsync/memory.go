package main

import (
	"context"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"strings"
	"time"

	"github.com/clsync/clsync/signature/clock"
)

// limitMemory tells Go how much memory the cgroup leaves it, so that it collects
// garbage before the kernel kills. A fifth stays for rsync and the kernel. It
// returns the limit set, or 0.
func limitMemory(proc, cgroups string) int64 {
	if os.Getenv("GOMEMLIMIT") != "" {
		return 0 // the operator has set a limit
	}
	text, err := os.ReadFile(proc)
	if err != nil {
		return 0 // no cgroups, no limit
	}
	least := int64(math.MaxInt64)
	for line := range strings.Lines(string(text)) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		kind, group, _ := strings.Cut(rest, ":")
		switch kind {
		case "":
			least = min(least, lowestLimit(cgroups, group, "memory.max"))
		case "memory":
			least = min(least, lowestLimit(filepath.Join(cgroups, "memory"), group, "memory.limit_in_bytes"))
		}
	}
	if least >= 1<<50 { // version 1 writes "none" as a huge number
		return 0
	}
	least -= least / 5
	debug.SetMemoryLimit(least)
	return least
}

// lowestLimit returns the lowest limit of a cgroup and its ancestors.
func lowestLimit(top, group, file string) int64 {
	least := int64(math.MaxInt64)
	for dir := filepath.Clean("/" + group); ; dir = filepath.Dir(dir) {
		text, err := os.ReadFile(filepath.Join(top, dir, file))
		if err == nil {
			if n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil && n > 0 {
				least = min(least, n) // "max" is no number
			}
		}
		if dir == "/" {
			return least
		}
	}
}

// Go collects garbage only while it allocates, or every two minutes. So a node that comes to rest after a join would
// keep its largest heap for about five minutes.
const (
	releaseEvery = 10 * time.Second
	releaseCalm  = 16 << 20  // bytes allocated in that time, below which the work is over
	releaseFrom  = 256 << 20 // bytes that the work must have allocated
)

// A burst sums up the allocations of a period of work.
type burst struct{ total, sum uint64 }

// over takes the bytes allocated since the start, and reports whether much work has just ended.
func (b *burst) over(total uint64) bool {
	since := total - b.total
	b.total = total
	if since >= releaseCalm {
		b.sum += since
		return false
	}
	much := b.sum >= releaseFrom
	b.sum = 0
	return much
}

// releaseMemory returns free memory to the system after each burst, until ctx ends.
func releaseMemory(ctx context.Context) {
	var b burst
	allocated := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(clock.OnBeat(releaseEvery)):
		}
		if metrics.Read(allocated); b.over(allocated[0].Value.Uint64()) {
			debug.FreeOSMemory()
		}
	}
}
