package tree

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
)

// asks are the questions that this node has put to others.
type asks struct {
	mu   sync.Mutex
	last uint64
	open map[uint64]*asking
}

type asking struct {
	to           signature.NodeID
	reply        chan message.Reply // capacity 1
	disconnected chan struct{}      // closed when the session ends
}

// errNoReply means that the peer may or may not have done what was asked.
var errNoReply = errors.New("no answer")

// maxAsked bounds the questions of one peer that are worked on at once.
const maxAsked = 8

func (a *asks) begin(to signature.NodeID) (uint64, *asking) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.open == nil {
		a.open = map[uint64]*asking{}
	}
	for a.last == 0 { // start at random, so that replies from before a restart match no question
		a.last = rand.Uint64() >> 1
	}
	a.last++
	q := &asking{to: to, reply: make(chan message.Reply, 1), disconnected: make(chan struct{})}
	a.open[a.last] = q
	return a.last, q
}

func (a *asks) end(id uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.open, id)
}

// replied passes a reply to the caller of Ask. It drops one that is late or comes from the wrong peer.
func (a *asks) replied(from signature.NodeID, r message.Reply) {
	a.mu.Lock()
	q := a.open[r.ID]
	a.mu.Unlock()
	if q == nil || q.to != from {
		return
	}
	select {
	case q.reply <- r:
	default: // answered already
	}
}

// abandon ends the questions to a disconnected peer.
func (a *asks) abandon(from signature.NodeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, q := range a.open {
		if q.to == from {
			close(q.disconnected)
			delete(a.open, id)
		}
	}
}

// Ask sends a question to a peer and waits for the reply, up to the question's timeout plus shell.PeerTimeout.
func (t *Tree) Ask(ctx context.Context, to signature.NodeID, q message.Ask) (message.Reply, error) {
	id, waits := t.asks.begin(to)
	defer t.asks.end(id)
	q.Tree, q.ID = t.Name, id
	if err := t.Send(ctx, to, message.TypeAsk, q.Encode()); err != nil {
		return message.Reply{}, fmt.Errorf("ask %s: %w", t.node.PeerName(to), err)
	}
	late := time.NewTimer(q.Timeout + shell.PeerTimeout)
	defer late.Stop()
	select {
	case r := <-waits.reply:
		if why, stalled := strings.CutPrefix(r.Text, shell.ErrStalled.Error()); stalled && !r.Yes {
			return message.Reply{}, fmt.Errorf("%s is %w%s", t.node.PeerName(to), shell.ErrStalled, why)
		}
		return r, nil
	case <-waits.disconnected:
		return message.Reply{}, fmt.Errorf("%w from %s: the connection broke", errNoReply, t.node.PeerName(to))
	case <-late.C:
		return message.Reply{}, fmt.Errorf("%w from %s in time", errNoReply, t.node.PeerName(to))
	case <-ctx.Done():
		return message.Reply{}, fmt.Errorf("%w from %s: %w", errNoReply, t.node.PeerName(to), context.Cause(ctx))
	}
}

// replyIfStalled turns a question down while the loop takes no frames, and reports whether it did. The peer would wait
// for minutes, perhaps with a frozen container. The first release would refuse its own claim on that no.
func (t *Tree) replyIfStalled(f session.Frame) bool {
	why := t.WhyStalled()
	if why == "" || f.Type != message.TypeAsk || t.node.IsFirstRelease(f.From) {
		return false
	}
	q, err := message.DecodeAsk(f.Payload)
	if err != nil {
		return false // the loop ends the session
	}
	r := message.Reply{Tree: t.Name, ID: q.ID, Text: shell.ErrStalled.Error() + why}
	return t.node.Hub().Send(f.From, message.TypeReply, r.Encode()) == nil
}

// asked answers a peer's question in the background. It runs in the loop.
func (t *Tree) asked(ctx context.Context, from signature.NodeID, q message.Ask, s *peerSession) error {
	reply := func(ctx context.Context, r message.Reply) {
		r.Tree, r.ID = t.Name, q.ID
		// A disconnected peer asks again if it still needs the answer.
		err := t.Send(ctx, from, message.TypeReply, r.Encode())
		if err != nil {
			t.Log.Debug("not answered", "peer", t.node.PeerName(from), "err", err)
		}
	}
	if *s.answering >= maxAsked {
		return fmt.Errorf("%w: more than %d questions at once", shell.ErrProtocol, maxAsked)
	}
	*s.answering++
	done := func() {}
	if q.Verb == message.Start {
		done = t.Units.NoteStart(unit.Name(q.Unit))
	}
	t.Go(func() error {
		ended := ctx
		ctx, cancel := context.WithTimeout(ctx, q.Timeout)
		defer cancel()
		body, err := t.answer(ctx, from, q)
		done()
		if err != nil {
			reply(ended, message.Reply{Text: err.Error(), Body: body})
		} else {
			reply(ended, message.Reply{Yes: true, Body: body})
		}
		// Only the loop touches the counter.
		if err := t.Call(ended, func() { *s.answering-- }); err != nil && ended.Err() == nil {
			return err
		}
		return nil
	})
	return nil
}

// answer passes a peer's question to the feature that handles it. A nil error means yes.
func (t *Tree) answer(ctx context.Context, from signature.NodeID, q message.Ask) ([]byte, error) {
	switch q.Verb {
	case message.Digests, message.States, message.Reread:
		return t.Checker.Answer(ctx, q)
	case message.Sample:
		return t.Exchange.AnswerSample(ctx, q)
	case message.DataSize:
		return t.Exchange.AnswerDataSize(ctx, q)
	case message.Related:
		return t.Exchange.AnswerRelated(ctx, q)
	case message.Clock:
		return binary.BigEndian.AppendUint64(nil, uint64(clock.Now().UnixNano())), nil
	}
	u, err := t.unitAsked(q)
	if err != nil {
		return nil, err
	}
	switch q.Verb {
	case message.Applied:
		if len(q.Body) > 0 {
			return t.Units.Points.Answer(ctx, u, q)
		}
	case message.Moves:
		return message.EncodeMoves(t.Units.Moves(u)), nil
	case message.Side:
		return t.Splits.AnswerSide(ctx, u, from, q.Body)
	case message.Start:
		if err := t.Operations.BeingReplaced(u); err != nil { // a cede that is still under way would release the new lease
			return nil, err
		}
		return t.Units.TakeOver(ctx, u, from)
	case message.Knows:
		k, err := t.Units.KnownAfterTerm(ctx, u)
		return message.EncodeKnown(k), err
	case message.Pin:
		var id signature.Case
		if copy(id[:], q.Body) != len(q.Body) || len(q.Body) != len(id) {
			return nil, fmt.Errorf("a case of %d bytes", len(q.Body))
		}
		return nil, t.Kept.Pin(id)
	}
	return nil, t.answerUnit(ctx, from, u, q)
}

func (t *Tree) unitAsked(q message.Ask) (unit.Name, error) {
	u := unit.Name(q.Unit)
	if !t.Config().Units.Names(u) {
		return "", fmt.Errorf("%s has no unit %s; units are %q there", t.node.Name(), u.Quote(), t.Config().Unit)
	}
	return u, nil
}

func (t *Tree) answerUnit(ctx context.Context, from signature.NodeID, u unit.Name, q message.Ask) error {
	switch q.Verb {
	case message.Ready:
		return t.Units.ReadyToTake(ctx, u, from)
	case message.Applied:
		return t.Units.AwaitApplied(ctx, u, q.Known)
	case message.Cede:
		return t.Operations.Cede(ctx, u, from)
	case message.Revive:
		return t.Operations.Revive(ctx, u, len(q.Body) > 0)
	case message.HandBack:
		return t.Operations.HandBack(ctx, u, from)
	case message.Runs:
		return t.Units.AnswerRuns(ctx, u)
	}
	return fmt.Errorf("%s does not know what is asked", t.node.Name())
}
