package tree

import (
	"time"

	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// After a change every node tells every other that it knows it, and again that it has applied it. In
// a large cluster these heads would cost more than the change. So there a head that only reports on
// other nodes' changes waits a little, and a later one replaces it.
const (
	deferHeadsFrom = 5                      // sessions
	deferHeadsFor  = 100 * time.Millisecond // well before a peer would relay the change to us
)

// deferredHead is the loop's state of that.
type deferredHead struct {
	head *message.Head // nil: none waits
	due  time.Time
	seq  uint64 // our own, in the latest head
}

func (t *Tree) head() message.Head {
	return message.Head{Tree: t.Name, Known: t.core.Known().Clone(), Applied: t.core.Applied(), Digest: t.core.Digest(), ReceiveOnly: t.Config().ReceiveOnly,
		Braked: uint64(t.core.Braked().Paths)}
}

// put returns the heads to send now, when h has become ours. seq is that of our latest change.
func (d *deferredHead) put(now time.Time, h message.Head, seq uint64, sessions int) []message.Head {
	if sessions < deferHeadsFrom || d.seq != seq {
		d.seq = seq
		return append(d.take(), h)
	}
	if d.head == nil {
		d.due = now.Add(deferHeadsFor)
	}
	d.head = &h
	return nil
}

// take returns the head that waits, if any.
func (d *deferredHead) take() (heads []message.Head) {
	if d.head != nil {
		heads, d.head = append(heads, *d.head), nil
	}
	return heads
}

// sendHeads sends the known and applied vectors to all peers, now or soon.
func (t *Tree) sendHeads() {
	t.broadcast(t.deferred.put(clock.Now(), t.head(), t.core.Seq(), len(t.sessions)))
}

// sendDeferredHead must also precede a later head, and our own changes: it tells what they are based on.
func (t *Tree) sendDeferredHead() { t.broadcast(t.deferred.take()) }

// broadcast sends heads to all peers, and gossips their digests.
func (t *Tree) broadcast(heads []message.Head) {
	for _, h := range heads {
		frame := h.Encode()
		for id, s := range t.sessions {
			t.sendSoon(id, s, message.TypeHead, frame)
		}
		t.node.Announce(t.Name, frame)
	}
}
