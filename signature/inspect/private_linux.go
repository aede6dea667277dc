package inspect

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// gitignore makes git leave the private folder alone: git clean and git stash -u would remove it.
const gitignore = ".gitignore"

// OpenPrivate opens the tree's private folder, and makes it where there is none.
// It must be a folder on the root's own mount that belongs to us and is open to
// nobody else: a local user who could put something there could have it applied.
func (r *Root) OpenPrivate() (*os.File, error) {
	f, err := r.openPrivate()
	made := false
	if errors.Is(err, unix.ENOENT) { // a mkdir in vain would wait for the root's lock
		if err = unix.Mkdirat(int(r.f.Fd()), signature.Private, 0o700); err != nil && err != unix.EEXIST {
			return nil, fmt.Errorf("make %s: %w", signature.Private, err)
		}
		made = err == nil
		f, err = r.openPrivate()
	}
	if err != nil {
		return nil, err
	}
	if made { // the root may have handed down its group bit or an ACL
		if err := errors.Join(r.makeOurs(f, 0o700), HideFromGit(f)); err != nil {
			f.Close()
			return nil, fmt.Errorf("make %s: %w", signature.Private, err)
		}
	}
	uid, mode, err := owned(f)
	if err == nil && (uid != os.Geteuid() || mode != 0o700) {
		err = fmt.Errorf("%w: %s has owner %d and mode %o, want %d and 700", ErrPrivate, signature.Private, uid, mode, os.Geteuid())
		if made {
			err = fmt.Errorf("%w; this file system keeps no owners or modes: mount it so that folders have those, or use ext4, xfs or btrfs", err)
		}
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func (r *Root) openPrivate() (*os.File, error) {
	fd, err := r.openat2(signature.Private, unix.O_RDONLY|unix.O_DIRECTORY)
	if err == unix.ENOTDIR || err == unix.ELOOP {
		return nil, fmt.Errorf("%w: %s is no folder", ErrPrivate, signature.Private)
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", signature.Private, err)
	}
	return os.NewFile(uintptr(fd), signature.Private), nil
}

func owned(f *os.File) (uid int, mode uint32, err error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return 0, 0, fmt.Errorf("open %s: %w", signature.Private, err)
	}
	return int(st.Uid), st.Mode & 0o7777, nil
}

// makeOurs makes a private file or folder ours alone.
func (r *Root) makeOurs(f *os.File, mode uint32) error {
	uid, _, err := owned(f)
	if err == nil && uid != os.Geteuid() {
		err = unix.Fchown(int(f.Fd()), os.Geteuid(), os.Getegid())
	}
	if err == nil {
		err = r.SetXattrs(f, "")
	}
	if err == nil {
		err = unix.Fchmod(int(f.Fd()), mode)
	}
	return err
}

// HideFromGit makes git ignore an opened private folder.
func HideFromGit(dir *os.File) error {
	fd, err := unix.Openat(int(dir.Fd()), gitignore, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err == unix.EEXIST {
		return nil
	}
	if err != nil {
		return &os.PathError{Op: "create", Path: gitignore, Err: err}
	}
	f := os.NewFile(uintptr(fd), gitignore)
	_, err = f.WriteString("*\n")
	return errors.Join(err, f.Close())
}

// halfOwned is the mode of a private folder that is closed to others and not yet trusted by
// us. If the process is killed while mending, this mode makes the next one mend again.
const halfOwned = 0o500

// MendPrivate makes the private folder ours alone again after a recursive chown, chmod or
// setfacl of the tree, and tells whether that was needed. Others may have planted something
// there meanwhile. So once they are locked out, distrust is called to remove it. It calls
// own on the folders that stay, to make them ours alone.
func (r *Root) MendPrivate(distrust func(dir *os.File, own func(*os.File) error) error) (mended bool, err error) {
	fail := func(err error) (bool, error) {
		return false, fmt.Errorf("%w: %s was changed, and cannot be set right (%w). As root: chown -h %d:%d %s",
			ErrPrivate, signature.Quote(r.dir+"/"+signature.Private), err, os.Geteuid(), os.Getegid(), signature.ShellQuote(r.dir+"/"+signature.Private))
	}
	pin, err := r.openat2(signature.Private, unix.O_PATH|unix.O_DIRECTORY)
	if IsAbsent(err) {
		return false, nil // absent, or not a folder: other checks report that
	}
	if err != nil {
		return false, fmt.Errorf("open %s: %w", signature.Private, err)
	}
	at := os.NewFile(uintptr(pin), signature.Private)
	defer at.Close()
	uid, mode, err := owned(at)
	if err != nil || uid == os.Geteuid() && mode == 0o700 {
		return false, err
	}
	if uid != os.Geteuid() {
		if err := unix.Fchownat(pin, "", os.Geteuid(), os.Getegid(), unix.AT_EMPTY_PATH); err != nil {
			return fail(err)
		}
	}
	if err := unix.Chmod(ProcPath(at), halfOwned); err != nil {
		return fail(err)
	}
	f, err := r.openPrivate()
	if err != nil {
		return fail(err)
	}
	defer f.Close()
	if err := r.makeOurs(f, halfOwned); err != nil {
		return fail(err)
	}
	if err := distrust(f, func(f *os.File) error { return r.makeOurs(f, 0o700) }); err != nil {
		return fail(err)
	}
	if err := unix.Fchmod(int(f.Fd()), 0o700); err != nil {
		return fail(err)
	}
	return true, nil
}

// A RootTrace is evidence that a root is still the same folder after its marker was deleted.
type RootTrace struct {
	Dev, Ino, Mount uint64 // as in RootIdentity
	FS              uint64 // names the file system across mounts; 0: it has no name
	Born            int64  // of the folder; 0: not kept
	Changed         int64  // its ctime

	PrivateIno  uint64 // of the private folder; 0: there is none
	PrivateBorn int64
}

// Trace returns the trace of the opened root.
func (r *Root) Trace() (t RootTrace, err error) {
	const mask = unix.STATX_INO | unix.STATX_CTIME | unix.STATX_BTIME | unix.STATX_MNT_ID | unix.STATX_MNT_ID_UNIQUE
	var st unix.Statx_t
	var fs unix.Statfs_t
	err = unix.Statx(int(r.f.Fd()), "", unix.AT_EMPTY_PATH, mask, &st)
	if err == nil {
		err = unix.Fstatfs(int(r.f.Fd()), &fs)
	}
	if err != nil {
		return t, fmt.Errorf("identify tree %s: %w", signature.Quote(r.dir), err)
	}
	t = RootTrace{Dev: unix.Mkdev(st.Dev_major, st.Dev_minor), Ino: st.Ino, Mount: st.Mnt_id, Born: born(&st),
		FS: uint64(uint32(fs.Fsid.Val[0]))<<32 | uint64(uint32(fs.Fsid.Val[1])), Changed: st.Ctime.Sec*1e9 + int64(st.Ctime.Nsec)}
	err = unix.Statx(int(r.f.Fd()), signature.Private, unix.AT_SYMLINK_NOFOLLOW, mask, &st)
	if err == nil {
		t.PrivateIno, t.PrivateBorn = st.Ino, born(&st)
	} else if !IsAbsent(err) {
		return t, fmt.Errorf("identify tree %s: %w", signature.Quote(r.dir), err)
	}
	return t, nil
}

func born(st *unix.Statx_t) int64 {
	if st.Mask&unix.STATX_BTIME == 0 {
		return 0
	}
	return st.Btime.Sec*1e9 + int64(st.Btime.Nsec)
}

// Follows tells whether t is a later state of the folder that had the trace was when it
// still had its marker. Removing the private folder advances the root's ctime; a rollback
// to a state before the marker does not, and is refused.
//
// WINDOW: such a rollback passes if somebody then adds or removes a name at the top.
func (t RootTrace) Follows(was RootTrace) bool {
	same := t.Ino == was.Ino && t.Born == was.Born && (t.Dev == was.Dev && t.Mount == was.Mount && t.Mount != 0 || t.FS == was.FS && t.FS != 0 && t.Born != 0)
	private := t.PrivateIno != 0 && t.PrivateIno == was.PrivateIno && t.PrivateBorn == was.PrivateBorn
	return same && (private || t.Changed > was.Changed)
}
