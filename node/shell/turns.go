package shell

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// askSlots bounds the short questions that are under way to one peer. It works on only a few at once.
const askSlots = 3

// silenceTimeout is how long AskUnlessSilent waits for a peer that answers nothing, as when its disk hangs.
const silenceTimeout = 20 * time.Second

var errSilent = fmt.Errorf("it was silent for %s", silenceTimeout)

// A turns lines up the short questions to one peer. Each peer has its own, so that a silent one delays no other.
type turns struct {
	slots    chan struct{}
	answered atomic.Pointer[time.Time] // when the last reply came; nil: never
}

// silence is the time since the last reply, or silenceTimeout if none has come.
func (ts *turns) silence() time.Duration {
	if at := ts.answered.Load(); at != nil {
		return time.Since(*at)
	}
	return silenceTimeout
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

// AskUnlessSilent is Ask for such a question. It gives up once the peer has answered none of them for silenceTimeout.
// So all who wait for a silent peer give up together, and nobody does who waits in a long line for a sound one.
func (t *Tree) AskUnlessSilent(ctx context.Context, to signature.NodeID, q message.Ask) (message.Reply, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for wait := silenceTimeout; wait > 0 && Sleep(ctx, wait); {
			wait = silenceTimeout - t.turns.of(to).silence()
		}
		cancel(errSilent)
	}()
	return t.askInTurn(ctx, to, q)
}

func (t *Tree) askInTurn(ctx context.Context, to signature.NodeID, q message.Ask) (r message.Reply, err error) {
	if err := t.checkVerb(to, q.Verb); err != nil {
		return r, err
	}
	ts := t.turns.of(to)
	err = WithSlot(ctx, ts.slots, func() (err error) {
		if r, err = t.Ask(ctx, to, q); err == nil || errors.Is(err, ErrStalled) {
			now := clock.Now()
			ts.answered.Store(&now)
		}
		return err
	})
	return r, err
}
