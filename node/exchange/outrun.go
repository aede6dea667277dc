package exchange

import (
	"context"
	"sync"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
)

// A file outruns a peer if it changes during a slow push. A dump that is rewritten every few minutes may do so each time,
// and no content would arrive whole. So its next push to that peer is made from a copy, which the peer applies as an
// interim version or keeps as a basis. Unlike a file snapshot, that holds back no version from faster peers.

const (
	slowPush  = time.Second
	maxOutrun = 1 << 14
)

type peerPath struct {
	peer signature.NodeID
	path signature.Path
}

type outrunFile struct {
	took   time.Duration  // the push during which it changed
	failed signature.Hash // could not be copied; the peer may ask for it again and again
}

// outrunFiles remembers those files until one of their contents has arrived.
type outrunFiles struct {
	mu sync.Mutex
	of map[peerPath]outrunFile
}

func (o *outrunFiles) set(k peerPath, f outrunFile) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.of == nil || len(o.of) >= maxOutrun {
		o.of = map[peerPath]outrunFile{}
	}
	o.of[k] = f
}

func (o *outrunFiles) get(k peerPath) (outrunFile, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f, ok := o.of[k]
	return f, ok
}

func (o *outrunFiles) forget(k peerPath) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.of, k)
}

// isLive reports whether an item with that stat is to be sent from the tree. A file snapshot has no ctime, and other copies have no stat.
func isLive(stat signature.Stat) bool { return stat.CTime != 0 }

// noteOutrun is called after a push, with the items that may have changed during it. The first release
// applies no interim version.
func (x *Exchange) noteOutrun(to signature.NodeID, w plan, which []int, answers []message.Answer, stats []signature.Stat, took time.Duration) {
	for i, a := range answers {
		if a == message.Sealed {
			x.outrun.forget(peerPath{to, w.Items[i].Path})
		}
	}
	if took < slowPush || x.node.IsFirstRelease(to) {
		return
	}
	for _, i := range which {
		if isLive(stats[i]) && w.exists(i) && !w.isUnchanged(i, stats[i]) {
			x.outrun.set(peerPath{to, w.Items[i].Path}, outrunFile{took: took})
		}
	}
}

// copyOutrun copies the live files of a want that have outrun its peer, as far as there is room. It gives up after half
// the time of their last push, since the disk is then hardly faster than the link. The copies exist until remove is called.
func (x *Exchange) copyOutrun(ctx context.Context, to signature.NodeID, w plan, stats []signature.Stat) (copies map[int]disk.Source, remove func()) {
	var which []int
	var longest time.Duration
	for i, it := range w.Items {
		if f, ok := x.outrun.get(peerPath{to, it.Path}); ok && isLive(stats[i]) && f.failed != it.Hash {
			which, longest = append(which, i), max(longest, f.took)
		}
	}
	if len(which) == 0 {
		return nil, func() {}
	}
	d, err := x.root.Open(w.top)
	if err != nil {
		x.tree.Log.Warn("private folder cannot be opened", "err", err)
		return nil, func() {}
	}
	staged, batch, room := d.Staging(), x.root.ScratchBatch(ctx), x.spareRoom(w.top)
	defer staged.Close()
	ctx, cancel := context.WithTimeout(ctx, min(longest, prepareTime)/2)
	defer cancel()
	copies = map[int]disk.Source{}
	for _, i := range which {
		it := w.Items[i]
		if it.Size > room || ctx.Err() != nil {
			continue
		}
		if err := staged.Copy(ctx, disk.Content{CopyFrom: it.Path}, disk.StagedFile{Batch: batch, Path: it.Path, Hash: it.Hash}, it.Size); err == nil {
			copies[i], room = disk.Source{Snapshot: batch, Name: string(it.Path)}, room-it.Size
		} else {
			x.outrun.set(peerPath{to, it.Path}, outrunFile{longest, it.Hash})
			x.tree.Log.Debug("no copy for a slow peer; the live file is sent", "path", it.Path.Quote(), "err", err)
		}
	}
	return copies, func() {
		defer d.Close()
		if err := d.RemoveBatch(batch); err != nil {
			x.tree.Log.Warn("staging cannot be cleared; done at the next start", "err", err)
		}
	}
}
