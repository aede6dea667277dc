package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/rsync"
	"github.com/clsync/clsync/transfer/session"
)

// maxServing bounds the wants of one peer that are served side by side; more are
// answered as failed, and asked for again.
const maxServing = 8

// serve answers a want: it pushes what this disk holds and says of each item what
// became of it. It is called by the tree's goroutine.
func (t *tree) serve(ctx context.Context, from signature.NodeID, w message.Want, serving *int) (refusal []byte) {
	answers := make([]message.Answer, len(w.Items))
	marks := make([]signature.Stat, len(w.Items))
	for i, it := range w.Items {
		answers[i] = message.NotHere
		if _, copied := t.viewed(it); copied {
			continue // the live file has gone on, or may at any moment
		}
		if m, ok := t.core.Serves(it.Path, it.Hash); ok {
			answers[i], marks[i] = message.Sealed, m
		}
	}
	if *serving >= maxServing || !rsync.Lane(w.Lane).Valid() {
		for i := range answers {
			answers[i] = message.Failed
		}
		return message.Done{Tree: t.name, Batch: w.Batch, Answers: answers}.Encode()
	}
	*serving++
	w.Inline = min(w.Inline, int64(t.cfg.Load().InlineMax))
	t.background.Go(func() error {
		fail.Point(fail.Pushing)
		t.push(ctx, from, w, answers, marks)
		fail.Point(fail.Pushed)
		done := message.Done{Tree: t.name, Batch: w.Batch, Answers: answers}.Encode()
		err := t.sendWaiting(ctx, from, message.TypeDone, done)
		if err != nil && !errors.Is(err, session.ErrGone) && ctx.Err() == nil {
			t.node.hub.Drop(from, fmt.Errorf("answer a want: %w", err))
		}
		fail.Point(fail.Sealed)

		// The session may be over; its count then belongs to nobody.
		if err := t.call(ctx, func() { *serving-- }); err != nil && ctx.Err() == nil {
			return err
		}
		return nil
	})
	return nil
}

// push sends the contents and looks at each source again: what moved meanwhile is
// left out and comes as its own change.
func (t *tree) push(ctx context.Context, to signature.NodeID, w message.Want, answers []message.Answer, marks []signature.Stat) {
	var moved []signature.Path // since they were looked at: perhaps no event tells
	defer func() {
		if len(moved) > 0 {
			t.post(ctx, replica.Hinted{Paths: moved})
		}
		for i, a := range answers {
			if a == message.Sealed {
				t.contentsSent.Add(1)
				t.bytesSent.Add(w.Items[i].Size)
			}
		}
	}()
	again := false
	t.root.with(ctx, func(root *inspect.Root) {
		if again { // the root was replaced meanwhile; the peer verifies what it has got
			return
		}
		again = true
		var live, kept []int
		small := rsync.Lane(w.Lane) == rsync.Small
		unmoved := func(i int) bool {
			m, err := root.Stat(w.Items[i].Path)
			return err == nil && m.Same(marks[i])
		}
		gone := func(i int) {
			answers[i] = message.NotHere
			kept = append(kept, i)
			moved = append(moved, w.Items[i].Path)
		}
		for i := range answers {
			switch answers[i] {
			case message.Sealed:
				// What has moved already costs a transfer for nothing, and no more.
				if small || unmoved(i) {
					live = append(live, i)
				} else {
					gone(i)
				}
			case message.NotHere:
				kept = append(kept, i)
			}
		}
		began := clock.Now()
		t.pushFrom(ctx, to, w, root.Handle(), live, marks, answers)
		for _, i := range live {
			sent := answers[i] == message.Sealed
			if checked := sent && w.Inlines(i); !checked && !unmoved(i) {
				gone(i)
			} else if sent {
				t.slips.pushed(w.Items[i].Path, time.Since(began))
			}
		}
		if len(kept) > 0 {
			t.pushKept(ctx, to, w, root, kept, answers)
		}
		for _, i := range kept {
			if answers[i] == message.NotHere && slices.Contains(moved, w.Items[i].Path) {
				t.slips.missed(w.Items[i].Path)
			}
		}
	})
}

// pushFrom sends items of a want from beneath dir, each in its lane, and sets their answers.
func (t *tree) pushFrom(ctx context.Context, to signature.NodeID, w message.Want, dir *os.File, which []int, marks []signature.Stat, answers []message.Answer) {
	var small, large []int
	for _, i := range which {
		if answers[i] = message.NotHere; w.Inlines(i) {
			small = append(small, i)
		} else {
			large = append(large, i)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, transferTime(w))
	defer cancel()
	began := clock.Now()
	answer := func(tried, sent []int, err error) {
		a := message.Sealed
		if err != nil {
			a, sent = message.Failed, tried
		}
		for _, i := range sent {
			answers[i] = a
		}
		switch {
		case err == nil:
			t.log.Debug("pushed", "peer", t.node.peerName(to), "paths", len(sent), "took", time.Since(began))
		case errors.Is(err, session.ErrShut): // which is logged whenever it was tried
		case !errors.Is(ctx.Err(), context.Canceled):
			t.log.Warn("push failed; the peer asks again", "peer", t.node.peerName(to), "paths", len(tried), "err", err)
		}
	}
	if len(small) > 0 {
		sent, err := t.pushInline(ctx, to, w, dir, small, marks)
		answer(small, sent, err)
	}
	if len(large) > 0 {
		answer(large, large, t.runSender(ctx, to, w, dir, large))
	}
}

// runSender runs our rsync for items of a want.
func (t *tree) runSender(ctx context.Context, to signature.NodeID, w message.Want, dir *os.File, which []int) error {
	names := make([]signature.Path, 0, len(which))
	for _, i := range which {
		names = append(names, w.Items[i].Path)
	}
	lane := rsync.Lane(w.Lane)
	t.rsyncRuns.Add(1)
	_, err := rsync.Send(ctx, rsync.SendSpec{
		Binary: t.node.rsync().Path, Unconfined: !t.node.rsync().Confines(),
		Helper: t.node.helper("rsh"), Dir: dir, Lane: lane, Batch: batchName(w.Batch),
		Names: names, CompareDest: compareDest(lane), Jail: t.node.rsync().Jail, Logger: t.log,
	}, &pushConn{ctx: ctx, hub: t.node.hub, to: to, push: message.Push{Tree: t.name, Batch: w.Batch, Lane: w.Lane}})
	return err
}

// pushKept serves contents that only the conflict store, a snapshot or a view has, from a
// folder in which they have the names they were asked for by.
func (t *tree) pushKept(ctx context.Context, to signature.NodeID, w message.Want, root *inspect.Root, which []int, answers []message.Answer) {
	want := map[signature.Path]disk.Source{}
	for _, i := range which {
		if from, ok := t.viewed(w.Items[i]); ok {
			want[w.Items[i].Path] = from
		} else if id, ok := t.kept.find(w.Items[i].Hash); ok {
			want[w.Items[i].Path] = disk.Source{Kept: id}
		} else if id, ok := t.snapshots.find(w.Items[i].Hash); ok {
			want[w.Items[i].Path] = disk.Source{Snapshot: id}
			defer t.snapshots.use(id)()
		}
	}
	if len(want) == 0 {
		return
	}
	d, err := t.openDisk(root)
	if err != nil {
		t.log.Warn("private folder cannot be opened", "err", err)
		return
	}
	defer d.Close()
	dir, found, err := d.Serve("serve-"+to.String()+"-"+batchName(w.Batch), want)
	if err != nil {
		t.log.Warn("kept contents cannot be served", "err", err)
		return
	}
	if dir == nil {
		return
	}
	defer dir.Close()
	var have []int
	for _, i := range which {
		if found[w.Items[i].Path] {
			have = append(have, i)
		}
	}
	t.pushFrom(ctx, to, w, dir.File, have, nil, answers)
}
