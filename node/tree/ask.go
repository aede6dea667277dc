package tree

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
)

// maxAsked bounds the open questions of one node to another. The protocol forbids more.
const maxAsked = 8

var (
	errLate    = errors.New("none came in time")
	errTooMany = fmt.Errorf("it still works on %d earlier questions; try again later", maxAsked)
)

// asks are the open questions of this node to others. One stays open when its caller gives up, since the peer goes on
// with it and counts it.
type asks struct {
	mu    sync.Mutex
	last  uint64
	open  map[uint64]*question
	slots map[signature.NodeID]chan struct{} // a token for each open question
}

type question struct {
	id   uint64
	to   signature.NodeID
	verb message.Verb
	late *time.Timer

	closed chan struct{} // once reply and err are set
	reply  message.Reply
	err    error
}

func (a *asks) slotsOf(to signature.NodeID) chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.slots == nil {
		a.open, a.slots = map[uint64]*question{}, map[signature.NodeID]chan struct{}{}
		a.last = rand.Uint64() >> 1 // so that replies from before a restart match no question
	}
	if a.slots[to] == nil {
		a.slots[to] = make(chan struct{}, maxAsked)
	}
	return a.slots[to]
}

// begin opens a question, which is closed after timeout at the latest. While the peer has too many, it waits, also up to timeout.
func (a *asks) begin(ctx context.Context, to signature.NodeID, verb message.Verb, timeout time.Duration) (*question, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errTooMany)
	defer cancel()
	select {
	case a.slotsOf(to) <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.last++
	q := &question{id: a.last, to: to, verb: verb, closed: make(chan struct{})}
	q.late = time.AfterFunc(timeout, func() { a.end(to, message.Reply{ID: q.id}, errLate) })
	a.open[q.id] = q
	return q, nil
}

// end closes the question that has the reply's ID. It ignores a reply that is late or comes from the wrong peer.
func (a *asks) end(from signature.NodeID, r message.Reply, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if q := a.open[r.ID]; q != nil && q.to == from {
		a.close(q, r, err)
	}
}

// endEarly is end for the reply to a claim's question, which needs no earlier frame to be handled. It reports whether f
// was one. Behind a long step of our own loop, the peer would pass for silent.
func (a *asks) endEarly(f session.Frame) bool {
	if f.Type != message.TypeReply {
		return false
	}
	r, err := message.DecodeReply(f.Payload)
	a.mu.Lock()
	defer a.mu.Unlock()
	q := a.open[r.ID]
	if err != nil || q == nil || q.to != f.From || q.verb != message.Knows {
		return false
	}
	a.close(q, r, nil)
	return true
}

// abandon closes the questions to a disconnected peer.
func (a *asks) abandon(to signature.NodeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, q := range a.open {
		if q.to == to {
			a.close(q, message.Reply{}, shell.ErrDisconnected)
		}
	}
}

func (a *asks) close(q *question, r message.Reply, err error) {
	delete(a.open, q.id)
	<-a.slots[q.to]
	q.late.Stop()
	q.reply, q.err = r, err
	close(q.closed)
}

func (q *question) wait(ctx context.Context) (message.Reply, error) {
	select {
	case <-q.closed:
		return q.reply, q.err
	case <-ctx.Done():
		return message.Reply{}, context.Cause(ctx)
	}
}

// Ask sends a question to a peer and waits for the reply, up to the question's timeout plus shell.PeerTimeout. After
// an error the peer may or may not have done what was asked.
func (t *Tree) Ask(ctx context.Context, to signature.NodeID, ask message.Ask) (message.Reply, error) {
	q, err := t.asks.begin(ctx, to, ask.Verb, ask.Timeout+shell.PeerTimeout)
	if err != nil {
		return message.Reply{}, fmt.Errorf("ask %s: %w", t.node.PeerName(to), err)
	}
	ask.Tree, ask.ID = t.Name, q.id
	if err := t.Send(ctx, to, message.TypeAsk, ask.Encode()); err != nil {
		t.asks.end(to, message.Reply{ID: q.id}, err)
		return message.Reply{}, fmt.Errorf("ask %s: %w", t.node.PeerName(to), err)
	}
	r, err := q.wait(ctx)
	if err != nil {
		return message.Reply{}, fmt.Errorf("no answer from %s: %w", t.node.PeerName(to), err)
	}
	if why, stalled := strings.CutPrefix(r.Text, shell.ErrStalled.Error()); stalled && !r.Yes {
		return message.Reply{}, fmt.Errorf("%s is %w%s", t.node.PeerName(to), shell.ErrStalled, why)
	}
	return r, nil
}
