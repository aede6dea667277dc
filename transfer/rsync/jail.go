package rsync

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// JailMode says whether rsync is locked up. Both the receiving and the sending one parse
// what a peer sends.
type JailMode uint8

const (
	// Auto is a jail if we seem to be allowed one; ResolveJail finds out.
	Auto JailMode = iota
	// Off is none.
	Off
	// Require is a jail, or an error.
	Require
)

// The receiver's jail has rsync and the system's libraries, read-only; the live tree,
// read-only, if the lane needs a basis; and the staging folder. It has no /proc, network or
// other process. It lacks CAP_SYS_ADMIN on purpose, so rsync cannot set trusted.*
// attributes and exits with 23; the apply sets them from the record. The sender's jail has
// the source folder, read-only, and the helper in place of staging.

// wanted tells whether to try. Only root is locked up: an rsync of another user
// has no capability to lose, and that user's rights bound it.
func (m JailMode) wanted() (bool, error) {
	if m == Off {
		return false, nil
	}
	err := privileged()
	if err != nil && m == Require {
		return false, fmt.Errorf("%w: %w", ErrJail, err)
	}
	return err == nil, nil
}

// prepare makes a jail if the mode wants one. It returns nil for none.
func (m JailMode) prepare(log *slog.Logger, build func() (*jail, error)) (*jail, error) {
	if wanted, err := m.wanted(); !wanted {
		return nil, err
	}
	j, err := build()
	if err == nil {
		return j, nil
	}
	if j.close(); m == Require {
		return nil, fmt.Errorf("%w: %w", ErrJail, err)
	}
	logger(log).Warn("no jail for rsync", "err", err)
	return nil, nil
}

func privileged() error {
	if os.Geteuid() != 0 {
		return errors.New("not root")
	}
	hdr := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if err := unix.Capget(&hdr, &data[0]); err != nil {
		return fmt.Errorf("read capabilities: %w", err)
	}
	for _, c := range []int{unix.CAP_SYS_ADMIN, unix.CAP_SETPCAP} {
		if data[c/32].Effective&(1<<(c%32)) == 0 {
			return errors.New("no CAP_SYS_ADMIN or CAP_SETPCAP")
		}
	}
	return nil
}

// ResolveJail turns Auto into Require or Off by trying, once, at the daemon's
// start: a container may allow a part of what a jail needs. folder is any folder
// that exists, on a file system with a tree.
func ResolveJail(ctx context.Context, mode JailMode, binary, folder string, log *slog.Logger) (JailMode, error) {
	if mode == Off {
		return Off, nil
	}
	err := tryJail(ctx, binary, folder)
	switch {
	case err == nil:
		return Require, nil
	case mode == Require || ctx.Err() != nil:
		return Off, fmt.Errorf("%w: %w", ErrJail, err)
	}
	logger(log).Warn("no jail for rsync", "err", err)
	return Off, nil
}

func tryJail(ctx context.Context, binary, folder string) error {
	if err := privileged(); err != nil {
		return err
	}
	f, err := openBeneath(unix.AT_FDCWD, folder, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	j, err := receiverJail(ReceiveSpec{Binary: binary, Lane: Small, StagingDir: folder, TreeRoot: folder}, f, f)
	defer j.close()
	if err != nil {
		return err
	}
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer null.Close()
	cmd := exec.Command(binary, "--version")
	cmd.Stdin, cmd.Stdout, cmd.Env = null, null, environment()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	p, err := launch(cmd, j)
	if err != nil {
		return err
	}
	select {
	case <-p.done:
	case <-ctx.Done():
		p.end()
		return context.Cause(ctx)
	}
	if p.code() != 0 {
		return fmt.Errorf("ended with %d%s", p.code(), lastLine(p.tail.String()))
	}
	return nil
}

// A jail is the root of one run of rsync. Its mounts are detached: made here from
// descriptors, so no name is looked up twice, and attached by enter.
type jail struct {
	mounts []jailMount
	links  [][2]string // name, target
	dirs   []string    // that must be there, empty
	work   string      // working directory
	kept   []int       // capabilities
}

type jailMount struct {
	from   *os.File
	target string
	file   bool
	spare  *os.File // a program to copy if it cannot be mounted; from may be nil then
}

// libraries are where systems keep what a program needs in order to start.
var libraries = []string{"/lib", "/lib32", "/lib64", "/usr/lib", "/usr/lib32", "/usr/lib64", "/usr/libexec", "/etc/ld.so.cache"}

const ro = unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV

// Where the sender finds its folder and its helper.
const (
	jailedDir    = "/.tree"
	jailedHelper = "/.helper"
)

// bareJail has rsync and what that needs to start. Each jail is to be closed after the start,
// also on an error.
func bareJail(binary, work string, kept ...int) (*jail, error) {
	j := &jail{work: work, kept: kept}
	for _, lib := range libraries {
		switch fi, err := os.Lstat(lib); {
		case errors.Is(err, os.ErrNotExist):
		case err != nil:
			return j, err
		case fi.Mode()&os.ModeSymlink != 0:
			to, err := os.Readlink(lib)
			if err != nil {
				return j, err
			}
			j.links = append(j.links, [2]string{lib, to})
		default:
			if err := j.mount(unix.AT_FDCWD, lib, lib, !fi.IsDir(), ro); err != nil {
				return j, err
			}
		}
	}
	return j, j.mount(unix.AT_FDCWD, binary, binary, true, ro)
}

// senderJail keeps CAP_DAC_OVERRIDE, which on read-only mounts only reads. CAP_DAC_READ_SEARCH
// would open any file of the tree's file system by its handle, also outside the jail.
func senderJail(spec SendSpec) (*jail, error) {
	j, err := bareJail(spec.Binary, jailedDir, unix.CAP_DAC_OVERRIDE)
	if err != nil {
		return j, err
	}
	return j, errors.Join(j.mountProgram(spec.Helper, jailedHelper),
		j.mount(int(spec.Dir.Fd()), "", jailedDir, false, ro|unix.MOUNT_ATTR_NOEXEC))
}

// receiverJail keeps the capabilities needed to set owners, modes and attributes.
func receiverJail(spec ReceiveSpec, tree, staging *os.File) (*jail, error) {
	j, err := bareJail(spec.Binary, spec.StagingDir,
		unix.CAP_CHOWN, unix.CAP_FOWNER, unix.CAP_FSETID, unix.CAP_DAC_OVERRIDE, unix.CAP_MKNOD, unix.CAP_SETFCAP)
	if err != nil {
		return j, err
	}
	if spec.Lane == LargeCompare {
		if err := j.mount(int(tree.Fd()), "", spec.TreeRoot, false, ro|unix.MOUNT_ATTR_NOEXEC); err != nil {
			return j, err
		}
	} else {
		j.dirs = append(j.dirs, spec.TreeRoot) // for --confine-root
	}
	const rw = unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV | unix.MOUNT_ATTR_NOEXEC
	return j, j.mount(int(staging.Fd()), "", spec.StagingDir, false, rw)
}

func (j *jail) mount(at int, path, target string, file bool, attrs uint64) error {
	f, err := detach(at, path, attrs)
	if err != nil {
		return fmt.Errorf("clone mount of %s: %w", target, err)
	}
	j.mounts = append(j.mounts, jailMount{from: f, target: target, file: file})
	return nil
}

// mountProgram is mount for a program that may have been deleted or replaced while it runs. The kernel mounts no such file.
func (j *jail) mountProgram(path, target string) error {
	program, err := os.Open(path)
	if err != nil {
		return err
	}
	from, _ := detach(int(program.Fd()), "", ro) // fails if its file system was unmounted lazily
	j.mounts = append(j.mounts, jailMount{from: from, target: target, file: true, spare: program})
	return nil
}

func (j *jail) close() {
	if j == nil {
		return
	}
	for _, m := range j.mounts {
		m.from.Close()
		m.spare.Close() // either may be nil
	}
}

// detach returns a detached clone of the mount at path, without the mounts beneath it.
func detach(at int, path string, attrs uint64) (*os.File, error) {
	flags := uint(unix.OPEN_TREE_CLONE | unix.OPEN_TREE_CLOEXEC)
	if path == "" {
		flags |= unix.AT_EMPTY_PATH
	}
	fd, err := unix.OpenTree(at, path, flags)
	if err == unix.EINVAL { // a user namespace may not uncover what was mounted over outside it
		fd, err = unix.OpenTree(at, path, flags|unix.AT_RECURSIVE)
	}
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), filepath.Base(path))
	// Private, or a mount made beneath in the host would show up in the jail.
	attr := unix.MountAttr{Attr_set: attrs, Propagation: unix.MS_PRIVATE}
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &attr); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}
