package monitor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// mounts tracks what is mounted at and beneath the root. A mount changes paths without any file event.
type mounts struct {
	root      string
	unwatched bool // Config.OneFileSystem
	mountSignal
	seen map[mount]string // what was there at the last survey -> relative path
}

// A mountSignal is /proc/self/mountinfo, for its change signal.
type mountSignal struct{ file *os.File }

func openMountSignal() (mountSignal, error) {
	file, err := os.OpenFile("/proc/self/mountinfo", os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return mountSignal{}, fmt.Errorf("watch mounts: %w", err)
	}
	return mountSignal{file}, nil
}

// WatchMounts signals on changed, which has capacity 1, at the start and whenever the mounts may
// have changed, until ctx ends. If they cannot be watched, it returns an error at once.
func WatchMounts(ctx context.Context, changed chan<- struct{}) error {
	m, err := openMountSignal()
	if err != nil {
		return err
	}
	return errors.Join(m.watch(ctx, changed), m.close())
}

// A mount is one line of mountinfo. The kernel reuses id and device at once, so a mount
// that replaces another may appear unchanged; serial is unique. Before Linux 6.8 there is
// no serial, and only the caller's scan finds a quick replacement.
type mount struct {
	id, device, source, point, kind string
	serial                          uint64
}

// numbered returns m with the serial of the topmost mount at its point.
func (m mount) numbered() mount {
	var st unix.Statx_t
	const flags = unix.AT_SYMLINK_NOFOLLOW | unix.AT_NO_AUTOMOUNT | unix.AT_STATX_DONT_SYNC
	if unix.Statx(unix.AT_FDCWD, m.point, flags, unix.STATX_MNT_ID_UNIQUE, &st) == nil && st.Mask&unix.STATX_MNT_ID_UNIQUE != 0 {
		m.serial = st.Mnt_id
	}
	return m
}

func openMounts(root string, unwatched bool) (*mounts, error) {
	signal, err := openMountSignal()
	if err != nil {
		return nil, err
	}
	m := &mounts{root: root, unwatched: unwatched, mountSignal: signal}
	if _, err := m.survey(); err != nil {
		return nil, errors.Join(err, m.close())
	}
	return m, nil
}

// survey reads the list and returns the relative paths at which it changed, the
// root's being "".
func (m *mounts) survey() (changed []string, err error) {
	b, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil, fmt.Errorf("read mounts: %w", err)
	}
	now := make(map[mount]string)
	for mnt, rel := range parseMounts(b, m.root) {
		now[mnt.numbered()] = rel
	}
	for mnt, rel := range now {
		if _, ok := m.seen[mnt]; !ok {
			changed = append(changed, rel)
		}
	}
	for mnt, rel := range m.seen {
		if _, ok := now[mnt]; !ok {
			changed = append(changed, rel)
		}
	}
	m.seen = now
	return changed, nil
}

// points returns the mounts beneath the root that are to be watched.
func (m *mounts) points() []mount {
	var list []mount
	for mnt, rel := range m.seen {
		if rel != "" && !m.unwatched {
			list = append(list, mnt)
		}
	}
	return list
}

// MountsBeneath returns the paths beneath root, relative to it, at which something is
// mounted.
func MountsBeneath(root string) ([]string, error) {
	b, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil, fmt.Errorf("read mounts: %w", err)
	}
	var rels []string
	for _, rel := range parseMounts(b, root) {
		if rel != "" {
			rels = append(rels, rel)
		}
	}
	return rels, nil
}

// files returns the paths beneath the root at which a file is mounted. Changes to such a
// file make events only in its source folder.
func (m *mounts) files() (rels []string) {
	for _, mnt := range m.points() {
		if fi, err := os.Lstat(mnt.point); err == nil && !fi.IsDir() {
			rels = append(rels, m.seen[mnt])
		}
	}
	return rels
}

// parseMounts picks the mount that root is in and those beneath it.
func parseMounts(b []byte, root string) map[mount]string {
	found := make(map[mount]string)
	var home mount
	for line := range bytes.Lines(b) {
		f := strings.Fields(string(line))
		dash := 6
		for dash < len(f) && f[dash] != "-" {
			dash++
		}
		if dash+1 >= len(f) {
			continue
		}
		mnt := mount{id: f[0], device: f[2], source: unescape(f[3]), point: unescape(f[4]), kind: f[dash+1]}
		if rel, ok := beneath(root, mnt.point); ok && rel != "" {
			found[mnt] = rel
		} else if _, ok := beneath(mnt.point, root); ok && len(mnt.point) >= len(home.point) {
			home = mnt // the later of two at one point lies on top
		}
	}
	found[home] = ""
	return found
}

// unescape undoes the kernel's \ooo for blanks and backslashes.
func unescape(s string) string {
	if !strings.Contains(s, `\`) {
		return s
	}
	var b strings.Builder
	for len(s) > 0 {
		if s[0] == '\\' && len(s) >= 4 {
			if c, err := strconv.ParseUint(s[1:4], 8, 8); err == nil {
				b.WriteByte(byte(c))
				s = s[4:]
				continue
			}
		}
		b.WriteByte(s[0])
		s = s[1:]
	}
	return b.String()
}

// watch signals on changed at the start and whenever the mounts may have changed, until ctx ends.
func (m mountSignal) watch(ctx context.Context, changed chan<- struct{}) error {
	conn, err := m.file.SyscallConn()
	if err != nil {
		return fmt.Errorf("watch mounts: %w", err)
	}
	if err := m.file.SetReadDeadline(time.Time{}); err != nil {
		return fmt.Errorf("watch mounts: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		<-ctx.Done()
		_ = m.file.SetReadDeadline(time.Unix(1, 0)) // fails only on a closed file, which ends the wait as well
	})
	defer wg.Wait()
	defer cancel()
	// Go's poller consumes the kernel's signal, so another call of the callback is the only
	// sign of a change. A single Read serves all changes, because a wake-up between two
	// Reads would be lost. The first call covers earlier changes.
	err = conn.Read(func(uintptr) (done bool) {
		select {
		case changed <- struct{}{}:
		default:
		}
		return false
	})
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	return fmt.Errorf("watch mounts: %w", err)
}

func (m mountSignal) close() error { return m.file.Close() }
