package exchange

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/clsync/clsync/node/replica"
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
	begin := ctx != nil && !ended && r.runs[p.Lane] < 2 && allowsLane(r.want, p.Lane)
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
		switch p.Lane {
		case message.InlineLane:
			whole, err = x.receiveInline(ctx, r, s)
		case message.PatchLane:
			err = x.receivePatchFile(ctx, p, r, s)
		default:
			err = x.receiveContents(ctx, p, r, s)
		}
		r.mu.Lock()
		r.broken = r.broken || !whole
		r.open--
		r.err = errors.Join(r.err, err)
		r.mu.Unlock()
		return nil
	})
}

// allowsLane reports whether a want may be answered in a lane.
func allowsLane(w message.Want, lane uint8) bool {
	switch lane {
	case w.Lane:
		return true
	case message.InlineLane:
		return w.Inline > 0
	case message.PatchLane:
		return w.PatchFile > 0
	case uint8(rsync.Small), uint8(rsync.LargeCompare): // the sender knows better how a content is related to its basis
		return rsync.Lane(w.Lane) != rsync.Small && slices.ContainsFunc(w.Items, func(it message.Item) bool { return it.Basis.Size > 0 })
	}
	return false
}

// receiveContents runs the receiving rsync for items of the want.
func (x *Exchange) receiveContents(ctx context.Context, p message.Push, r *receiving, s *session.Stream) error {
	run := rsyncRun{lane: rsync.Lane(p.Lane), folder: root.BatchName(p.Batch), items: r.want.Items, data: r.allotted}
	if r.lane == rsync.LargeReflink && run.lane != rsync.LargeReflink {
		// The clone would be taken for what rsync has written so far.
		if err := x.root.UseOnce(ctx, func(_ *inspect.Root, d *disk.Tree) error { return d.ClearUncollected(run.folder) }); err != nil {
			return x.unusableStaging(ctx, s, err)
		}
	}
	if run.lane == rsync.LargeCompare {
		defer x.linkBases(ctx, run.folder, r.items)()
	}
	received, err := x.runReceiver(ctx, r, p, s, run)
	r.rsyncBytes, r.lane = r.rsyncBytes+received, run.lane
	return err
}

// unusableStaging rejects a stream. It returns err, unless that comes from the end of ctx.
func (x *Exchange) unusableStaging(ctx context.Context, s *session.Stream, err error) error {
	if x.node.Reject(s, "staging is not usable"); ctx.Err() != nil {
		return nil
	}
	return err
}

// An rsyncRun says what a receiving rsync may write, and where.
type rsyncRun struct {
	lane   rsync.Lane
	folder string // in staging
	items  []message.Item
	data   root.DataSizes
}

// runReceiver runs the receiving rsync on a stream. The peer's command line is only compared;
// rsync.Receive composes the one that runs.
//
// An error means that this disk cannot take the contents. Status shows it, and such paths are no part
// of a split (see replica.TermBegun). So a broken transfer is no error: another peer may serve them.
func (x *Exchange) runReceiver(ctx context.Context, r *receiving, p message.Push, s *session.Stream, run rsyncRun) (received int64, err error) {
	from, lane := r.from, run.lane
	if err := rsync.CheckPeerArgs(lane, root.BatchName(p.Batch), compareDest(lane), p.Argv); err != nil {
		// Other arguments are no protocol error: the peer may have another build of rsync.
		x.node.Reject(s, err.Error())
		x.node.Distrust(from, err)
		return 0, nil
	}
	if err := s.Accept(ctx); err != nil {
		return 0, nil // the sender notices as well
	}
	x.RsyncRuns.Add(1)
	dir := x.tree.Config().Path
	room := x.root.RoomNow(ctx)
	q := quotaOf(run.items, run.data, room-x.root.Arriving())
	ctx, cancel := context.WithCancelCause(ctx)
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel(nil)
	watch.Go(func() { cancel(x.watchQuota(ctx, q, room)) })
	conn := &serverConn{Stream: s, quota: q.stream}
	if p.Lane != message.PatchLane {
		watch.Go(func() { cancel(x.awaitSuperseded(ctx, r.items)) })
		watch.Go(func() { x.hashAhead(ctx, r.want, lane) })
		watch.Go(func() { x.noteResumable(ctx, r.want, conn) })
	}
	res, err := rsync.Receive(ctx, rsync.ReceiveSpec{
		Binary: x.node.Rsync().Path, Unconfined: !x.node.Rsync().Confines(),
		Lane: lane, Limits: rsync.Limits{FileSize: uint64(q.file)},
		StagingDir: dir + "/" + signature.Private + "/staging/" + run.folder, TreeRoot: dir,
		CompareDest: compareDest(lane), Build: rsync.Build(p.Argv), Dense: rsync.Dense(p.Argv),
		Jail: x.node.Rsync().Jail, Logger: x.tree.Log,
	}, conn)
	if why := context.Cause(ctx); errors.Is(why, signature.ErrReserve) {
		return res.In, why
	} else if err == nil || why != nil {
		return res.In, nil
	}
	x.tree.Log.Warn("receiving rsync", "peer", x.node.PeerName(from), "lane", lane, "err", err)
	if res.BrokeOff(err) {
		return res.In, nil
	}
	return res.In, err
}

var errSuperseded = errors.New("nothing of the transfer is needed any more")

// awaitSuperseded returns when ctx ends, or with an error when all items are superseded. A large file that
// was deleted would otherwise fill a slow link for hours.
func (x *Exchange) awaitSuperseded(ctx context.Context, items []replica.FetchItem) error {
	for shell.Sleep(ctx, time.Second) {
		if x.areSuperseded(ctx, items) {
			return errSuperseded
		}
	}
	return nil
}

func (x *Exchange) areSuperseded(ctx context.Context, items []replica.FetchItem) bool {
	needed := make(chan bool, 1)
	return x.tree.Call(ctx, func() {
		needed <- slices.ContainsFunc(items, func(it replica.FetchItem) bool { return !x.tree.Core().IsSuperseded(it) })
	}) == nil && !<-needed
}

// aheadFrom is the size from which a file is hashed while rsync writes it.
const aheadFrom = 16 << 20

// hashAhead does that until ctx ends. A file that is patched in place does not show how far rsync has got.
func (x *Exchange) hashAhead(ctx context.Context, w message.Want, lane rsync.Lane) {
	if len(w.Items) != 1 || w.Items[0].Size < aheadFrom || lane == rsync.LargeReflink {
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
