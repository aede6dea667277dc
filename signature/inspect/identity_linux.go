package inspect

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

const (
	markerName = "tree"
	maxMarker  = 4096
)

// Identity returns the identity of the opened root.
func (r *Root) Identity() (RootIdentity, error) {
	var st unix.Statx_t
	// A kernel without unique mount IDs ignores the bit and gives the short ones.
	mask := unix.STATX_INO | unix.STATX_MNT_ID | unix.STATX_MNT_ID_UNIQUE
	if err := unix.Statx(int(r.f.Fd()), "", unix.AT_EMPTY_PATH, mask, &st); err != nil {
		return RootIdentity{}, fmt.Errorf("identify tree %s: %w", signature.Quote(r.dir), err)
	}
	id := RootIdentity{Dev: unix.Mkdev(st.Dev_major, st.Dev_minor), Ino: st.Ino, Mount: st.Mnt_id}
	fd, err := r.openat2(signature.Private+"/"+markerName, unix.O_PATH)
	if IsAbsent(err) {
		return id, nil
	}
	if err != nil {
		return RootIdentity{}, fmt.Errorf("identify tree %s: %w", signature.Quote(r.dir), err)
	}
	pin := os.NewFile(uintptr(fd), signature.Private+"/"+markerName)
	defer pin.Close()
	f, err := Reopen(pin, unix.O_RDONLY)
	if err != nil {
		return RootIdentity{}, fmt.Errorf("identify tree %s: %w", signature.Quote(r.dir), err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxMarker))
	if err != nil {
		return RootIdentity{}, fmt.Errorf("identify tree %s: %w", signature.Quote(r.dir), err)
	}
	if err := unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_INO|unix.STATX_BTIME, &st); err != nil {
		return RootIdentity{}, fmt.Errorf("identify tree %s: %w", signature.Quote(r.dir), err)
	}
	id.MarkerIno = st.Ino
	id.MarkerBorn = born(&st)
	id.Marked, id.Marker = true, string(b)
	return id, nil
}

// WriteMarker makes the root known as the tree with that ID, durably.
func (r *Root) WriteMarker(id string) error {
	if id == "" || len(id) > maxMarker {
		return fmt.Errorf("mark tree: ID of %d bytes", len(id))
	}
	dir, err := r.OpenPrivate()
	if err != nil {
		return fmt.Errorf("mark tree: %w", err)
	}
	defer dir.Close()
	const fresh = markerName + ".new"
	if err := unix.Unlinkat(int(dir.Fd()), fresh, 0); err != nil && err != unix.ENOENT {
		return fmt.Errorf("mark tree: %w", err)
	}
	fd, err := unix.Openat(int(dir.Fd()), fresh, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return fmt.Errorf("mark tree: %w", err)
	}
	f := os.NewFile(uintptr(fd), fresh)
	_, err = f.WriteString(id)
	err = errors.Join(err, f.Sync(), f.Close())
	if err == nil {
		err = unix.Renameat(int(dir.Fd()), fresh, int(dir.Fd()), markerName)
	}
	if err == nil {
		err = errors.Join(dir.Sync(), r.f.Sync())
	}
	if err != nil {
		return fmt.Errorf("mark tree: %w", err)
	}
	return nil
}

// A Fingerprint stays the same for as long as a root's identity does, and costs two system calls. The
// zero Fingerprint proves nothing.
type Fingerprint [2]struct {
	dev, ino, mount uint64
	changed         int64
}

// Fingerprint returns that of the opened root.
func (r *Root) Fingerprint() Fingerprint { return fingerprint(int(r.f.Fd()), ".") }

// FingerprintAtPath returns that of the folder which the tree's path leads to now.
func (r *Root) FingerprintAtPath() Fingerprint { return fingerprint(unix.AT_FDCWD, r.dir+"/.") }

func fingerprint(at int, dir string) (f Fingerprint) {
	const mask = unix.STATX_INO | unix.STATX_CTIME | unix.STATX_MNT_ID | unix.STATX_MNT_ID_UNIQUE
	marker := signature.Stat{Inspected: inspectedNow()}
	var st unix.Statx_t
	for i, path := range []string{dir, dir + "/" + signature.Private + "/" + markerName} {
		if unix.Statx(at, path, unix.AT_SYMLINK_NOFOLLOW, mask, &st) != nil {
			return Fingerprint{}
		}
		f[i].dev, f[i].ino, f[i].mount = unix.Mkdev(st.Dev_major, st.Dev_minor), st.Ino, st.Mnt_id
	}
	if marker.CTime = nanoseconds(st.Ctime.Sec, int64(st.Ctime.Nsec)); !marker.Settled() {
		return Fingerprint{}
	}
	f[1].changed = marker.CTime
	return f
}
