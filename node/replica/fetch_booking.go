package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A booking shares out the wanted contents of a lane among the peers that have room. Each peer
// continues after the path that it was last asked for, and then wraps around. Otherwise missing
// contents would take every turn and starve the paths after them.
type booking struct {
	fe    *fetcher
	now   time.Time
	wake  *wakeup
	lane  Lane
	room  int64 // bytes in one fetch
	peers []signature.NodeID
	after map[signature.NodeID]signature.Path // per peer that has room: where it continues
	until signature.Path                      // after wrapping around: later paths were booked already
	tasks map[signature.NodeID]*bookedTask
}

type bookedTask struct {
	FetchTask
	bytes int64
	names int // bytes of the paths
}

// aloneFrom is the size from which a changed file has a fetch of its own, so that rsync can patch a clone of it. For a
// smaller one, starting rsync and its round trips cost more than that saves.
const aloneFrom = 16 << 20

func goesAlone(it FetchItem) bool { return it.Basis && it.Size >= aloneFrom }

// takes reports whether there is room for one more.
func (t *bookedTask) takes(it FetchItem, room int64) bool {
	if len(t.Items) == 0 {
		return true
	}
	return !goesAlone(it) && !goesAlone(t.Items[0]) && len(t.Items) < fetchFiles && t.bytes+it.Size <= room && t.names+len(it.Path) <= fetchNames
}

func (fe *fetcher) book(now time.Time, lane Lane, express bool, wake *wakeup) *booking {
	b := &booking{fe: fe, now: now, wake: wake, lane: lane, room: fetchBytes, peers: fe.peers.inOrder,
		after: map[signature.NodeID]signature.Path{}, tasks: map[signature.NodeID]*bookedTask{}}
	open := map[signature.NodeID]int{}
	for _, f := range fe.batches {
		if f.lane == lane && f.express == express {
			open[f.from]++
		}
	}
	for id, p := range fe.peers.connected {
		switch {
		case express && open[id] == 0:
			b.after[id], b.room = "", expressBytes
		case !express && open[id] < fetchOpen:
			b.after[id] = p.asked[lane]
		}
	}
	return b
}

// len counts the booked contents.
func (b *booking) len() (n int) {
	for _, t := range b.tasks {
		n += len(t.Items)
	}
	return n
}

// first returns the earliest path after which a peer continues.
func (b *booking) first() signature.Path {
	return slices.Min(slices.Collect(maps.Values(b.after)))
}

// wrapAround restarts the peers that still have room at the first path. It returns false if they began there.
func (b *booking) wrapAround() bool {
	for id, p := range b.after {
		b.until = max(b.until, p)
		b.after[id] = ""
	}
	return b.until != ""
}

// take books a content with the best peer, and reports whether to go on.
func (b *booking) take(it FetchItem) (more bool) {
	if b.until != "" && it.Path > b.until {
		return false
	}
	// A path whose copy has failed is not copied again, so waiting would only cost it a round trip.
	if !it.Staged && !b.fe.pending.noLocalSource[it.Path] && b.fe.isComing(b.now, it.Hash) {
		return true // once it is here, the others copy it
	}
	from, ok := b.fe.choosePeer(b.now, b.peers, it, b.wake)
	after, free := b.after[from]
	if !ok || !free || it.Path <= after {
		return true
	}
	t := b.tasks[from]
	if t == nil {
		t = &bookedTask{From: from, Lane: b.lane}
		b.tasks[from] = t
	}
	if !t.takes(it, b.room) {
		delete(b.after, from)
		return len(b.after) > 0
	}
	t.Items, t.bytes, t.names = append(t.Items, it), t.bytes+it.Size, t.names+len(it.Path)
	b.fe.byHash[it.Hash] = it.Path
	return true
}
