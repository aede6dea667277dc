package keep

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/restore"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// Restore copies an entry to a path of the tree, where it counts as a user's edit.
func (st *Store) Restore(ctx context.Context, k disk.Conflict, to string) error {
	p, err := signature.ParsePath(to)
	if err != nil {
		return fmt.Errorf("%w: %w", control.ErrRefused, err)
	}
	ok := st.root.With(ctx, func(r *inspect.Root) { err = st.copyBack(ctx, r, k.File, p) })
	if !ok {
		return ctx.Err()
	}
	// The monitor ignores our own process, so post a hint, even if the caller has hung up.
	told, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	if errors.Is(err, restore.ErrLeftBeside) {
		p, _ = p.Parent()
	}
	st.tree.Post(told, replica.Hinted{Paths: []signature.Path{p}, Deep: true})
	return err
}

// copyBack copies a kept object to a path, and keeps what it replaces.
func (st *Store) copyBack(ctx context.Context, r *inspect.Root, file string, p signature.Path) error {
	d, err := st.root.Open(r)
	if err != nil {
		return err
	}
	defer d.Close()
	keep := func(dir *os.File, name string) error {
		c, err := d.KeepReplaced(ctx, dir, name, p, disk.Note{Why: "stood here before a kept state was restored", Node: st.tree.Node.Name(), Ran: st.EntryTime()})
		if err == nil {
			st.Add(c.ID, c.Sig.Hash)
		}
		return err
	}
	root := st.tree.Config().Path
	return restore.Object(ctx, file, restore.Target{Root: root, Path: string(p), Staging: root + "/" + signature.Private + "/staging", Keep: keep, Rename: d.Rename})
}
