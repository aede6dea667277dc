package classic

import (
	"os"
	"time"
)

// A Mode says how the handler is told what changed.
type Mode string

const (
	Simple      Mode = "simple"      // one run per path
	Direct      Mode = "direct"      // one run per batch, paths as arguments
	Shell       Mode = "shell"       // one run per batch, a list file
	RsyncShell  Mode = "rsyncshell"  // one run per batch, rsync filter files
	RsyncDirect Mode = "rsyncdirect" // rsync itself
	Helper      Mode = "helper"      // one long-lived process, JSON lines
)

// Modes lists all modes, for messages.
var Modes = []Mode{Simple, Direct, Shell, RsyncShell, RsyncDirect, Helper}

// Rsync tells whether the mode gives the handler rsync filters.
func (m Mode) Rsync() bool { return m == RsyncShell || m == RsyncDirect }

// Threading says which handlers may run side by side.
type Threading string

const (
	Off  Threading = "off"  // one at a time
	Safe Threading = "safe" // several, but never two for one path
	Full Threading = "full" // several
)

// Output is where messages go.
type Output string

const (
	Stderr Output = "stderr"
	Stdout Output = "stdout"
	Syslog Output = "syslog"
)

// A Config is one classic program, as its command line and configuration say.
type Config struct {
	Label       string
	Watch       string // absolute; symlinks resolved by Check
	Destination string // "" if there is none; absolute if it is local
	Remote      bool   // Destination is on another machine
	Mode        Mode
	Handler     string   // program
	Args        []string // of the handler, macros and all; nil: the mode's own
	InitialArgs []string // the same for the initial pass; nil: as Args
	RulesFile   string
	RuleWays    bool              // folders on the way to what the rules admit are walked into
	Values      map[string]string // of all options given, for macros

	// Timing.
	Collect, CollectBig time.Duration // from the first change to its batch
	Gap                 time.Duration // between starts of syncs, and between tries
	Big                 int64         // bytes; 0: no file is big
	Threading           Threading
	MaxIterations       int // 0: endless

	// Failures.
	Retries        int // tries per sync; 0: for ever
	IgnoreFailures bool
	IgnoreExit     []int
	Timeout        time.Duration // 0: none

	// The beginning and the end.
	FullInitial, OnlyInitial, SkipInitial, ExitOnNoEvents bool
	SyncOnQuit                                            bool
	PreExitHook, ExitHook                                 string
	AllowEmpty                                            bool // an empty source empties the destination

	// Lists.
	ListsDir       string
	KeepLists      bool
	Inclimit       int // lines per include list; 0: no limit
	PreferInclude  bool
	RecursiveSync  bool
	SimplifyLists  bool
	NulLists       bool
	ExcludeMounts  bool
	OneFileSystem  bool
	Monitor        string // as monitor.Config.Backend; "poll": the paced scan alone
	Signature      string // fields of --modification-signature
	ExitOnSyncSkip bool
	StandbyFile    string
	StatusFile     string
	PidFile        string
	Background     bool
	Output         Output
	Debug          int
	Verbose        int // 1 errors, 2 and warnings, 3 and information
	Quiet          bool
	DumpDir        string
	Socket         string
	SocketOwn      string
	SocketMode     os.FileMode
	UID, GID       int            // of this program; -1: as it was started
	HandlerUID     int            // -1: as it was started
	HandlerGID     int            // -1: as it was started
	CustomSignals  map[int]string // signal to configuration block
}
