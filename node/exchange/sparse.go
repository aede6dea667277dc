package exchange

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
)

// A thin disk image may be longer than any disk, and a version tells only its length. So before a large
// content is refused for lack of room, its source is asked how much of it is data.

// maxSparse is the size above which a file counts with its holes. Anybody can make one of many TiB, and rsync would take days for it.
const maxSparse = 1 << 40

// dataSizes returns the data sizes of the items of a task that fit only without their holes, if at all.
func (x *Exchange) dataSizes(ctx context.Context, task replica.FetchTask) (sizes root.DataSizes) {
	for _, it := range task.Items {
		if it.Size < disk.SparseFrom || it.Size > maxSparse || x.root.Fits(ctx, it.Size) {
			continue
		}
		size, err := x.dataSize(ctx, task.From, it)
		if err != nil {
			x.tree.Log.Debug("a file counts with its holes", "path", it.Path.Quote(), "err", err)
		} else if size < it.Size {
			if sizes == nil {
				sizes = root.DataSizes{}
			}
			sizes[it.Path] = size
		}
	}
	return sizes
}

// isTight reports whether a content has room only for its data. Then no other content is patched in place to
// make it: where that has data and this has a hole, rsync would write zeros.
func (r *receiving) isTight(p signature.Path) bool {
	_, tight := r.data[p]
	return tight
}

func (x *Exchange) dataSize(ctx context.Context, from signature.NodeID, it replica.FetchItem) (int64, error) {
	if it.Local != "" {
		return x.ownDataSize(ctx, it.Local)
	}
	reply, err := x.tree.RequestInTurn(ctx, from, message.Ask{Verb: message.DataSize, Unit: string(it.Path), Timeout: shell.AskTimeout})
	if err != nil {
		return 0, err
	}
	if len(reply.Body) != 8 {
		return 0, errors.New("the answer is no size")
	}
	return int64(min(binary.BigEndian.Uint64(reply.Body), uint64(it.Size))), nil
}

func (x *Exchange) ownDataSize(ctx context.Context, p signature.Path) (size int64, err error) {
	err = x.root.UseOnce(ctx, func(top *inspect.Root, _ *disk.Tree) (err error) {
		size, err = disk.DataSize(ctx, top, p)
		return err
	})
	return size, err
}

// AnswerDataSize answers a peer's question. It measures the live file even if the peer will get an earlier
// content from a copy: the peer needs an estimate, and watches its reserve during the transfer.
func (x *Exchange) AnswerDataSize(ctx context.Context, q message.Ask) ([]byte, error) {
	p, replicated := signature.Path(q.Unit), make(chan bool, 1)
	if err := x.tree.Call(ctx, func() {
		r, _ := x.tree.Index().Get(p)
		replicated <- r.OnDisk.Type == signature.File && len(r.Versions) > 0
	}); err != nil {
		return nil, err
	}
	if !<-replicated {
		return nil, errNotServed
	}
	size, err := x.ownDataSize(ctx, p)
	if err != nil {
		return nil, err
	}
	return binary.BigEndian.AppendUint64(nil, uint64(size)), nil
}
