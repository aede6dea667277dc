package disk

import (
	"context"
	"os"

	"github.com/clsync/clsync/signature"
)

// Package restore also writes outside of trees. It needs the same care for file systems that lack something.

// Rename is renameat2, with its flags emulated where the file system has none.
func Rename(from *os.File, name string, to *os.File, as string, flags uint) error {
	return rename(from, name, to, as, flags)
}

// Rename is the function of that name for the tree's folders, read-only ones too.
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

// TemporaryName returns a new name for a private folder. In a tree that is not replicated, and a scan
// moves its files into the conflict store if it is left behind.
func TemporaryName() string { return signature.Beside + randomName() }
