package exchange

import (
	"cmp"
	"context"
	"slices"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
)

// The author of a small change sends its content along, which saves a want and a stream. The receiver
// only remembers it. If its core then fetches that hash, it is staged from memory. So an offer that is
// lost, forgotten or false changes nothing but the time that a fetch takes.

// recentOffers is how many full offers each side remembers.
const recentOffers = 4

// A recent has the latest small contents, the oldest first. The loop owns it.
type recent struct {
	all   []recentContent
	bytes int
}

type recentContent struct {
	hash  signature.Hash
	data  []byte
	after uint64 // of our own: the last seq before its version
}

func (r *recent) add(c recentContent) {
	r.all, r.bytes = append(r.all, c), r.bytes+len(c.data)
	for r.bytes > recentOffers*message.MaxOfferBytes || len(r.all) > recentOffers*message.MaxOfferContents {
		r.bytes -= len(r.all[0].data)
		r.all = slices.Delete(r.all, 0, 1)
	}
}

func (r *recent) find(h signature.Hash) (recentContent, bool) {
	for _, v := range slices.Backward(r.all) {
		if v.hash == h {
			return v, true
		}
	}
	return recentContent{}, false
}

// NoteContents remembers contents that are about to be recorded, unless the tree has them under
// another name: then the peers have them too. It runs in the loop.
func (x *Exchange) NoteContents(contents map[signature.Hash][]byte) {
	for h, data := range contents {
		if core := x.tree.Core(); !core.HasContent(h) {
			x.made.add(recentContent{h, data, core.Seq()})
		}
	}
}

// Budget is how many bytes a peer may offer with its next changeset.
func (x *Exchange) Budget(from signature.NodeID) int64 {
	if x.node.IsFirstRelease(from) || x.tree.Config().InlineFiles == 0 {
		return 0
	}
	return min(message.MaxOfferBytes, int64(x.tree.Config().InlineMax))
}

// Offer sends the new contents of our own versions in a changeset, within the peer's budget. It runs
// in the loop.
func (x *Exchange) Offer(self signature.Actor, c replica.ChangesetOut, budget int64) {
	o := message.Offer{Tree: x.tree.Name, Contents: x.made.choose(self, c.Changeset, budget)}
	if len(o.Contents) > 0 && x.node.Hub().Send(c.To, message.TypeOffer, o.Encode()) == nil {
		x.ContentsSent.Add(int64(len(o.Contents)))
		x.BytesSent.Add(o.Bytes())
	}
}

// choose returns the contents that the receiver of a changeset cannot have heard of.
func (r *recent) choose(self signature.Actor, cs signature.Changeset, budget int64) (contents [][]byte) {
	if cs.Len() > message.MaxOfferContents {
		return nil
	}
	chosen := map[signature.Hash]bool{}
	for pv := range cs.All {
		v := pv.Versions[0]
		if v.Dot.Actor != self || cs.Since.Covers(v.Dot) || v.Sig.Size > budget || chosen[v.Sig.Hash] {
			continue
		}
		if c, ok := r.find(v.Sig.Hash); ok && cs.Since[self] <= c.after {
			contents, budget, chosen[c.hash] = append(contents, c.data), budget-v.Sig.Size, true
		}
	}
	return contents
}

// Offered remembers the contents of a peer's offer under their hashes. It runs in the loop.
func (x *Exchange) Offered(o message.Offer) {
	for _, data := range o.Contents {
		x.offered.add(recentContent{hash: signature.HashOf(data), data: data})
	}
}

// IsOffered reports whether a task needs nothing from a peer. It runs in the loop.
func (x *Exchange) IsOffered(task replica.FetchTask) bool {
	return len(task.Items) <= message.MaxOfferContents && len(x.offeredOf(task)) == len(task.Items)
}

// offeredOf returns the offered contents that a task wants. It runs in the loop.
func (x *Exchange) offeredOf(task replica.FetchTask) map[signature.Hash][]byte {
	have := map[signature.Hash][]byte{}
	for _, it := range task.Items {
		if c, ok := x.offered.find(it.Hash); ok && int64(len(c.data)) == it.Size {
			have[it.Hash] = c.data
		}
	}
	return have
}

// stageOffered stages items whose contents are in memory, as far as there is room.
func (x *Exchange) stageOffered(ctx context.Context, batch uint64, items []replica.FetchItem, have map[signature.Hash][]byte) []replica.FetchedItem {
	refused, stats := make([]error, len(items)), make([]signature.Stat, len(items))
	var noRoom []replica.FetchedItem
	err := x.root.UseOnce(ctx, func(top *inspect.Root, d *disk.Tree) error {
		var done func()
		items, noRoom, done = x.root.AllotIn(top, items)
		defer done()
		staged := d.Staging()
		defer staged.Close()
		for i, it := range items {
			stats[i], refused[i] = staged.Write(root.BatchName(batch), it.Path, have[it.Hash], it.Likely)
		}
		return nil
	})
	results := make([]replica.FetchedItem, len(items))
	for i, it := range items {
		results[i] = replica.FetchedItem{FetchItem: it, Outcome: replica.Got, Err: cmp.Or(refused[i], err), Stat: stats[i]}
		if results[i].Err != nil {
			results[i].Outcome = replica.Failed
		}
	}
	if why := cmp.Or(cmp.Or(refused...), err); why != nil && ctx.Err() == nil {
		x.tree.Log.Warn("cannot receive; tried again", "err", why)
	}
	x.makeRoomFor(ctx, noRoom)
	fail.Point(fail.Verified)
	return append(results, noRoom...)
}
