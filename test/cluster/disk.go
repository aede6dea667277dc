package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// FS is the kind of file system that a tree is on.
type FS string

const (
	Tmpfs FS = "tmpfs"
	Ext4  FS = "ext4" // in a loop image, as xfs
	XFS   FS = "xfs"
	Btrfs FS = "btrfs" // its image lies on an xfs of its own, where it can be cloned

	OldXFS FS = "xfs without reflinks"
	Thin   FS = "xfs on a thin pool" // see Disk.FillPool
)

// A Disk is a file system of a node's own.
type Disk struct {
	kind  FS
	image string // empty: tmpfs
	path  string // where it is mounted
	size  int64
	under *Disk  // that the image lies on, if not on the machine's
	next  string // the image that comes after a power cut, if not the same
}

// NewDisk makes a file system of that size and mounts it at path. What is on a
// tmpfs is gone when it is unmounted.
func NewDisk(kind FS, path string, size int64) (*Disk, error) {
	d := &Disk{kind: kind, path: path, size: size}
	if err := os.MkdirAll(path, 0o755); err != nil {
		return nil, err
	}
	mkfs := []string{"mkfs." + string(kind), "-q"}
	if kind == OldXFS {
		d.kind, mkfs = XFS, []string{"mkfs.xfs", "-q", "-m", "reflink=0"}
	}
	if kind == Thin {
		d.kind, mkfs = XFS, []string{"mkfs.xfs", "-q"}
		var err error
		if d.under, err = NewDisk(Tmpfs, path+".images", size); err != nil {
			return nil, err
		}
	}
	if kind == Btrfs {
		var err error
		if d.under, err = NewDisk(XFS, path+".images", 2*size); err != nil {
			return nil, err
		}
	}
	if kind != Tmpfs {
		d.image = path + ".img"
		if d.under != nil {
			d.image = filepath.Join(d.under.path, "disk.img")
		}
		if err := os.WriteFile(d.image, nil, 0o600); err != nil {
			return nil, err
		}
		if err := os.Truncate(d.image, size); err != nil {
			return nil, err
		}
		if err := run("", append(mkfs, d.image)...); err != nil {
			return nil, err
		}
	}
	if err := d.Mount(); err != nil {
		return nil, err
	}
	// ext4 comes with a folder of its own, whose time is that of the mkfs.
	if err := os.Remove(filepath.Join(path, "lost+found")); err != nil && !os.IsNotExist(err) {
		return nil, err
	}
	return d, nil
}

// Mount mounts the disk. The loop device goes by itself at the unmount.
func (d *Disk) Mount() error {
	if d.image == "" {
		return run("", "mount", "-t", "tmpfs", "-o", fmt.Sprintf("size=%d,mode=755", d.size), "tmpfs", d.path)
	}
	opts := "loop"
	if d.kind == XFS {
		opts += ",nouuid"
	}
	return run("", "mount", "-t", string(d.kind), "-o", opts, d.image, d.path)
}

// Unmount takes the disk away, lazily if somebody is on it: it is gone by name.
func (d *Disk) Unmount() error {
	if err := run("", "umount", d.path); err == nil {
		return nil
	}
	return run("", "umount", "--lazy", d.path)
}

// FillPool leaves no room beneath a Thin disk, until free is called. Its file system does not know: programs
// can write, and only the writeback of new blocks fails.
func (d *Disk) FillPool() (free func() error, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(d.under.path, &st); err != nil {
		return nil, err
	}
	filler := filepath.Join(d.under.path, "filler")
	return func() error { return os.Remove(filler) }, run("", "fallocate", "-l", fmt.Sprint(st.Bavail*uint64(st.Bsize)), filler)
}

// Close unmounts the disk, and what its image lies on.
func (d *Disk) Close() error {
	err := d.Unmount()
	if d.under != nil {
		err = errors.Join(err, d.under.Close())
	}
	return err
}

// tools is what NewDisk needs beside mount.
func (k FS) tools() []string {
	switch k {
	case OldXFS, Thin:
		return XFS.tools()
	case Ext4, XFS:
		return []string{"mkfs." + string(k)}
	case Btrfs:
		return []string{"mkfs.xfs", "mkfs.btrfs"}
	}
	return nil
}
