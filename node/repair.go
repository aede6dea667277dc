package node

import (
	"context"
	"fmt"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/verify"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// Repair lets a file whose content its disk has changed by itself have the recorded one
// again. Which content that is nobody need say: its hash is in the record.
func (n *Node) Repair(ctx context.Context, tree, path string) error {
	t := n.tree(tree)
	if t == nil {
		return errNoTree(tree)
	}
	return t.repair(ctx, path)
}

// repair has the recorded content of a corrupted file fetched again. The record's hash names it.
func (t *tree) repair(ctx context.Context, path string) error {
	p, err := signature.ParsePath(path)
	if err != nil {
		return fmt.Errorf("%w: %w", control.ErrRefused, err)
	}
	if !t.opened.Load() {
		return fmt.Errorf("%w: tree %s is starting", control.ErrRefused, t.name)
	}
	ctx, end := t.whileItRuns(ctx)
	defer end()
	var r signature.Record
	known := false
	if err := t.call(ctx, func() { r, known = t.store.Get(p) }); err != nil {
		return err
	}
	if !known {
		return fmt.Errorf("%w: %s in tree %s", control.ErrNotFound, p.Quote(), t.name)
	}
	if _, _, reason := t.root.state(); reason != nil {
		return fmt.Errorf("%w: %w", control.ErrRefused, reason)
	}
	var l signature.Inspection
	var finding uint8
	var why string
	if !t.root.with(ctx, func(root *inspect.Root) {
		l = root.Reread(ctx, p, t.pace)
		finding, why = verify.Judge(r, l, func() bool { return root.Written(p) })
	}) {
		return context.Cause(ctx)
	}
	switch finding {
	case verify.Content:
	case 0:
		return fmt.Errorf("%w: %s is as its record says; there is nothing to repair", control.ErrRefused, p.Quote())
	default:
		return fmt.Errorf("%w: %s: %s", control.ErrRefused, p.Quote(), why)
	}
	l.Stat.Links = r.Stat.Links
	t.post(ctx, replica.Repair{Found: l, Hash: r.OnDisk.Hash})
	return ctx.Err()
}
