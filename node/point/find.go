package point

import (
	"context"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

const (
	findAgain    = 250 * time.Millisecond
	findQuietFor = 5 * time.Second
)

// Find tells the core which peer has the newest point of a unit. It waits for all nodes, since any may have that.
func (ps *Points) Find(ctx context.Context, u unit.Name) {
	for try := 0; ; try++ {
		var unheard []signature.NodeID
		var wanted bool
		if ps.tree.Call(ctx, func() { unheard, wanted = ps.tree.Core().Unheard(), ps.tree.Core().FindsPoint(string(u)) }) != nil || !wanted {
			return
		}
		peers, _, err := ps.Peers(ctx, u)
		if err != nil {
			return
		}
		if len(unheard) == 0 {
			var id signature.NodeID
			if id, _, unheard = ps.newestAmong(ctx, u, peers); len(unheard) == 0 {
				ps.tree.Post(ctx, replica.PointFound{Unit: string(u), Node: id})
				return
			}
		}
		if try == int(findQuietFor/findAgain) {
			ps.tree.Log.Warn("a unit that ran here is refilled once this peer has said which point it has; to go on without it, claim the unit on a node that has a copy",
				"unit", u.Quote(), "peer", ps.tree.Node.KnownName(unheard[0]))
		}
		if !shell.Sleep(ctx, findAgain) {
			return
		}
	}
}

// newestAmong returns the peer whose copy of a unit has the newest point, or zero, and those that did not answer.
func (ps *Points) newestAmong(ctx context.Context, u unit.Name, peers []signature.NodeID) (at signature.NodeID, newest message.PointReply, silent []signature.NodeID) {
	for _, id := range peers {
		limited, cancel := context.WithTimeout(ctx, shell.AskTimeout)
		r, err := ps.Ask(limited, id, u, message.PointOnDisk, nil)
		cancel()
		if err != nil {
			silent = append(silent, id)
		} else if r.Consistent && (at.IsZero() || r.OnDisk.Compare(newest.OnDisk) > 0) {
			at, newest = id, r
		}
	}
	return at, newest, silent
}
