package failover

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// NoteMove appends to a unit's history. Only people read that, so a failure is just logged.
func (us *Units) NoteMove(u unit.Name, format string, args ...any) {
	us.historyMu.Lock()
	defer us.historyMu.Unlock()
	all := append(us.Moves(u), message.Move{When: clock.Now().UnixNano(), What: fmt.Sprintf(format, args...)})
	if err := shell.WriteJSON(us.tree.UnitFile("history", u), all[max(0, len(all)-message.MaxMoves):]); err != nil {
		us.tree.Log.Warn("history cannot be written", "unit", u.Quote(), "err", err)
	}
}

// Moves returns this node's history of a unit.
func (us *Units) Moves(u unit.Name) (all []message.Move) {
	if err := shell.ReadJSON(us.tree.UnitFile("history", u), &all); err != nil {
		us.tree.Log.Warn("history cannot be read, and begins anew", "unit", u.Quote(), "err", err)
		return nil
	}
	return all
}

// noteClaim notes a term that has begun. A handover is noted once the unit runs.
func (us *Units) noteClaim(u unit.Name, term savedTerm, pending *pendingClaim) {
	what := fmt.Sprintf("claimed, epoch %d", term.epoch)
	if term.alone {
		what = "claimed without a majority"
	}
	switch {
	case pending.options.frozen:
		us.NoteMove(u, "%s: a handover has failed", what)
	case pending.start != nil && pending.start.Node == "":
		us.tree.Log.Warn("unit claimed before all its changes have landed", "unit", u.Quote(), "what", pending.start.String())
		us.NoteMove(u, "%s. %s", what, pending.start)
	case pending.start != nil:
		us.tree.Log.Warn("unit taken over from a node that did not let it go", "unit", u.Quote(), "peer", pending.start.Node, "what", pending.start.String())
		us.NoteMove(u, "%s: %s had not let it go. %s", what, pending.start.Node, pending.start)
	case pending.options.from.IsZero():
		us.NoteMove(u, "%s", what)
	}
}

// History merges what this node and the connected ones remember of the moves of a unit.
func (us *Units) History(ctx context.Context, u unit.Name) (h control.History, err error) {
	add := func(node string, moves ...message.Move) {
		for _, m := range moves {
			h.Moves = append(h.Moves, control.Move{When: time.Unix(0, m.When).UTC(), Node: node, What: m.What})
		}
	}
	add(us.tree.Node.Name(), us.Moves(u)...)
	if err := us.tree.Call(context.WithoutCancel(ctx), func() {
		for _, d := range us.tree.Core().Decisions(string(u)) {
			add(us.tree.Node.KnownName(d.Dot.Actor.Node), message.Move{When: d.When, What: "decided that the variant of " + us.tree.Node.KnownName(d.Winner) + " stays: " + d.Why})
		}
		for id := range us.tree.Core().Members() {
			h.Unasked = append(h.Unasked, us.tree.Node.KnownName(id))
		}
	}); err != nil {
		return h, err
	}
	peers, _, err := us.Points.Peers(ctx, u)
	for _, id := range peers {
		r, _ := us.tree.AskUnlessSilent(ctx, id, message.Ask{Verb: message.Moves, Unit: string(u), Timeout: shell.AskTimeout})
		if moves, err := message.DecodeMoves(r.Body); r.Yes && err == nil {
			add(us.tree.Node.KnownName(id), moves...)
			h.Unasked = slices.DeleteFunc(h.Unasked, func(s string) bool { return s == us.tree.Node.KnownName(id) })
		}
	}
	slices.Sort(h.Unasked)
	slices.SortStableFunc(h.Moves, func(a, b control.Move) int { return a.When.Compare(b.When) })
	return h, err
}
