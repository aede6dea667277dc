package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// throttle limits what the first node sends.
func throttle(t *testing.T, c *cluster.Cluster, rate string) { throttleNode(t, c, 0, rate) }

func throttleNode(t *testing.T, c *cluster.Cluster, i int, rate string) {
	command(t, "nsenter", "--net="+c.Net.Namespace(i), "tc", "qdisc", "replace", "dev", "eth0", "root", "tbf", "rate", rate, "burst", "256kbit", "latency", "50ms")
}

// writeAtOnce writes files of that many random bytes, which the node finds together.
func writeAtOnce(t *testing.T, n *cluster.Node, files, size int) {
	n.Pause()
	defer n.Cont()
	for i := range files {
		must(t, os.WriteFile(n.Path("f"+strconv.Itoa(i)), noiseOf(size), 0o444))
	}
}

func awaitBytes(t *testing.T, c *cluster.Cluster, bytes int) {
	c.Until("under way", wait, func() string {
		if got := bytesReceived(t, c.Nodes[1]); got < bytes {
			return fmt.Sprint(got, " bytes of ", bytes)
		}
		return ""
	})
}

// What has arrived of a transfer that fails does not travel again. Each step goes on from the one before.
func TestFailedTransferIsResumed_I1(t *testing.T) {
	t.Parallel()
	const size = 24 << 20
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	throttle(t, c, "80mbit")
	kill := func() { a.Kill9(); a.Start() }
	for _, step := range []struct {
		name  string
		files int
		fail  func()
	}{
		{"a new file, and its sender stops", 1, func() { a.Stop(); a.Start() }},
		{"a changed file, and its sender dies", 1, kill},
		{"a changed file, and its receiver stops", 1, func() { b.Stop(); b.Start() }},
		{"a changed file, and its receiver dies", 1, func() { b.Kill9(); b.Start() }},
		{"a file that grows meanwhile", 1, func() { must(t, os.Truncate(a.Path("f0"), size+1)) }},
		{"a batch through rsync", 12, kill},
		{"a batch inline", 48, kill},
	} {
		before := bytesReceived(t, b)
		writeAtOnce(t, a, step.files, size/step.files)
		awaitBytes(t, c, before+size*2/3)
		step.fail()
		c.WaitIdenticalBut(wait, compare.Holes)
		if got := bytesReceived(t, b) - before; got > size*3/2 {
			t.Errorf("%s: %d bytes have travelled for %d", step.name, got, size)
		}
	}

	before := bytesReceived(t, b)
	writeAtOnce(t, a, 1, size)
	awaitBytes(t, c, before+size/4)
	a.Kill9()
	b.Kill9()
	must(t, os.Remove(a.Path("f0")))
	b.Start()
	a.Start()
	c.WaitIdentical(wait)
	c.AssertNoStaging()
}

// A file that is renamed while it travels does not travel again. One that is deleted travels no further.
func TestFileLeavesDuringItsTransfer(t *testing.T) {
	t.Parallel()
	const size = 24 << 20
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	throttle(t, c, "80mbit")
	before := bytesReceived(t, b)
	writeAtOnce(t, a, 1, size)
	awaitBytes(t, c, before+size/4)
	must(t, os.Rename(a.Path("f0"), a.Path("renamed")))
	c.WaitIdenticalBut(wait, compare.Holes)
	if got := bytesReceived(t, b) - before; got > size*3/2 {
		t.Errorf("%d bytes have travelled for %d", got, size)
	}

	throttle(t, c, "1mbit") // the rest would take longer than the test waits
	before = bytesReceived(t, b)
	writeAtOnce(t, a, 1, size)
	awaitBytes(t, c, before+200<<10)
	must(t, os.Remove(a.Path("f0")))
	c.Until("stopped", wait, func() string { // the deletion has to get through the full link
		left, _ := filepath.Glob(b.Path(".clsync/staging/*")) // the pattern is valid
		return strings.Join(left, " ")
	})
	if log := a.Log() + b.Log(); strings.Contains(log, "push failed") || strings.Contains(log, "receiving rsync") {
		t.Errorf("that is no fault:\n%s", log)
	}
}

// What has come of one content is no basis for an unrelated one, and neither is the live file. A search would find nothing.
func TestUnrelatedContentIsNotSearched(t *testing.T) {
	t.Parallel()
	const size = 24 << 20
	c := connected(t, cluster.Options{Config: "log_level = \"debug\"\n", TreeConfig: "inline_max = \"1MiB\"\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	replace := func() {
		must(t, os.WriteFile(a.Beside()+"/next", noiseOf(size), 0o644))
		must(t, os.Rename(a.Beside()+"/next", a.Path("backup")))
	}
	replace()
	c.WaitIdentical(wait)
	throttle(t, c, "80mbit")
	for _, interrupt := range []func(){replace, func() { b.Kill9(); b.Start() }} {
		before := bytesReceived(t, b)
		replace()
		awaitBytes(t, c, before+size/2)
		interrupt()
		c.WaitIdenticalBut(wait, compare.Holes)
	}
	lanes := slices.Compact(regexp.MustCompile(`lane=\S+`).FindAllString(a.Log(), -1))
	if !slices.Equal(lanes, []string{"lane=small", "lane=large-append"}) {
		t.Errorf("rsync ran in %q", lanes)
	}
}

// The transfer of a file with a hole breaks off before a zero.
func TestResumedBeforeAZero_I1(t *testing.T) {
	t.Parallel()
	const size = 24 << 20
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	throttle(t, c, "80mbit")
	before, content := bytesReceived(t, b), make([]byte, size)
	for at := 7; at < size; at += 16 {
		content[at] = 1
	}
	must(t, os.WriteFile(a.Beside()+"/image", content, 0o644))
	must(t, errors.Join(os.Truncate(a.Beside()+"/image", size+1<<20), os.Rename(a.Beside()+"/image", a.Path("image"))))
	awaitBytes(t, c, before+size*2/3)
	a.Kill9()
	a.Start()
	c.WaitIdenticalBut(wait, compare.Holes)
	if got := bytesReceived(t, b) - before; got > size*3/2 {
		t.Errorf("%d bytes have travelled for %d", got, size)
	}
}

// The rest of a new file is appended to what has arrived. If the file's beginning has changed meanwhile, the result is patched.
func TestWrongBeginningIsPatched_I1_I4(t *testing.T) {
	t.Parallel()
	const size = 24 << 20
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	throttle(t, c, "80mbit")
	before := bytesReceived(t, b)
	writeAtOnce(t, a, 1, size)
	awaitBytes(t, c, before+size*2/3)
	b.Kill9()
	noticed(t, c, a, func() { command(t, "dd", "if=/dev/urandom", "of="+a.Path("f0"), "count=1", "conv=notrunc") })
	b.Start()
	c.WaitIdenticalBut(wait, compare.Holes)
	if got := bytesReceived(t, b) - before; got > size*3/2 {
		t.Errorf("%d bytes have travelled for %d", got, size)
	}
	if log := b.Log(); strings.Contains(log, "is not what version") {
		t.Errorf("the sender is blamed:\n%s", log)
	}
	c.AssertNoStaging()
}

// A patch file that breaks off is not resumed. If the next were as large, a link that keeps breaking would deliver nothing.
func TestPatchFileBreaksOffOnce_I1(t *testing.T) {
	t.Parallel()
	const size, part = 8 << 20, 20 << 20
	for name, interrupt := range map[string]func(*testing.T, *cluster.Cluster){
		"the sending rsync dies": func(t *testing.T, c *cluster.Cluster) {
			command(t, "sh", "-c", `kill -9 $(cat /proc/$0/task/*/children)`, strconv.Itoa(c.Nodes[0].PID()))
		},
		"the receiver dies": func(_ *testing.T, c *cluster.Cluster) { c.Nodes[1].Kill9(); c.Nodes[1].Start() },
	} {
		t.Run(name, func(t *testing.T) {
			c := connected(t, cluster.Options{TreeConfig: "inline_max = \"1MiB\"\n"})
			a, b := c.Nodes[0], c.Nodes[1]
			content := noiseOf(size)
			save := func() { must(t, os.WriteFile(a.Path("log"), content, 0o644)) }
			traffic(c, a, save)
			throttle(t, c, "20mbit")
			before := bytesReceived(t, b)
			content = append(content, noiseOf(part)...)
			a.Pause()
			save()
			a.Cont()
			awaitBytes(t, c, before+part/20)
			if found, _ := filepath.Glob(b.Path(".clsync/staging/*-patch")); len(found) != 1 {
				t.Fatalf("patch files: %q", found)
			}
			interrupt(t, c)
			before = bytesReceived(t, b) // what the first attempt has lost depends on the machine's load
			throttle(t, c, "80mbit")
			awaitBytes(t, c, before+part*2/3)
			b.Kill9()
			b.Start()
			c.WaitIdenticalBut(wait, compare.Holes)
			if got := bytesReceived(t, b) - before; got > part*3/2 {
				t.Errorf("%d bytes have travelled for %d", got, part)
			}
			c.AssertNoStaging()
		})
	}
}

// The disk has no room for the whole file beside the part that has arrived.
func TestTransferIsResumedOnATightDisk_I1(t *testing.T) {
	t.Parallel()
	const size = 32 << 20
	c := connected(t, cluster.Options{FS: cluster.Ext4, DiskSize: 200 << 20, TreeConfig: "reserve = \"10MiB\"\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	leaveFree(t, b, 10<<20+size*5/4)
	throttle(t, c, "80mbit")
	before := bytesReceived(t, b)
	writeAtOnce(t, a, 1, size)
	awaitBytes(t, c, before+size*2/3)
	b.Kill9()
	b.Start()
	c.WaitIdenticalBut(wait, compare.Holes)
	if got := bytesReceived(t, b) - before; got > size*3/2 {
		t.Errorf("%d bytes have travelled for %d", got, size)
	}
}
