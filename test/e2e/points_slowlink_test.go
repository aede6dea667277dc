package e2e

import (
	"os"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// What waits for a point does not travel again when its file changes. Each step goes on from the one before.
func TestStagedContentIsABasis(t *testing.T) {
	t.Parallel()
	const size = 5 << 20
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
		{"renamed", func() {
			must(t, os.Rename(a.Path("c1", "log"), a.Path("c1", "log.1")))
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
