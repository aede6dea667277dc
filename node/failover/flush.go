package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// Any node may change a free unit, but what it has not recorded when another one gets the lease loses. Right after a
// restore that is half a container. So before a claim, the peers flush the unit: they record what they have noticed there.

const (
	flushTimeout = 10 * time.Minute
	flushStall   = shell.PeerTimeout // without progress, which a large file does not show until it is read
	maxFlushes   = 4096
)

// flushed has the result of each peer that was asked.
type flushed map[signature.NodeID]error

// sound returns those of some peers that have not failed.
func (f flushed) sound(peers []signature.NodeID) []signature.NodeID {
	return slices.DeleteFunc(slices.Clone(peers), func(id signature.NodeID) bool { return f[id] != nil })
}

// flushPeers waits for the peers' flushes, if the unit is free. Otherwise it returns nil.
func (us *Units) flushPeers(ctx context.Context, u unit.Name) (flushed, error) {
	if !us.tree.Config().Lease || us.LeaseHeld(u) {
		return nil, nil
	}
	vote, err := us.Leases.quickQuery(ctx, us.leaseKey(u))
	if err != nil || !vote.OK {
		return nil, err
	}
	peers, err := us.tree.OpenPeers(ctx)
	if err != nil {
		return nil, err
	}
	ask := message.FlushAsk{ID: rand.Uint64(), NeverHeld: vote.Epoch == 0}
	errs := make([]error, len(peers))
	var all sync.WaitGroup
	for i, id := range peers {
		if !us.tree.Node.IsFirstRelease(id) {
			all.Go(func() { errs[i] = us.flushPeer(ctx, id, u, ask) })
		}
	}
	all.Wait()
	f := flushed{}
	for i, id := range peers {
		f[id] = errs[i]
	}
	return f, context.Cause(ctx)
}

// reportUnheard logs and returns the connected peers whose flush has failed.
func (us *Units) reportUnheard(u unit.Name, f flushed) (unheard []control.Unheard) {
	for id, err := range f {
		if name := us.tree.Node.KnownName(id); err != nil && us.tree.Node.IsPartner(id) {
			us.tree.Log.Warn("a node may have further changes in a unit that is claimed here", "unit", u.Quote(), "peer", name, "err", err)
			unheard = append(unheard, control.Unheard{Node: name, Reason: control.Printable(err.Error())})
		}
	}
	slices.SortFunc(unheard, func(a, b control.Unheard) int { return cmp.Compare(a.Node, b.Node) })
	return unheard
}

// flushPeer polls, since a question that waited for minutes would keep those of other units out.
func (us *Units) flushPeer(ctx context.Context, id signature.NodeID, u unit.Name, ask message.FlushAsk) error {
	for {
		r, err := us.tree.AskUnlessSilent(ctx, id, message.Ask{Verb: message.Flush, Unit: string(u), Timeout: shell.AskTimeout, Body: ask.Encode()})
		switch {
		case err != nil || r.Yes:
			return err
		case r.Text != message.Flushing:
			return errors.New(r.Text)
		case !shell.Sleep(ctx, shell.AskPause):
			return context.Cause(ctx)
		}
	}
}

// flushes are those that peers have asked for, until they have taken the result.
type flushes struct {
	mu      sync.Mutex
	results map[uint64]chan error
}

// AnswerFlush begins a flush, or returns its result. ctx is the tree's.
func (us *Units) AnswerFlush(ctx context.Context, u unit.Name, body []byte) error {
	ask, err := message.DecodeFlushAsk(body)
	if err != nil {
		return err
	}
	fs := &us.flushes
	fs.mu.Lock()
	defer fs.mu.Unlock()
	result := fs.results[ask.ID]
	if result == nil {
		if len(fs.results) == maxFlushes {
			return fmt.Errorf("%d other claims wait for it", maxFlushes)
		}
		result = make(chan error)
		fs.results[ask.ID] = result
		us.tree.Go(func() error {
			err := us.flush(ctx, u, ask.NeverHeld)
			select {
			case result <- err:
			case <-time.After(shell.PeerTimeout):
			case <-ctx.Done():
			}
			fs.mu.Lock()
			defer fs.mu.Unlock()
			delete(fs.results, ask.ID)
			return nil
		})
	}
	select {
	case err := <-result:
		return err
	default:
		return errors.New(message.Flushing)
	}
}

// flush waits until the changes that were made in a unit so far are recorded. Without a sign of one it reads nothing.
func (us *Units) flush(ctx context.Context, u unit.Name, neverHeld bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, flushTimeout, fmt.Errorf("it was still recording after %s", flushTimeout))
	defer cancel()
	if err := us.tree.AwaitMonitor(ctx); err != nil {
		return err
	}
	f := replica.Flush{Unit: string(u), Until: clock.Now(), NeverHeld: neverHeld}
	awaited, last := false, 0
	for stalled := time.Duration(0); stalled < flushStall; stalled += shell.AskPause {
		if err := us.whyStopped(); err != nil {
			return err
		}
		done, left := false, replica.Inspecting{}
		if err := us.tree.Call(ctx, func() {
			if done = us.tree.Core().IsFlushed(f); !done {
				left = us.tree.Core().Inspecting(f.Unit)
			}
		}); err != nil || done || us.LeaseHeld(u) { // a term's changes are awaited after the vote
			return cmp.Or(context.Cause(ctx), err)
		}
		if !awaited && u.Folder() != "" { // to pass the neighbours' backlog
			awaited = true
			defer us.tree.Deliver(replica.Await{Folder: u.Folder()})
			if _, err := us.tree.Submit(ctx, replica.Await{Folder: u.Folder(), On: true}); err != nil {
				return err
			}
		}
		if left.Uninspected != last || left.Hot > 0 { // big_delay may be long
			last, stalled = left.Uninspected, 0
		}
		if !shell.Sleep(ctx, shell.AskPause) {
			return context.Cause(ctx)
		}
	}
	return fmt.Errorf("it has recorded nothing for %s", flushStall)
}
