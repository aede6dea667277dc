package exchange

import (
	"context"
	"encoding/binary"
	"os"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
)

// A sender has the marks only of contents that it has hashed lately. Most files that are replaced are older, so it
// asks the receiver, which still has the old content.

// marksTime is long because the peer may have to seek for each mark. The rest of prepareTime is for the other items.
const marksTime = prepareTime / 2

// marksOf returns the marks of the content that a peer has at p. They are not known if the peer has another, or is slow.
func (x *Exchange) marksOf(ctx context.Context, peer signature.NodeID, p signature.Path, id blocks.ID) blocks.Marks {
	if m := x.root.Blocks().Get(id).Marks(); m.Known() || id.Size < blocks.MarkedSize {
		return m
	}
	ctx, cancel := context.WithTimeout(ctx, marksTime)
	defer cancel()
	deadline, _ := ctx.Deadline()
	body, err := binary.Append(nil, binary.BigEndian, id)
	var reply message.Reply
	if err == nil {
		reply, err = x.tree.AskYes(ctx, peer, message.Ask{Verb: message.Marks, Unit: string(p), Timeout: max(0, time.Until(deadline)), Body: body})
	}
	if err != nil {
		x.tree.Log.Debug("the marks of a basis are not known", "path", p.Quote(), "err", err)
		return blocks.Marks{}
	}
	return blocks.DecodeMarks(reply.Body, id.Size)
}

// AnswerMarks answers that question.
func (x *Exchange) AnswerMarks(ctx context.Context, q message.Ask) (marks []byte, err error) {
	var id blocks.ID
	if n, err := binary.Decode(q.Body, binary.BigEndian, &id); err != nil || n != len(q.Body) {
		return nil, errNotServed
	}
	if b := x.stagedBasisAt(ctx, signature.Path(q.Unit)); b != nil && blocks.IDOf(b.Hash, b.Size) == id {
		return x.stagedMarks(ctx, b)
	}
	isAsked := func(s signature.Signature) bool { return blocks.IDOf(s.Hash, s.Size) == id }
	err = x.withServed(ctx, signature.Path(q.Unit), isAsked, func(f *os.File, size int64) (err error) {
		marks, err = blocks.ReadMarks(ctxReader{ctx, f}, size)
		return err
	})
	return marks, err
}

func (x *Exchange) stagedBasisAt(ctx context.Context, p signature.Path) *replica.StagedBasis {
	found := make(chan *replica.StagedBasis, 1)
	if x.tree.Call(ctx, func() { found <- x.tree.Core().StagedBasisAt(p) }) != nil {
		return nil
	}
	return <-found
}

func (x *Exchange) stagedMarks(ctx context.Context, b *replica.StagedBasis) (marks []byte, err error) {
	err = x.root.UseOnce(ctx, func(_ *inspect.Root, d *disk.Tree) error {
		f, err := openContent(d, contentOf(b.Staged))
		if err != nil {
			return err
		}
		defer f.Close()
		marks, err = blocks.ReadMarks(ctxReader{ctx, f}, b.Size)
		return err
	})
	return marks, err
}
