package classic

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// Two instances on one host, each with the other's destination as its source, are partners in one
// two-way replication. Left to themselves each would delete what the other has just made. They find
// each other by locks in a folder that both derive from the two paths:
//
//	role-0, role-1    locked by the instance that watches the lesser, the greater path
//	terms-0, terms-1  locked by it once the file names its option, if any, that two-way
//	                  replication does not support
//	hold-0, hold-1    locked while that instance is paused
//	main              locked by the one active instance
//	paired            exists once they have met
//
// The active instance copies one way until the two have met. From then on it runs two nodes, one for
// each folder, even when it is alone: changes that one side has not sent yet must not be overwritten.
// The other instance waits, and takes over when the first ends. If either has an unsupported option,
// such as a rules file, there is no two-way replication, and one of them is refused.

// errTwice refuses a further instance for folders that are already replicated both ways.
var errTwice = fmt.Errorf("another instance keeps these folders the same in both directions: %w", syscall.EBUSY)

// A pair is an instance's view of the locks that it shares with its partner.
type pair struct {
	dir        string // of the pair's state
	folders    [2]string
	role       int
	roleLock   *os.File
	termsLock  *os.File // our terms file
	holdLock   *os.File // nil unless we are paused
	mainLock   *os.File // nil if another instance is active
	oneWayOnly string
	extra      bool // another instance copies in this direction, too
}

// canPair tells whether an instance can have a partner.
func (c *Config) canPair() bool {
	return c.Mode == RsyncDirect && !c.Remote && c.Destination != "" && filepath.Base(c.Handler) == "rsync" &&
		!c.OnlyInitial && !c.ExitOnNoEvents && c.MaxIterations == 0
}

// openPair takes this instance's locks, so that a partner can find it.
func openPair(c *Config) (*pair, error) {
	to, err := filepath.EvalSymlinks(c.Destination)
	if err != nil {
		return nil, err
	}
	p := &pair{folders: [2]string{c.Watch, to}, oneWayOnly: c.oneWayOnly()}
	slices.Sort(p.folders[:])
	if p.folders[1] == c.Watch {
		p.role = 1
	}
	sum := sha256.Sum256([]byte(p.folders[0] + "\x00" + p.folders[1]))
	base, err := stateDir()
	if err != nil {
		return nil, err
	}
	p.dir = filepath.Join(base, "pairs", hex.EncodeToString(sum[:8]))
	if err := os.MkdirAll(p.dir, 0o700); err != nil {
		return nil, err
	}
	p.roleLock, err = p.lock(roleName(p.role))
	if errors.Is(err, unix.EWOULDBLOCK) {
		// Two instances in the same direction may divide the work by their rules, as long as it is one-way.
		if p.extra = true; p.met() {
			return nil, errTwice
		}
		return p, nil
	}
	if err == nil {
		err = p.announce()
	}
	return p, err
}

// stateDir is where what must outlive a reboot is kept.
func stateDir() (string, error) {
	if os.Geteuid() == 0 {
		return "/var/lib/clsync", nil
	}
	if dir := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "clsync"), nil
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".local/state/clsync"), err
}

func roleName(role int) string { return fmt.Sprintf("role-%d", role) }

func termsName(role int) string { return fmt.Sprintf("terms-%d", role) }

func holdName(role int) string { return fmt.Sprintf("hold-%d", role) }

// lock takes a lock, or returns EWOULDBLOCK.
func (p *pair) lock(name string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(p.dir, name), os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// tryActivate takes the main lock if it is free, and tells whether this instance may sync.
func (p *pair) tryActivate() bool {
	if p.extra {
		return true
	}
	if p.mainLock == nil {
		if f, err := p.lock("main"); err == nil {
			p.mainLock = f
		}
	}
	return p.mainLock != nil
}

// partnerRuns tells whether the instance in the opposite direction runs.
func (p *pair) partnerRuns() bool { return p.locked(termsName(1 - p.role)) }

// locked tells whether another instance has a lock.
func (p *pair) locked(name string) bool {
	if _, err := os.Lstat(filepath.Join(p.dir, name)); err != nil {
		return false
	}
	f, err := p.lock(name)
	if err != nil {
		return errors.Is(err, unix.EWOULDBLOCK)
	}
	f.Close()
	return false
}

// mirrored tells whether the partner runs and two-way replication is possible.
func (p *pair) mirrored() bool {
	if p.extra {
		return p.met()
	}
	return p.partnerRuns() && p.unsupported() == ""
}

// unsupported names an option of either instance that two-way replication does not support; "" if there is none.
func (p *pair) unsupported() string {
	if p.oneWayOnly != "" {
		return p.oneWayOnly
	}
	b, err := os.ReadFile(filepath.Join(p.dir, termsName(1-p.role)))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err.Error()
	}
	return string(b)
}

// refused returns an error if this instance is incompatible with its present or former partner.
func (p *pair) refused() error {
	switch {
	case p.extra:
	case p.oneWayOnly != "" && p.met():
		return fmt.Errorf("%q and %q are kept the same in both directions, which knows no %s: to end that stop the other instance and remove %s: %w", p.folders[0], p.folders[1], p.oneWayOnly, p.dir, syscall.EINVAL)
	case !p.tryActivate() && p.partnerRuns() && p.unsupported() != "":
		return fmt.Errorf("an instance in the opposite direction runs, and each would undo the other's work: two-way replication, which they would be, knows no %s; use clsync node, with ignore or only: %w", p.unsupported(), syscall.EINVAL)
	}
	return nil
}

// hold publishes whether this instance is paused, and tells whether the partner is.
func (p *pair) hold(yes bool) (partner bool, err error) {
	switch {
	case yes && p.holdLock == nil:
		p.holdLock, err = p.lock(holdName(p.role))
		if errors.Is(err, unix.EWOULDBLOCK) { // the partner is probing the lock just now
			err = nil
		}
	case !yes && p.holdLock != nil:
		err = errors.Join(os.Remove(p.holdLock.Name()), p.holdLock.Close())
		p.holdLock = nil
	}
	return p.locked(holdName(1 - p.role)), err
}

// met tells whether the two have ever met.
func (p *pair) met() bool {
	_, err := os.Lstat(filepath.Join(p.dir, pairedName))
	return err == nil
}

// meet records durably that the two instances have met.
func (p *pair) meet() error {
	f, err := os.OpenFile(filepath.Join(p.dir, pairedName), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(f, "%q and %q\n", p.folders[0], p.folders[1])
	return errors.Join(err, f.Sync(), f.Close())
}

func (p *pair) close() error {
	var errs []error
	for _, f := range []*os.File{p.holdLock, p.mainLock, p.termsLock, p.roleLock} {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	return errors.Join(errs...)
}
