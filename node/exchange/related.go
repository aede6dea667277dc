package exchange

import (
	"context"
	"encoding/binary"
	"os"
	"slices"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/transfer/message"
)

// A want for a partial file leaves its sender no choice of route, nor does one that allows nothing inline. So the
// receiver asks beforehand whether rsync's search would find anything.

// dropUnrelatedBases returns the items of a task, all without a basis if none is worth a search. They share one lane.
func (x *Exchange) dropUnrelatedBases(ctx context.Context, task replica.FetchTask, live map[signature.Path]blocks.ID) []replica.FetchItem {
	items := slices.Clone(task.Items)
	for i, it := range items {
		if mayHaveDelta(it) && !x.isUnrelated(ctx, task.From, it, basisID(it, live)) {
			return task.Items
		}
		items[i].Basis, items[i].StagedBasis = false, nil
	}
	return items
}

// isUnrelated reports whether a peer finds that an item has hardly anything in common with another content.
func (x *Exchange) isUnrelated(ctx context.Context, from signature.NodeID, it replica.FetchItem, other blocks.ID) bool {
	if other.Size < blocks.MarkedSize || x.node.IsFirstRelease(from) {
		return false
	}
	body, err := binary.Append(it.Hash.Sum[:], binary.BigEndian, other)
	var reply message.Reply
	if err == nil {
		reply, err = x.tree.RequestInTurn(ctx, from, message.Ask{Verb: message.Related, Unit: string(it.Path), Timeout: shell.AskTimeout, Body: body})
	}
	return err == nil && string(reply.Body) == "\x00"
}

// AnswerRelated answers that question.
func (x *Exchange) AnswerRelated(ctx context.Context, from signature.NodeID, q message.Ask) ([]byte, error) {
	var asked struct {
		Sum   [32]byte
		Other blocks.ID
	}
	if n, err := binary.Decode(q.Body, binary.BigEndian, &asked); err != nil || n != len(q.Body) {
		return nil, errNotServed
	}
	p, related := signature.Path(q.Unit), []byte{1}
	other := x.marksOf(ctx, from, p, asked.Other)
	err := x.withServed(ctx, p, hasSum(asked.Sum[:]), func(f *os.File, size int64) error {
		if other.Likeness(ctxReader{ctx, f}, size) == blocks.Unrelated {
			related[0] = 0
		}
		return nil
	})
	return related, err
}
