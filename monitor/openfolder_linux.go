package monitor

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// An openedFolder is a folder that is being armed. There are thousands, so it avoids os.File.
type openedFolder struct {
	fd int
	id folderID
}

func (f openedFolder) close() error { return unix.Close(f.fd) }

// links returns how many links the folder has now.
func (f openedFolder) links() uint64 {
	var st unix.Stat_t
	if err := unix.Fstat(f.fd, &st); err != nil {
		return 0
	}
	return uint64(st.Nlink)
}

// openFolder opens the folder at rel, through no symlink beneath the root. The root is looked
// up anew each time: a descriptor of it would keep its file system mounted. With oneFS, a mount
// on the way gives EXDEV.
func openFolder(root, rel string, oneFS bool) (openedFolder, error) {
	how := unix.OpenHow{
		Flags:   unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC,
		Resolve: unix.RESOLVE_NO_SYMLINKS | unix.RESOLVE_NO_MAGICLINKS,
	}
	var fd int
	var err error
	if oneFS {
		how.Resolve |= unix.RESOLVE_NO_XDEV
	} else {
		fd, err = unix.Openat2(unix.AT_FDCWD, absolute(root, rel), &how)
	}
	if oneFS || errors.Is(err, unix.ELOOP) { // on the way to the root, links and mounts are fine
		fd, err = openBeneath(root, rel, how)
	}
	if err != nil {
		return openedFolder{}, fmt.Errorf("open folder: %w", err)
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return openedFolder{}, fmt.Errorf("stat folder: %w", errors.Join(err, unix.Close(fd)))
	}
	return openedFolder{fd, folderID{uint64(st.Dev), st.Ino}}, nil
}

func openBeneath(root, rel string, how unix.OpenHow) (int, error) {
	at, err := unix.Open(root, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("open root: %w", err)
	}
	defer unix.Close(at)
	if rel == "" {
		rel = "."
	}
	how.Resolve |= unix.RESOLVE_BENEATH
	return unix.Openat2(at, rel, &how)
}

// sizeOfFile returns the size of rel, if that is a regular file with one name. It follows no symlink beneath the root.
func sizeOfFile(root, rel string) (size int64, ok bool) {
	fd, err := openBeneath(root, rel, unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS})
	if err != nil {
		return 0, false
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	err = unix.Fstat(fd, &st)
	return st.Size, err == nil && st.Mode&unix.S_IFMT == unix.S_IFREG && st.Nlink == 1
}

// statFolder returns the ID of the folder at rel.
func statFolder(root, rel string) (folderID, error) {
	var st unix.Stat_t
	if err := unix.Lstat(absolute(root, rel), &st); err != nil {
		return folderID{}, fmt.Errorf("look at %s: %w", rel, err)
	}
	return folderID{uint64(st.Dev), st.Ino}, nil
}
