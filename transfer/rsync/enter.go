package rsync

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// jailed returns the attributes of a process that a jailed thread starts. It is the first
// process of its PID namespace, so all others there die with it.
func jailed() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_NEWIPC}
}

// enter puts the calling thread, and no other, in jail: what it starts has the jail's root
// and keeps no capability but those of j.kept. The thread can be of no other use
// afterwards, whatever this returns; it must be locked to its goroutine and end with it.
func (j *jail) enter() error {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil { // the working directory as well
		return fmt.Errorf("leave the mounts of the others: %w", err)
	}
	// Nothing done here may show in the host, nor the other way round.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	root, err := emptyRoot()
	if err != nil {
		return fmt.Errorf("make root: %w", err)
	}
	defer unix.Close(root)
	if err := unix.MoveMount(root, "", unix.AT_FDCWD, "/", unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
		return fmt.Errorf("mount root: %w", err)
	}
	if err := unix.Fchdir(root); err != nil {
		return fmt.Errorf("enter root: %w", err)
	}
	if err := unix.PivotRoot(".", "."); err != nil {
		return fmt.Errorf("pivot root: %w", err)
	}
	if err := unix.Unmount(".", unix.MNT_DETACH); err != nil { // the old root lies over the new
		return fmt.Errorf("leave old root: %w", err)
	}
	if err := unix.Chdir("/"); err != nil {
		return fmt.Errorf("enter root: %w", err)
	}
	if err := j.populate(); err != nil {
		return err
	}
	attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}
	if err := unix.MountSetattr(root, "", unix.AT_EMPTY_PATH, &attr); err != nil {
		return fmt.Errorf("make root read-only: %w", err)
	}
	if err := unix.Chdir(j.work); err != nil {
		return fmt.Errorf("enter working folder: %w", err)
	}
	// Inherited descriptors would lead out of the jail. Those that Go opens are close-on-exec anyway.
	if err := unix.CloseRange(3, ^uint(0), unix.CLOSE_RANGE_CLOEXEC); err != nil {
		return fmt.Errorf("keep descriptors: %w", err)
	}
	return boundCapabilities(j.kept)
}

func emptyRoot() (int, error) {
	fs, err := unix.Fsopen("tmpfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return -1, err
	}
	defer unix.Close(fs)
	for _, kv := range [][2]string{{"mode", "0755"}, {"nr_inodes", "256"}} {
		if err := unix.FsconfigSetString(fs, kv[0], kv[1]); err != nil {
			return -1, err
		}
	}
	if err := unix.FsconfigCreate(fs); err != nil {
		return -1, err
	}
	return unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV)
}

// populate makes the links and mounts in the order they were added: staging comes after the
// tree that contains it.
func (j *jail) populate() error {
	for _, l := range j.links {
		if err := os.MkdirAll(filepath.Dir(l[0]), 0o755); err != nil {
			return err
		}
		if err := os.Symlink(l[1], l[0]); err != nil {
			return err
		}
	}
	for _, d := range j.dirs {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return err
		}
	}
	for _, m := range j.mounts {
		if err := m.attach(); err != nil {
			return fmt.Errorf("mount %q: %w", m.target, err)
		}
	}
	return nil
}

func (m jailMount) attach() error {
	at, err := mountPoint(m.target, m.file)
	if err != nil {
		return err
	}
	defer unix.Close(at)
	if m.from != nil {
		err = unix.MoveMount(int(m.from.Fd()), "", at, "", unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_EMPTY_PATH)
		if err == nil || m.spare == nil {
			return err
		}
	}
	return copyProgram(m.spare, m.target)
}

// copyProgram fills an empty file of the jail's root. No thread forks meanwhile, for the reason that mountPoint gives.
func copyProgram(from *os.File, target string) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	to, err := os.OpenFile(target, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	return errors.Join(err, to.Chmod(0o555), to.Close())
}

// mountPoint opens target, and creates it if needed. Inside the tree's mount it exists
// already. It follows no symlink, since a user of the tree may have planted one.
func mountPoint(target string, file bool) (int, error) {
	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS}
	fd, err := unix.Openat2(unix.AT_FDCWD, target, &how)
	if err != unix.ENOENT {
		return fd, err
	}
	dir := target
	if file {
		dir = target[:strings.LastIndexByte(target, '/')+1]
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return -1, err
	}
	if file {
		// Create it without opening it. A process that another thread forks just then would
		// inherit the descriptor for a while, and the root could not be made read-only.
		if err := unix.Mknod(target, unix.S_IFREG|0o644, 0); err != nil {
			return -1, err
		}
	}
	return unix.Openat2(unix.AT_FDCWD, target, &how)
}

// boundCapabilities limits the thread's children to kept: a program that root runs gets the
// bounding and inheritable sets (capabilities(7)). The thread keeps its own capabilities,
// which it needs to start a process in new namespaces.
func boundCapabilities(kept []int) error {
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("set no_new_privs: %w", err)
	}
	if err := unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0); err != nil {
		return fmt.Errorf("clear ambient capabilities: %w", err)
	}
	var keep uint64
	for _, c := range kept {
		keep |= 1 << c
	}
	for c := range 64 {
		if keep&(1<<c) != 0 {
			continue
		}
		if err := unix.Prctl(unix.PR_CAPBSET_DROP, uintptr(c), 0, 0, 0); err == unix.EINVAL && c > 0 {
			break // the kernel knows no more
		} else if err != nil {
			return fmt.Errorf("drop capability %d: %w", c, err)
		}
	}
	hdr := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if err := unix.Capget(&hdr, &data[0]); err != nil {
		return fmt.Errorf("read capabilities: %w", err)
	}
	data[0].Inheritable, data[1].Inheritable = 0, 0
	if err := unix.Capset(&hdr, &data[0]); err != nil {
		return fmt.Errorf("set capabilities: %w", err)
	}
	return nil
}
