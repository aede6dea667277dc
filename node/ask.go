package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// asks are the questions that this node has put to others.
type asks struct {
	mu   sync.Mutex
	last uint64
	open map[uint64]*asking
}

type asking struct {
	to    signature.NodeID
	reply chan message.Reply // of one
	gone  chan struct{}      // closed when the session ends
}

// errNoReply is why it is unknown what became of a question.
var errNoReply = errors.New("no answer")

// errStandsStill is the answer of a node where what is in the unit does not run. Its text
// is part of the protocol: any other means that it is not known.
var errStandsStill = errors.New("stands still")

// maxAsked bounds the questions of one peer that are worked on at once.
const maxAsked = 8

func (a *asks) begin(to signature.NodeID) (uint64, *asking) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.open == nil {
		a.open = map[uint64]*asking{}
	}
	for a.last == 0 { // an answer to an earlier run of the daemon must find nobody who asked
		a.last = rand.Uint64() >> 1
	}
	a.last++
	q := &asking{to: to, reply: make(chan message.Reply, 1), gone: make(chan struct{})}
	a.open[a.last] = q
	return a.last, q
}

func (a *asks) end(id uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.open, id)
}

// replied hands an answer to who waits for it. One that nobody waits for any more, or
// that comes from another peer than was asked, is dropped.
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

// abandon ends what was asked of a peer whose session has ended.
func (a *asks) abandon(from signature.NodeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, q := range a.open {
		if q.to == from {
			close(q.gone)
			delete(a.open, id)
		}
	}
}

// askPeer puts a question to a peer and waits for the answer, up to its patience. errNoReply
// means that the peer may have done what was asked, or not.
func (t *tree) askPeer(ctx context.Context, to signature.NodeID, q message.Ask) (message.Reply, error) {
	id, waits := t.asks.begin(to)
	defer t.asks.end(id)
	q.Tree, q.ID = t.name, id
	if err := t.sendWaiting(ctx, to, message.TypeAsk, q.Encode()); err != nil {
		return message.Reply{}, fmt.Errorf("ask %s: %w", t.node.peerName(to), err)
	}
	late := time.NewTimer(q.Patience + patience)
	defer late.Stop()
	select {
	case r := <-waits.reply:
		return r, nil
	case <-waits.gone:
		return message.Reply{}, fmt.Errorf("%w from %s: the connection broke", errNoReply, t.node.peerName(to))
	case <-late.C:
		return message.Reply{}, fmt.Errorf("%w from %s in time", errNoReply, t.node.peerName(to))
	case <-ctx.Done():
		return message.Reply{}, fmt.Errorf("%w from %s: %w", errNoReply, t.node.peerName(to), context.Cause(ctx))
	}
}

// request is askPeer where a no is an error.
func (t *tree) request(ctx context.Context, to signature.NodeID, q message.Ask) (message.Reply, error) {
	if q.Verb > message.Knows && t.node.isFirstRelease(to) {
		return message.Reply{}, fmt.Errorf("%s is not connected, or of a release that cannot do this for another node", t.node.knownName(to))
	}
	r, err := t.askPeer(ctx, to, q)
	if err == nil && !r.Yes {
		err = errors.New(r.Text)
	}
	return r, err
}

// asked answers a peer's question in the background. It is run by the tree's goroutine.
func (t *tree) asked(ctx context.Context, from signature.NodeID, q message.Ask, s *peerSession) error {
	reply := func(ctx context.Context, r message.Reply) {
		r.Tree, r.ID = t.name, q.ID
		// A peer that is gone asks again, if it still wants to know.
		err := t.sendWaiting(ctx, from, message.TypeReply, r.Encode())
		if err != nil {
			t.log.Debug("not answered", "peer", t.node.peerName(from), "err", err)
		}
	}
	if *s.answering >= maxAsked {
		return fmt.Errorf("%w: more than %d questions at once", ErrProtocol, maxAsked)
	}
	*s.answering++
	t.background.Go(func() error {
		ended := ctx
		ctx, cancel := context.WithTimeout(ctx, q.Patience)
		defer cancel()
		body, err := t.answer(ctx, from, q)
		if err != nil {
			reply(ended, message.Reply{Text: err.Error(), Body: body})
		} else {
			reply(ended, message.Reply{Yes: true, Body: body})
		}
		// Only the tree's goroutine counts.
		if err := t.call(ended, func() { *s.answering-- }); err != nil && ended.Err() == nil {
			return err
		}
		return nil
	})
	return nil
}

// answer does what a peer asks. Without an error it is yes.
func (t *tree) answer(ctx context.Context, from signature.NodeID, q message.Ask) ([]byte, error) {
	switch q.Verb {
	case message.Digests, message.States, message.Reread:
		return t.report(ctx, q)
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
			return t.answerPoint(ctx, u, q)
		}
	case message.Moves:
		return message.EncodeMoves(t.moves(u)), nil
	case message.Side:
		return t.answerSide(ctx, u, from, q.Body)
	case message.Start:
		return t.takeOver(ctx, u, from)
	case message.Knows:
		k, err := t.known(ctx, u)
		return message.EncodeKnown(k), err
	case message.Pin:
		var id signature.Case
		if copy(id[:], q.Body) != len(q.Body) || len(q.Body) != len(id) {
			return nil, fmt.Errorf("a case of %d bytes", len(q.Body))
		}
		return nil, t.pin(id)
	}
	return nil, t.answerUnit(ctx, from, u, q)
}

// madeHere returns how far this node has changed the tree.
func (t *tree) madeHere(ctx context.Context) (signature.VersionVector, error) {
	var k signature.VersionVector
	if err := t.call(context.WithoutCancel(ctx), func() { k = t.core.Known().Clone() }); err != nil {
		return nil, fmt.Errorf("what was made of it here is not known: %w", err)
	}
	maps.DeleteFunc(k, func(a signature.Actor, _ uint64) bool { return a.Node != t.node.id })
	return k, nil
}

func (t *tree) unitAsked(q message.Ask) (unit.Name, error) {
	u := unit.Name(q.Unit)
	if !t.cfg.Load().Units.Names(u) {
		return "", fmt.Errorf("%s has no unit %s; units are %q there", t.node.name, u.Quote(), t.cfg.Load().Unit)
	}
	return u, nil
}

func (t *tree) answerUnit(ctx context.Context, from signature.NodeID, u unit.Name, q message.Ask) error {
	switch q.Verb {
	case message.Ready:
		return t.readyToTake(ctx, u, from)
	case message.Applied:
		return t.landedAll(ctx, u, q.Known)
	case message.Cede:
		return t.cede(ctx, u, from)
	case message.Revive:
		return t.revive(ctx, u, len(q.Body) > 0)
	case message.HandBack:
		return t.handBack(ctx, u, from)
	case message.Runs:
		runs, err := t.runs(ctx, u)
		if err == nil && !runs {
			return errStandsStill
		}
		return err
	}
	return fmt.Errorf("%s does not know what is asked", t.node.name)
}

// answerSide tells the deciding node what this node knows as a party of a split.
func (t *tree) answerSide(ctx context.Context, u unit.Name, from signature.NodeID, body []byte) ([]byte, error) {
	a, err := message.DecodeSideAsk(body)
	if err != nil {
		return nil, err
	}
	if err := t.splitHere(ctx, u, from); err != nil {
		return nil, err
	}
	r, err := t.sideReply(ctx, u, a)
	return r.Encode(), err
}

// takeOver starts a unit that a peer hands over. On failure it also returns the encoded version
// vector of the changes made here, which the peer discards.
func (t *tree) takeOver(ctx context.Context, u unit.Name, from signature.NodeID) ([]byte, error) {
	t.log.Info("taking over", "unit", u.Quote(), "peer", t.node.peerName(from))
	err := t.startUnit(ctx, u, from)
	if err == nil {
		t.noteMove(u, "taken over from %s, by a handover", t.node.knownName(from))
	}
	if err == nil || t.leaseHeld(u) {
		return nil, err // or it is held for somebody who has claimed it here meanwhile
	}
	k, kerr := t.madeHere(ctx)
	return message.EncodeKnown(k), errors.Join(err, kerr)
}

// readyToTake returns nil if this node could take a unit over from a peer now.
func (t *tree) readyToTake(ctx context.Context, u unit.Name, from signature.NodeID) error {
	if err := t.settled(ctx, u); err != nil {
		return err
	}
	if err := t.mayTake(ctx, u); err != nil {
		return err
	}
	return t.node.leases.mayInherit(ctx, t, u, from)
}
