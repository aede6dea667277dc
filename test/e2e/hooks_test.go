package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// occasion is what a hook is told, as docs/hooks.md has it.
type occasion struct {
	Schema, Hook, Node, Tree, Root, When, Unit, Path, Peer, What string
	Missed                                                       int
}

// program writes a hook into a folder that only we can write to.
func program(t *testing.T, dir, name, text string) {
	t.Helper()
	must(t, os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+text), 0o755))
}

// told reads what the hooks of a node have written down.
func told(t *testing.T, dir string, n *cluster.Node, hook string) []occasion {
	t.Helper()
	return toldIn(t, filepath.Join(dir, n.Name), hook)
}

func toldIn(t *testing.T, file, hook string) (all []occasion) {
	t.Helper()
	b, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	must(t, err)
	for line := range strings.Lines(string(b)) {
		var o occasion
		if json.Unmarshal([]byte(line), &o) != nil {
			continue // it is being written
		}
		if o.Hook == hook {
			all = append(all, o)
		}
	}
	return all
}

// Each hook is run by what it is named after, with its facts, on each node that it concerns.
func TestHooksAreTold(t *testing.T) {
	t.Parallel()
	hooks, out := t.TempDir(), t.TempDir()
	all := []string{"on-conflict", "on-resolved", "on-peer-lost", "on-isolated", "before-apply", "after-apply"}
	for _, name := range all {
		program(t, hooks, name, fmt.Sprintf("cat >>%s/$CLSYNC_NODE && echo >>%[1]s/$CLSYNC_NODE\n", out))
	}
	c := connected(t, cluster.Options{Nodes: 3, TreeConfig: fmt.Sprintf("unit = \"c*\"\nhooks = %q\n", hooks)})
	a, b := c.Nodes[0], c.Nodes[1]
	until := func(n *cluster.Node, hook string, want occasion) {
		t.Helper()
		want.Schema, want.Hook, want.Node, want.Tree, want.Root = "clsync/event/1", hook, n.Name, "data", n.Tree()
		if want.Path != "" {
			want.Path = n.Path(want.Path)
		}
		c.Until(hook+" on "+n.Name, wait, func() string {
			got := told(t, out, n, hook)
			for _, o := range got {
				if want.What != "" && !strings.Contains(o.What, want.What) {
					continue
				}
				o.What, o.When = want.What, ""
				if o == want {
					return ""
				}
			}
			return fmt.Sprintf("%+v", got)
		})
	}
	must(t, os.Mkdir(a.Path("c1"), 0o755))
	write(t, a.Path("c1", "f"), "one\n")
	write(t, a.Path("loose"), "in no unit\n")
	c.WaitIdentical(wait)
	until(b, "before-apply", occasion{Unit: "c1", Path: "c1"})
	until(b, "after-apply", occasion{Unit: "c1", Path: "c1"})
	if n := len(told(t, out, a, "before-apply")); n > 0 {
		t.Errorf("a was told %d times of what it made itself", n)
	}

	c.Partition([]int{0}, []int{1, 2})
	until(a, "on-peer-lost", occasion{Peer: b.Name})
	until(a, "on-peer-lost", occasion{Peer: c.Nodes[2].Name})
	until(a, "on-isolated", occasion{})
	until(b, "on-peer-lost", occasion{Peer: a.Name})
	if got := told(t, out, b, "on-isolated"); len(got) > 0 {
		t.Errorf("b still has a peer, and was told %+v", got)
	}
	write(t, a.Path("loose"), "by a\n")
	write(t, b.Path("loose"), "by b\n")
	// If a and b heard of each other's version through the third node first, both would decide.
	c.Nodes[2].Pause()
	c.Heal()
	c.Until("b has a's version", longWait, func() string {
		if len(told(t, out, b, "on-conflict")) == 0 {
			return "no conflict"
		}
		return ""
	})
	c.Nodes[2].Cont()
	c.WaitConnected(longWait)
	c.WaitIdentical(longWait)
	until(b, "on-conflict", occasion{Path: "loose", What: "2 versions"})
	resolved := 0
	c.Until("on-resolved on one node", wait, func() string {
		resolved = 0
		for _, n := range c.Nodes {
			resolved += len(told(t, out, n, "on-resolved"))
		}
		if resolved == 0 {
			return "on none"
		}
		return ""
	})
	if resolved != 1 {
		t.Errorf("on-resolved was run %d times", resolved)
	}
}

// Who holds a unit may start it as soon as the command returns, so the batch under way must have landed by then.
func TestHoldWaitsForTheBatch(t *testing.T) {
	t.Parallel()
	hooks, notes := t.TempDir(), t.TempDir()
	program(t, hooks, "before-apply", fmt.Sprintf("touch %s/begun; until [ -e %[1]s/go ]; do sleep 0.05; done\n", notes))
	c := connected(t, cluster.Options{TreeConfig: fmt.Sprintf("unit = \".\"\nhooks = %q\n", hooks)})
	a, b := c.Nodes[0], c.Nodes[1]
	must(t, os.Mkdir(a.Path("new"), 0o755))
	c.Until("b begins a batch", wait, func() string {
		if _, err := os.Stat(filepath.Join(notes, "begun")); err != nil {
			return err.Error()
		}
		return ""
	})
	landed := make(chan error, 1)
	go func() {
		_, refused := b.Clsync("units", "hold", ".")
		_, missing := os.Stat(b.Path("new"))
		landed <- errors.Join(refused, missing)
	}()
	c.Until("b holds it", wait, func() string {
		if out, err := b.Clsync("units", "show", "."); !strings.Contains(out, "held by an operator") {
			return fmt.Sprint(out, err)
		}
		return ""
	})
	write(t, filepath.Join(notes, "go"), "")
	must(t, <-landed)
}

// A hook that hangs or fails holds nothing up, but for before-apply, which holds up its
// unit and nothing else for as long as it fails.
func TestFailingHooks(t *testing.T) {
	t.Parallel()
	hooks, ok := t.TempDir(), t.TempDir()
	program(t, hooks, "before-apply", fmt.Sprintf("test \"$CLSYNC_UNIT\" = c2 || test -e %s/ok\n", ok))
	program(t, hooks, "on-peer-lost", "sleep 1000 & sleep 1000\n")
	program(t, hooks, "on-conflict", "kill -9 $$\n")
	program(t, hooks, "after-apply", "yes\n")
	c := connected(t, cluster.Options{TreeConfig: fmt.Sprintf("unit = \"c*\"\nhooks = %q\nhook_timeout = \"1s\"\n", hooks)})
	a, b := c.Nodes[0], c.Nodes[1]
	for _, u := range []string{"c1", "c2"} {
		must(t, os.Mkdir(a.Path(u), 0o755))
		write(t, a.Path(u, "f"), u)
	}
	write(t, a.Path("loose"), "in no unit\n")
	c.Until("all but c1 on b", wait, func() string {
		for _, p := range []string{"c2/f", "loose"} {
			if _, err := os.Stat(b.Path(p)); err != nil {
				return err.Error()
			}
		}
		return ""
	})
	c.Until("c1 is closed", wait, func() string {
		out, err := b.Clsync("units", "show", "c1")
		if err == nil && strings.Contains(out, "hook before-apply: exit status 1") {
			return ""
		}
		return fmt.Sprint(out, err)
	})
	if _, err := os.Stat(b.Path("c1", "f")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("c1/f was applied: %v", err)
	}
	write(t, filepath.Join(ok, "ok"), "")
	c.WaitIdentical(wait)

	c.Partition([]int{0}, []int{1})
	c.Until("lost", wait, func() string {
		if strings.Contains(a.Log(), "hook=on-peer-lost") {
			return ""
		}
		return "on-peer-lost has not failed"
	})
	write(t, a.Path("loose"), "by a\n")
	write(t, b.Path("loose"), "by b\n")
	c.Heal()
	c.WaitConnected(longWait)
	c.WaitIdentical(longWait)
	c.Until("the others have failed", wait, func() string {
		log := a.Log() + b.Log()
		for _, want := range []string{"hook=on-conflict", "hook=after-apply"} {
			if !strings.Contains(log, "hook failed; nothing waits for it\" tree=data "+want) {
				return want
			}
		}
		return ""
	})
}
