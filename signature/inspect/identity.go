package inspect

import (
	"errors"
	"fmt"

	"github.com/clsync/clsync/signature"
)

var (
	// ErrRootChanged is returned when the tree's path no longer leads to the root
	// it was: unmounted, mounted over, swapped, or emptied with its marker.
	ErrRootChanged = errors.New("another root stands at the tree's path")
	// ErrPrivate is returned when the tree's private folder is not ours alone.
	ErrPrivate = errors.New("not a private folder of ours")
)

// A RootIdentity distinguishes a root from another one at the same path.
type RootIdentity struct {
	Dev, Ino uint64
	Mount    uint64 // never used again while the machine is up, where the kernel has such IDs
	Marked   bool   // the marker file exists
	Marker   string // its content: the tree's ID

	// MarkerIno and MarkerBorn distinguish the marker from a copy of it. They survive a
	// remount, on whatever device. MarkerBorn is 0 if the file system keeps no birth time.
	MarkerIno  uint64
	MarkerBorn int64 // nanoseconds since 1970
}

// StillThere opens the tree's path again, by name, and returns ErrRootChanged
// unless it leads to the root with that identity. The handle that r holds says
// nothing about that: it outlives an unmount.
func (r *Root) StillThere(want RootIdentity) error {
	again, err := OpenRoot(r.dir, r.cfg)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRootChanged, err)
	}
	defer again.Close()
	id, err := again.Identity()
	if err != nil {
		return err
	}
	if id != want {
		return fmt.Errorf("%w: %s is %s, was %s", ErrRootChanged, signature.Quote(r.dir), id, want)
	}
	return nil
}

func (id RootIdentity) String() string {
	marker := "no marker"
	if id.Marked {
		marker = "marker " + signature.Quote(id.Marker)
	}
	return fmt.Sprintf("device %x inode %d mount %d with %s", id.Dev, id.Ino, id.Mount, marker)
}
