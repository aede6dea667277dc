package rsync

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// MinVersion is the oldest rsync that is used in a jail.
const MinVersion = "3.2"

// ConfinedVersion is the oldest rsync that is used without one. It has --confine-root; earlier
// ones can be led out of a tree by links that a local user plants, and by peers that lie.
const ConfinedVersion = "3.5.0"

// Confines tells whether rsync can keep to a folder by itself.
func (v Version) Confines() bool { return atLeast(v.Version, ConfinedVersion) }

// CheckUnjailed refuses an rsync that must not run without a jail.
func (v Version) CheckUnjailed() error {
	if v.Confines() {
		return nil
	}
	return fmt.Errorf(`%w: %s is version %s, which is used only in a jail. Run clsync as root with CAP_SYS_ADMIN and without jail = "off", `+
		"or install rsync %s or later (Debian has it in its security archive)", ErrVersion, v.Path, v.Version, ConfinedVersion)
}

// SoundVersion is the oldest rsync without a known vulnerability that a peer could exploit.
const SoundVersion = "3.5.2"

// HasHoles tells whether v is older than SoundVersion. A distribution may have patched it all the same.
func (v Version) HasHoles() bool { return !atLeast(v.Version, SoundVersion) }

// ErrVersion is returned for an rsync that cannot be used.
var ErrVersion = errors.New("rsync is not usable")

const howToGet = "install your distribution's package rsync"

// A Version is what Probe found.
type Version struct {
	Path    string // absolute
	Version string
}

func (v Version) String() string { return v.Version }

// Probe finds rsync and tells whether it can be used, and if not, what would do.
// binary is a path, or a name to look up in PATH.
func Probe(ctx context.Context, binary string) (Version, error) {
	path, err := exec.LookPath(binary)
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return Version{}, fmt.Errorf("%w: no %s is installed; version %s or later is needed: %s", ErrVersion, binary, MinVersion, howToGet)
	}
	if err != nil {
		return Version{}, fmt.Errorf("%w: %w", ErrVersion, err)
	}
	if path, err = filepath.Abs(path); err != nil {
		return Version{}, fmt.Errorf("%w: %w", ErrVersion, err)
	}
	out, err := askVersion(ctx, path)
	if ctx.Err() != nil {
		return Version{}, fmt.Errorf("probe rsync: %w", context.Cause(ctx))
	} else if err != nil {
		return Version{}, fmt.Errorf("%w: run %s --version: %w", ErrVersion, path, err)
	}
	m := versionLine().FindStringSubmatch(out)
	if m == nil {
		return Version{}, fmt.Errorf("%w: %s does not say which version it is", ErrVersion, path)
	}
	if !atLeast(m[1], MinVersion) {
		return Version{}, fmt.Errorf("%w: %s is version %s; install version %s or later", ErrVersion, path, m[1], MinVersion)
	}
	if missing := missingFeatures(out); len(missing) > 0 {
		return Version{}, fmt.Errorf("%w: %s, version %s, was built without %s; install a build that has all of these", ErrVersion, path, m[1], strings.Join(missing, ", "))
	}
	return Version{Path: path, Version: m[1]}, nil
}

// missingFeatures reads what rsync --version prints. A feature that was left out is not
// named there, or comes after the word "no".
func missingFeatures(out string) (missing []string) {
	words := strings.Fields(strings.ReplaceAll(out, ",", " "))
	for _, feature := range []string{"hardlinks", "symlinks", "symtimes", "xattrs", "ACLs", "inplace", "xxh128"} {
		if i := slices.Index(words, feature); i < 1 || words[i-1] == "no" {
			missing = append(missing, feature)
		}
	}
	return missing
}

// These are compiled lazily, so that the classic program, which does not need them, starts faster.
var (
	versionLine = compiled(`(?m)^rsync\s+version\s+v?(\S{1,40})`)
	prerelease  = compiled(`^(\d+(?:\.\d+)*)(pre|dev|rc|alpha|beta)?`)
)

func compiled(expr string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}

// maxAnswer bounds what a program that may not be rsync at all can say.
const maxAnswer = 256 << 10

func askVersion(ctx context.Context, path string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	var out bytes.Buffer
	cmd := exec.CommandContext(ctx, path, "--version")
	cmd.Env = environment()
	cmd.Stdout = &limited{w: &out, left: maxAnswer}
	cmd.WaitDelay = time.Second
	err := cmd.Run()
	return out.String(), err
}

// A limited writer fails when more comes than it takes.
type limited struct {
	w    io.Writer
	left int
}

func (l *limited) Write(b []byte) (int, error) {
	if len(b) > l.left {
		return 0, io.ErrShortWrite
	}
	l.left -= len(b)
	return l.w.Write(b)
}

// atLeast compares version numbers. One that goes on with letters (3.5.0pre1) came
// before the one without.
func atLeast(v, least string) bool {
	have, early := numbers(v)
	want, _ := numbers(least)
	if c := slices.Compare(have, want); c != 0 {
		return c > 0
	}
	return !early
}

func numbers(v string) (ns []int, early bool) {
	m := prerelease().FindStringSubmatch(v)
	if m == nil {
		return nil, true
	}
	for s := range strings.SplitSeq(m[1], ".") {
		n, err := strconv.Atoi(s)
		if err != nil {
			return nil, true
		}
		ns = append(ns, n)
	}
	return ns, m[2] != ""
}
