package disk

import (
	"errors"
	"os"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// In a folder that ignores case, an apply must not reach an entry by another spelling; see inspect.Root.CheckSpelling.

// errAlias says that a name cannot be made, because its folder takes it for another that is there.
var errAlias = errors.New("this folder ignores case or Unicode form, and has the name in another spelling: rename one of the two on a node that has both")

// pinLive pins the entry at p in its opened folder. An alias does not exist.
func (t *Tree) pinLive(parent *os.File, p signature.Path) (*os.File, error) {
	pin, err := pinAt(parent, p.Base())
	if err != nil {
		return nil, err
	}
	if err := t.root.CheckSpelling(p); err != nil {
		pin.Close()
		return nil, err
	}
	return pin, nil
}

func (t *Tree) isAlias(parent *os.File, p signature.Path) bool {
	if !inspect.IsAbsent(t.root.CheckSpelling(p)) {
		return false
	}
	_, err := inspect.StatAt(parent, p.Base())
	return err == nil
}

// noteEntries tells the root which entries an item may have changed.
func (r *run) noteEntries(it *item) {
	if from := it.Content.MoveFrom; from != "" {
		r.t.root.NoteEntry(from, false)
	}
	if it.step != stepAmend {
		r.t.root.NoteEntry(it.Path, it.out.Err == nil && it.Target.Exists())
	}
}
