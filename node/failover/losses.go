package failover

import (
	"context"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/unit"
)

// A variant that loses a split may be stopped and replaced within moments. An operation that began with it must
// learn of that afterwards, or it would go on with the winner's files.

// NoteLoss is called when the variant of a unit on this disk has lost. It runs in the loop.
func (us *Units) NoteLoss(u unit.Name) { us.losses[u]++ }

// WatchLoss returns a function that reports whether the variant that is on this disk now has lost by then.
func (us *Units) WatchLoss(ctx context.Context, u unit.Name) (hasLost func(context.Context) (bool, error), _ error) {
	if us.tree.Config().Lease { // until the core knows of the lease, a new index takes this node's own term for a winner
		us.PostAuthority(ctx, string(u))
		if _, err := us.tree.Submit(ctx, replica.Tick{}); err != nil { // it queues behind that
			return nil, err
		}
	}
	read := func(ctx context.Context) (loss, error) {
		result := make(chan loss, 1)
		if err := us.tree.Call(ctx, func() { result <- loss{us.losses[u], us.tree.Core().HasLost(string(u))} }); err != nil {
			return loss{}, err
		}
		return <-result, nil
	}
	first, err := read(ctx)
	return func(ctx context.Context) (bool, error) {
		now, err := read(ctx)
		return err == nil && (first.current || now != first), err
	}, err
}

type loss struct {
	count   int
	current bool
}
