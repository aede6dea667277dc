package disk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// CheckMounts refuses to swap a folder in which something is mounted. The mount would go into the conflict store,
// and the unit would start without it. One in an ignored folder moves on with that, and one at the top of a swapped root stays.
func (t *Tree) CheckMounts(ctx context.Context, folder signature.Path) error {
	var mounted signature.Path
	err := t.root.Walk(ctx, folder, func(e inspect.Entry) error {
		_, nested := e.Path.Parent()
		switch {
		case signature.IsMount(e.Err) && !errors.Is(e.Err, inspect.ErrSnapshot) && (nested || folder != ""):
			mounted = e.Path
			return fs.SkipAll
		case e.Type == signature.Folder && t.cfg.Ignored != nil && t.cfg.Ignored(e.Path, true):
			return fs.SkipDir
		}
		return nil
	})
	if mounted != "" {
		return fmt.Errorf("something is mounted on %s: unmount it until the unit has been replaced", mounted.Quote())
	}
	return err
}
