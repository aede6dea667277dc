package exchange

import (
	"context"
	"sync"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/rsync"
)

// A receiving is a batch that this node has asked for.
type receiving struct {
	from       signature.NodeID
	candidates map[signature.Path]candidates // for the large items
	bases      map[signature.Path]blocks.ID  // for some items, what a patch may be made for
	formers    formers                       // for some that have none
	data       root.DataSizes                // of the items that have room only without their holes
	allotted   root.DataSizes                // of those, and of the items that have a partial file
	answered   bool                          // the peer has sent Done for the latest want

	mu           sync.Mutex
	ctx          context.Context // nil until it was asked for
	want         message.Want
	items        []replica.FetchItem // of the want
	streams      sync.WaitGroup
	open         int           // streams
	runs         map[uint8]int // by lane
	ended        bool
	broken       bool              // an inline stream broke off, which its sender does not learn
	err          error             // why our rsync could not receive; read when all streams have ended
	done         chan message.Done // the peer's answer; capacity 1
	disconnected chan struct{}     // closed when the session ends

	turn       sync.Mutex // locked by the stream that writes into staging; guards the rest
	inline     *inlineReader
	written    []written  // for each item
	rsyncBytes int64      // that rsync has received of contents
	lane       rsync.Lane // of its latest run for them, or else of the want
}

// A written is a content that was staged inline; zero if none was.
type written struct {
	hash   signature.Hash
	stat   signature.Stat
	misfit bool // a patch has come, but does not fit the live file; nothing is staged
}

// reopen prepares a batch whose streams have ended for another want.
func (r *receiving) reopen() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ctx, r.ended, r.answered, r.broken, r.err = nil, false, false, false, nil
	r.rsyncBytes = 0
	clear(r.runs)
}

// wait waits for the peer's Done. After it returns, no new stream of the batch is accepted.
func (r *receiving) wait(ctx context.Context, cancel func()) (d message.Done) {
	late := time.NewTicker(shell.PeerTimeout / 2)
	defer late.Stop()
	quiet := 0
	for {
		select {
		case d = <-r.done:
			r.answered = true
		case <-r.disconnected:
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
		r.end()
		return d
	}
}

// end has new streams of the batch rejected.
func (r *receiving) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = true
}

// begun reports whether the peer has begun to push.
func (r *receiving) begun() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.runs) > 0
}

// Batches are the batches that this node has asked for and that are under way.
type Batches struct {
	mu     sync.Mutex
	active map[uint64]*receiving
	last   uint64 // the latest batch
}

func (f *Batches) add(batch uint64, r *receiving) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.active == nil {
		f.active = map[uint64]*receiving{}
	}
	f.active[batch] = r
	f.last = max(f.last, batch)
}

func (f *Batches) remove(batch uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.active, batch)
}

func (f *Batches) get(from signature.NodeID, batch uint64) *receiving {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r := f.active[batch]; r != nil && r.from == from {
		return r
	}
	return nil
}

// ContinueFrom continues the batch numbers of the tree's previous run, so that a late push for that
// run is not mistaken for one of this run.
func (f *Batches) ContinueFrom(last uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last = last
}

// Latest returns the greatest batch number so far.
func (f *Batches) Latest() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.last
}

// asked reports whether a batch may have been asked of a peer, even if it was given up since.
func (f *Batches) asked(from signature.NodeID, batch uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := f.active[batch]
	return batch > 0 && batch <= f.last && (r == nil || r.from == from)
}

// Answered passes a peer's Done to the fetch that waits for it.
func (f *Batches) Answered(from signature.NodeID, d message.Done) {
	if r := f.get(from, d.Batch); r != nil {
		select {
		case r.done <- d:
		default: // answered already
		}
	}
}

// Abandon ends the fetches from a disconnected peer.
func (f *Batches) Abandon(from signature.NodeID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range f.active {
		if r.from == from {
			select {
			case <-r.disconnected:
			default:
				close(r.disconnected)
			}
		}
	}
}
