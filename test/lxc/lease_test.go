package lxc

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/test/cluster"
)

// leaseTTL is short, and long enough for a machine that has much else to do.
const leaseTTL = 6 * time.Second

// leased makes servers that all vote, the last ones as observers.
func leased(t testing.TB, nodes, observers int, more string) *cluster.Cluster {
	t.Helper()
	var voters []string
	for i := range nodes {
		voters = append(voters, string(rune('a'+i)))
	}
	return serversWith(t, cluster.Options{
		Nodes: nodes, Observers: observers,
		Config: fmt.Sprintf("voters = [\"%s\"]\nlease_ttl = %q\n", strings.Join(voters, `", "`), leaseTTL),
	}, nil, "lease = true\n"+more)
}

// claiming installs the example's pre-start and post-stop hooks, with a clsync that asks
// the server's own daemon, and returns the lines for a container's configuration.
func claiming(t testing.TB, c *cluster.Cluster) string {
	t.Helper()
	dir := t.TempDir()
	clsync := fmt.Sprintf("#!/bin/sh\nexec %s \"$@\" --config /mnt/clsync.toml\n", cluster.Binary(t, false))
	must(t, os.WriteFile(filepath.Join(dir, "clsync"), []byte(clsync), 0o755))
	var lines strings.Builder
	for _, name := range []string{"pre-start", "post-stop"} {
		b, err := os.ReadFile("../../examples/lxc/" + name)
		must(t, err)
		text := strings.Replace(string(b), "#!/bin/sh\n", "#!/bin/sh\nPATH="+dir+":$PATH\n", 1)
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755))
		fmt.Fprintf(&lines, "lxc.hook.%s = %s/%s\n", name, dir, name)
	}
	for _, n := range c.Nodes {
		own(t, n)
	}
	return lines.String()
}

// own lets a server see its own configuration in /mnt.
func own(t testing.TB, n *cluster.Node) {
	t.Helper()
	run(t, n, "mount", "--bind", n.Dir, "/mnt")
}

// refused tries to start c1 where its lease is not to be had.
func refused(t testing.TB, n *cluster.Node, when string) {
	t.Helper()
	if try(n, "c1") == nil || state(t, n, "c1") != "STOPPED" {
		t.Fatalf("c1 was started on %s %s", n.Name, when)
	}
}

// die takes the power from a server, and returns what c1 had written there until then,
// and what of it was on the other.
func die(t testing.TB, n, other *cluster.Node) (wrote, landed string) {
	t.Helper()
	n.PowerOff()
	wrote, landed = lines(t, n, "c1"), lines(t, other, "c1")
	if !strings.HasPrefix(wrote, landed) {
		t.Fatalf("%s has %d bytes of lines that are not those of %s", other.Name, len(landed), n.Name)
	}
	return wrote, landed
}

// Beside the large file little else is on its way: lines, the database.
var missing = regexp.MustCompile(`\(10\d\.\d MiB\) that others changed have not landed here`)

// I2, I9: a server dies with the container that runs there. Another one has it by the vote
// of an observer, once the lease has run out and not before, loses nothing that had landed,
// and says how much had not. The server that returns may not run it, and what it changes
// there goes nowhere; it takes the other's state, and its late lines are kept.
func TestServerDies(t *testing.T) {
	t.Parallel()
	c := leased(t, 3, 1, "")
	a, b := c.Nodes[0], c.Nodes[1]
	hooked := claiming(t, c)
	create(t, a, "c1", hooked)
	create(t, b, "c2", hooked)
	c.WaitIdentical(wait)
	start(t, a, "c1")
	start(t, b, "c2")
	other := pid(t, b, "c2")
	within(t, "b has lines of a", func() bool { return lines(t, b, "c1") != "" })
	refused(t, b, "while it runs on a")

	// It dies while something large is on its way.
	const size = 100 << 20
	must(t, os.WriteFile(filepath.Join(data(a, "c1"), "large"), bytes.Repeat([]byte("large\n "), size/7+1), 0o644))
	within(t, "b knows of the large file", func() bool { return lacks(t, b) >= size })
	off := time.Now()
	wrote, landed := die(t, a, b)
	refused(t, b, "before the lease of a has run out")
	var said string
	within(t, "b has the lease", func() bool {
		out, err := b.Clsync("units", "claim", "c1")
		said = out
		return err == nil
	})
	if _, err := os.Stat(filepath.Join(data(b, "c1"), "large")); err == nil || !strings.Contains(said, "It starts from the point that a made") {
		t.Errorf("b does not start from its last point: %s", said)
	}
	start(t, b, "c1")
	whole(t, b, "c1", landed)
	t.Logf("b runs c1 %v after a died, without %d of the %d bytes of its lines", time.Since(off).Round(time.Millisecond), len(wrote)-len(landed), len(wrote))
	now := lines(t, b, "c1")
	if !strings.HasPrefix(now, landed) {
		t.Error("b has lost lines that it had")
	}
	if !missing.MatchString(said) {
		t.Errorf("b says, without the large file: %s", said)
	}

	a.PowerOn()
	own(t, a)
	must(t, os.WriteFile(a.Path("c1", "rootfs", "load"), []byte("changed on a, late\n"), 0o755))
	a.Start()
	refused(t, a, "after b has taken over")
	within(t, "a has what b wrote", func() bool {
		have := lines(t, a, "c1")
		return len(have) > len(now) && strings.HasPrefix(lines(t, b, "c1"), have)
	})
	for what, want := range map[string]string{"c1/rootfs/data/lines": wrote, "c1/rootfs/load": "changed on a, late\n"} {
		within(t, what+" of a is kept there", func() bool { return keeps(t, a, what, want) })
	}
	if b, err := os.ReadFile(b.Path("c1", "rootfs", "load")); err != nil || strings.Contains(string(b), "late") {
		t.Errorf("b has what a changed while b held the unit: %q, %v", b, err)
	}
	if p := pid(t, b, "c2"); p != other {
		t.Errorf("c2 was restarted: process %s, now %s", other, p)
	}
	whole(t, b, "c2", "")

	// Ended in order it may go elsewhere at once.
	end(t, b, "c1")
	end(t, b, "c2")
	ended := time.Now()
	c.WaitIdentical(wait)
	whole(t, a, "c1", now)
	start(t, a, "c1")
	t.Logf("a runs c1 again %v after it ended on b", time.Since(ended).Round(time.Millisecond))
}

// Two servers alone: the survivor is refused, and says why. It starts the container once a
// person says that the other one is off, or where the configuration says so beforehand.
func TestServerDiesOfTwo(t *testing.T) {
	t.Parallel()
	for _, alone := range []string{"refuse", "claim"} {
		t.Run(alone, func(t *testing.T) {
			t.Parallel()
			c := leased(t, 2, 0, fmt.Sprintf("alone = %q", alone))
			a, b := c.Nodes[0], c.Nodes[1]
			create(t, a, "c1", claiming(t, c))
			c.WaitIdentical(wait)
			start(t, a, "c1")
			within(t, "b has lines of a", func() bool { return lines(t, b, "c1") != "" })
			_, landed := die(t, a, b)
			refused(t, b, "before the lease of a has run out")
			if alone == "refuse" {
				within(t, "b says that it takes two", func() bool {
					_, err := b.Clsync("units", "claim", "c1")
					if err == nil {
						t.Fatal("b has a lease by one vote of two")
					}
					return strings.Contains(err.Error(), "it takes 2 of the 2 voters (a, b); no answer from a. Only if a is off for certain") &&
						strings.Contains(err.Error(), "clsync units claim c1 --alone")
				})
				refused(t, b, "by one vote of two")
				out, err := b.Clsync("units", "claim", "c1", "--alone")
				must(t, err)
				if !strings.Contains(out, "There is no majority") {
					t.Errorf("claimed alone it says: %s", out)
				}
			}
			start(t, b, "c1")
			if !strings.HasPrefix(lines(t, b, "c1"), landed) {
				t.Error("b has lost lines that it had")
			}
		})
	}
}

// lacks is how many bytes of c1 are known on a server and have not landed there.
func lacks(t testing.TB, n *cluster.Node) int64 {
	t.Helper()
	client := control.NewClient(n.Socket())
	defer client.Close()
	all, err := client.Units(t.Context(), "")
	must(t, err)
	for _, u := range all {
		if u.Unit == "c1" {
			return u.PendingBytes
		}
	}
	return 0
}

// keeps tells whether a server's conflict store has this content of a path of c1, in a variant
// of the whole container, and gives it back.
func keeps(t testing.TB, n *cluster.Node, path, want string) bool {
	t.Helper()
	client := control.NewClient(n.Socket())
	defer client.Close()
	all, err := client.Conflicts(t.Context(), "", "")
	must(t, err)
	for _, k := range all {
		if k.Path != "c1" {
			continue
		}
		to := t.TempDir()
		_, err := n.Clsync("conflicts", "restore", k.ID, "--to", to)
		must(t, err)
		if b, err := os.ReadFile(filepath.Join(to, path)); err == nil && string(b) == want {
			return true
		}
	}
	return false
}

// A container is put back to a snapshot while it runs. A copy of it does not boot its disk, and a
// point does not thaw what a person has frozen.
func TestSnapshotOfAContainer(t *testing.T) {
	t.Parallel()
	c := leased(t, 2, 0, "")
	a, b := c.Nodes[0], c.Nodes[1]
	// LXC's monitor outlives the container by as long as this hook takes.
	create(t, a, "c1", claiming(t, c)+"lxc.hook.post-stop = /bin/sh -c 'sleep 1'\n")
	c.WaitIdentical(wait)
	start(t, a, "c1")
	grows(t, b, "c1")
	clsync := func(args ...string) string {
		t.Helper()
		out, err := a.Clsync(args...)
		must(t, err)
		return out
	}
	before := lines(t, a, "c1")
	clsync("units", "snapshot", "c1", "good")
	must(t, os.Remove(a.Path("c1", "rootfs", "writer")))
	clsync("units", "rollback", "c1", "good")
	grows(t, a, "c1")
	whole(t, a, "c1", before)

	clsync("conflicts", "restore", regexp.MustCompile(`snapshot-good/\w+`).FindString(clsync("units", "snapshots", "c1")), "--as", "c1-old")
	if try(a, "c1-old") == nil {
		t.Error("c1-old runs from the disk of c1")
	}
	run(t, a, "sed", "-i", "s,/lxc/c1/,/lxc/c1-old/,", at+"/c1-old/config")
	start(t, a, "c1-old")

	within(t, "a leaves c1 frozen", func() bool {
		// With cgroups of version 1 lxc-freeze would go on looking for minutes if a point thaws it before it has looked.
		run(t, a, "sh", "-c", `timeout 2 lxc-freeze -P "$0" -n c1 || [ $? = 124 ]`, at)
		for end := time.Now().Add(8 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			if strings.Contains(clsync("units", "show", "c1"), "somebody else has frozen it") {
				return true
			}
		}
		// A point was under way, and has thawed it or still tries to: with cgroups of version 1
		// lxc-unfreeze looks once a second until it sees the container run.
		run(t, a, "lxc-unfreeze", "-P", at, "-n", "c1")
		time.Sleep(1500 * time.Millisecond) // longer than between two of its looks
		return false
	})
	a.PowerOff() // which must not wait for a thaw
	a.PowerOn()
}
