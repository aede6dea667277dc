package disk

import (
	"errors"
	"os"

	"github.com/clsync/clsync/signature/inspect"
)

// PatchFile is the name of a patch file, which is alone in a batch of its own on both nodes.
const PatchFile = "patch"

// CreatePatchFile makes a Serving with an empty patch file, and opens that for writing.
func (t *Tree) CreatePatchFile(id string) (*Serving, *os.File, error) {
	dir, err := t.stagedFolder(id, PatchFile)
	if err != nil {
		return nil, nil, err
	}
	s := &Serving{dir, t, id}
	f, err := create(dir, PatchFile)
	if err != nil {
		return nil, nil, errors.Join(err, s.Close())
	}
	return s, f, nil
}

// OpenPatchFile opens the patch file that rsync has put into a batch, unless that is no regular file.
func (t *Tree) OpenPatchFile(id string) (*os.File, error) {
	if err := checkName(id); err != nil {
		return nil, err
	}
	dir, err := openFolder(t.dirs[staging], id)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return inspect.OpenFileAt(dir, PatchFile)
}
