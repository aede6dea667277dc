package tree

import (
	"context"
	"sync"
	"time"

	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/session"
)

// inbound is one frame or change of session for a tree.
type inbound struct {
	from    signature.NodeID
	up      bool
	midway  bool // with up: the session is older, and frames of it were lost
	down    bool
	stalled bool // with down: see session.Down
	typ     byte
	payload []byte
	session context.Context // of a frame
}

// PeerUp tells the tree that a session has begun.
func (t *Tree) PeerUp(id signature.NodeID) { t.frames.push(inbound{from: id, up: true}) }

// PeerPresent tells the tree of a session that began before it. It does not wait.
func (t *Tree) PeerPresent(id signature.NodeID) {
	t.frames.push(inbound{from: id, up: true, midway: true})
}

// PeerDown tells the tree that a session has ended.
func (t *Tree) PeerDown(ev session.Down) {
	t.frames.push(inbound{from: ev.ID, down: true, stalled: ev.Stalled})
}

// Receive queues a frame for the loop. Only the node's router calls it.
func (t *Tree) Receive(f session.Frame) {
	if !t.replyIfStalled(f) && !t.asks.endEarly(f) {
		t.frames.push(inbound{from: f.From, typ: f.Type, payload: f.Payload, session: f.Session})
	}
}

// maxFrames bounds the bytes of frames that wait for a tree, and frameWait how long
// the router waits for it to take one.
const (
	maxFrames = 64 << 20
	frameWait = 2 * time.Second
)

// weight is about what a frame takes in memory, however small its payload.
func (in inbound) weight() int { return max(len(in.payload), 256) }

// A frameQueue is a tree's inbox. While it is full and the loop still takes frames, the router waits,
// which slows the peer down. If the loop hangs, waiting would stall all other trees. Then the peer's
// frames are dropped, and the tree later starts over with that peer as on a new session. The protocol
// tolerates any lost message.
type frameQueue struct {
	*shell.Queue[inbound]

	mu       sync.Mutex // guards bytes and dropping
	bytes    int
	took     chan struct{} // holds a token after a frame was taken
	dropping map[signature.NodeID]bool
}

func newFrameQueue() *frameQueue {
	return &frameQueue{Queue: shell.NewQueue[inbound](), took: make(chan struct{}, 1), dropping: map[signature.NodeID]bool{}}
}

// push may block for a frame, but never for the start or end of a session. Only the router pushes frames.
func (q *frameQueue) push(in inbound) {
	q.mu.Lock()
	if in.up || in.down {
		delete(q.dropping, in.from)
	}
	for !in.up && !in.down && q.bytes+in.weight() > maxFrames {
		if q.dropping[in.from] {
			q.mu.Unlock()
			return
		}
		q.mu.Unlock()
		taken := q.wait()
		q.mu.Lock()
		if !taken {
			q.dropping[in.from] = true
			in = inbound{from: in.from, up: true, midway: true}
		}
	}
	if q.dropping[in.from] && !in.up {
		q.mu.Unlock()
		return
	}
	q.bytes += in.weight()
	q.mu.Unlock()
	q.Queue.Push(in)
}

// wait waits until a frame was taken; false: none was.
func (q *frameQueue) wait() bool {
	late := time.NewTimer(frameWait)
	defer late.Stop()
	select {
	case <-q.took:
		return true
	case <-late.C:
		return false
	}
}

func (q *frameQueue) pop() (inbound, bool) {
	in, ok := q.Queue.Pop()
	q.mu.Lock()
	if ok {
		q.bytes -= in.weight()
	}
	if in.up {
		delete(q.dropping, in.from)
	}
	q.mu.Unlock()
	shell.Wake(q.took)
	return in, ok
}
