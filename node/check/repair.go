package check

import (
	"context"
	"fmt"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// Repair has the recorded content of a corrupted file fetched again. The record's hash names it.
func (ck *Checker) Repair(ctx context.Context, path string) error {
	p, err := signature.ParsePath(path)
	if err != nil {
		return fmt.Errorf("%w: %w", control.ErrRefused, err)
	}
	if !ck.tree.Opened.Load() {
		return fmt.Errorf("%w: tree %s is starting", control.ErrRefused, ck.tree.Name)
	}
	ctx, end := ck.tree.WhileRunning(ctx)
	defer end()
	var r signature.Record
	known := false
	if err := ck.tree.Call(ctx, func() { r, known = ck.tree.Index().Get(p) }); err != nil {
		return err
	}
	if !known {
		return fmt.Errorf("%w: %s in tree %s", control.ErrNotFound, p.Quote(), ck.tree.Name)
	}
	if _, _, reason := ck.root.State(); reason != nil {
		return fmt.Errorf("%w: %w", control.ErrRefused, reason)
	}
	var l signature.Inspection
	var finding uint8
	var why string
	if !ck.root.With(ctx, func(root *inspect.Root) { l, finding, why = ck.rereadPath(ctx, root, r, ck.pace) }) || ctx.Err() != nil {
		return context.Cause(ctx)
	}
	switch {
	case isRot(r, l, finding):
		l = l.OrUnreadable()
	case finding == 0:
		return fmt.Errorf("%w: %s is as its record says; there is nothing to repair", control.ErrRefused, p.Quote())
	default:
		return fmt.Errorf("%w: %s: %s", control.ErrRefused, p.Quote(), why)
	}
	l.Stat.Links = r.Stat.Links
	return ck.tree.Commit(ctx, replica.Repair{Found: l, Hash: r.OnDisk.Hash})
}
