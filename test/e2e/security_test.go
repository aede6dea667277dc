package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/trust"
)

// mentions waits until a problem or notice of a node has a text.
func mentions(c *cluster.Cluster, n *cluster.Node, text string) {
	c.Until(n.Name+" says "+text, wait, func() string {
		s := n.Status()
		if all := fmt.Sprint(s.Problems, s.Notices); !strings.Contains(all, text) {
			return all
		}
		return ""
	})
}

func TestOnlyKnownNodesAreAdmitted(t *testing.T) {
	t.Parallel()
	hooks := t.TempDir()
	program(t, hooks, "on-new-node", `echo "$CLSYNC_PEER" >>`+hooks+`/"$CLSYNC_NODE"`)
	c := cluster.New(t, cluster.Options{Nodes: 2, Stopped: true, TreeConfig: fmt.Sprintf("hooks = %q\n", hooks)})
	a, b := c.Nodes[0], c.Nodes[1]
	must(t, os.Chmod(a.Tree(), 0o700))
	must(t, os.Chmod(b.Tree(), 0o755))
	a.Start()
	reload(t, c, a, "clsync.toml", func(s string) string { return "admit = \"known\"\n" + s })
	write(t, a.Path("secret"), "secret\n")
	b.Start()
	id := b.Status().Node.ID
	mentions(c, a, fmt.Sprintf("add %q to known_nodes", id))
	if _, err := os.Stat(b.Path("secret")); err == nil {
		t.Fatal("a node that is not listed has got a file")
	}
	reload(t, c, a, "clsync.toml", func(s string) string { return fmt.Sprintf("known_nodes = [%q]\n", id) + s })
	c.WaitConnected(2 * wait)
	mentions(c, a, "Node b is new")
	mentions(c, b, "mode 755 here and 700 on node a")
	b.Stop()
	b.Start()
	c.WaitIdentical(wait)
	c.Until("the hook is told once", wait, func() string {
		if got, err := os.ReadFile(hooks + "/a"); string(got) != "b\n" {
			return fmt.Sprintf("%q, %v", got, err)
		}
		return ""
	})
}

func TestObserverKeyOpensLeasesOnly_I7(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 1, "")
	a, b, observer := l.Nodes[0], l.Nodes[1], l.Nodes[2]
	mentions(l.Cluster, a, "clsync keygen --observer")
	key, err := a.Clsync("keygen", "--observer", "--config", filepath.Join(a.Dir, "clsync.toml"))
	must(t, err)
	observer.Stop()
	file := filepath.Join(observer.Dir, "cluster.key")
	must(t, os.WriteFile(file, []byte(key), 0o600))
	const connects = `"peer connected" peer=c`
	before := strings.Count(a.Log(), connects)
	observer.Start()
	l.Until("the observer is back", wait, func() string {
		if log := a.Log(); strings.Count(log, connects) == before {
			return log
		}
		return ""
	})
	if s := a.Status(); strings.Contains(fmt.Sprint(s.Notices), "keygen") || len(s.Refused) > 0 {
		t.Errorf("with an observer key: %+v", s)
	}
	b.Stop()
	_, err = a.Clsync("units", "claim", "c1", "--wait", "25s")
	must(t, err)

	// Somebody has broken into the observer, and has all of its keys.
	observer.Stop()
	l.Until("a is alone", wait, func() string {
		if peers := a.Status().Peers; slices.ContainsFunc(peers, func(p cluster.Peer) bool { return p.Connected }) {
			return fmt.Sprint(peers)
		}
		return ""
	})
	keys, err := trust.ReadClusterKeys(file)
	must(t, err)
	own, err := trust.LoadNodeKey(filepath.Join(observer.State(), "node.key"))
	must(t, err)
	r := newRogue(t, l.Cluster, a, observer.Name)
	r.id, err = trust.NewIdentity("test", observer.Name, own, keys)
	must(t, err)
	r.greet()
	r.send(message.TypeHead, message.Head{Tree: "data", Begin: true}.Encode())
	r.caught()
	r.reported("opens no tree")
}

func TestSpecialFilesAreRefused(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Nodes: 2, TreeConfig: "special = \"refuse\"\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	write(t, a.Path("shell"), "#!/bin/sh\n")
	must(t, os.Mkdir(a.Path("shared"), 0o755))
	must(t, unix.Chmod(a.Path("shared"), 0o2775))
	c.WaitIdentical(wait)
	must(t, unix.Chmod(a.Path("shell"), 0o4755))
	must(t, unix.Mknod(a.Path("null"), unix.S_IFCHR|0o666, int(unix.Mkdev(1, 3))))
	mentions(c, b, "2 paths that cannot land here")
	mentions(c, b, `special = "keep"`)
	if _, err := os.Lstat(b.Path("null")); err == nil || statOf(t, b.Path("shell")).Mode&0o4000 != 0 {
		t.Fatal("a file that carries rights has landed")
	}
	reload(t, c, b, "clsync.toml", func(s string) string { return strings.Replace(s, `"refuse"`, `"keep"`, 1) })
	c.WaitIdentical(wait)
}

func TestOutsideFileKeepsItsOwner_I7(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Nodes: 2})
	a, b := c.Nodes[0], c.Nodes[1]
	victim := a.Beside() + "/victim"
	write(t, victim, "root's\n")
	must(t, os.Link(victim, a.Path("link")))
	c.WaitIdentical(wait)
	must(t, os.Chown(b.Path("link"), 1234, 1234))
	c.WaitIdentical(wait)
	if in, out := statOf(t, a.Path("link")).Uid, statOf(t, victim).Uid; in != 1234 || out != 0 {
		t.Errorf("owner %d in the tree, %d outside", in, out)
	}
}
