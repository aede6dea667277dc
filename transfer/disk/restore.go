package disk

import (
	"context"
	"os"

	"github.com/clsync/clsync/signature"
)

// What node/restore needs of this package. Only Tree.Rename needs a tree, since a kept object may be restored outside of one.

// Rename is renameat2, with its flags emulated where the file system has none.
func Rename(from *os.File, name string, to *os.File, as string, flags uint) error {
	return rename(from, name, to, as, flags)
}

// Rename is like the function Rename, and also works in the tree's read-only folders without root.
func (t *Tree) Rename(from *os.File, name string, to *os.File, as string, flags uint) error {
	return t.move(from, name, to, as, flags)
}

// RemoveAll removes a name and everything beneath it. It follows no link and crosses no mount.
func RemoveAll(dir *os.File, name string) error { return removeAll(dir, name) }

// CopyContent clones or copies src into dst, which is empty, and keeps the holes.
func CopyContent(ctx context.Context, dst, src *os.File) error {
	st, err := src.Stat()
	if err == nil {
		_, err = copyContent(ctx, dst, src, st.Size())
	}
	return err
}

// TemporaryName returns a new name for a private folder. Such a folder is not replicated. If it is left
// behind in a tree, a scan moves its files into the conflict store.
func TemporaryName() string { return signature.Beside + randomName() }
