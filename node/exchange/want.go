package exchange

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/rsync"
)

// A basis says what the contents of a want are made from.
type basis uint8

const (
	anyBasis    basis = iota // a staged basis or else the live file, by rsync or with a patch
	misfitBasis              // the same by rsync, after a patch did not fit
	seededBasis              // a similar or partial file that is in staging
	prefixBasis              // a partial file in staging that is taken for the content's beginning
)

// isSeed reports whether the basis is in staging before the want is sent.
func (b basis) isSeed() bool { return b == seededBasis || b == prefixBasis }

// requestAll returns the outcome for each item. One that is made from a similar or partial file has a want of its own.
func (x *Exchange) requestAll(ctx context.Context, task replica.FetchTask, r *receiving) []replica.FetchedItem {
	if task.Lane != replica.Large {
		return x.request(ctx, task, r, anyBasis)
	}
	results := undelivered(task.Items)
	var rest []int
	for i, it := range task.Items {
		if from := x.seed(ctx, task, it, r); !from.isSeed() {
			rest = append(rest, i)
		} else if x.requestSome(ctx, task, r, from, []int{i}, results); !r.answered {
			return results // a late answer would be taken for that of the next want
		}
	}
	x.requestSome(ctx, task, r, anyBasis, rest, results)
	return results
}

// seed puts a partial or similar file where rsync will complete it. It returns anyBasis if there is none.
func (x *Exchange) seed(ctx context.Context, task replica.FetchTask, it replica.FetchItem, r *receiving) (from basis) {
	if r.mayResume(it) {
		from = x.seedPartial(ctx, task, it, r.bases[it.Path])
	}
	if !from.isSeed() && !r.isTight(it.Path) && x.seedSimilar(ctx, task, it, r.candidates[it.Path]) {
		from = seededBasis
	}
	return from
}

// requestSome sends a further want of a batch, for the items at those positions, and sets their results.
func (x *Exchange) requestSome(ctx context.Context, task replica.FetchTask, r *receiving, from basis, which []int, results []replica.FetchedItem) {
	if len(which) == 0 {
		return
	}
	task.Items = make([]replica.FetchItem, len(which))
	for j, i := range which {
		task.Items[j] = results[i].FetchItem
	}
	r.reopen()
	for j, got := range x.request(ctx, task, r, from) {
		results[which[j]] = got
	}
}

// want composes the want for a task, and prepares staging for it.
func (x *Exchange) want(top *inspect.Root, task replica.FetchTask, r *receiving, from basis) (message.Want, error) {
	w := message.Want{Tree: x.tree.Name, Batch: task.Batch, Lane: uint8(rsync.LargeReflink), Items: make([]message.Item, len(task.Items))}
	limit := x.inlineLimit(task)
	for i, it := range task.Items {
		w.Items[i] = message.Item{Path: it.Path, Dot: it.Dot, Hash: it.Hash, Size: it.Size}
		if from == anyBasis && limit > 0 {
			w.Items[i].Basis, w.Items[i].Former = basisID(it, r.bases), r.formers[it.Path].content
		}
		if task.Lane == replica.Small || w.Items[i].TakesPatch() {
			w.Inline = limit
		}
	}
	if most := patchFileLimit(w.Items, limit, x.brokeOffLately()); most > 0 && from == anyBasis && limit > 0 {
		if w.PatchFile = min(most, x.spareRoom(top)); w.PatchFile > 0 {
			w.Inline = limit
		}
	}
	if from == prefixBasis {
		w.Lane = uint8(rsync.LargeAppend)
	}
	if from.isSeed() {
		return w, nil
	}
	lane, err := x.prepare(top, task, r)
	w.Lane = uint8(lane)
	return w, err
}

// request sends a want, waits for the peer's push and Done, and verifies the staged contents.
func (x *Exchange) request(ctx context.Context, task replica.FetchTask, r *receiving, from basis) []replica.FetchedItem {
	items := undelivered(task.Items)
	run := ctx
	ctx, cancel := context.WithCancel(run) // until the session ends
	defer cancel()
	if from == anyBasis && x.inlineLimit(task) == 0 {
		task.Items = x.dropUnrelatedBases(ctx, task, r.bases)
	}
	var w message.Want
	var err error
	if !x.root.With(ctx, func(top *inspect.Root) { w, err = x.want(top, task, r, from) }) {
		return items
	}
	if err != nil {
		x.tree.Log.Warn("cannot receive; tried again", "peer", x.node.PeerName(task.From), "err", err)
		return failed(items, err)
	}
	fail.Point(fail.Staging)
	r.mu.Lock()
	r.ctx, r.want, r.items, r.inline, r.written = ctx, w, task.Items, newInlineReader(w), make([]written, len(items))
	r.lane = rsync.Lane(w.Lane)
	r.mu.Unlock()
	var d message.Done
	if x.tree.Send(ctx, task.From, message.TypeWant, w.Encode()) == nil {
		fail.Point(fail.Wanted)
		d = r.wait(ctx, cancel)
	} else {
		r.end()
	}
	r.streams.Wait()
	x.endPatchFile(run, r, d.Answers)
	if !r.answered {
		x.salvage(run, r, from, items, nil)
		return items // an error of our rsync may just be a consequence
	}
	if r.err != nil && from != prefixBasis { // a wrong beginning can cause that too; the next attempt will tell
		failed(items, r.err)
	}
	x.node.NotePushing(task.From, r.begun() || slices.ContainsFunc(d.Answers, func(a message.Answer) bool { return a != message.Failed }))
	if len(d.Answers) != len(items) {
		x.node.Expel(task.From, fmt.Errorf("tree %s: %w: %d answers to %d wants", x.tree.Name, shell.ErrProtocol, len(d.Answers), len(items)))
		return items
	}
	var again []int
	for i, a := range d.Answers {
		if a == message.Sealed && r.written[i].misfit {
			again = append(again, i)
		}
		if a == message.Sealed && (r.written[i].misfit || r.broken && (w.Inlines(i) || w.PatchLimit(i) > 0 || w.PatchFile > 0)) {
			d.Answers[i] = message.Failed
		}
	}
	// Verify the staged contents even if the session has ended.
	fail.Point(fail.Received)
	x.root.With(run, func(top *inspect.Root) { x.verifyStaged(run, top, task, from, d.Answers, r.written, items) })
	x.salvage(run, r, from, items, d.Answers)
	fail.Point(fail.Verified)
	if r.err != nil {
		smaller := x.clearRefused(run, task.Batch, items)
		again = slices.DeleteFunc(again, func(i int) bool { return slices.Contains(smaller, i) })
		if x.requestSome(run, task, r, from, smaller, items); !r.answered {
			return items
		}
	}
	x.requestSome(run, task, r, misfitBasis, again, items)
	return items
}

// failed sets err on all items.
func failed(items []replica.FetchedItem, err error) []replica.FetchedItem {
	for i := range items {
		items[i].Err = err
	}
	return items
}

// deltaFrom is the size from which a changed file is worth a delta, if rsync carries it.
const deltaFrom = 64 << 10

func mayHaveDelta(it replica.FetchItem) bool {
	return (it.Basis || hasStagedBasis(it)) && it.Size >= deltaFrom
}

// prepare makes the batch's staging folder and chooses the lane. A clone of a large basis
// can be patched in place: only what changed is written.
func (x *Exchange) prepare(top *inspect.Root, task replica.FetchTask, r *receiving) (rsync.Lane, error) {
	d, err := x.root.Open(top)
	if err != nil {
		return 0, err
	}
	defer d.Close()
	if _, err := d.Batch(root.BatchName(task.Batch)); err != nil {
		return 0, err
	}
	if !slices.ContainsFunc(task.Items, mayHaveDelta) {
		return rsync.Small, nil
	}
	if task.Lane != replica.Large || len(task.Items) > 1 || r.isTight(task.Items[0].Path) {
		return rsync.LargeCompare, nil
	}
	it := task.Items[0]
	switch err := d.Seed(root.BatchName(task.Batch), it.Path, basisFile(it), it.Size); {
	case err == nil:
		return rsync.LargeReflink, nil
	case errors.Is(err, disk.ErrNoReflink), hasStagedBasis(it): // if that is gone, the live file may still do
		return rsync.LargeCompare, nil
	case inspect.IsAbsent(err):
		return rsync.Small, nil
	default:
		return 0, err
	}
}

// verifyStaged compares what has come with the hashes that were asked for. What came inline was hashed on its way.
func (x *Exchange) verifyStaged(ctx context.Context, top *inspect.Root, task replica.FetchTask, from basis, answers []message.Answer, inline []written, items []replica.FetchedItem) {
	d, err := x.root.Open(top)
	if err != nil {
		x.tree.Log.Warn("cannot verify; fetched again", "err", err)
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
		h, size := inline[i].hash, it.Size
		var err error
		if h == (signature.Hash{}) {
			h, size, err = staged.Collect(ctx, root.BatchName(task.Batch), it.Path)
		}
		switch {
		case err == nil && h == it.Hash && size == it.Size:
			it.Outcome, it.Stat = replica.Got, inline[i].stat
		case err == nil && from == prefixBasis:
			// The beginning was of another version, or a power cut has damaged it. The whole is salvaged, and patched next time.
			answers[i] = message.Failed
		case err == nil:
			// The file changed while rsync read it, the peer's disk is corrupt, or the peer lies.
			x.node.Distrust(task.From, fmt.Errorf("tree %s: content of %s is not what version %v names: a program writes it there through a mapping, its disk rots, or it lies", x.tree.Name, it.Path.Quote(), it.Dot))
			it.Outcome = replica.NotHere
		case inspect.IsAbsent(err):
			it.Outcome = replica.NotHere
		case errors.Is(err, inspect.ErrKind), errors.Is(err, unix.ELOOP):
			x.node.Distrust(task.From, fmt.Errorf("tree %s: what came for %s is no file", x.tree.Name, it.Path.Quote()))
			it.Outcome = replica.NotHere
		default:
			x.tree.Log.Warn("content cannot be staged; fetched again", "path", it.Path.Quote(), "err", err)
			it.Err = err
		}
	}
}
