package exchange

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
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

// Serve answers a want in the background: it pushes the contents, then sends Done with each item's
// outcome. serving counts the peer's wants in progress. If Serve refuses the want, it returns the Done
// frame for the caller to send. It runs in the loop.
//
// The answer ends with asked, the session that brought the want. The next session may be with a restarted
// peer, which would take it for a violation, or for the answer to a new batch of that number.
func (x *Exchange) Serve(ctx, asked context.Context, from signature.NodeID, w message.Want, serving *int) (refusal []byte) {
	answers := make([]message.Answer, len(w.Items))
	stats := make([]signature.Stat, len(w.Items))
	for i, it := range w.Items {
		answers[i] = message.NotHere
		if _, copied := x.points.SourceOf(it); copied {
			continue // serve the view's copy: the live file may change at any moment
		}
		if m, ok := x.tree.Core().Serves(it.Path, it.Hash); ok && x.checker.MayServe(from, it.Path, m) {
			answers[i], stats[i] = message.Sealed, m
		}
	}
	if *serving >= maxServing || !rsync.Lane(w.Lane).Valid() {
		for i := range answers {
			answers[i] = message.Failed
		}
		return message.Done{Tree: x.tree.Name, Batch: w.Batch, Answers: answers}.Encode()
	}
	*serving++
	if w.Inline = min(w.Inline, int64(x.tree.Config().InlineMax)); w.Inline == 0 {
		w.PatchFile = 0
	}
	x.tree.Go(func() error {
		asked, cancel := context.WithCancel(asked)
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		fail.Point(fail.Pushing)
		marks := func(ctx context.Context, it message.Item) blocks.Marks {
			return x.marksOf(ctx, from, it.Path, it.Basis)
		}
		x.push(asked, from, plan{Want: w, marks: marks, inline: make([]*inlined, len(w.Items)), grown: make([]bool, len(w.Items))}, answers, stats)
		fail.Point(fail.Pushed)
		done := message.Done{Tree: x.tree.Name, Batch: w.Batch, Answers: answers}.Encode()
		err := x.tree.Send(asked, from, message.TypeDone, done)
		if err != nil && !errors.Is(err, session.ErrDisconnected) && asked.Err() == nil {
			x.node.Hub().Drop(from, fmt.Errorf("answer a want: %w", err))
		}
		fail.Point(fail.Sealed)

		// Only the loop touches the counter.
		if err := x.tree.Call(ctx, func() { *serving-- }); err != nil && ctx.Err() == nil {
			return err
		}
		return nil
	})
	return nil
}

// takesLong reports whether the peer needs much longer to apply a patch for item i than to receive it. The push then
// lasts until it has. Otherwise nobody would notice a file that always changes again meanwhile; see scan.HotFiles.
func (w plan) takesLong(i int) bool { return w.Items[i].Size >= disk.LeastBasis }

// exists reports whether the live tree may still have item i.
func (w plan) exists(i int) bool {
	_, err := w.top.Stat(w.Items[i].Path)
	return !inspect.IsAbsent(err)
}

// isUnchanged reports whether the live file of item i still has that stat.
func (w plan) isUnchanged(i int, was signature.Stat) bool {
	m, err := w.top.Stat(w.Items[i].Path)
	return err == nil && m.Same(was)
}

// push sends the contents, then checks each file's stat again. A file that changed meanwhile is served
// from a copy if there is one; otherwise the peer gets it with its next version.
func (x *Exchange) push(ctx context.Context, to signature.NodeID, w plan, answers []message.Answer, stats []signature.Stat) {
	var changed []signature.Path // since their inspection, perhaps without an event
	begun := false
	defer x.reportGrown(ctx, w)
	defer func() {
		if len(changed) > 0 {
			x.tree.Post(ctx, replica.Hinted{Paths: changed})
		}
		for i, a := range answers {
			if begun && a == message.Sealed {
				x.ContentsSent.Add(1)
				x.BytesSent.Add(w.bytes(i))
			}
		}
	}()
	x.root.With(ctx, func(top *inspect.Root) {
		if begun { // the root was replaced meanwhile; the peer verifies what it has got
			return
		}
		begun, w.top = true, top
		if w.PatchFile > 0 {
			w.PatchFile = min(w.PatchFile, x.spareRoom(top))
		}
		var live, kept []int
		small := rsync.Lane(w.Lane) == rsync.Small
		unchanged := func(i int) bool { return w.isUnchanged(i, stats[i]) }
		mayHave := func(i int) bool {
			m, err := top.Stat(w.Items[i].Path)
			return err == nil && (m.Same(stats[i]) || w.mayHaveGrown(i, m))
		}
		hasChanged := func(i int) {
			answers[i] = message.NotHere
			kept = append(kept, i)
			changed = append(changed, w.Items[i].Path)
		}
		copies, removeCopies := x.copyOutrun(ctx, to, w, stats)
		defer removeCopies()
		for i := range copies {
			answers[i] = message.NotHere
		}
		for i := range answers {
			switch answers[i] {
			case message.Sealed:
				// Files of the small lane are many, so only pushFrom checks the larger ones first.
				if small || mayHave(i) {
					live = append(live, i)
				} else {
					hasChanged(i)
				}
			case message.NotHere:
				kept = append(kept, i)
			}
		}
		began := clock.Now()
		x.pushFrom(ctx, to, w, top.Handle(), live, stats, answers)
		for _, i := range live {
			sent := answers[i] == message.Sealed
			switch checked := sent && w.inline[i] != nil; {
			case !checked && !unchanged(i):
				hasChanged(i)
			case checked && w.takesLong(i) && !unchanged(i): // the peer has it, but its next version may come first
				x.scanner.Hot.Missed(w.Items[i].Path)
			case sent:
				x.scanner.Hot.Pushed(w.Items[i].Path, time.Since(began))
			}
		}
		if len(kept) > 0 {
			x.pushKept(ctx, to, w, kept, copies, answers)
		}
		x.noteOutrun(to, w, kept, answers, stats, time.Since(began))
		for _, i := range kept {
			if answers[i] == message.NotHere && slices.Contains(changed, w.Items[i].Path) {
				x.scanner.Hot.Missed(w.Items[i].Path)
			}
		}
	})
}

// checkedFrom is the size from which a file is checked for changes just before rsync sends it.
const checkedFrom = 1 << 20

// pushFrom sends items of a want from beneath dir, each by its route, and sets their answers.
func (x *Exchange) pushFrom(ctx context.Context, to signature.NodeID, w plan, dir *os.File, which []int, stats []signature.Stat, answers []message.Answer) {
	for _, i := range which {
		answers[i] = message.NotHere
	}
	ctx, cancel := context.WithTimeout(ctx, transferTime(w.Want))
	defer cancel()
	began, by := clock.Now(), w.route(ctx, x.root.Blocks(), dir, which)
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
			x.tree.Log.Debug("pushed", "peer", x.node.PeerName(to), "paths", len(sent), "took", time.Since(began))
		case errors.Is(err, session.ErrNoDataConn): // the hub has logged it
		case !slices.ContainsFunc(tried, w.exists), x.areSuperseded(ctx, w.itemsAt(tried)): // the peer has stopped it
		case !errors.Is(ctx.Err(), context.Canceled):
			x.tree.Log.Warn("push failed; the peer asks again", "peer", x.node.PeerName(to), "paths", len(tried), "err", err)
		}
	}
	if len(by.filed) > 0 {
		switch sent, err := x.pushPatchFile(ctx, to, w, dir, by.filed, stats); {
		case errors.Is(err, errNoPatchFile):
			x.tree.Log.Debug("rsync searches the changed blocks", "err", err)
			for _, i := range by.filed {
				w.inline[i], by.delta = nil, append(by.delta, i)
			}
		case err != nil:
			answer(by.filed, nil, err)
		default:
			by.inline = append(by.inline, sent...)
		}
	}
	if stats != nil { // rsync would send all of a grown file, which is another content
		changed := func(i int) bool { return w.Items[i].Size >= checkedFrom && !w.isUnchanged(i, stats[i]) }
		by.delta, by.whole = slices.DeleteFunc(by.delta, changed), slices.DeleteFunc(by.whole, changed)
	}
	if len(by.delta) > 0 {
		answer(by.delta, by.delta, x.runSender(ctx, to, w, by.lane, dir, by.delta, stats))
	}
	if len(by.whole) > 0 {
		answer(by.whole, by.whole, x.runSender(ctx, to, w, rsync.Small, dir, by.whole, stats))
	}
	if len(by.inline) > 0 {
		sent, err := x.pushInline(ctx, to, w, dir, by.inline, stats)
		answer(by.inline, sent, err)
	}
}

func (w plan) itemsAt(which []int) []replica.FetchItem {
	items := make([]replica.FetchItem, len(which))
	for j, i := range which {
		items[j] = replica.FetchItem{Path: w.Items[i].Path, Hash: w.Items[i].Hash, Size: w.Items[i].Size}
	}
	return items
}

// denseFrom is the size from which it pays to find out that a file has no holes.
const denseFrom = 16 << 20

// runSender runs our rsync for items of a want. stats is nil if they are copies.
func (x *Exchange) runSender(ctx context.Context, to signature.NodeID, w plan, lane rsync.Lane, dir *os.File, which []int, stats []signature.Stat) error {
	names := make([]signature.Path, 0, len(which))
	for _, i := range which {
		names = append(names, w.Items[i].Path)
	}
	dense := len(which) == 1 && w.Items[which[0]].Size >= denseFrom && !x.node.IsFirstRelease(to) && disk.IsDense(dir, names[0])
	push := message.Push{Tree: x.tree.Name, Batch: w.Batch, Lane: uint8(lane)}
	res, err := x.runRsync(ctx, to, push, rsync.SendSpec{Dir: dir, Lane: lane, Names: names, Dense: dense})
	// The peer only sees that a content has not come. If no file has changed, the cause will stay.
	changed := func(i int) bool { return stats != nil && !w.isUnchanged(i, stats[i]) }
	if why := res.Skipped(); err == nil && why != nil && !slices.ContainsFunc(which, changed) {
		x.tree.Log.Warn("rsync cannot send a file; the peer reports its content as missing", "peer", x.node.PeerName(to), "err", why)
	}
	return err
}

// runRsync runs the sending rsync of a push. spec says what it sends, and how.
func (x *Exchange) runRsync(ctx context.Context, to signature.NodeID, push message.Push, spec rsync.SendSpec) (rsync.Result, error) {
	ours := x.node.Rsync()
	spec.Binary, spec.Unconfined, spec.Jail, spec.Helper = ours.Path, !ours.Confines(), ours.Jail, shell.Program
	spec.Batch, spec.CompareDest, spec.Logger = root.BatchName(push.Batch), compareDest(spec.Lane), x.tree.Log
	x.RsyncRuns.Add(1)
	x.tree.Log.Debug("rsync sends", "peer", x.node.PeerName(to), "lane", spec.Lane, "paths", len(spec.Names))
	res, err := rsync.Send(ctx, spec, &pushConn{ctx: ctx, hub: x.node.Hub(), to: to, push: push})
	if res.Started {
		x.notStarted.reset()
	} else if err != nil && ctx.Err() == nil {
		x.notStarted.add(clock.SinceBoot(), err)
	}
	return res, err
}

const servingPrefix = "serve-"

// servingBatch names the staging folder from which a peer's want is served.
func servingBatch(to signature.NodeID, batch uint64) string {
	return servingPrefix + to.String() + "-" + root.BatchName(batch)
}

// pushKept serves contents that only the conflict store, a file snapshot, a view or one of copies has. It sends them
// from a temporary folder in which they have the requested names.
func (x *Exchange) pushKept(ctx context.Context, to signature.NodeID, w plan, which []int, copies map[int]disk.Source, answers []message.Answer) {
	want := map[signature.Path]disk.Source{}
	var uses []func()
	release := sync.OnceFunc(func() {
		for _, done := range uses {
			done()
		}
	})
	defer release()
	for _, i := range which {
		if from, ok := copies[i]; ok {
			want[w.Items[i].Path] = from
		} else if from, ok := x.points.SourceOf(w.Items[i]); ok {
			want[w.Items[i].Path] = from
		} else if id, ok := x.kept.Find(w.Items[i].Hash); ok {
			want[w.Items[i].Path] = disk.Source{Kept: id}
		} else if id, ok := x.scanner.Snapshots.Find(w.Items[i].Hash); ok {
			want[w.Items[i].Path] = disk.Source{Snapshot: id}
			uses = append(uses, x.scanner.Snapshots.Use(id))
		}
	}
	if len(want) == 0 {
		return
	}
	d, err := x.root.Open(w.top)
	if err != nil {
		x.tree.Log.Warn("private folder cannot be opened", "err", err)
		return
	}
	defer d.Close()
	dir, found, err := d.Serve(servingBatch(to, w.Batch), want)
	if err != nil {
		x.tree.Log.Warn("kept contents cannot be served", "err", err)
		return
	}
	if dir == nil {
		return
	}
	defer dir.Close()
	if !x.node.IsFirstRelease(to) {
		release() // it applies a snapshot even if there is a later one by then, so faster peers need not wait for it
	}
	var have []int
	for _, i := range which {
		if found[w.Items[i].Path] {
			have = append(have, i)
		}
	}
	x.pushFrom(ctx, to, w, dir.File, have, nil, answers)
}
