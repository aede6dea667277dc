package shell

import (
	"context"
	"errors"
	"sync"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

// askSlots bounds the short questions that are under way to one peer. It works on only a few at once.
const askSlots = 3

// A turns lines up the short questions to one peer. Each peer has its own, so that a silent one delays no other.
type turns struct {
	slots chan struct{}
	pulse pulse
}

// peerTurns has an entry for each node that was ever asked.
type peerTurns struct {
	mu  sync.Mutex
	all map[signature.NodeID]*turns
}

func (p *peerTurns) of(id signature.NodeID) *turns {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all == nil {
		p.all = map[signature.NodeID]*turns{}
	}
	if p.all[id] == nil {
		p.all[id] = &turns{slots: make(chan struct{}, askSlots)}
	}
	return p.all[id]
}

// RequestInTurn is Request for a question that is answered within AskTimeout, and of which there may be many.
func (t *Tree) RequestInTurn(ctx context.Context, to signature.NodeID, q message.Ask) (message.Reply, error) {
	return needYes(t.askInTurn(ctx, to, q))
}

func (t *Tree) askInTurn(ctx context.Context, to signature.NodeID, q message.Ask) (r message.Reply, err error) {
	if err := t.checkVerb(to, q.Verb); err != nil {
		return r, err
	}
	ts := t.turns.of(to)
	err = WithSlot(ctx, ts.slots, func() (err error) {
		if r, err = t.Ask(ctx, to, q); err == nil || errors.Is(err, ErrStalled) {
			ts.pulse.noteReply()
		}
		return err
	})
	return r, err
}
