package config

import (
	"errors"
	"fmt"
	"time"

	"github.com/clsync/clsync/node/hook"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/verdict"
	"github.com/clsync/clsync/transfer/message"
)

// An option is one key of the file: where its value goes, what it may be, and
// what people are told about it.
type option[T any] struct {
	key   string
	def   string // the default, in TOML; empty: none
	show  string // what init writes instead of the default
	live  bool   // a reload may change it
	doc   string
	at    func(*T) any // pointer to the field
	check func(*T) error
}

var nodeOptions = []option[Config]{
	{key: "name", show: `"HOSTNAME"`, doc: "What people call this node. Unique in the cluster. Default: the host name.",
		at: func(c *Config) any { return &c.Name }, check: func(c *Config) error { return checkName(c.Name) }},
	{key: "cluster", def: `"clsync"`, doc: "The cluster's name, the same on all nodes.",
		at: func(c *Config) any { return &c.Cluster }, check: func(c *Config) error { return checkName(c.Cluster) }},
	{key: "key_file", def: `"/etc/clsync/cluster.key"`, live: true, doc: "The cluster key, the same on all nodes. Readable by its owner only.",
		at: func(c *Config) any { return &c.KeyFile }, check: func(c *Config) error { return checkPath(&c.KeyFile) }},
	{key: "state_dir", def: `"/var/lib/clsync"`, doc: "Index and node key. Keep it: without it the node has to join anew.",
		at: func(c *Config) any { return &c.StateDir }, check: func(c *Config) error { return checkPath(&c.StateDir) }},
	{key: "run_dir", def: `"/run/clsync"`, doc: "Holds the control socket.",
		at: func(c *Config) any { return &c.RunDir }, check: func(c *Config) error { return checkRunDir(c) }},
	{key: "listen", def: `"[::]:7370"`, doc: "Where peers reach this node (TCP).",
		at: func(c *Config) any { return &c.Listen }, check: func(c *Config) error { return checkListen(c.Listen) }},
	{key: "advertise", show: `"192.0.2.1:7370"`, doc: "What peers are told to dial: an address with its port, which may be forwarded to that of listen. The port of gossip must be forwarded unchanged. Default: found out.",
		at: func(c *Config) any { return &c.Advertise }, check: func(c *Config) error { return checkAdvertise(c.Advertise) }},
	{key: "rsync", def: `"rsync"`, doc: "The rsync program, version 3.2 or later; without a jail 3.5.0 or later. A node without trees needs none.",
		at: func(c *Config) any { return &c.Rsync }, check: func(c *Config) error { return checkProgram(c.Rsync) }},
	{key: "jail", def: `"auto"`, doc: `Jail rsync: "auto" (where the privileges are there), "require", "off".`,
		at: func(c *Config) any { return &c.Jail }, check: func(c *Config) error {
			return oneOf(&c.Jail, JailAuto, JailOff, JailRequire)
		}},
	{key: "metrics", show: `"127.0.0.1:7379"`, doc: "Serve Prometheus metrics on this loopback address too. Default: on the control socket only.",
		at: func(c *Config) any { return &c.Metrics }, check: func(c *Config) error { return checkLoopback(c.Metrics) }},
	{key: "log_format", def: `"text"`, doc: `"text" or "json", on standard error. If that is not read, 4096 lines wait and further ones are dropped.`,
		at: func(c *Config) any { return &c.LogFormat }, check: func(c *Config) error { return oneOf(&c.LogFormat, "text", "json") }},
	{key: "log_level", def: `"info"`, live: true, doc: `"debug", "info", "warn" or "error".`,
		at: func(c *Config) any { return &c.LogLevel }},
	{key: "operators", show: `"adm"`, doc: "Group that may ask for status, conflicts and metrics. Only root may change anything. Default: root only.",
		at: func(c *Config) any { return &c.Operators }, check: func(c *Config) error { return checkGroup(c.Operators) }},
	{key: "admit", def: `"any"`, live: true, doc: `Which nodes are let in: "any" that has the key, or "known": those that were met before, and those in known_nodes.`,
		at: func(c *Config) any { return &c.Admit }, check: func(c *Config) error { return oneOf(&c.Admit, AdmitAny, AdmitKnown) }},
	{key: "known_nodes", def: `[]`, show: `["7936ba2eb687ee21b4e7e6391277f161"]`, live: true, doc: "Keys of new nodes to let in; status shows the key of a refused node.",
		at: func(c *Config) any { return &c.KnownNodes }, check: func(c *Config) error { return checkNodeIDs(c.KnownNodes) }},
	{key: "voters", show: `["a", "b", "c"]`, doc: "Names of the nodes of which a majority decides who holds a lease, observers included, the same on all nodes. Change one at a time. See docs/leases.md.",
		at: func(c *Config) any { return &c.Voters }, check: func(c *Config) error { return checkVoters(c.Voters) }},
	{key: "observer", def: `false`, doc: "This node votes and holds no trees.",
		at: func(c *Config) any { return &c.Observer }},
	{key: "lease_ttl", def: `"15s"`, doc: "How long a lease lasts that is not renewed. The same on all nodes.",
		at: func(c *Config) any { return &c.LeaseTTL }, check: func(c *Config) error { return between(c.LeaseTTL, lease.MinTTL, lease.MaxTTL) }},
}

var gossipOptions = []option[Gossip]{
	{key: "listen", def: `":7371"`, doc: "Where gossip is heard (UDP and TCP).",
		at: func(g *Gossip) any { return &g.Listen }, check: func(g *Gossip) error { return checkListen(g.Listen) }},
	{key: "seeds", show: `["192.0.2.2", "192.0.2.3:7371"]`, live: true, doc: "Some other nodes, to find the rest through. One that answers is enough. Not needed where multicast reaches.",
		at: func(g *Gossip) any { return &g.Seeds }, check: func(g *Gossip) error { return fillSeeds(g) }},
	{key: "cidrs", show: `["192.0.2.0/24"]`, doc: "Networks that may gossip. Default: any host that has the key.",
		at: func(g *Gossip) any { return &g.CIDRs }},
	{key: "fast", def: `false`, doc: "Notice dead nodes sooner, on a quiet and fast network.",
		at: func(g *Gossip) any { return &g.Fast }},
}

var multicastOptions = []option[Multicast]{
	{key: "enabled", def: `true`, doc: "Find nodes on the same network without seeds, and hint at changes.",
		at: func(m *Multicast) any { return &m.Enabled }},
	{key: "group", def: `"239.255.73.70:7372"`, doc: "Multicast group and port, the same on all nodes.",
		at: func(m *Multicast) any { return &m.Group }, check: func(m *Multicast) error { return checkMulticast(m.Group) }},
	{key: "interfaces", show: `["eth0"]`, doc: "Interfaces to use. Default: all that can.",
		at: func(m *Multicast) any { return &m.Interfaces }, check: func(m *Multicast) error { return checkInterfaces(m.Interfaces) }},
}

var treeOptions = []option[Tree]{
	{key: "name", show: `"www"`, doc: "The tree's name, the same on all nodes.",
		at: func(t *Tree) any { return &t.Name }, check: func(t *Tree) error { return checkName(t.Name) }},
	{key: "path", show: `"/srv/www"`, doc: "The folder, absolute; it must exist. It may differ from node to node.",
		at: func(t *Tree) any { return &t.Path }, check: func(t *Tree) error {
			if err := checkPath(&t.Path); err != nil {
				return err
			}
			if t.Path == "/" {
				return errors.New("the root of all file systems cannot be a tree: name the folders in it, one tree for each")
			}
			return nil
		}},
	{key: "monitor", def: `"auto"`, doc: `How changes are noticed: "auto" (fanotify, else fsnotify), "fanotify", "fsnotify".`,
		at: func(t *Tree) any { return &t.Monitor }, check: func(t *Tree) error {
			return oneOf(&t.Monitor, MonitorAuto, MonitorFanotify, MonitorFsnotify)
		}},
	{key: "ignore", def: `[]`, show: `["*.pid", "*.sock", "*.tmp", "/cache/"]`, live: true, doc: "Paths to ignore, as in a .gitignore: above all the private files of running programs, such as sockets and PID files. The same on all nodes.",
		at: func(t *Tree) any { return &t.Ignore }},
	{key: "only", def: `[]`, show: `["passwd", "shadow", "ssh/*.conf"]`, live: true, doc: "Replicate nothing but these, counted from the tree's top, and the folders that lead to them.",
		at: func(t *Tree) any { return &t.Only }},
	{key: "delay", def: `"0s"`, live: true, doc: "Gather changes this long. 0: the first after a quiet moment goes at once. More than 25 a second are gathered for up to 0.2 s in any case.",
		at: func(t *Tree) any { return &t.Delay }, check: func(t *Tree) error { return between(t.Delay, 0, time.Hour) }},
	{key: "big_size", def: `"128MiB"`, live: true, doc: "Files from this size on wait for big_delay instead.",
		at: func(t *Tree) any { return &t.BigSize }},
	{key: "big_delay", def: `"10s"`, live: true, doc: "How long a big file must be left alone before it goes.",
		at: func(t *Tree) any { return &t.BigDelay }, check: func(t *Tree) error { return between(t.BigDelay, 0, 24*time.Hour) }},
	{key: "inline_max", def: `"1MiB"`, live: true, doc: "Files up to this size travel without rsync, whose start costs more than they do. So do changed blocks up to this size, or four times as many in a file of 64MiB or more. rsync carries more changed blocks. The smaller value of two nodes counts. At most 4MiB. 0: all go through rsync, which also searches for the changes.",
		at: func(t *Tree) any { return &t.InlineMax }, check: func(t *Tree) error {
			if t.InlineMax > message.MaxInline {
				return errors.New("at most 4MiB: rsync sends only what has changed in larger files")
			}
			return nil
		}},
	{key: "inline_files", def: `4096`, live: true, doc: "A batch of more files than this is fetched through rsync, however small they are.",
		at: func(t *Tree) any { return &t.InlineFiles }, check: func(t *Tree) error { return inRange(t.InlineFiles, 0, message.MaxItems) }},
	{key: "receive_only", def: `false`, doc: "Take changes and send none: a backup node. Local changes are reported and kept.",
		at: func(t *Tree) any { return &t.ReceiveOnly }},
	{key: "scan_interval", def: `"10m"`, live: true, doc: "How often the whole tree is scanned for changes that caused no event.",
		at: func(t *Tree) any { return &t.ScanInterval }, check: func(t *Tree) error { return between(t.ScanInterval, time.Second, 30*24*time.Hour) }},
	{key: "keep_for", def: `"180d"`, live: true, doc: "How long the losing version of a conflict is kept beside the tree, counting only the time that clsync runs. 0: for good.",
		at: func(t *Tree) any { return &t.KeepFor }, check: func(t *Tree) error { return between(t.KeepFor, 0, 100*365*24*time.Hour) }},
	{key: "keep_size", def: `"16GiB"`, live: true, doc: "Size limit of the conflict store on this node; the oldest goes first. 0: no limit.",
		at: func(t *Tree) any { return &t.KeepSize }},
	{key: "brake_percent", def: `50`, live: true, doc: "Deletions made elsewhere that would take more of the tree's entries than this are held back until `clsync brake release`. Renames do not count. 100: never.",
		at: func(t *Tree) any { return &t.BrakePercent }, check: func(t *Tree) error { return inRange(t.BrakePercent, 1, 100) }},
	{key: "brake_paths", def: `1000`, live: true, doc: "Deletions of up to this many paths are never held back.",
		at: func(t *Tree) any { return &t.BrakePaths }, check: func(t *Tree) error { return inRange(t.BrakePaths, 0, 1<<30) }},
	{key: "reserve", def: `"auto"`, live: true, doc: "Space kept free on the tree's file system: contents from other nodes wait if they would use it. \"auto\": one percent, at most 1 GiB; 0: nothing.",
		at: func(t *Tree) any { return &t.Reserve }},
	{key: "scrub_rate", def: `"8MiB"`, live: true, doc: "Bytes per second that the scrub reads to find files corrupted by the disk: see docs/verify.md. A file counts for 64 KiB at least. 0: no scrub.",
		at: func(t *Tree) any { return &t.ScrubRate }},
	{key: "scrub_every", def: `"30d"`, live: true, doc: "The pause between two scrubs of the whole tree.",
		at: func(t *Tree) any { return &t.ScrubEvery }, check: func(t *Tree) error { return between(t.ScrubEvery, time.Second, 10*365*24*time.Hour) }},
	{key: "special", def: `"keep"`, live: true, doc: `Setuid and setgid files, file capabilities and device nodes made elsewhere: "keep" them, or "refuse" them on this node. Containers need "keep".`,
		at: func(t *Tree) any { return &t.Special }, check: func(t *Tree) error { return oneOf(&t.Special, SpecialKeep, SpecialRefuse) }},
	{key: "selinux", def: `false`, doc: "Replicate security.selinux labels too. Only where all nodes have the same policy.",
		at: func(t *Tree) any { return &t.SELinux }},
	{key: "unit", def: `"file"`, show: `"*"`, doc: `Which parts are consistent only as a whole, such as containers: "file" (none), "." (the tree is one), or a glob of fixed depth: "*" makes each folder at the top one. The same on all nodes.`,
		at: func(t *Tree) any { return &t.Unit }, check: func(t *Tree) (err error) { t.Units, err = unit.Parse(t.Unit); return err }},
	{key: "hooks", show: `"/etc/clsync/hooks/lxc"`, live: true, doc: "Folder of the programs that know about units (running, freeze, thaw, start, stop: docs/units.md; lease-lost, on-quorum-lost: docs/leases.md), and of those that are told what has happened (docs/hooks.md).",
		at: func(t *Tree) any { return &t.Hooks }, check: func(t *Tree) error {
			if t.Hooks == "" {
				return nil
			}
			return checkPath(&t.Hooks)
		}},
	{key: "lease", def: `false`, doc: "One node at a time holds each unit, granted by a majority of the voters: clsync units claim. See docs/leases.md. The same on all nodes.",
		at: func(t *Tree) any { return &t.Lease }},
	{key: "alone", def: `"refuse"`, doc: `What a claim does if one of two voters does not answer: "refuse", or "claim": hold the unit without a majority. Both may then hold it.`,
		at: func(t *Tree) any { return &t.Alone }, check: func(t *Tree) error { return oneOf(&t.Alone, AloneRefuse, AloneClaim) }},
	{key: "minority", def: `"keep"`, doc: `What becomes of units on a side without a majority of the voters: "keep" (go on), "hold" (nothing is applied into them), "stop-hook" (the hook stop ends those that run).`,
		at: func(t *Tree) any { return &t.Minority }, check: func(t *Tree) error {
			return oneOf(&t.Minority, MinorityKeep, MinorityHold, MinorityStop)
		}},
	{key: "hook_timeout", def: `"30s"`, live: true, doc: "How long a hook may run before it is killed.",
		at: func(t *Tree) any { return &t.HookTimeout }, check: func(t *Tree) error { return between(t.HookTimeout, 100*time.Millisecond, time.Hour) }},
	{key: "on_split_brain", def: `"newest"`, live: true, doc: `Whose variant stays if several sides changed a unit during a partition: "newest", "most-changes", "prefer:NODE", "manual" (an operator says), or the full path of a program. See docs/hooks.md. The same on all nodes.`,
		at: func(t *Tree) any { return &t.OnSplitBrain }, check: func(t *Tree) (err error) {
			t.SplitPolicy, err = verdict.ParsePolicy(t.OnSplitBrain)
			if err == nil && t.SplitPolicy.Rule == verdict.Prefer {
				err = checkName(t.SplitPolicy.Node)
			}
			return err
		}},
	{key: "split_brain_user", show: `"nobody"`, live: true, doc: "The user that runs the program of on_split_brain. Default: as clsync.",
		at: func(t *Tree) any { return &t.SplitUser }, check: func(t *Tree) error {
			if t.SplitUser == "" {
				return nil
			}
			_, err := hook.LookupUser(t.SplitUser)
			return err
		}},
	{key: "freeze_max", def: `"20s"`, live: true, doc: "How long a unit may stay frozen for a point, handover or checkpoint before it is thawed.",
		at: func(t *Tree) any { return &t.FreezeMax }, check: func(t *Tree) error { return between(t.FreezeMax, 100*time.Millisecond, time.Hour) }},
	{key: "point_interval", def: `"30s"`, live: true, doc: "How often a consistent point is made of a unit that runs here; this needs the hooks freeze and thaw. Stretched so that the unit is frozen for 2 % of the time at most. 0: no points, changes are applied file by file. See docs/points.md.",
		at: func(t *Tree) any { return &t.PointInterval }, check: func(t *Tree) error { return between(t.PointInterval, 0, 24*time.Hour) }},
}

func inRange(n, lo, hi int) error {
	if n < lo || n > hi {
		return fmt.Errorf("%d is not between %d and %d", n, lo, hi)
	}
	return nil
}

func between(d Duration, lo, hi time.Duration) error {
	if time.Duration(d) < lo || time.Duration(d) > hi {
		return fmt.Errorf("%s is not between %s and %s", d, Duration(lo), Duration(hi))
	}
	return nil
}
