package failover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
)

// gatherTimeout is how long the previous holder may take to end its term.
const gatherTimeout = 10 * time.Second

// reconnectWait is how long a node may take to come back whose session has just ended.
const reconnectWait = time.Second

// awaitReconnects waits for the nodes that may soon be back, since the former holder would otherwise pass for dead. After an outage
// the links come back one by one, and a session may still time out then. Who claims alone does not wait for the end of an outage.
func (us *Units) awaitReconnects(ctx context.Context, alone bool) error {
	return us.tree.Until(ctx, func() string {
		peers := us.tree.Peers()
		for id := range us.tree.Core().Members() {
			lost := peers[id].Disconnected
			if !us.tree.Node.IsPartner(id) && (clock.Now().Sub(lost).Abs() < reconnectWait || !alone && us.Leases.mayReconnect(lost)) {
				return "a session with " + us.tree.Node.KnownName(id)
			}
		}
		return ""
	})
}

// gather returns the join of the known vectors of this node and some peers, and those of them that have answered.
func (us *Units) gather(ctx context.Context, u unit.Name, peers []signature.NodeID) (_ signature.VersionVector, answered []signature.NodeID, err error) {
	type answer struct {
		from signature.NodeID
		k    signature.VersionVector
		err  error
	}
	answers := make(chan answer, len(peers))
	for _, id := range peers {
		go func() {
			r, err := us.askUntil(ctx, id, message.Ask{Verb: message.Knows, Unit: string(u)}, gatherTimeout)
			switch {
			case err != nil: // do with what the others know of its changes
				us.tree.Log.Warn("a node does not say what it knows of a unit that is claimed here", "unit", u.Quote(), "peer", us.tree.Node.PeerName(id), "err", err)
				answers <- answer{}
			case !r.Yes:
				answers <- answer{err: fmt.Errorf("%w: %s", control.ErrRefused, r.Text)}
			default:
				k, err := message.DecodeKnown(r.Body)
				answers <- answer{id, k, err}
			}
		}()
	}
	k := signature.VersionVector{}
	for range peers {
		a := <-answers
		k.Join(a.k)
		if err = errors.Join(err, a.err); !a.from.IsZero() {
			answered = append(answered, a.from)
		}
	}
	return k, answered, errors.Join(err, us.tree.Call(ctx, func() { k.Join(us.tree.Core().Known()) }))
}

// askUntil waits for a peer's tree to start. Then it repeats a question until the peer says yes or holds the unit, or most has passed.
// A stalled peer may soon go on. A session that times out just after an outage is soon followed by the next.
func (us *Units) askUntil(ctx context.Context, id signature.NodeID, q message.Ask, most time.Duration) (message.Reply, error) {
	if err := us.tree.AwaitOpen(ctx, id); err != nil {
		return message.Reply{}, err
	}
	for end := clock.SinceBoot() + most; ; {
		q.Timeout = max(0, min(shell.AskTimeout, end-clock.SinceBoot()))
		r, err := us.tree.AskUnlessSilent(ctx, id, q)
		broke := errors.Is(err, shell.ErrDisconnected) || errors.Is(err, session.ErrDisconnected)
		if err != nil && !broke && !errors.Is(err, shell.ErrStalled) || r.Yes || isHeldThere(r) || clock.SinceBoot() >= end {
			return r, err
		}
		if !shell.Sleep(ctx, shell.AskPause) {
			return r, context.Cause(ctx)
		}
		if broke && us.tree.AwaitOpen(ctx, id) != nil {
			return r, err
		}
	}
}

// KnownAfterTerm returns the known vector for a peer that claims a unit. It first waits for this
// node's own term to end, so that the vector covers all changes of that term. Only that has a timeout, since a no refuses the claim.
func (us *Units) KnownAfterTerm(ctx context.Context, u unit.Name, timeout time.Duration) (k signature.VersionVector, err error) {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for us.LeaseHeld(u) {
		if why := us.root.WhyStopped(); why != nil && us.Leases.awaitsRecording(us.leaseKey(u)) {
			return nil, fmt.Errorf("%w%w", shell.ErrStalled, why)
		}
		if !shell.Sleep(limited, recheckEvery) {
			return nil, fmt.Errorf("%s may still run on %s, which held it before: end it there, and then: clsync units yield %s", u.Quote(), us.tree.Node.Name(), u.ShellWord())
		}
	}
	err = us.tree.Call(ctx, func() { k = us.tree.Core().Known().Clone() })
	return k, err
}
