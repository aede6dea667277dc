package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// noteMove adds to what this node remembers of a unit's comings and goings. It is for people:
// nothing fails if it cannot be written.
func (t *tree) noteMove(u unit.Name, format string, args ...any) {
	t.history.Lock()
	defer t.history.Unlock()
	all := append(t.moves(u), message.Move{When: clock.Now().UnixNano(), What: fmt.Sprintf(format, args...)})
	if err := writeJSON(t.unitFile("history", u), all[max(0, len(all)-message.MaxMoves):]); err != nil {
		t.log.Warn("history cannot be written", "unit", u.Quote(), "err", err)
	}
}

func (t *tree) moves(u unit.Name) (all []message.Move) {
	if err := readJSON(t.unitFile("history", u), &all); err != nil {
		t.log.Warn("history cannot be read, and begins anew", "unit", u.Quote(), "err", err)
		return nil
	}
	return all
}

// noteClaim notes a term that has begun. A handover is noted once the unit runs.
func (t *tree) noteClaim(u unit.Name, term heldNote, e *entry) {
	what := fmt.Sprintf("claimed, epoch %d", term.epoch)
	if term.alone {
		what = "claimed without a majority"
	}
	switch {
	case e.asked.frozen:
		t.noteMove(u, "%s: a handover has failed", what)
	case e.start != nil:
		t.log.Warn("unit taken over from a node that did not let it go", "unit", u.Quote(), "peer", e.start.Node, "what", e.start.String())
		t.noteMove(u, "%s: %s had not let it go. %s", what, e.start.Node, e.start)
	case e.asked.from.IsZero():
		t.noteMove(u, "%s", what)
	}
}

// UnitHistory returns when and why a unit has moved, as this node and the connected ones remember.
func (n *Node) UnitHistory(ctx context.Context, tree, name string) (h control.History, err error) {
	u := unit.Name(name)
	t, err := n.treeOfUnit(ctx, tree, u)
	if err != nil {
		return h, err
	}
	return t.unitHistory(ctx, u)
}

// unitHistory merges what this node and the connected ones remember of the moves of a unit.
func (t *tree) unitHistory(ctx context.Context, u unit.Name) (h control.History, err error) {
	add := func(node string, moves ...message.Move) {
		for _, m := range moves {
			h.Moves = append(h.Moves, control.Move{When: time.Unix(0, m.When).UTC(), Node: node, What: m.What})
		}
	}
	add(t.node.name, t.moves(u)...)
	if err := t.call(context.WithoutCancel(ctx), func() {
		for _, d := range t.core.Decisions(string(u)) {
			add(t.node.knownName(d.Dot.Actor.Node), message.Move{When: d.When, What: "decided that the variant of " + t.node.knownName(d.Winner) + " stays: " + d.Why})
		}
		for id := range t.core.Members() {
			h.Unasked = append(h.Unasked, t.node.knownName(id))
		}
	}); err != nil {
		return h, err
	}
	peers, _, err := t.pointPeers(ctx, u)
	for _, id := range peers {
		var r message.Reply
		unanswered := hold(ctx, t.enquiries, func() (err error) {
			r, err = t.request(ctx, id, message.Ask{Verb: message.Moves, Unit: string(u), Patience: askRound})
			return err
		})
		if moves, err := message.DecodeMoves(r.Body); unanswered == nil && err == nil {
			add(t.node.knownName(id), moves...)
			h.Unasked = slices.DeleteFunc(h.Unasked, func(s string) bool { return s == t.node.knownName(id) })
		}
	}
	slices.Sort(h.Unasked)
	slices.SortStableFunc(h.Moves, func(a, b control.Move) int { return a.When.Compare(b.When) })
	return h, err
}
