package rsync

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/clsync/clsync/signature"
)

// Lane says how a batch's contents travel.
type Lane uint8

const (
	// Small is many files in one run, whole. It keeps holes.
	Small Lane = iota + 1
	// LargeReflink patches in place what the caller put into staging: a clone of the
	// live file, or a copy of a similar one. It makes no holes, so it is not for new files.
	LargeReflink
	// LargeCompare reads each live file as the basis and writes a new one. It is for
	// any files of which some are worth a delta.
	LargeCompare
	_ // the inline lane, which has no rsync
	// LargeAppend sends only what lies beyond the end of the file that the caller put into staging.
	// It does not check that file. With --sparse the first byte that it sends must not be zero, or rsync destroys that file.
	LargeAppend
)

var laneNames = [...]string{"none", "small", "large-reflink", "large-compare", "inline", "large-append"}

func (l Lane) String() string {
	if int(l) < len(laneNames) {
		return laneNames[l]
	}
	return "invalid"
}

// Valid tells whether l is one of the lanes.
func (l Lane) Valid() bool { return l >= Small && l <= LargeCompare || l == LargeAppend }

// ErrArgs is returned for a peer's argument vector that is not the one we would
// have composed.
var ErrArgs = errors.New("rsync arguments are not ours")

// shared are the options that both ends must agree on. xxh128 is fast and not
// cryptographic; our own hash verifies. Compression has had several vulnerabilities. A peer
// can defeat rsync's own timeout, so the watchdog does not rely on it.
var shared = []string{
	"--timeout=60",
	"--checksum-choice=xxh128",
	"--compress-choice=none",
	"--max-alloc=512M",
}

// sendArgs returns the sender's command line. It has -I because the quick check misses a
// second edit of the same size within a second, and --ignore-missing-args because seal
// reports what vanished. --confine-root refuses a name whose parent became a symlink out of
// root, which rsync would follow if the root user owns it; rsync does not pass that option
// on. --no-s is short because its long name depends on the version.
func sendArgs(spec SendSpec, root, helper string) []string {
	argv := append([]string{
		"-lptgoHAX", "--numeric-ids", "-I", "-0", "--files-from=-", "--no-s",
		"--no-implied-dirs", "--ignore-missing-args",
	}, shared...)
	if !spec.Unconfined {
		argv = append(argv, "--confine-root="+root)
	}
	switch spec.Lane {
	case LargeReflink:
		argv = append(argv, "--no-whole-file", "--inplace")
	case LargeCompare:
		argv = append(argv, "--no-whole-file", "--compare-dest="+spec.CompareDest)
	case LargeAppend:
		argv = append(argv, "--no-whole-file", "--append")
	default:
		argv = append(argv, "-W")
	}
	if spec.Lane != LargeReflink && !spec.Dense {
		argv = append(argv, "-S")
	}
	return append(argv, "-e", helper+" rsh", "./", destination(spec.Batch))
}

// destination is a token in the form of a host and a path. No name is resolved:
// the helper hands both to the daemon.
func destination(batch string) string { return host + ":" + batch + "/" }

const host = "batch"

// usualBuild is the feature string that most builds of rsync put after the letter e of
// their flags. A build without iconv lacks the s; a pre-release adds its number.
const usualBuild = ".LsfxCIvu"

// Build returns the feature string of the peer's rsync from arguments that CheckPeerArgs accepts.
func Build(argv []string) string {
	if len(argv) <= flagsAt {
		return ""
	}
	_, build, _ := strings.Cut(argv[flagsAt], "e")
	return build
}

// Dense reports whether the peer's rsync was run with SendSpec.Dense, from arguments that CheckPeerArgs accepts.
func Dense(argv []string) bool {
	if len(argv) <= flagsAt {
		return false
	}
	flags, _, _ := strings.Cut(argv[flagsAt], "e")
	return !strings.HasSuffix(flags, "S")
}

// flagsAt is the position of the flags in a peer's arguments.
const flagsAt = 3

// plain tells whether a peer's feature string is safe to pass to our rsync.
func plain(build string) bool {
	return len(build) <= 24 && strings.Trim(build, ".0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ") == ""
}

// serverOptions is the part of the server's command line that follows from lane,
// compareDest, dense and the sender's build alone. rsync composes it from sendArgs.
func serverOptions(lane Lane, compareDest, build string, dense bool) []string {
	flags, more := "-lWHogtpAXIR", []string(nil)
	switch lane {
	case LargeReflink:
		flags, more = "-lHogtpAXIR", []string{"--inplace"}
	case LargeCompare:
		flags, more = "-lHogtpAXIR", []string{"--compare-dest", compareDest}
	case LargeAppend:
		flags, more = "-lHogtpAXIR", []string{"--append"}
	}
	if lane != LargeReflink && !dense {
		flags += "S"
	}
	argv := append([]string{"--server", flags + "e" + build}, shared...)
	argv = append(argv, "--numeric-ids")
	argv = append(argv, more...)
	return append(argv, "--no-implied-dirs")
}

// ServerArgs is the receiver's command line, without the program. It runs in the
// staging folder, so no path of the receiver is in it but the tree's root, which
// rsync must not leave for a basis.
func ServerArgs(spec ReceiveSpec) []string {
	if spec.Unconfined {
		// Distributions have patched old versions so that they read no basis through "..".
		spec.CompareDest = filepath.Join(spec.StagingDir, spec.CompareDest)
	}
	argv := serverOptions(spec.Lane, spec.CompareDest, cmp.Or(spec.Build, usualBuild), spec.Dense)
	argv = append(argv, "--partial") // an unfinished file may be the next basis
	if !spec.Unconfined {
		argv = append(argv, "--confine-root="+spec.TreeRoot)
	}
	return append(argv, ".", "./")
}

// CheckPeerArgs compares the argument vector that the peer's rsync composed for
// its -e program with the only ones that we accept for this lane and batch.
func CheckPeerArgs(lane Lane, batch, compareDest string, argv []string) error {
	if err := checkLane(lane, batch, compareDest); err != nil {
		return fmt.Errorf("%w: %w", ErrArgs, err)
	}
	build := Build(argv)
	if !plain(build) {
		build = usualBuild
	}
	want := append([]string{host, "rsync"}, serverOptions(lane, compareDest, build, Dense(argv))...)
	want = append(want, ".", batch+"/")
	for i := range max(len(want), len(argv)) {
		switch {
		case i >= len(argv):
			return fmt.Errorf("%w: %s is missing", ErrArgs, want[i])
		case i >= len(want):
			return fmt.Errorf("%w: %s is too much", ErrArgs, quoteArg(argv[i]))
		case argv[i] != want[i]:
			return fmt.Errorf("%w: %s where %s should be", ErrArgs, quoteArg(argv[i]), want[i])
		}
	}
	return nil
}

func quoteArg(s string) string {
	if len(s) > 100 {
		s = s[:100]
	}
	return signature.Quote(s)
}

// MaxBatch bounds a batch's name. It is a token of letters, digits, - and _,
// since rsync escapes all else.
const MaxBatch = 64

func checkLane(lane Lane, batch, compareDest string) error {
	switch {
	case !lane.Valid():
		return fmt.Errorf("lane %d", lane)
	case !isToken(batch):
		return fmt.Errorf("batch %s is not a name of up to %d letters and digits", quoteArg(batch), MaxBatch)
	}
	return checkCompareDest(lane, compareDest)
}

// checkCompareDest accepts nothing but steps up: from staging, the basis is
// always beneath the root that staging is in.
func checkCompareDest(lane Lane, dest string) error {
	if lane != LargeCompare {
		if dest != "" {
			return fmt.Errorf("lane %s has no basis folder", lane)
		}
		return nil
	}
	up := strings.Split(dest, "/")
	if len(up) > 64 || slices.ContainsFunc(up, func(s string) bool { return s != ".." }) {
		return fmt.Errorf("basis folder %s is not ../.. and so on", quoteArg(dest))
	}
	return nil
}

func isToken(s string) bool {
	if s == "" || len(s) > MaxBatch || s[0] == '-' {
		return false
	}
	for _, c := range []byte(s) {
		switch {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9', c == '-', c == '_':
		default:
			return false
		}
	}
	return true
}
