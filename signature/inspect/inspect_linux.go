package inspect

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// Fstat returns the stat of an open file. Inspected is taken before the system call, so
// that Settled never promises too much.
func Fstat(f *os.File) (signature.Stat, error) {
	m, _, err := FstatRaw(f)
	return m, err
}

// FstatRaw is Fstat, and also returns the system's stat.
func FstatRaw(f *os.File) (signature.Stat, unix.Stat_t, error) {
	m, st, err := statFd(int(f.Fd()))
	if err != nil {
		err = &os.PathError{Op: "stat", Path: f.Name(), Err: err}
	}
	return m, st, err
}

// statFd takes a bare descriptor, like the other functions that run for each path: an
// os.File would double their cost.
func statFd(fd int) (signature.Stat, unix.Stat_t, error) {
	m, st, _, err := statWithFlags(fd)
	return m, st, err
}

func statWithFlags(fd int) (m signature.Stat, st unix.Stat_t, flags signature.Flags, err error) {
	began := inspectedNow()
	if flags, err = fstat(fd, &st); err == nil {
		m = statOf(st, began)
	}
	return m, st, flags, err
}

// Stat returns the stat of p.
func (r *Root) Stat(p signature.Path) (signature.Stat, error) {
	fd, err := r.pin(p)
	if err != nil {
		return signature.Stat{}, &os.PathError{Op: "open", Path: p.Quote(), Err: err}
	}
	defer unix.Close(fd)
	m, _, err := statFd(fd)
	return m, err
}

// settleTicks bounds AwaitSettled. The event of a program's first write often comes before its last one.
const settleTicks = 3

// sleep is replaced by tests.
var sleep = time.Sleep

// AwaitSettled waits until a stat of p would be settled: a tick at most, and again if p has changed meanwhile.
func (r *Root) AwaitSettled(p signature.Path) {
	var awaited int64
	for range settleTicks {
		m, err := r.Stat(p)
		if err != nil || m.Settled() || m.CTime == awaited {
			return
		}
		awaited = m.CTime
		sleep(min(signature.Tick, time.Duration(m.CTime-m.Inspected)+signature.Tick))
	}
}

// BornBy tells whether the inode at p is known to have been made no later than a time.
func (r *Root) BornBy(p signature.Path, nanos int64) bool {
	fd, err := r.pin(p)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	var st unix.Statx_t
	err = unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_BTIME, &st)
	return err == nil && st.Mask&unix.STATX_BTIME != 0 && nanoseconds(st.Btime.Sec, int64(st.Btime.Nsec)) <= nanos
}

// StatAt returns the stat of a name in dir. It does not follow a symlink.
func StatAt(dir *os.File, name string) (signature.Stat, error) {
	m, _, err := StatAtRaw(dir, name)
	return m, err
}

// StatAtRaw is StatAt, and also returns the system's stat.
func StatAtRaw(dir *os.File, name string) (signature.Stat, unix.Stat_t, error) {
	began := inspectedNow()
	var st unix.Stat_t
	if err := unix.Fstatat(int(dir.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return signature.Stat{}, st, &os.PathError{Op: "stat", Path: signature.Quote(name), Err: err}
	}
	return statOf(st, began), st, nil
}

func statOf(st unix.Stat_t, began int64) signature.Stat {
	return signature.Stat{
		CTime: nanoseconds(int64(st.Ctim.Sec), int64(st.Ctim.Nsec)), MTime: nanoseconds(int64(st.Mtim.Sec), int64(st.Mtim.Nsec)),
		Ino: st.Ino, Dev: st.Dev, Size: st.Size, Mode: st.Mode, Links: uint32(st.Nlink), Inspected: began,
	}
}

// Inspect reads the signature of p. If stat, which belongs to onDisk, was settled and still
// matches, nothing more is read. If p or a folder on the way to it does not exist, the
// signature is Absent. If p cannot be read, it is Unknown, with the error.
func (r *Root) Inspect(ctx context.Context, p signature.Path, onDisk signature.Signature, stat signature.Stat) signature.Inspection {
	return r.inspect(ctx, p, r.hashLive, func(fresh signature.Stat) (Known, bool) {
		return Known{}, onDisk.Type > signature.Absent && stat.Settled() && fresh.Same(stat)
	})
}

// InspectUnless is Inspect, but first calls skip with the fresh stat. If that returns true,
// nothing more is read and done is false. A file that has grown may have changed again while it was hashed.
func (r *Root) InspectUnless(ctx context.Context, p signature.Path, onDisk signature.Signature, stat signature.Stat, skip func(signature.Stat) bool) (l signature.Inspection, done bool) {
	done = true
	l = r.inspectGrown(ctx, p, onDisk, func(fresh signature.Stat) (Known, bool) {
		done = !skip(fresh)
		return Known{}, !done || onDisk.Type > signature.Absent && stat.Settled() && fresh.Same(stat)
	})
	return l, done
}

// Known is what a caller already knows of a path with a given stat.
type Known struct {
	Hash       signature.Hash // of the content; none: it is to be read
	Xattrs     signature.Xattrs
	Attributes bool // Xattrs are known; else they are to be read
}

// InspectKnowing inspects p, but does not read what know returns for the fresh stat.
func (r *Root) InspectKnowing(ctx context.Context, p signature.Path, know func(signature.Stat) Known) signature.Inspection {
	return r.inspect(ctx, p, r.hashLive, func(fresh signature.Stat) (Known, bool) { return know(fresh), false })
}

// A hasher hashes a regular file that is open for reading and not empty. If the file no longer has
// the given size, it returns ErrChanging.
type hasher func(ctx context.Context, fd int, size int64) (signature.Hash, error)

// inspect reads p. It calls know with the fresh stat, to learn which parts need not be read
// and whether the whole path is unchanged.
func (r *Root) inspect(ctx context.Context, p signature.Path, hash hasher, know func(signature.Stat) (Known, bool)) signature.Inspection {
	fail := func(err error) signature.Inspection { return failedInspection(p, err) }
	if err := ctx.Err(); err != nil {
		return fail(err)
	}
	fd, err := r.pin(p)
	if IsAbsent(err) {
		if err := r.lockedAbove(p); err != nil {
			return fail(err)
		}
		return signature.Inspection{Path: p, Sig: signature.Signature{Type: signature.Absent}}
	}
	if err != nil {
		return fail(err)
	}
	defer unix.Close(fd)
	fresh, st, flags, err := statWithFlags(fd)
	if err != nil {
		return fail(fmt.Errorf("stat: %w", err))
	}
	if (fresh.Ino == subvolume || mayBeZFSControl(fresh.Ino)) && signature.TypeOf(fresh.Mode) == signature.Folder {
		if _, _, err := r.statBeneath(p); errors.Is(err, ErrSnapshot) {
			return fail(err)
		}
	}
	known, unchanged := know(fresh)
	if unchanged {
		return signature.Inspection{Path: p, Stat: fresh, Unchanged: true}
	}
	sig, err := r.readSignature(ctx, fd, fresh, st, hash, known)
	if err != nil && ctx.Err() == nil && !r.stillAt(p, fresh) { // on NFS and FUSE, a pin does not outlast a removal
		err = ErrChanging
	}
	if rest, ok := r.readButContent(ctx, fd, fresh, st, err); ok {
		err = &signature.UnreadableError{Found: signature.Inspection{Path: p, Sig: rest, Stat: fresh, Dropped: r.cfg.Dropped}, Err: err}
	}
	if err != nil {
		return fail(err)
	}
	l := signature.Inspection{Path: p, Sig: sig, Stat: fresh, Dropped: r.cfg.Dropped}
	if sig.Type == signature.File && known.Attributes && known.Hash.Algorithm != signature.NoHash {
		return l // a single stat gave all the rest, so it is consistent
	}
	if !known.Attributes {
		l.Flags = flags
	}
	if !r.stillAt(p, fresh) {
		return fail(ErrChanging)
	}
	return l
}

func failedInspection(p signature.Path, err error) signature.Inspection {
	return signature.Inspection{Path: p, Err: fmt.Errorf("look at %s: %w", p.Quote(), err)}
}

func (r *Root) statBeneath(p signature.Path) (signature.Stat, signature.Flags, error) {
	dir, name, err := r.OpenParent(p)
	if err != nil {
		return signature.Stat{}, 0, err
	}
	defer dir.Close()
	return r.statAt(dir, name)
}

// stillAt tells whether p still names the inode of m, unchanged.
func (r *Root) stillAt(p signature.Path, m signature.Stat) bool {
	now, err := r.Stat(p)
	return err == nil && now.Same(m)
}

// Read returns the signature and the stat of the inode behind an O_PATH descriptor,
// wherever it is. It returns ErrChanging if the inode changed meanwhile. A content that the disk
// cannot read has the hash signature.Unreadable, so that such a file can still be replaced and removed.
func (r *Root) Read(ctx context.Context, pin *os.File) (signature.Signature, signature.Stat, error) {
	before, st, err := FstatRaw(pin)
	if err != nil {
		return signature.Signature{}, before, err
	}
	s, err := r.readSignature(ctx, int(pin.Fd()), before, st, r.hashFile, Known{})
	if rest, ok := r.readButContent(ctx, int(pin.Fd()), before, st, err); ok {
		s, err = rest, nil
	}
	if err != nil {
		return signature.Signature{}, before, &os.PathError{Op: "read", Path: pin.Name(), Err: err}
	}
	after, _, err := FstatRaw(pin)
	if err != nil {
		return signature.Signature{}, before, err
	}
	if !after.Same(before) {
		return signature.Signature{}, before, ErrChanging
	}
	return s, before, nil
}

// readSignature builds a signature from the stat and reads the rest. The caller must stat
// again to be sure that the parts belong together.
func (r *Root) readSignature(ctx context.Context, fd int, stat signature.Stat, st unix.Stat_t, hash hasher, known Known) (s signature.Signature, err error) {
	s = signature.Signature{Type: signature.TypeOf(st.Mode)}
	s.UID, s.GID, s.MTime = st.Uid, st.Gid, stat.MTime
	if s.Type != signature.Symlink {
		s.Mode = st.Mode & 0o7777
	}
	switch s.Type {
	case signature.Unknown:
		return signature.Signature{}, fmt.Errorf("mode %o names no type", st.Mode)
	case signature.File:
		s.Size, s.Hash = st.Size, known.Hash
		if s.Hash.Algorithm == signature.NoHash {
			s.Hash, err = hashPinned(fd, st.Size, func(content int) (signature.Hash, error) {
				known.Attributes = known.Attributes || r.bare(content)
				return hash(ctx, content, st.Size)
			})
		}
	case signature.Symlink:
		s.Target, err = readlink(fd)
	case signature.CharDevice, signature.BlockDevice:
		s.Rdev = uint64(st.Rdev)
	}
	if s.Xattrs = known.Xattrs; err == nil && !known.Attributes {
		s.Xattrs, err = r.xattrs(fd)
	}
	if err != nil {
		return signature.Signature{}, err
	}
	return s, nil
}

// readButContent is tried after readSignature has failed with err. It succeeds if only a file's content is unreadable.
func (r *Root) readButContent(ctx context.Context, fd int, stat signature.Stat, st unix.Stat_t, err error) (signature.Signature, bool) {
	if !errors.Is(err, unix.EIO) || signature.TypeOf(st.Mode) != signature.File {
		return signature.Signature{}, false
	}
	s, err := r.readSignature(ctx, fd, stat, st, nil, Known{Hash: signature.Unreadable})
	return s, err == nil
}

func readlink(fd int) (string, error) {
	buf := make([]byte, signature.MaxPath+1)
	n, err := unix.Readlinkat(fd, "", buf)
	if err != nil {
		return "", fmt.Errorf("readlink: %w", err)
	}
	if n == 0 || n > signature.MaxPath {
		return "", fmt.Errorf("link target of %d bytes", n)
	}
	return string(buf[:n]), nil
}
