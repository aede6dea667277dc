package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/inline"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/rsync"
	"github.com/clsync/clsync/transfer/session"
)

// patience is how long a peer may take to begin a push or to answer a want, beside
// the time in which it pushes. Others may have what it keeps us waiting for.
const patience = 2 * time.Minute

// A receiving is a batch that this node has asked for.
type receiving struct {
	from signature.NodeID

	mu      sync.Mutex
	ctx     context.Context // nil until it was asked for
	want    message.Want
	streams sync.WaitGroup
	open    int           // streams
	runs    map[uint8]int // by lane
	ended   bool
	broken  bool              // an inline stream broke off, which its sender does not learn
	err     error             // why our rsync could not receive; read when all streams have ended
	done    chan message.Done // the peer's answer; capacity 1
	gone    chan struct{}     // closed when the session ends

	turn   sync.Mutex // held by the stream that writes into staging; it guards inline
	inline *inline.Reader
}

// slowestRate, in bytes a second, is the least that a transfer has to make over its whole time.
// A peer that sends a byte now and then would else keep it open for ever.
const slowestRate = 4 << 10

// transferTime is how long a stream may take to carry the contents of a want.
func transferTime(w message.Want) time.Duration {
	seconds := 5 * patience.Seconds()
	for _, it := range w.Items {
		seconds += float64(it.Size) / slowestRate
	}
	return time.Duration(min(seconds, 1e9)) * time.Second
}

func (f *fetches) add(batch uint64, r *receiving) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.run == nil {
		f.run = map[uint64]*receiving{}
	}
	f.run[batch] = r
	f.last = max(f.last, batch)
}

func (f *fetches) remove(batch uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.run, batch)
}

func (f *fetches) get(from signature.NodeID, batch uint64) *receiving {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r := f.run[batch]; r != nil && r.from == from {
		return r
	}
	return nil
}

// begin lets the numbers of batches go on from an earlier run of the tree: what a
// peer still sends of that one is not taken for this one's.
func (f *fetches) begin(last uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last = last
}

func (f *fetches) latest() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.last
}

// asked tells whether a peer may take a batch for one that was asked of it: also one
// that was given up meanwhile.
func (f *fetches) asked(from signature.NodeID, batch uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := f.run[batch]
	return batch > 0 && batch <= f.last && (r == nil || r.from == from)
}

func (f *fetches) answered(from signature.NodeID, d message.Done) {
	if r := f.get(from, d.Batch); r != nil {
		select {
		case r.done <- d:
		default: // answered already
		}
	}
}

// abandon ends what was asked of a peer whose session has ended.
func (f *fetches) abandon(from signature.NodeID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range f.run {
		if r.from == from {
			select {
			case <-r.gone:
			default:
				close(r.gone)
			}
		}
	}
}

// fetch asks a peer for contents and waits for them in staging.
func (t *tree) fetch(ctx context.Context, task replica.FetchTask) {
	r := &receiving{from: task.From, runs: map[uint8]int{}, done: make(chan message.Done, 1), gone: make(chan struct{})}
	t.fetches.add(task.Batch, r)
	t.background.Go(func() error {
		defer t.fetches.remove(task.Batch)
		fit, rest, done := t.fit(ctx, task.Items)
		defer done()
		if task.Items = fit; len(fit) > 0 {
			rest = append(rest, t.stage(ctx, task, r)...)
		}
		t.post(ctx, replica.Fetched{Batch: task.Batch, Items: rest})
		return nil
	})
}

func (t *tree) receive(ctx context.Context, task replica.FetchTask, r *receiving) []replica.FetchedItem {
	items := make([]replica.FetchedItem, len(task.Items))
	for i, it := range task.Items {
		items[i] = replica.FetchedItem{FetchItem: it, Outcome: replica.Failed}
	}
	run := ctx
	ctx, cancel := context.WithCancel(run) // until the session ends
	defer cancel()
	var lane rsync.Lane
	var err error
	ok := t.root.with(ctx, func(root *inspect.Root) { lane, err = t.prepare(ctx, root, task) })
	if !ok {
		return items
	}
	if err != nil {
		t.log.Warn("cannot receive; tried again", "peer", t.node.peerName(task.From), "err", err)
		return failed(items, err)
	}
	fail.Point(fail.Staging)
	w := message.Want{Tree: t.name, Batch: task.Batch, Lane: uint8(lane), Inline: t.inlineLimit(task)}
	for _, it := range task.Items {
		w.Items = append(w.Items, message.Item{Path: it.Path, Dot: it.Dot, Hash: it.Hash, Size: it.Size})
	}
	r.mu.Lock()
	r.ctx, r.want, r.inline = ctx, w, inline.NewReader(w)
	r.mu.Unlock()
	if err := t.sendWaiting(ctx, task.From, message.TypeWant, w.Encode()); err != nil {
		return items
	}
	fail.Point(fail.Wanted)
	d, answered := r.wait(ctx, cancel)
	r.streams.Wait()
	if !answered {
		return items // our rsync may have failed by that alone
	}
	if r.err != nil {
		failed(items, r.err)
	}
	t.node.sends(task.From, r.begun() || slices.ContainsFunc(d.Answers, func(a message.Answer) bool { return a != message.Failed }))
	if len(d.Answers) != len(items) {
		t.node.rogue(task.From, fmt.Errorf("tree %s: %w: %d answers to %d wants", t.name, ErrProtocol, len(d.Answers), len(items)))
		return items
	}
	for i, a := range d.Answers {
		if a == message.Sealed && r.broken && w.Inlines(i) {
			d.Answers[i] = message.Failed
		}
	}
	// What is here is verified, whatever happens to the session.
	fail.Point(fail.Received)
	t.root.with(run, func(root *inspect.Root) { t.verify(run, root, task, d.Answers, items) })
	fail.Point(fail.Verified)
	return items
}

// wait waits for the peer's answer. From its end on no stream of the batch begins.
func (r *receiving) wait(ctx context.Context, cancel func()) (d message.Done, answered bool) {
	late := time.NewTicker(patience / 2)
	defer late.Stop()
	quiet := 0
	for {
		select {
		case d = <-r.done:
			answered = true
		case <-r.gone:
			cancel()
		case <-ctx.Done():
		case <-late.C:
			r.mu.Lock()
			if quiet++; r.open > 0 { // a stream has a time limit of its own
				quiet = 0
			}
			r.mu.Unlock()
			if quiet <= 2 {
				continue
			}
		}
		r.mu.Lock()
		r.ended = true
		r.mu.Unlock()
		return d, answered
	}
}

// begun tells whether the peer has begun to push.
func (r *receiving) begun() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.runs) > 0
}

// failed notes on all items why they are not here.
func failed(items []replica.FetchedItem, err error) []replica.FetchedItem {
	for i := range items {
		items[i].Err = err
	}
	return items
}

// prepare makes the batch's staging folder and chooses the lane. A clone of the live
// file can be patched in place: only what changed is written.
func (t *tree) prepare(ctx context.Context, root *inspect.Root, task replica.FetchTask) (rsync.Lane, error) {
	d, err := t.openDisk(root)
	if err != nil {
		return 0, err
	}
	defer d.Close()
	if _, err := d.Batch(batchName(task.Batch)); err != nil {
		return 0, err
	}
	if task.Lane != replica.Large || !task.Items[0].Basis {
		return rsync.Small, nil
	}
	switch err := d.Seed(ctx, batchName(task.Batch), task.Items[0].Path); {
	case err == nil:
		return rsync.LargeReflink, nil
	case errors.Is(err, disk.ErrNoReflink):
		return rsync.LargeCompare, nil
	case inspect.IsAbsent(err):
		return rsync.Small, nil
	default:
		return 0, err
	}
}

// verify compares what was staged with the hashes that were asked for.
func (t *tree) verify(ctx context.Context, root *inspect.Root, task replica.FetchTask, answers []message.Answer, items []replica.FetchedItem) {
	d, err := t.openDisk(root)
	if err != nil {
		t.log.Warn("cannot verify; fetched again", "err", err)
		return
	}
	defer d.Close()
	staged := d.Staging()
	defer staged.Close()
	for i := range items {
		it := &items[i]
		switch answers[i] {
		case message.NotHere:
			it.Outcome = replica.NotHere
			continue
		case message.Failed:
			continue
		}
		h, size, err := staged.Hash(ctx, batchName(task.Batch), it.Path)
		switch {
		case err == nil && h == it.Hash && size == it.Size:
			it.Outcome = replica.Got
		case err == nil:
			// Torn under rsync's hands, a disk that rots there, or a peer that lies:
			// not what its version names, so it is not wanted.
			t.node.distrust(task.From, fmt.Errorf("tree %s: content of %s is not what version %v names: a program writes it there through a mapping, its disk rots, or it lies", t.name, it.Path.Quote(), it.Dot))
			it.Outcome = replica.NotHere
		case inspect.IsAbsent(err):
			it.Outcome = replica.NotHere
		case errors.Is(err, inspect.ErrKind), errors.Is(err, unix.ELOOP):
			t.node.distrust(task.From, fmt.Errorf("tree %s: what came for %s is no file", t.name, it.Path.Quote()))
			it.Outcome = replica.NotHere
		default:
			t.log.Warn("staged content cannot be read", "path", it.Path.Quote(), "err", err)
		}
	}
}

// incoming takes in a stream that a peer opened to push a batch. One that comes too
// late is turned down; one that was never asked for so is a breach of the protocol.
func (t *tree) incoming(from signature.NodeID, p message.Push, s *session.Stream) {
	breach := func(why string) {
		t.node.reject(s, why)
		t.node.rogue(from, fmt.Errorf("tree %s: %w: push of batch %d: %s", t.name, ErrProtocol, p.Batch, why))
	}
	if !t.fetches.asked(from, p.Batch) {
		breach("no such batch")
		return
	}
	r := t.fetches.get(from, p.Batch)
	if r == nil {
		t.node.reject(s, "batch was given up")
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
		t.node.reject(s, "batch was given up")
		return
	default:
		breach("not as it was asked for")
		return
	}
	t.background.Go(func() error {
		defer r.streams.Done()
		r.turn.Lock()
		defer r.turn.Unlock()
		ctx, cancel := context.WithTimeout(ctx, transferTime(r.want))
		defer cancel()
		var err error
		whole := true
		if inlined {
			whole, err = t.receiveInline(ctx, r, s)
		} else {
			err = t.runReceiver(ctx, from, p, r.want, s)
		}
		r.mu.Lock()
		r.broken = r.broken || !whole
		r.open--
		r.err = errors.Join(r.err, err)
		r.mu.Unlock()
		return nil
	})
}

// upToRoot leads from a batch's staging folder to the tree's root.
const upToRoot = "../../.."

func compareDest(lane rsync.Lane) string {
	if lane == rsync.LargeCompare {
		return upToRoot
	}
	return ""
}

// runReceiver runs our rsync on a stream. The error is for the status: why contents
// cannot be received here. That a transfer broke off is none: others may have them, and what
// this disk does not take is no part of a split (replica.TermBegun).
func (t *tree) runReceiver(ctx context.Context, from signature.NodeID, p message.Push, w message.Want, s *session.Stream) error {
	batch, lane := batchName(p.Batch), rsync.Lane(w.Lane)
	if err := rsync.CheckPeerArgs(lane, batch, compareDest(lane), p.Argv); err != nil {
		// An rsync that puts it in other words than ours is no breach: it may be another build.
		t.node.reject(s, err.Error())
		t.node.distrust(from, err)
		return nil
	}
	if err := s.Accept(ctx); err != nil {
		return nil // the sender notices as well
	}
	t.rsyncRuns.Add(1)
	dir := t.cfg.Load().Path
	room := t.roomNow(ctx)
	q := quotaOf(w, room-t.arriving.Load())
	ctx, cancel := context.WithCancelCause(ctx)
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel(nil)
	watch.Go(func() { cancel(t.watchQuota(ctx, q, room)) })
	res, err := rsync.Receive(ctx, rsync.ReceiveSpec{
		Binary: t.node.rsync().Path, Unconfined: !t.node.rsync().Confines(),
		Lane: lane, Limits: rsync.Limits{FileSize: uint64(q.file)},
		StagingDir: dir + "/" + signature.Private + "/staging/" + batch, TreeRoot: dir,
		CompareDest: compareDest(lane), Build: rsync.Build(p.Argv), Jail: t.node.rsync().Jail, Logger: t.log,
	}, &serverConn{s, q.stream})
	if why := context.Cause(ctx); errors.Is(why, ErrReserve) {
		return why
	} else if err == nil || why != nil {
		return nil
	}
	t.log.Warn("receiving rsync", "peer", t.node.peerName(from), "err", err)
	if res.BrokeOff(err) {
		return nil
	}
	return err
}
