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

// sendHeads sends the known and applied vectors to all peers, now or soon.
func (t *Tree) sendHeads() {
	h, d := t.head(), &t.deferred
	if len(t.sessions) < deferHeadsFrom || d.seq != t.core.Seq() {
		t.sendDeferredHead()
		t.broadcast(h)
		d.seq = t.core.Seq()
		return
	}
	if d.head == nil {
		d.due = clock.Now().Add(deferHeadsFor)
	}
	d.head = &h
}

// sendDeferredHead must also precede a later head, and our own changes: it tells what they are based on.
func (t *Tree) sendDeferredHead() {
	if h := t.deferred.head; h != nil {
		t.deferred.head = nil
		t.broadcast(*h)
	}
}

// broadcast sends a head to all peers, and gossips its digest.
func (t *Tree) broadcast(h message.Head) {
	frame := h.Encode()
	for id, s := range t.sessions {
		t.sendSoon(id, s, message.TypeHead, frame)
	}
	t.node.Announce(t.Name, h)
}
