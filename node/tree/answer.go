package tree

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
)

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
	answering := s.answering
	if answering.Load() >= 2*maxAsked { // a reply may bring the next question before its own is counted off
		return fmt.Errorf("%w: more than %d questions at once", shell.ErrProtocol, maxAsked)
	}
	answering.Add(1)
	done := func() {}
	if q.Verb == message.Start {
		done = t.Units.NoteStart(unit.Name(q.Unit))
	}
	t.Go(func() error {
		defer answering.Add(-1)
		body, err := t.answer(ctx, from, q)
		done()
		r := message.Reply{Tree: t.Name, ID: q.ID, Yes: err == nil, Body: body}
		if err != nil {
			r.Text = err.Error()
		}
		// A disconnected peer asks again if it still needs the answer.
		if err := t.Send(ctx, from, message.TypeReply, r.Encode()); err != nil {
			t.Log.Debug("not answered", "peer", t.node.PeerName(from), "err", err)
		}
		return nil
	})
	return nil
}

// answer passes a peer's question to the feature that handles it. A nil error means yes.
func (t *Tree) answer(untimed context.Context, from signature.NodeID, q message.Ask) ([]byte, error) {
	ctx, cancel := context.WithTimeout(untimed, q.Timeout)
	defer cancel()
	switch q.Verb {
	case message.Digests, message.States, message.Reread:
		return t.Checker.Answer(ctx, q)
	case message.Sample:
		return t.Exchange.AnswerSample(ctx, q)
	case message.DataSize:
		return t.Exchange.AnswerDataSize(ctx, q)
	case message.Related:
		return t.Exchange.AnswerRelated(ctx, from, q)
	case message.Marks:
		return t.Exchange.AnswerMarks(ctx, q)
	case message.Deletions:
		return t.answerDeletions(ctx)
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
		return nil, t.Units.AwaitApplied(untimed, u, q.Known, q.Timeout)
	case message.Moves:
		return message.EncodeMoves(t.Units.Moves(u)), nil
	case message.Side:
		return t.Splits.AnswerSide(ctx, u, from, q.Body)
	case message.Start:
		if err := t.Operations.BeingReplaced(u); err != nil { // a cede that is still under way would release the new lease
			return nil, err
		}
		return t.Units.TakeOver(ctx, u, from)
	case message.Flush:
		return nil, t.Units.AnswerFlush(untimed, u, q.Body)
	case message.Knows:
		k, err := t.Units.KnownAfterTerm(untimed, u, q.Timeout)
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
		return "", fmt.Errorf("%s%s%s; units are %q there", t.node.Name(), message.HasNoUnit, u.Quote(), t.Config().Unit)
	}
	return u, nil
}

func (t *Tree) answerUnit(ctx context.Context, from signature.NodeID, u unit.Name, q message.Ask) error {
	switch q.Verb {
	case message.Ready:
		return t.Units.ReadyToTake(ctx, u, from)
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
