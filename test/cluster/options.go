package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Backends are the ways of watching.
var Backends = []string{"fanotify", "fsnotify"}

// Mixed has the nodes watch in different ways: the first, third and so on in the first.
const Mixed = "mixed"

// Options say what cluster a test wants. The zero value is two nodes, each with
// a tree on a tmpfs, that find each other by seeds.
type Options struct {
	Nodes     int
	Monitor   string // one of Backends, or Mixed; empty: the daemon chooses
	FS        FS     // of the trees; empty: Tmpfs
	DiskSize  int64  // of that file system; 0: 1 GiB
	NoSeeds   bool   // no seed addresses
	Multicast bool

	// Invited configures the nodes as the manual does: they listen on all addresses, and the first is the only seed.
	Invited bool

	// Race wants a daemon built with the race detector, where there is a C compiler: it
	// takes three times the processor's time. CLSYNC_TEST_RACE=1 wants it for all.
	Race bool

	// Shipped wants the daemon as it is shipped even so, for what is timed, takes part
	// in an attack or runs out of memory on purpose.
	Shipped bool

	// FailPoints wants a daemon that ends where Node.Env tells it (package rig).
	FailPoints bool

	// Clock wants a daemon whose clock can be stepped: see Node.StepClock.
	Clock bool

	// StateOnDisk puts the daemon's state on the tree's file system, to be lost with
	// what it had not synced.
	StateOnDisk bool

	// Service runs daemons as systemd does: the run folder is in memory, and each start
	// sees everything through new mounts.
	Service bool

	// Jail is passed on as it is; empty: the daemon chooses.
	Jail string

	// TreeIsMount puts the tree's root at the mount point itself; otherwise it is
	// a folder on it, and what is beside it is on the same file system.
	TreeIsMount bool

	// At is where each node sees its tree, on a server of its own: with mount and
	// process namespaces. Empty: all nodes share them.
	At string

	// Config are lines for the top of the configuration, TreeConfig for its tree.
	Config, TreeConfig string

	// Observers is how many of the nodes, the last ones, hold no tree, and observe.
	Observers int

	// Prepare fills a node's tree before the daemon starts.
	Prepare func(n *Node) error

	// Stopped leaves the daemons to be started by the test.
	Stopped bool
}

func (o Options) filled() Options {
	if o.Nodes == 0 {
		o.Nodes = 2
	}
	if o.FS == "" {
		o.FS = Tmpfs
	}
	if o.DiskSize == 0 {
		o.DiskSize = 1 << 30
	}
	return o
}

const (
	sessionPort = 7370
	gossipPort  = 7371
	treeName    = "data"
	clusterName = "test"
)

// config is the whole configuration file of n.
func (c *Cluster) config(n *Node) string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line("name = %q", n.Name)
	line("cluster = %q", clusterName)
	line("key_file = %q", filepath.Join(n.Dir, "cluster.key"))
	line("state_dir = %q", n.State())
	line("run_dir = %q", n.runDir())
	listen, others := n.Addr, c.Nodes
	if c.options.Invited {
		listen, others = "[::]", c.Nodes[:1]
	}
	line("listen = \"%s:%d\"", listen, sessionPort)
	if c.options.Jail != "" {
		line("jail = %q", c.options.Jail)
	}
	b.WriteString(c.options.Config)
	if n.observes() {
		line("observer = true")
	}

	line("\n[gossip]\nlisten = \"%s:%d\"\nfast = true", listen, gossipPort)
	if !c.options.NoSeeds {
		var seeds []string
		for _, o := range others {
			if o != n {
				seeds = append(seeds, fmt.Sprintf("\"%s:%d\"", o.Addr, gossipPort))
			}
		}
		line("seeds = [%s]", strings.Join(seeds, ", "))
	}
	line("\n[multicast]\nenabled = %v", c.options.Multicast)
	if c.options.Multicast {
		line("interfaces = [\"eth0\"]")
	}
	if n.observes() {
		return b.String()
	}
	path := n.Tree()
	if c.options.At != "" {
		path = c.options.At
	}
	line("\n[[tree]]\nname = %q\npath = %q", treeName, path)
	if m := n.Monitor(); m != "" {
		line("monitor = %q", m)
	}
	if size := os.Getenv("CLSYNC_TEST_INLINE"); size != "" && !c.options.Stopped && !strings.Contains(c.options.TreeConfig, "inline_") {
		line("inline_max = %q", size) // not for a stopped node, which may be started as the first release
	}
	b.WriteString(c.options.TreeConfig)
	return b.String()
}
