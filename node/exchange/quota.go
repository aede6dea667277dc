package exchange

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

// rsync writes whatever its sender names. A quota keeps that near to what was asked for.

var errQuota = errors.New("more is sent than was asked for")

const (
	// A file may grow while it is sent, and is then fetched again. If it grows within these bounds and
	// there is room, the rest of its batch is not affected.
	leastGrowth, usualGrowth = 1 << 20, 256 << 20

	itemOverhead = 8 << 10  // on the stream, for a name and usual attributes
	itemBlocks   = 64 << 10 // on the disk, for the last block of a file and its folders
	quotaEvery   = 100 * time.Millisecond
)

// A quota bounds one run of the receiving rsync, in bytes.
type quota struct {
	file   int64 // of one staged file
	stream int64 // from the peer
	disk   int64 // that the file system may fill by, once its reserve is touched
}

// quotaOf returns the quota for these items. spare is the room that nothing has been asked for yet.
func quotaOf(wanted []message.Item, data root.DataSizes, spare int64) quota {
	const most = math.MaxInt64 / 8 // sizes come from a peer and must not overflow
	var largest, all, stored int64
	for _, it := range wanted {
		size := min(it.Size, most)
		largest, all = max(largest, size), min(all+size, most)
		stored = min(stored+data.Of(it.Path, size), most)
	}
	growth, items := max(leastGrowth, min(spare/2, usualGrowth+all)), int64(len(wanted))
	return quota{
		file:   largest + growth,
		stream: all + all/100 + items*itemOverhead + growth,
		disk:   2*stored + items*itemBlocks + leastGrowth, // XFS allocates ahead
	}
}

// watchQuota returns when ctx ends, or with an error when the disk fills beyond a quota. Few bytes
// on the stream can fill it: with many folders, or with the same block of a basis again and again.
func (x *Exchange) watchQuota(ctx context.Context, q quota, roomBefore int64) error {
	for shell.Sleep(ctx, quotaEvery) {
		if room := x.root.RoomNow(ctx); room < 0 && roomBefore-room > q.disk {
			return fmt.Errorf("%w: the file system has filled up to its reserve during the transfer; free some, or lower reserve", signature.ErrReserve)
		}
	}
	return nil
}
