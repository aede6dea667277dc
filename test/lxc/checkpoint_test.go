package lxc

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/compare"
)

// I9: a checkpoint makes one state of a container on the other server, as of one instant:
// its database is whole there, without the container having moved or lost a line.
func TestCheckpoint(t *testing.T) {
	t.Parallel()
	// Once all has landed, and before the container goes on, the hook thaw lets us look.
	dir := t.TempDir()
	landed, seen := filepath.Join(dir, "landed"), filepath.Join(dir, "seen")
	thaw, err := os.ReadFile("../../examples/lxc/hooks/thaw")
	must(t, err)
	c := servers(t, 2, map[string]string{
		"thaw": strings.Replace(string(thaw), "exec ", fmt.Sprintf("touch %s\nuntil [ -e %s ]; do sleep 0.02; done\nexec ", landed, seen), 1),
	}, `point_interval = "1h"`)
	a, b := c.Nodes[0], c.Nodes[1]
	create(t, a, "c1")
	c.WaitIdentical(wait)
	// The first point calls the hook, too. It is let through, and no other follows.
	thawing := func() bool { _, err := os.Stat(landed); return err == nil }
	must(t, os.WriteFile(seen, nil, 0o600))
	start(t, a, "c1")
	within(t, "the first point is made", thawing)
	running(t, a, "c1")
	must(t, os.Remove(landed))
	must(t, os.Remove(seen))
	was := pid(t, a, "c1")
	for i := range 3 {
		wrote := lines(t, a, "c1")
		done := make(chan error, 1)
		go func() {
			out, err := a.Clsync("units", "checkpoint", "c1")
			t.Log(strings.Join(strings.Fields(out), " "))
			done <- err
		}()
		within(t, "all has landed", thawing)
		shown := filepath.Join(dir, fmt.Sprint(i))
		must(t, exec.Command("cp", "-a", data(b, "c1"), shown).Run())
		differences, err := compare.Trees(data(a, "c1"), data(b, "c1"))
		must(t, err)
		must(t, os.Remove(landed))
		must(t, os.WriteFile(seen, nil, 0o600))
		must(t, <-done)
		must(t, os.Remove(seen))
		sound(t, "what b has", shown, wrote)
		if len(differences) > 0 {
			t.Errorf("b has not what the frozen container has: %v", differences)
		}
		grows(t, a, "c1")
	}
	if now := pid(t, a, "c1"); now != was || state(t, b, "c1") != "STOPPED" {
		t.Errorf("c1 on a is process %s, and was %s", now, was)
	}
}
