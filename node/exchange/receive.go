package exchange

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/rsync"
	"github.com/clsync/clsync/transfer/session"
)

// AcceptPush receives a stream that a peer opened to push a batch. A late one is rejected. One that
// does not match any want is a protocol error.
func (x *Exchange) AcceptPush(from signature.NodeID, p message.Push, s *session.Stream) {
	breach := func(why string) {
		x.node.Reject(s, why)
		x.node.Expel(from, fmt.Errorf("tree %s: %w: push of batch %d: %s", x.tree.Name, shell.ErrProtocol, p.Batch, why))
	}
	if !x.Batches.asked(from, p.Batch) {
		breach("no such batch")
		return
	}
	r := x.Batches.get(from, p.Batch)
	if r == nil {
		x.node.Reject(s, "batch was given up")
		return
	}
	r.mu.Lock()
	ctx, ended := r.ctx, r.ended
	inlined := p.Lane == message.InlineLane && r.want.Inline > 0
	begin := ctx != nil && !ended && r.runs[p.Lane] < 2 && (inlined || p.Lane == r.want.Lane)
	if begin {
		r.runs[p.Lane]++
		r.open++
		r.streams.Add(1)
	}
	r.mu.Unlock()
	switch {
	case begin:
	case ended:
		x.node.Reject(s, "batch was given up")
		return
	default:
		breach("not as it was asked for")
		return
	}
	x.tree.Go(func() error {
		defer r.streams.Done()
		r.turn.Lock()
		defer r.turn.Unlock()
		ctx, cancel := context.WithTimeout(ctx, transferTime(r.want))
		defer cancel()
		var err error
		whole := true
		if inlined {
			whole, err = x.receiveInline(ctx, r, s)
		} else {
			err = x.runReceiver(ctx, from, p, r, s)
		}
		r.mu.Lock()
		r.broken = r.broken || !whole
		r.open--
		r.err = errors.Join(r.err, err)
		r.mu.Unlock()
		return nil
	})
}

// runReceiver runs the receiving rsync on a stream. The peer's command line is only compared;
// rsync.Receive composes the one that runs.
//
// An error means that this disk cannot take the contents. Status shows it, and such paths are no part
// of a split (see replica.TermBegun). So a broken transfer is no error: another peer may serve them.
func (x *Exchange) runReceiver(ctx context.Context, from signature.NodeID, p message.Push, r *receiving, s *session.Stream) error {
	batch, lane := root.BatchName(p.Batch), rsync.Lane(r.want.Lane)
	if err := rsync.CheckPeerArgs(lane, batch, compareDest(lane), p.Argv); err != nil {
		// Other arguments are no protocol error: the peer may have another build of rsync.
		x.node.Reject(s, err.Error())
		x.node.Distrust(from, err)
		return nil
	}
	if err := s.Accept(ctx); err != nil {
		return nil // the sender notices as well
	}
	x.RsyncRuns.Add(1)
	dir := x.tree.Config().Path
	room := x.root.RoomNow(ctx)
	q := quotaOf(r.want, r.allotted, room-x.root.Arriving())
	ctx, cancel := context.WithCancelCause(ctx)
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel(nil)
	watch.Go(func() { cancel(x.watchQuota(ctx, q, room)) })
	watch.Go(func() { x.hashAhead(ctx, r.want) })
	conn := &serverConn{Stream: s, quota: q.stream}
	watch.Go(func() { x.noteResumable(ctx, r.want, conn) })
	res, err := rsync.Receive(ctx, rsync.ReceiveSpec{
		Binary: x.node.Rsync().Path, Unconfined: !x.node.Rsync().Confines(),
		Lane: lane, Limits: rsync.Limits{FileSize: uint64(q.file)},
		StagingDir: dir + "/" + signature.Private + "/staging/" + batch, TreeRoot: dir,
		CompareDest: compareDest(lane), Build: rsync.Build(p.Argv), Dense: rsync.Dense(p.Argv),
		Jail: x.node.Rsync().Jail, Logger: x.tree.Log,
	}, conn)
	r.rsyncBytes += res.In
	if why := context.Cause(ctx); errors.Is(why, root.ErrReserve) {
		return why
	} else if err == nil || why != nil {
		return nil
	}
	x.tree.Log.Warn("receiving rsync", "peer", x.node.PeerName(from), "err", err)
	if res.BrokeOff(err) {
		return nil
	}
	return err
}

// aheadFrom is the size from which a file is hashed while rsync writes it.
const aheadFrom = 16 << 20

// hashAhead does that until ctx ends. A file that is patched in place does not show how far rsync has got.
func (x *Exchange) hashAhead(ctx context.Context, w message.Want) {
	if len(w.Items) != 1 || w.Items[0].Size < aheadFrom || rsync.Lane(w.Lane) == rsync.LargeReflink {
		return
	}
	if err := x.root.UseOnce(ctx, func(_ *inspect.Root, d *disk.Tree) error {
		staged := d.Staging()
		defer staged.Close()
		return staged.HashAhead(ctx, root.BatchName(w.Batch), w.Items[0].Path, w.Items[0].Size)
	}); err != nil && ctx.Err() == nil {
		x.tree.Log.Debug("hashed only after the transfer", "path", w.Items[0].Path.Quote(), "err", err)
	}
}
