package tree

import (
	"context"
	"fmt"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/keep"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/unit"
)

// JoinAlone lets a joining tree record changes although it has not heard from all members.
func (t *Tree) JoinAlone(ctx context.Context) error {
	joins := false
	if err := t.Call(ctx, func() { joins = len(t.core.Joining()) > 0 }); err != nil {
		return err
	}
	if !joins {
		return fmt.Errorf("%w: tree %s waits for nobody", control.ErrRefused, t.Name)
	}
	if err := t.Commit(ctx, replica.JoinAlone{}); err != nil {
		return err
	}
	t.Log.Warn("goes on alone, by an operator's word: what only nodes know that were not heard may come back, or be in conflict")
	return nil
}

// RestoreConflict restores an entry of the conflict store to its own path, or to another.
func (t *Tree) RestoreConflict(ctx context.Context, id, to string) error {
	k, err := t.Kept.Entry(ctx, id)
	if err != nil {
		return err
	}
	if to == "" {
		to = string(k.Path)
	}
	if u := unit.Name(k.Path); to == string(k.Path) && keep.IsWholeUnit(k) && t.Config().Units.Names(u) && (u == unit.Whole || t.Root.HasFolder(ctx, u)) {
		return t.Operations.RestoreUnit(ctx, u, k)
	}
	return t.Kept.Restore(ctx, k, to)
}
