package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// What waits for a point does not travel again when its file changes. Each step goes on from the one before.
func TestStagedContentIsABasis(t *testing.T) {
	t.Parallel()
	const size = 16 << 20
	l := newDatabase(t, cluster.Options{Nodes: 2}, `point_interval = "1h"`)
	a, b := l.Nodes[0], l.Nodes[1]
	write(t, l.note(a, "runs"), "")
	l.passes(b, 0)
	write(t, l.note(a, "frozen"), "") // so that nothing else travels
	content := noiseOf(size)
	save := func(name string) {
		must(t, os.WriteFile(a.Path("..", "new"), content, 0o444))
		must(t, os.Rename(a.Path("..", "new"), a.Path("c1", name)))
		l.Until("staged", wait, func() string { return lacksStaged(t, b, string(content)) })
	}
	save("log")
	for _, step := range []struct {
		name string
		do   func()
	}{
		{"appended to", func() { content = append(content, "a line\n"...); save("log") }},
		{"changed within", func() { content[size/2]++; save("log") }},
		{"shifted", func() { content = append([]byte("a line\n"), content...); save("log") }},
		{"changed and renamed", func() {
			must(t, os.Remove(a.Path("c1", "log")))
			content = append(content, "the end\n"...)
			save("log.0")
		}},
		{"renamed", func() {
			must(t, os.Rename(a.Path("c1", "log.0"), a.Path("c1", "log.1")))
			l.halt(a)
			l.WaitIdentical(wait)
		}},
	} {
		before := bytesReceived(t, b)
		if step.do(); bytesReceived(t, b)-before > size/2 {
			t.Errorf("%s: %d bytes have travelled", step.name, bytesReceived(t, b)-before)
		}
	}
	l.AssertNoStaging()
}

// A point takes a third node much longer than the second. It gets that point all the same, since the next is not due.
func TestSlowNodeGetsThePoint_I12(t *testing.T) {
	t.Parallel()
	l := newDatabase(t, cluster.Options{Nodes: 3}, `point_interval = "1h"`)
	a, b, c := l.Nodes[0], l.Nodes[1], l.Nodes[2]
	for _, args := range []string{
		"qdisc add dev eth0 root handle 1: htb",
		"class add dev eth0 parent 1: classid 1:1 htb rate 4mbit",
		"qdisc add dev eth0 parent 1:1 bfifo limit 100kb",
		"filter add dev eth0 parent 1: protocol ip u32 match ip dst " + l.Net.Addr(2) + " flowid 1:1",
	} {
		command(t, append([]string{"nsenter", "--net=" + l.Net.Namespace(0), "tc"}, strings.Fields(args)...)...)
	}
	l.hook("freeze", fmt.Sprintf("touch %s; flock %s true; head -c 5M /dev/urandom >%s", l.note(a, "frozen"), l.note(a, "lock"), a.Path("c1", "flushed")))
	write(t, l.note(a, "runs"), "")
	if fast, slow := l.passes(b, 0), l.passes(c, 0); slow != fast {
		t.Errorf("b has %d transactions, and c %d", fast, slow)
	}
	if out := l.unit(a).Behind.LeftOut; len(out) > 0 {
		t.Errorf("left out: %+v", out)
	}
	l.halt(a)
	l.WaitIdentical(wait)
}
