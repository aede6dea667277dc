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
	KnownNodes []string // IDs that AdmitKnown lets in beside those that were met

	Voters   []string // sorted; nobody: no leases, and no majority
	Observer bool     // votes and holds no trees
	LeaseTTL Duration

	Gossip    Gossip
	Multicast Multicast
	Trees     []Tree

	// Demo is set for the nodes of "clsync demo". Nobody else has their key or can write to their
	// trees, so an old rsync needs no jail.
	Demo bool
	// Idle are patterns that match nothing as they are written. check-config refuses them.
	// A daemon logs them and goes on: releases before this one took them in silence.
	Idle Errors
	// Replaceable names what the daemon runs or obeys, and members can replace since it lies in a tree.
	Replaceable []string
}

// Gossip is who is there.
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
	Interfaces []string // none: all that can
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
	InlineMax    Size     // up to which a content travels without rsync; 0: none does
	InlineFiles  int      // a batch of more files goes through rsync
	ScanInterval Duration // of the scan that finds what no event told
	ReceiveOnly  bool     // local changes are kept and reported, never sent
	Special      string   // whether files that carry rights land
	SELinux      bool     // replicate security.selinux too
	KeepFor      Duration // how long the conflict store keeps what lost; 0: for good
	KeepSize     Size     // and how much of it; 0: all
	BrakePercent int      // deletions of more of the tree are held back; 100: none
	BrakePaths   int      // and of more paths than these
	ScrubRate    Size     // bytes a second that the scrub reads; 0: there is none
	ScrubEvery   Duration // from the end of a round to the next
	Reserve      Reserve  // of its file system, that no content of others may take

	Unit  string       // which parts are consistent only as a whole
	Units unit.Pattern // compiled from Unit

	OnSplitBrain string         // whose variant of a unit stays
	SplitPolicy  verdict.Policy // compiled from OnSplitBrain
	SplitUser    string         // whom its program is run as; empty: as the daemon

	Lease         bool     // one node at a time holds a unit
	Alone         string   // what a claim does where one of two voters is silent
	Minority      string   // what becomes of units on a side without a majority
	Hooks         string   // folder of the programs about units; empty: none
	HookTimeout   Duration // of each of these
	FreezeMax     Duration // how long a unit may stand still for a point, handover or checkpoint
	PointInterval Duration // 0: units have no points
}

// A Reserve is what is kept free of a file system.
type Reserve struct {
	Auto bool // a hundredth of it, at most maxReserve; else:
	Size Size
}

// maxReserve bounds what is kept free where nothing is said.
const maxReserve = 1 << 30

// Of returns the bytes to be kept free of a file system of that many.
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
