package exchange

import (
	"context"
	"io"
	"os"

	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/rsync"
)

// A want says what its receiver takes. Of that the sender chooses the cheapest route for each item.

// A plan is a want, and how its items travel.
type plan struct {
	message.Want
	top    *inspect.Root
	marks  func(context.Context, message.Item) blocks.Marks // of an item's basis; it may ask the receiver
	inline []*inlined                                       // for each item, what is sent inline, without the data; nil: rsync sends the content
	grown  []bool                                           // for each item, whether it was read from a file that has grown since
}

// bytes is how much counts as sent for item i.
func (w plan) bytes(i int) int64 {
	if w.inline[i] != nil {
		return w.inline[i].Extents.Bytes()
	}
	return w.Items[i].Size
}

// routes are positions in a want, by how the items travel.
type routes struct {
	inline []int // with their data
	filed  []int // inline, with their data in a patch file
	delta  []int // by rsync, in lane
	whole  []int // by rsync, without a search for blocks
	lane   rsync.Lane
}

// prepareTime bounds the choice of routes, and the writing of a patch file. The receiver sees no stream meanwhile,
// and would give its want up.
const prepareTime = shell.PeerTimeout / 3

// route chooses the routes for items from beneath dir, and sets w.inline.
func (w plan) route(ctx context.Context, known *blocks.Cache, dir *os.File, which []int) (r routes) {
	ctx, cancel := context.WithTimeout(ctx, prepareTime)
	defer cancel()
	var baseless []int // rsync sends them whole in any lane, so they share a run
	room := w.PatchFile
	r.lane = rsync.Lane(w.Lane)
	for _, i := range which {
		var likeness blocks.Likeness
		if w.inline[i], likeness = w.planItem(ctx, known, dir, i, room); w.inline[i] == nil && w.Inlines(i) {
			w.inline[i] = wholeOf(w.Items[i].Size)
		}
		switch c := w.inline[i]; {
		case c != nil && c.filed:
			r.filed, room = append(r.filed, i), room-w.bytes(i)
		case c != nil:
			r.inline = append(r.inline, i)
		case likeness == blocks.Unrelated:
			r.whole = append(r.whole, i)
		case w.Items[i].Basis.Size == 0:
			baseless = append(baseless, i)
		case likeness == blocks.Shifted: // in place, rsync would overwrite the blocks that it needs later
			r.delta, r.lane = append(r.delta, i), rsync.LargeCompare
		default:
			r.delta = append(r.delta, i)
		}
	}
	if len(r.whole) > 0 {
		r.whole = append(r.whole, baseless...)
	} else {
		r.delta = append(r.delta, baseless...)
	}
	return r
}

// planItem returns the patch for item i, without its data. If there is none, it tells how the item is
// related to its basis. room is what is left of the patch file.
func (w plan) planItem(ctx context.Context, known *blocks.Cache, dir *os.File, i int, room int64) (*inlined, blocks.Likeness) {
	it := w.Items[i]
	if !it.TakesPatch() && !w.takesBlank(it.Size) {
		return nil, blocks.Alike
	}
	f, err := inspect.OpenFileAt(dir, string(it.Path))
	if err != nil {
		return nil, blocks.Alike // the push will find out what is wrong
	}
	defer f.Close()
	sums := known.Get(blocks.IDOf(it.Hash, it.Size))
	content, old := ctxReader{ctx, f}, known.Get(it.Basis)
	marks := old.Marks()
	if old == nil && it.Basis.Size > 0 && it.Size >= blocks.MarkedSize {
		marks = w.marks(ctx, it)
	}
	if former := known.Get(it.Former); isCloser(sums, former, old, marks, content, it.Size) {
		renamed := message.Item{Size: it.Size, Basis: it.Former}
		if p := planPatch(sums, former, content, renamed, w.PatchLimit(i), room); p != nil {
			p.ofFormer, p.Sparse = true, !disk.IsDense(dir, it.Path)
			return p, blocks.Alike
		}
	}
	if it.Basis.Size == 0 {
		return w.planBlank(ctx, dir, f, it, sums, room, it.Size/2), blocks.Alike
	}
	if old != nil || it.Size > it.Basis.Size && marks.Likeness(content, it.Basis.Size) == blocks.Alike { // without sums, a patch is only a guess
		if p := planPatch(sums, old, content, it, w.PatchLimit(i), room); p != nil {
			p.Sparse = !disk.IsDense(dir, it.Path)
			return p, blocks.Alike
		}
	}
	if p := w.planBlank(ctx, dir, f, it, sums, room, it.Size/thinShare); p != nil {
		return p, blocks.Alike
	}
	switch {
	case rsync.Lane(w.Lane) == rsync.Small: // the receiver has lost its basis
		return nil, blocks.Alike
	case old == nil && !marks.Known() && it.Size != it.Basis.Size: // if this guess is wrong, only the receiver's disk has more work
		return nil, blocks.Shifted
	}
	return nil, marks.Likeness(content, it.Size)
}

// isCloser reports whether a content is better made of a former file than of its basis, which has those marks. An update
// by rsync is mostly the old file, however much of it the peer has under the temporary name.
func isCloser(sums, former, basis *blocks.Sums, marks blocks.Marks, content io.ReaderAt, size int64) bool {
	changed, known := sums.Changed(former, content)
	if !known || changed.Bytes() > size-size/formerShare {
		return false
	}
	if others, known := sums.Changed(basis, content); known {
		return changed.Bytes() < others.Bytes() && marks.Likeness(content, size) != blocks.Shifted
	}
	return !marks.Known() || marks.Likeness(content, size) == blocks.Unrelated
}

// A file that is thinShare times as long as its data is sent without a search. At 100 Mbit/s the data takes less
// time than rsync would need for the holes.
const thinShare = 32

func (w plan) takesBlank(size int64) bool { return w.PatchFile > 0 && size >= disk.SparseFrom }

// planBlank returns the patch that is all of an item but its holes and long runs of zeros, or nil if that is more
// than most bytes. f is its file in dir.
func (w plan) planBlank(ctx context.Context, dir, f *os.File, it message.Item, sums *blocks.Sums, room, most int64) *inlined {
	if !w.takesBlank(it.Size) {
		return nil
	}
	most = min(max(w.Inline, room), most)
	mostStored := most
	if sums != nil { // the kernel reports preallocated space as data once it has been read
		mostStored = it.Size
	}
	stored, ok := disk.DataExtents(ctx, f, it.Size, mostStored)
	data, zeros := sums.SplitZeros(stored)
	if !ok || data.Bytes() > most || max(len(data), len(zeros)) > blocks.MaxExtents {
		return nil
	}
	p := blocks.Patch{Size: it.Size, Sparse: !disk.IsDense(dir, it.Path), Blank: true, Extents: data}
	if !p.Sparse {
		p.Zeros = zeros
	}
	return &inlined{Patch: p, filed: data.Bytes() > w.Inline}
}

// planPatch returns the patch that makes an item of its basis, or nil if rsync is likely to do better. It may have
// inline bytes, or filed ones in a patch file. The sums are nil if they are not known.
func planPatch(sums, old *blocks.Sums, content io.ReaderAt, it message.Item, inline, filed int64) *inlined {
	changed, known := sums.Changed(old, content)
	if !known && it.Size <= it.Basis.Size {
		return nil
	} else if !known { // as after a restart: guess that it was appended to
		changed = blocks.Extents{{At: it.Basis.Size, End: it.Size}}
	}
	p := blocks.Patch{Size: it.Size}
	p.Extents, p.Zeros = sums.SplitZeros(changed)
	switch n := p.Extents.Bytes(); {
	case inline > 0 && n <= inline && n < it.Size:
		return &inlined{Patch: p}
	case !known || n > min(filed, it.Size-it.Size/8):
	case old.Marks().Fresh(content, p.Extents):
		return &inlined{Patch: p, filed: true}
	case !old.Marks().Known() && n <= it.Size-it.Basis.Size+inline:
		// A small file has grown much. rsync would read the live one, which may grow on, and then all is sent in vain.
		return &inlined{Patch: p, filed: true}
	}
	return nil
}

// A ctxReader fails once its context has ended.
type ctxReader struct {
	ctx context.Context
	r   io.ReaderAt
}

func (c ctxReader) ReadAt(b []byte, at int64) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	return c.r.ReadAt(b, at)
}
