package classic

import (
	"os"
	"os/user"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/clsync/clsync/cmd/clsync/classic/getopt"
	"github.com/clsync/clsync/node/classic"
)

const (
	no  = getopt.None
	req = getopt.Required
	opt = getopt.Optional
)

// Why whole groups of options are not honoured.
const (
	confined = "the program does not confine itself; a service manager does: see systemd.exec(5) (%s), and clsync@.service"
	toNode   = "this program watches alone; a cluster is \"clsync node\" and its configuration: see clsync init --help"
)

// Options is the table.
var Options = []Option{
	{Long: "watch-dir", Short: 'W', Arg: req, Value: "DIR", Group: What, Help: "Folder to watch; must be given", set: text(func(d *draft) *string { return &d.Watch })},
	{Long: "destination-dir", Short: 'D', Arg: req, Value: "DIR", Group: What, Help: "Where to: a folder, [user@]host:path, host::module or rsync://; the handler's if its arguments are given", set: text(func(d *draft) *string { return &d.Destination })},
	{Long: "sync-handler", Short: 'S', Arg: req, Value: "PROGRAM", Group: What, Help: "Program that is run; looked up in PATH", Default: "rsync for rsyncdirect, cp for direct", set: text(func(d *draft) *string { return &d.Handler })},
	{Long: "mode", Short: 'M', Arg: req, Value: "MODE", Group: What, Help: "How the handler is told; must be given: simple, direct, shell, rsyncshell, rsyncdirect, helper", Words: []string{"simple", "direct", "shell", "rsyncshell", "rsyncdirect", "helper"}, set: setMode},
	{Long: "rules-file", Short: 'R', Arg: req, Value: "FILE", Group: What, Help: "Which paths count: see clsync-rules(5)", set: text(func(d *draft) *string { return &d.RulesFile })},
	{Long: "auto-add-rules-w", Arg: opt, Group: What, Help: "Walk into folders on the way to what the rules admit; see clsync-rules(5)", Hidden: true, set: flag(func(d *draft) *bool { return &d.RuleWays })},
	{Long: "label", Short: 'l', Arg: req, Value: "TEXT", Group: What, Help: "Name of this instance; handlers and hooks get it", Default: "nolabel", set: text(func(d *draft) *string { return &d.Label })},
	{Long: "threading", Short: 'p', Arg: req, Value: "HOW", Group: What, Help: "Handlers side by side: off, safe (never two for one path), full", Default: "off", Words: []string{"off", "safe", "full"}, set: word(codeUsage, "threading", func(d *draft) *classic.Threading { return &d.Threading }, classic.Off, classic.Safe, classic.Full)},

	{Long: "delay-collect", Short: 't', Arg: req, Value: "SECONDS", Group: Timing, Help: "Gather changes for that long, from the first one", Default: "30", set: seconds(func(d *draft) *time.Duration { return &d.Collect })},
	{Long: "delay-collect-bigfile", Short: 'T', Arg: req, Value: "SECONDS", Group: Timing, Help: "The same for big files", Default: "1800", set: seconds(func(d *draft) *time.Duration { return &d.CollectBig })},
	{Long: "threshold-bigfile", Short: 'B', Arg: req, Value: "BYTES", Group: Timing, Help: "A file greater than this is big; 0: none is", Default: "134217728", set: setBig},
	{Long: "delay-sync", Short: 'w', Arg: req, Value: "SECONDS", Group: Timing, Help: "Least time between the starts of two syncs, and between two tries", Default: "30", set: seconds(func(d *draft) *time.Duration { return &d.Gap })},
	{Long: "max-iterations", Arg: req, Value: "N", Group: Timing, Help: "End after N runs: 1 is the initial sync alone; 0: never", Default: "0", set: count(func(d *draft) *int { return &d.MaxIterations })},

	{Long: "retries", Short: 'r', Arg: req, Value: "N", Group: Failures, Help: "Tries per sync; 0: for ever, with growing pauses. After the last one the program ends with the handler's exit code", Default: "1", set: count(func(d *draft) *int { return &d.Retries })},
	{Long: "ignore-failures", Arg: opt, Group: Failures, Help: "Go on after a failed sync; its paths stay queued. With --retries=0 a mirror outlives any outage of its target", set: flag(func(d *draft) *bool { return &d.IgnoreFailures })},
	{Long: "ignore-exitcode", Short: 'x', Arg: req, Value: "CODE[,CODE...]", Group: Failures, Repeat: true, Help: "Exit codes of the handler that are no failure; 0 forgets those before it", set: setExitCodes},
	{Long: "timeout-sync", Short: 'k', Arg: req, Value: "SECONDS", Group: Failures, Help: "Kill a handler that takes longer; that is a failure with code 62; 0: never", Default: "86400", set: seconds(func(d *draft) *time.Duration { return &d.Timeout })},

	{Long: "full-initialsync", Short: 'F', Arg: opt, Group: Once, Help: "The initial sync ignores the rules", set: flag(func(d *draft) *bool { return &d.FullInitial })},
	{Long: "only-initialsync", Arg: opt, Group: Once, Help: "Sync once, watch nothing, end", set: flag(func(d *draft) *bool { return &d.OnlyInitial })},
	{Long: "skip-initialsync", Arg: opt, Group: Once, Help: "No initial sync", set: flag(func(d *draft) *bool { return &d.SkipInitial })},
	{Long: "exit-on-no-events", Arg: opt, Group: Once, Help: "Sync, again at once while something changes, and end when nothing does", set: flag(func(d *draft) *bool { return &d.ExitOnNoEvents })},
	{Long: "sync-on-quit", Arg: opt, Group: Once, Help: "Sync what has been noticed before ending; this is always done", set: flag(func(d *draft) *bool { return &d.SyncOnQuit })},
	{Long: "allow-empty-source", Arg: opt, Group: Once, Help: "Let an empty source empty the destination; else that waits, because an unmounted source looks the same", set: flag(func(d *draft) *bool { return &d.AllowEmpty })},

	{Long: "lists-dir", Short: 'L', Arg: req, Value: "DIR", Group: Lists, Help: "Folder for list files; made if missing, and removed at the end then", Default: "a new one in $TMPDIR", set: text(func(d *draft) *string { return &d.ListsDir })},
	{Long: "dont-unlink-lists", Short: 'U', Arg: opt, Group: Lists, Help: "Keep the list files", set: flag(func(d *draft) *bool { return &d.KeepLists })},
	{Long: "rsync-inclimit", Arg: req, Value: "LINES", Group: Lists, Help: "Split batches so that no include list has many more lines than this; 0: never", Default: "20000", set: count(func(d *draft) *int { return &d.Inclimit })},
	{Long: "rsync-prefer-include", Arg: opt, Group: Lists, Help: "Name all that is included where a recursive sync would name what is excluded", set: flag(func(d *draft) *bool { return &d.PreferInclude })},
	{Long: "have-recursive-sync", Arg: opt, Group: Lists, Help: "Hand the watched folder at the start, and later new ones about whose content no rule speaks, over whole, as an \"initialsync\" (not for rsync modes)", set: flag(func(d *draft) *bool { return &d.RecursiveSync })},
	{Long: "synclist-simplify", Arg: opt, Group: Lists, Help: "Lists hold paths only (not for rsync modes)", set: flag(func(d *draft) *bool { return &d.SimplifyLists })},
	{Long: "nul-lists", Arg: opt, Group: Lists, Help: "End the lines of lists with NUL: any name can be told (mode shell)", set: flag(func(d *draft) *bool { return &d.NulLists })},

	{Long: "monitor", Arg: req, Value: "ENGINE", Group: Noticing, Help: "inotify, fanotify, kqueue, or poll, which looks at everything again and again", Default: "the best there is", Words: []string{"inotify", "fanotify", "kqueue", "poll"}, set: setMonitor},
	{Long: "modification-signature", Arg: req, Value: "FIELDS", Group: Noticing, Help: "Hand over only what differs in these fields of stat since it was handed over; *: what really changed", set: text(func(d *draft) *string { return &d.Signature })},
	{Long: "one-file-system", Arg: opt, Group: Noticing, Help: "Do not go into other file systems, and tell rsync so", set: flag(func(d *draft) *bool { return &d.OneFileSystem })},
	{Long: "exclude-mount-points", Short: 'X', Arg: opt, Group: Noticing, Help: "The same, and leave the mount points out (rsync modes)", set: flag(func(d *draft) *bool { return &d.ExcludeMounts })},
	{Long: "exit-on-sync-skipping", Arg: opt, Group: Noticing, Help: "End with code 75 if events were lost, instead of looking at everything again", set: flag(func(d *draft) *bool { return &d.ExitOnSyncSkip })},

	{Long: "background", Short: 'b', Arg: opt, Group: Daemon, Help: "Go into the background once all is set up", set: flag(func(d *draft) *bool { return &d.Background })},
	{Long: "pid-file", Short: 'z', Arg: req, Value: "FILE", Group: Daemon, Help: "Write the process ID there, and lock it: only one instance has it", set: text(func(d *draft) *string { return &d.PidFile })},
	{Long: "status-file", Arg: req, Value: "FILE", Group: Daemon, Help: "Keep the state there, as one word", set: text(func(d *draft) *string { return &d.StatusFile })},
	{Long: "standby-file", Arg: req, Value: "FILE", Group: Daemon, Help: "No sync starts while this file exists", set: text(func(d *draft) *string { return &d.StandbyFile })},
	{Long: "config-file", Short: 'H', Arg: req, Value: "FILE", Group: Daemon, Help: "Configuration: see clsync.conf(5); /NULL/ is none", Default: "the first of ~/.clsync.conf, /etc/clsync/clsync.conf, /etc/clsync.conf, and the last two in /usr/local", set: text(func(d *draft) *string { return &d.configFile })},
	{Long: "config-block", Short: 'K', Arg: req, Value: "NAME", Group: Daemon, Help: "Block of the configuration", Default: "default", set: text(func(d *draft) *string { return &d.block })},
	{Long: "config-block-inherits", Arg: req, Value: "NAME", Group: Daemon, Help: "Block that fills in what the block does not say", set: text(func(d *draft) *string { return &d.inherits })},
	{Long: "custom-signals", Arg: req, Value: "SIGNAL:BLOCK,...", Group: Daemon, Repeat: true, Help: "On that signal read the configuration again, and put what this block says over that and the command line; 0 forgets those before it", set: setSignals},
	{Long: "output", Short: 'Y', Arg: req, Value: "WHERE", Group: Daemon, Help: "Where messages go: stderr, stdout, syslog", Default: "stderr", Words: []string{"stderr", "stdout", "syslog"}, set: word(codeUsage, "output", func(d *draft) *classic.Output { return &d.Output }, classic.Stderr, classic.Stdout, classic.Syslog)},
	{Long: "debug", Short: 'd', Arg: opt, Value: "LEVEL", Group: Daemon, Help: "Say more: 1 what is run; 2 each path handed over, too; 3 each change found; 4 what the monitor says; 5 each turn of the loop; given several times it counts", set: count(func(d *draft) *int { return &d.Debug })},
	{Long: "verbose", Short: 'v', Arg: opt, Value: "LEVEL", Bare: "3", Group: Daemon, Help: "Say at most: 1 errors, 2 warnings, 3 the rest", Default: "3", set: setVerbose},
	{Long: "quiet", Short: 'q', Arg: opt, Group: Daemon, Help: "Say nothing", set: flag(func(d *draft) *bool { return &d.Quiet })},
	{Long: "dump-dir", Arg: req, Value: "DIR", Group: Daemon, Help: "Folder that signal 29 makes and writes the state to, as JSON", Default: "/tmp/clsync-dump-%label%", set: text(func(d *draft) *string { return &d.DumpDir })},
	{Long: "socket", Short: 's', Arg: req, Value: "PATH", Group: Daemon, Help: "Control socket, speaking JSON", set: text(func(d *draft) *string { return &d.Socket })},
	{Long: "socket-own", Arg: req, Value: "USER[:GROUP]", Group: Daemon, Help: "Owner of the control socket", set: text(func(d *draft) *string { return &d.SocketOwn })},
	{Long: "socket-mod", Arg: req, Value: "OCTAL", Group: Daemon, Help: "Mode of the control socket; who may write to it can have folders made anywhere", Default: "600", set: setSocketMode},
	{Long: "help", Short: 'h', Arg: no, Group: Daemon, Help: "Print this", set: func(d *draft, _ string) error { d.help = true; return nil }},
	{Long: "version", Short: 'V', Arg: no, Group: Daemon, Help: "Print the version", set: func(d *draft, _ string) error { d.version = true; return nil }},

	{Long: "pre-exit-hook", Arg: req, Value: "PROGRAM", Group: Hooks, Help: "Run with the label before the end of --exit-on-no-events, or by signal QUIT; what it changes is synced", set: text(func(d *draft) *string { return &d.PreExitHook })},
	{Long: "exit-hook", Arg: req, Value: "PROGRAM", Group: Hooks, Help: "Run with the label after a good end", set: text(func(d *draft) *string { return &d.ExitHook })},

	{Long: "uid", Short: 'u', Arg: req, Value: "USER", Group: Ids, Help: "Become this user", Default: "stay who it is", set: setUser(func(d *draft) *int { return &d.UID })},
	{Long: "gid", Short: 'g', Arg: req, Value: "GROUP", Group: Ids, Help: "Become this group", Default: "stay", set: setGroup(func(d *draft) *int { return &d.GID })},
	{Long: "sync-handler-uid", Arg: req, Value: "USER", Group: Ids, Help: "Run handlers as this user", Default: "as clsync was started", set: setUser(func(d *draft) *int { return &d.HandlerUID })},
	{Long: "sync-handler-gid", Arg: req, Value: "GROUP", Group: Ids, Help: "Run handlers as this group", Default: "as clsync was started", set: setGroup(func(d *draft) *int { return &d.HandlerGID })},

	{Long: "cancel-syscalls", Arg: req, Value: "NAMES", Group: Other, Fate: Ignored, Why: "looking at a path costs nothing that could be saved"},
	{Long: "fts-experimental-optimization", Arg: opt, Group: Other, Fate: Ignored, Why: "it never had an effect"},
	{Long: "preserve-capabilities", Short: 'C', Arg: req, Value: "NAMES", Group: Other, Fate: Ignored, Why: "capabilities are kept as long as neither --uid nor --gid is given; a service manager sets them: see systemd.exec(5), AmbientCapabilities="},
	{Long: "inherit-capabilities", Arg: opt, Value: "HOW", Off: "dont-touch", Group: Other, Fate: Refused, Why: "handlers inherit what the program has; limit that from outside: see systemd.exec(5), CapabilityBoundingSet="},
	{Long: "privileged-uid", Arg: req, Value: "USER", Group: Other, Fate: Refused, Why: "there is no privileged helper process; use --sync-handler-uid"},
	{Long: "privileged-gid", Arg: req, Value: "GROUP", Group: Other, Fate: Refused, Why: "there is no privileged helper process; use --sync-handler-gid"},
	{Long: "splitting", Arg: req, Value: "HOW", Off: "0", Group: Other, Fate: Refused, Why: why("User=, CapabilityBoundingSet=")},
	{Long: "secure-splitting", Arg: opt, Group: Other, Fate: Refused, Why: why("User=, CapabilityBoundingSet=")},
	{Long: "check-execvp-arguments", Arg: opt, Group: Other, Fate: Refused, Why: "there is no privileged helper process whose arguments could be checked; names never become options of a handler"},
	{Long: "add-permitted-hook-files", Arg: req, Value: "FILES", Group: Other, Fate: Refused, Why: "there is no privileged helper process; only the hooks given are run"},
	{Long: "forget-privthread-info", Arg: opt, Group: Other, Fate: Refused, Why: "there is no privileged thread to forget"},
	{Long: "permit-mprotect", Arg: opt, Group: Other, Fate: Refused, Why: why("SystemCallFilter=, MemoryDenyWriteExecute=")},
	{Long: "shm-mprotect", Arg: opt, Group: Other, Fate: Refused, Why: why("SystemCallFilter=, MemoryDenyWriteExecute=")},
	{Long: "seccomp-filter", Arg: opt, Group: Other, Fate: Refused, Why: why("SystemCallFilter=")},
	{Long: "chroot", Arg: req, Value: "DIR", Group: Other, Fate: Refused, Why: why("RootDirectory=")},
	{Long: "pivot-root", Arg: req, Value: "HOW", Off: "off", Group: Other, Fate: Refused, Why: why("RootDirectory=, ProtectSystem=")},
	{Long: "mountpoints", Arg: req, Value: "DIRS", Group: Other, Fate: Refused, Why: why("BindPaths=, BindReadOnlyPaths=")},
	{Long: "detach-network", Arg: req, Value: "HOW", Off: "off", Group: Other, Fate: Refused, Why: why("PrivateNetwork=")},
	{Long: "detach-ipc", Arg: req, Value: "0|1", Off: "0", Group: Other, Fate: Refused, Why: why("PrivateIPC=")},
	{Long: "detach-miscellanea", Arg: opt, Group: Other, Fate: Refused, Why: why("ProtectHostname=, PrivateUsers=")},
	{Long: "forbid-devices", Arg: opt, Group: Other, Fate: Refused, Why: why("DevicePolicy=closed")},
	{Long: "cgroup-group-name", Arg: req, Value: "NAME", Group: Other, Fate: Refused, Why: why("Slice=")},
	{Long: "socket-auth", Arg: req, Value: "HOW", Off: "null", Group: Other, Fate: Refused, Why: "who may talk to the socket is said by --socket-own and --socket-mod", Hidden: true},
	{Long: "cluster-iface", Short: 'c', Arg: req, Value: "ADDRESS", Group: Other, Fate: Refused, Why: toNode},
	{Long: "cluster-ip", Short: 'm', Arg: req, Value: "GROUP", Group: Other, Fate: Refused, Why: toNode},
	{Long: "cluster-port", Short: 'P', Arg: req, Value: "PORT", Group: Other, Fate: Refused, Why: toNode},
	{Long: "cluster-timeout", Short: 'G', Arg: req, Value: "MILLISECONDS", Group: Other, Fate: Refused, Why: toNode},
	{Long: "cluster-node-name", Short: 'n', Arg: req, Value: "NAME", Group: Other, Fate: Refused, Why: toNode},
	{Long: "cluster-hash-dl-min", Short: 'o', Arg: req, Value: "DEPTH", Group: Other, Fate: Ignored, Why: "the cluster node compares by an index, not by tables of folders"},
	{Long: "cluster-hash-dl-max", Short: 'O', Arg: req, Value: "DEPTH", Group: Other, Fate: Ignored, Why: "the cluster node compares by an index, not by tables of folders"},
	{Long: "cluster-scan-dl-max", Arg: req, Value: "DEPTH", Group: Other, Fate: Ignored, Why: "the cluster node compares by an index, not by tables of folders"},
	{Long: "file-tree-cache", Arg: req, Value: "FILE", Group: Other, Fate: Ignored, Why: "it was never released", Hidden: true},
	{Long: "syslog", Arg: opt, Group: Other, Fate: Ignored, Why: "it is --output=syslog now", Hidden: true},
}

func why(keys string) string { return strings.Replace(confined, "%s", keys, 1) }

func setMode(d *draft, v string) error {
	if v == "so" || v == "rsyncso" {
		return wrong(codeUsage, "mode %s loaded a C library into the program, which is no more; use --mode=helper: a program that reads batches as JSON lines, as examples/helper.py does", v)
	}
	return word(codeValue, "mode", func(d *draft) *classic.Mode { return &d.Mode }, classic.Modes...)(d, v)
}

// foreign are the engines of other systems that clsync 0.4.5 had.
var foreign = []string{"bsm", "bsm_prefetch", "dtracepipe"}

func setMonitor(d *draft, v string) error {
	if v == "gio" && runtime.GOOS == "linux" {
		d.notes = append(d.notes, "monitor gio is no more; inotify, which it stood on, takes its place")
		v = "inotify"
	}
	if v == "gio" || slices.Contains(foreign, v) {
		return wrong(codeValue, "monitor %s is no more; leave --monitor away, or use poll", v)
	}
	system, bound := map[string]string{"inotify": "linux", "fanotify": "linux", "kqueue": "freebsd or darwin"}[v]
	if bound && !strings.Contains(system, runtime.GOOS) {
		return wrong(codeValue, "monitor %s is not of this system (%s); leave --monitor away, or use poll", v, runtime.GOOS)
	}
	return word(codeValue, "monitor", func(d *draft) *string { return &d.Monitor }, "inotify", "fanotify", "kqueue", "poll")(d, v)
}

func setBig(d *draft, v string) (err error) {
	d.Big, err = number(v)
	return err
}

func setVerbose(d *draft, v string) error {
	if v == "" {
		v = "3"
	}
	n, err := number(v)
	d.Verbose = int(min(max(1, n), 3))
	return err
}

func setSocketMode(d *draft, v string) error {
	n, err := strconv.ParseUint(v, 8, 32)
	if err != nil || n > 0o777 {
		return wrong(codeUsage, "%q is no file mode in octal", v)
	}
	d.SocketMode = os.FileMode(n)
	return nil
}

func setExitCodes(d *draft, v string) error {
	for one := range strings.SplitSeq(v, ",") {
		n, err := number(one)
		switch {
		case err != nil:
			return err
		case n > 255:
			return wrong(codeValue, "%d is no exit code", n)
		case n == 0:
			d.IgnoreExit = nil
		default:
			d.IgnoreExit = append(d.IgnoreExit, int(n))
		}
	}
	return nil
}

func setSignals(d *draft, v string) error {
	for one := range strings.SplitSeq(v, ",") {
		name, block, ok := strings.Cut(strings.TrimSpace(one), ":")
		n, err := number(name)
		switch {
		case err != nil:
			return err
		case n == 0:
			d.CustomSignals = nil
			continue
		case !ok || block == "":
			return wrong(codeUsage, "custom signal %q names no block: SIGNAL:BLOCK", one)
		case n > 64 || n == 9 || n == 16 || n == 19 || n >= 32 && n <= 34: // 32 to 34 belong to the runtime
			return wrong(codeUsage, "%d is no signal that a program can take", n)
		}
		if d.CustomSignals == nil {
			d.CustomSignals = map[int]string{}
		}
		d.CustomSignals[int(n)] = block
	}
	return nil
}

func setUser(field func(*draft) *int) func(*draft, string) error {
	return func(d *draft, v string) error {
		id := v
		if u, err := user.Lookup(v); err == nil {
			id = u.Uid
		}
		return setID(field(d), id, "user", v)
	}
}

func setGroup(field func(*draft) *int) func(*draft, string) error {
	return func(d *draft, v string) error {
		id := v
		if g, err := user.LookupGroup(v); err == nil {
			id = g.Gid
		}
		return setID(field(d), id, "group", v)
	}
}

func setID(field *int, id, what, v string) error {
	if v == "" { // as if it were not given
		return nil
	}
	n, err := strconv.ParseUint(id, 10, 31)
	if err != nil {
		return wrong(codeUsage, "no such %s: %s", what, v)
	}
	*field = int(n)
	return nil
}
