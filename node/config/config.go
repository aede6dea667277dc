package config

import (
	"log/slog"
	"net/netip"
	"os"

	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/verdict"
	"github.com/clsync/clsync/signature/rules"
)

// DefaultPath is where the configuration is looked for when none is named.
const DefaultPath = "/etc/clsync/clsync.toml"

// GossipPort and Port are the defaults of gossip and of sessions.
const (
	Port       = 7370
	GossipPort = 7371
)

// A Config is what one file says, with every default filled in. It is not
// changed after Load; a reload makes a new one.
type Config struct {
	File string // where it was read from

	Name      string     // what people call this node
	Cluster   string     // the same on all nodes
	KeyFile   string     // the cluster's secret keys
	StateDir  string     // index, node key
	RunDir    string     // control socket
	Listen    string     // sessions
	Advertise string     // where peers reach us; empty: found out
	Rsync     string     // program
	Jail      Jail       // of rsync
	Metrics   string     // loopback address; empty: on the socket only
	LogFormat string     // text or json
	LogLevel  slog.Level // the least that is logged
	Operators string     // group that may ask for status; empty: root only

	Admit      string   // which of the nodes that have the key are let in
	KnownNodes []string // IDs that AdmitKnown admits besides the nodes met before

	Voters   []string // sorted; if empty, there are no leases and no majority
	Observer bool     // votes and holds no trees
	LeaseTTL Duration

	Gossip    Gossip
	Multicast Multicast
	Trees     []Tree

	// Demo is set for the nodes of "clsync demo". Nobody else has their key or can write to their
	// trees, so an old rsync needs no jail.
	Demo bool
	// Idle are patterns that match nothing as they are written. check-config refuses them. The daemon
	// only logs them, because earlier releases accepted them.
	Idle Errors
	// Replaceable warns of programs and configuration files that lie in a tree, where any member can replace them.
	Replaceable []string
}

// Gossip configures the membership protocol.
type Gossip struct {
	Listen string
	Seeds  []string       // host:port, port always filled in
	CIDRs  []netip.Prefix // who may gossip; none: anybody with the key
	Fast   bool           // LAN timing: failures are noticed sooner
}

// Multicast is how nodes find each other without seeds.
type Multicast struct {
	Enabled    bool
	Group      string
	Interfaces []string // empty: all that support multicast
}

// A Tree is one replicated folder.
type Tree struct {
	Name    string
	Path    string // absolute and clean
	Monitor Monitor
	Ignore  []string
	Only    []string
	Rules   *rules.Rules // compiled from Ignore and Only

	Delay        Duration // how long changes are gathered; 0: the first goes at once
	BigSize      Size     // from this size on BigDelay counts
	BigDelay     Duration
	InlineMax    Size     // contents up to this size travel without rsync; 0: none does
	InlineFiles  int      // a batch of more files goes through rsync
	ScanInterval Duration // between scans for changes that caused no event
	ReceiveOnly  bool     // local changes are kept and reported, never sent
	Special      string   // whether setuid and setgid files, capabilities and devices are applied
	SELinux      bool     // replicate security.selinux too
	KeepFor      Duration // how long the conflict store keeps a state; 0: for good
	KeepSize     Size     // size limit of the conflict store; 0: none
	BrakePercent int      // deletions of a greater share of the tree are braked; 100: never
	BrakePaths   int      // deletions of up to this many paths are never braked
	ScrubRate    Size     // bytes a second that the scrub reads; 0: there is none
	ScrubEvery   Duration // from the end of a round to the next
	Reserve      Reserve  // free space that fetched contents may not use

	Unit  string       // which parts are consistent only as a whole
	Units unit.Pattern // compiled from Unit

	OnSplitBrain string         // whose variant of a unit stays
	SplitPolicy  verdict.Policy // compiled from OnSplitBrain
	SplitUser    string         // the user that runs the policy's program; empty: the daemon's

	Lease         bool     // one node at a time holds a unit
	Alone         string   // what a claim does if one of two voters does not answer
	Minority      string   // what becomes of units on a side without a majority
	Hooks         string   // folder of the hooks; empty: none
	HookTimeout   Duration // per run of a hook
	FreezeMax     Duration // how long a unit may be frozen for a point, handover or checkpoint
	PointInterval Duration // 0: units have no points
}

// A Reserve is the space kept free on a file system.
type Reserve struct {
	Auto bool // ignore Size and keep 1 % free, at most maxReserve
	Size Size
}

// maxReserve bounds the automatic reserve.
const maxReserve = 1 << 30

// Of returns the bytes to keep free on a file system of total bytes.
func (r Reserve) Of(total int64) int64 {
	if r.Auto {
		return min(total/100, maxReserve)
	}
	return int64(r.Size)
}

// What Tree.Alone and Tree.Minority may be.
const (
	AloneRefuse = "refuse"
	AloneClaim  = "claim"

	MinorityKeep = "keep"
	MinorityHold = "hold"
	MinorityStop = "stop-hook"
)

// Jail says whether the receiving rsync must be jailed.
type Jail string

const (
	JailAuto    Jail = "auto" // where the privileges are there
	JailOff     Jail = "off"
	JailRequire Jail = "require"
)

// Monitor names a backend.
type Monitor string

const (
	MonitorAuto     Monitor = "auto"
	MonitorFanotify Monitor = "fanotify"
	MonitorFsnotify Monitor = "fsnotify"
)

// Socket is where the daemon answers questions about itself.
func (c *Config) Socket() string { return c.RunDir + "/" + SocketName }

// NodeKey is where the node's own key is kept.
func (c *Config) NodeKey() string { return c.StateDir + "/node.key" }

// SocketName is the control socket's name in the run folder.
const SocketName = "control.sock"

// Tree returns the tree with that name.
func (c *Config) Tree(name string) (Tree, bool) {
	for _, t := range c.Trees {
		if t.Name == name {
			return t, true
		}
	}
	return Tree{}, false
}

// Load reads and checks a file. The error is of type Errors unless the file could
// not be read.
func Load(file string) (*Config, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	return Parse(file, string(text))
}

// LoadNode is Load for a program that works beside the daemon. It leaves the trees out, since their checks
// would wait for a disk that hangs.
func LoadNode(file string) (*Config, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	return parse(file, string(text), func(_ *reader, c *Config) { c.Trees = nil })
}
