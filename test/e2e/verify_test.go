package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/fixture"
	"github.com/clsync/clsync/test/load"
)

// verification asks a node to verify, and fails the test unless it ends with that code.
func verification(t testing.TB, n *cluster.Node, code int, args ...string) control.Verification {
	t.Helper()
	v, got := verified(t, n, args...)
	if got != code {
		t.Fatalf("clsync verify %q on %s exits with %d, want %d: %+v", args, n.Name, got, code, v)
	}
	return v
}

func verified(t testing.TB, n *cluster.Node, args ...string) (control.Verification, int) {
	t.Helper()
	out, err := n.Clsync(append([]string{"verify", "--json"}, args...)...)
	got := 0
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		got = exit.ExitCode()
	} else {
		must(t, err)
	}
	var all struct {
		Schema string
		Trees  []control.Verification
	}
	if err := json.Unmarshal([]byte(out), &all); err != nil || all.Schema != "clsync/verify/1" || len(all.Trees) != 1 {
		t.Fatalf("clsync verify %q: exit %d, %v in %q", args, got, errors.Join(err, json.Unmarshal([]byte(out), &all)), out)
	}
	return all.Trees[0], got
}

// theOnly fails the test unless one difference was found.
func theOnly(t testing.TB, v control.Verification) control.Difference {
	t.Helper()
	if len(v.Differences) != 1 {
		t.Fatalf("%d differences: %+v", len(v.Differences), v.Differences)
	}
	return v.Differences[0]
}

// TestVerifyFindsWhatDiffers_I1: nodes that have the same are said to have the same, every type and
// attribute read again; one that cannot take a change, is gone, or leaves a path out by other rules,
// is named with the path and the reason.
func TestVerifyFindsWhatDiffers_I1(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Nodes: 3, FS: cluster.XFS, DiskSize: 384 << 20})
	a, b, d := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	if _, err := fixture.Make(a.Tree(), fixture.Options{}); err != nil {
		t.Fatal(err)
	}
	const evil = "new\nline \x1b[2J \xff"
	write(t, a.Path(evil), "one\n")
	c.WaitIdentical(longWait)
	before := c.Counters()
	for _, n := range c.Nodes {
		for _, args := range [][]string{nil, {"--deep"}, {"--deep", "data", evil}} {
			v := verification(t, n, 0, args...)
			if len(v.Nodes) != 3 || len(v.Differences) > 0 || v.Nodes[0].Paths == 0 || v.Nodes[0].Paths != v.Nodes[1].Paths {
				t.Errorf("verify %q: %+v", args, v)
			}
			if v.Deep && v.Nodes[2].Bytes == 0 {
				t.Errorf("verify %q has read nothing: %+v", args, v)
			}
		}
	}
	for name, now := range cluster.Since(before, c.Counters()) {
		for _, what := range []string{"versions_made", "folder_versions_made", "applies", "rsync_runs", "records_sent", "comparisons"} {
			if now[what] != 0 {
				t.Errorf("verifying has changed something: %s of %s rose by %d", what, name, now[what])
			}
		}
	}

	// b cannot take it.
	command(t, "chattr", "+i", b.Path(evil))
	t.Cleanup(func() { command(t, "chattr", "-i", b.Path(evil)) })
	must(t, put(a, evil, "two\n"))
	c.Until("blocked on b", longWait, func() string {
		if s := b.TreeStatus(); len(s.Blocked) != 1 {
			return fmt.Sprint(s.Blocked)
		}
		return ""
	})
	for _, n := range c.Nodes {
		got := theOnly(t, verification(t, n, 1))
		if got.Node != "b" || got.Kind != "blocked" || got.Path != control.Escape(evil) || !strings.Contains(got.Reason, "not permitted") || got.PathB64 == "" {
			t.Errorf("as %s says: %+v", n.Name, got)
		}
	}
	if out, err := a.Clsync("verify", "data", evil); err == nil || strings.Contains(out, "\x1b") || strings.Contains(out, "\xff") || !strings.Contains(out, "NOT the same") {
		t.Errorf("%v: %q", err, out)
	}
	if out, err := a.Clsync("verify", "data", "no such path"); err == nil || !strings.Contains(err.Error(), "no such path in tree data") {
		t.Errorf("a path that no node has: %v %s", err, out)
	}
	command(t, "chattr", "-i", b.Path(evil))
	c.WaitIdentical(longWait)
	verification(t, b, 0)

	// b leaves it out by rules of its own; a change of it lands on the others alone.
	config := filepath.Join(b.Dir, "clsync.toml")
	must(t, os.WriteFile(config, append([]byte(read(t, config)), "ignore = [\"/left\"]\n"...), 0o644))
	b.Reload()
	c.Until("b has other rules", longWait, func() string {
		if !strings.Contains(b.Log(), "reloaded") {
			return b.LogTail(3)
		}
		return ""
	})
	write(t, a.Path("left"), "not on b\n")
	c.Until("on d", longWait, func() string {
		if got, err := os.ReadFile(d.Path("left")); string(got) != "not on b\n" {
			return fmt.Sprint(err)
		}
		return ""
	})
	for _, n := range c.Nodes {
		got := theOnly(t, verification(t, n, 1))
		if got.Node != "b" || got.Kind != "rules" || got.Path != "left" {
			t.Errorf("as %s says: %+v", n.Name, got)
		}
	}
	must(t, os.Remove(a.Path("left")))
	c.WaitIdentical(longWait)
	verification(t, a, 0)

	// d is gone.
	d.Stop()
	c.Until("d is missed", longWait, func() string {
		if ps := a.TreeStatus().Peers; !slices.ContainsFunc(ps, func(p cluster.Lag) bool { return !p.Connected }) {
			return fmt.Sprintf("%+v", ps)
		}
		return ""
	})
	v := verification(t, a, 75)
	for _, n := range v.Nodes {
		if is := n.Unreachable != ""; is != (n.Name == d.Name) {
			t.Errorf("%+v", v.Nodes)
		}
	}
	if _, err := a.Clsync("verify", "none"); err == nil || !strings.Contains(err.Error(), "not found: tree none") {
		t.Error(err)
	}
}

// TestVerifyTellsRotFromChange_I2 lets one byte of a file change on the medium, beneath the file
// system: reading again finds it, on the node that has it, though the page cache has the
// right content, and nothing of it goes to another node. A file that was changed on purpose
// is none of that.
func TestVerifyTellsRotFromChange_I2(t *testing.T) {
	t.Parallel()
	for _, fs := range []cluster.FS{cluster.Ext4, cluster.XFS} {
		t.Run(string(fs), func(t *testing.T) {
			c := connected(t, cluster.Options{FS: fs, DiskSize: 384 << 20})
			a, b := c.Nodes[0], c.Nodes[1]
			content := strings.Repeat("what is on the disk stays on the disk\n", 1000)
			write(t, a.Path("rots"), content)
			write(t, a.Path("sound"), content+"and this\n")
			c.WaitIdentical(longWait)
			lookedAgain(t, c, b)
			before := c.Counters()
			must(t, b.Disk.Rot(b.Path("rots"), 5000))
			verification(t, a, 0)
			for _, n := range c.Nodes {
				got := theOnly(t, verification(t, n, 1, "--deep"))
				if got.Node != "b" || got.Kind != "content" || got.Path != "rots" || got.Passing {
					t.Errorf("as %s says: %+v", n.Name, got)
				}
			}
			verification(t, a, 0, "--deep", "data", "sound")
			if made := cluster.Sum(cluster.Since(before, c.Counters()), "versions_made"); made != 0 {
				t.Errorf("%d versions were made of it", made)
			}
			if got := read(t, a.Path("rots")); got != content {
				t.Error("it has gone to the other node")
			}
			write(t, b.Path("rots"), "written by hand\n")
			c.WaitIdentical(longWait)
			verification(t, b, 0, "--deep")
		})
	}
}

// lookedAgain lets a node scan its disk: what was looked at within the tick in which it was
// changed proves nothing of what came after.
func lookedAgain(t testing.TB, c *cluster.Cluster, n *cluster.Node) {
	t.Helper()
	scans := n.TreeStatus().Counters["scans"]
	if _, err := n.Clsync("resync"); err != nil {
		t.Fatal(err)
	}
	c.Until("a scan", longWait, func() string {
		if s := n.TreeStatus(); s.Counters["scans"] == scans || s.Queue > 0 {
			return fmt.Sprintf("%d looks to come", s.Queue)
		}
		return ""
	})
	c.WaitQuiet(longWait)
}

// A deployment switches to a release once verify has passed.
func TestVerifyWaitsForUnrecordedChanges_I1(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{TreeConfig: "delay = \"1s\"\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	inTree(t, a, "mkdir release")
	c.WaitIdentical(wait)
	for _, asker := range c.Nodes {
		write(t, a.Path("release", asker.Name), "new")
		verification(t, asker, 0, "data", "release")
		if why := missingAt(b.Path("release", asker.Name)); why != "" {
			t.Errorf("verify on %s has passed too early: %s", asker.Name, why)
		}
	}
	for _, asker := range c.Nodes { // each is connected with the other before their trees have met
		a.Stop()
		last := "last for " + asker.Name
		write(t, a.Path("release", last), "made while clsync was stopped")
		startSlowly(t, c, a, b, time.Second)
		verification(t, asker, 0)
		if why := missingAt(b.Path("release", last)); why != "" {
			t.Errorf("verify on %s has passed before the first scan: %s", asker.Name, why)
		}
	}
}

// TestVerifyWhileAllWrite_I1 verifies while every node writes: what is on its way, or written just
// then, is not called damage.
func TestVerifyWhileAllWrite_I1(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Nodes: 2})
	h := &load.History{}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for _, w := range writers(c, h, 15) {
		wg.Go(func() {
			if err := w.Run(ctx, longWait); err != nil {
				t.Error(err)
			}
		})
	}
	// One goes on writing in one file that is mapped, which shows in no time of it.
	wg.Go(func() { mapped(t, ctx, c.Nodes[1].Path("mapped")) })
	for i, args := range [][]string{{"--deep"}, nil} {
		v, code := verified(t, c.Nodes[i], args...)
		if code == 1 {
			t.Errorf("called damage: %+v", v.Differences)
		}
	}
	cancel()
	wg.Wait()
	must(t, os.Remove(c.Nodes[1].Path("mapped")))
	c.WaitIdentical(longWait)
	verification(t, c.Nodes[0], 0, "--deep")
}

// mapped writes through a mapping until ctx ends.
func mapped(t *testing.T, ctx context.Context, path string) {
	f, err := os.Create(path)
	if err != nil {
		t.Error(err)
		return
	}
	defer f.Close()
	const size = 1 << 16
	if err := f.Truncate(size); err != nil {
		t.Error(err)
		return
	}
	m, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		t.Error(err)
		return
	}
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for i := 0; ; i++ {
		m[i*977%size]++
		select {
		case <-ctx.Done():
			if err := unix.Munmap(m); err != nil {
				t.Error(err)
			}
			return
		case <-tick.C:
		}
	}
}
