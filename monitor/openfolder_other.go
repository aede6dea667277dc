//go:build !linux

package monitor

import (
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// An openedFolder is one that is being armed.
type openedFolder struct {
	*os.File
	id folderID
}

func (f openedFolder) close() error { return f.Close() }

// links is for file systems that count folders.
func (openedFolder) links() uint64 { return 0 }

// openFolder opens the folder at rel, beneath the root.
func openFolder(root, rel string, _ bool) (openedFolder, error) {
	at, err := os.OpenRoot(root)
	if err != nil {
		return openedFolder{}, fmt.Errorf("open root: %w", err)
	}
	defer at.Close()
	if rel == "" {
		rel = "."
	}
	fi, err := at.Lstat(rel)
	if err != nil {
		return openedFolder{}, fmt.Errorf("open folder: %w", err)
	}
	if !fi.IsDir() {
		return openedFolder{}, syscall.ENOTDIR
	}
	dir, err := at.Open(rel)
	if err != nil {
		return openedFolder{}, fmt.Errorf("open folder: %w", err)
	}
	if fi, err = dir.Stat(); err != nil || !fi.IsDir() {
		dir.Close()
		return openedFolder{}, syscall.ENOTDIR
	}
	return openedFolder{File: dir, id: idOf(fi)}, nil
}

// statFolder returns the ID of the folder at rel.
func statFolder(root, rel string) (folderID, error) {
	fi, err := os.Lstat(absolute(root, rel))
	if err != nil {
		return folderID{}, err
	}
	return idOf(fi), nil
}

func idOf(fi fs.FileInfo) folderID {
	st, ok := fi.Sys().(*syscall.Stat_t)
	if !ok {
		return folderID{}
	}
	return folderID{uint64(st.Dev), uint64(st.Ino)}
}
