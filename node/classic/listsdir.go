package classic

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// openLists makes the folder for list files.
func (p *Program) openLists(c *Config) error {
	if c.ListsDir == "" {
		dir, err := os.MkdirTemp("", "clsync-")
		if err != nil {
			return err
		}
		p.lists, p.listsMade = dir, true
		p.undo = append(p.undo, func() error { return removeLists(dir, c.KeepLists) })
		uid, gid := c.listsUser()
		return chownTo(dir, uid, gid)
	}
	p.lists = c.ListsDir
	fi, err := os.Stat(p.lists)
	switch {
	case errors.Is(err, os.ErrNotExist):
		if err := os.Mkdir(p.lists, 0o700); err != nil {
			return err
		}
		p.listsMade = true
		p.log.Info("folder for lists made", "path", p.lists)
		p.undo = append(p.undo, func() error { return removeLists(p.lists, c.KeepLists) })
		uid, gid := c.listsUser()
		return chownTo(p.lists, uid, gid)
	case err != nil:
		return err
	case !fi.IsDir():
		return &os.PathError{Op: "use for lists", Path: p.lists, Err: syscall.ENOTDIR}
	case fi.Mode().Perm()&0o077 != 0:
		return fmt.Errorf("others have access to %s (mode %o), and could change what the handler is told; use a folder with mode 700: %w", p.lists, fi.Mode().Perm(), syscall.EACCES)
	}
	return nil
}

func removeLists(dir string, keep bool) error {
	err := os.Remove(dir)
	if keep && errors.Is(err, syscall.ENOTEMPTY) {
		return nil
	}
	return err
}

// listPrefix begins the names of list files and of the monitor's marker files.
const listPrefix = ".clsync-"
