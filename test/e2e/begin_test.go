package e2e

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

// TestFramesCrossABegin sends what an honest node may have under way when a tree is begun anew. None of it
// ends the session.
func TestFramesCrossABegin(t *testing.T) {
	t.Parallel()
	c, a, _ := rogueCluster(t)
	unharmed(t, c, "before")
	head := func(begin bool) []byte { return message.Head{Tree: "data", Begin: begin}.Encode() }
	unfinished := func(r *rogue, page uint64) {
		r.send(message.TypeChangeset, r.page(7, page, false, nil, listing(escape, folder(r.dot(1), 1))))
	}
	// begins sends a changeset, and counts how often the tree is begun until that is acknowledged.
	begins := func(r *rogue) (n int) {
		r.list(nil)
		for late := time.After(wait); ; {
			select {
			case f := <-r.frames:
				if f.typ == message.TypeAck {
					return n
				}
				if h, err := message.DecodeHead(f.payload); f.typ == message.TypeHead && err == nil && h.Begin {
					n++
				}
			case <-r.gone:
				r.t.Fatalf("the session has ended: %+v", a.Status().Refused)
			case <-late:
				r.t.Fatal("no ack")
			}
		}
	}
	t.Run("a changeset is given up", func(t *testing.T) {
		r := newRogue(t, c, a, "gives-up")
		r.connect()
		unfinished(r, 0)
		r.send(message.TypeHead, head(false))
		begins(r)
	})
	t.Run("a late ack", func(t *testing.T) {
		r := newRogue(t, c, a, "late")
		r.connect()
		var last uint64
		for range 2 {
			p, err := message.DecodeChangesetPage(r.await(message.TypeChangeset))
			must(t, err)
			if p.ID <= last {
				t.Fatalf("changeset %d follows %d", p.ID, last)
			}
			last = p.ID
			r.send(message.TypeHead, head(true))
		}
		r.send(message.TypeAck, message.Ack{Tree: "data", Changeset: last}.Encode())
		begins(r)
	})
	t.Run("frames for the session before", func(t *testing.T) {
		r := newRogue(t, c, a, "busy")
		r.greet()
		r.send(message.TypeHead, head(false))
		r.send(message.TypeAck, message.Ack{Tree: "data", Changeset: 1 << 30}.Encode())
		unfinished(r, 3)
		r.send(message.TypeHead, head(true))
		begins(r)
	})
	t.Run("the tree restarts", func(t *testing.T) {
		r, liar := newRogue(t, c, a, "stays"), newRogue(t, c, a, "liar")
		r.connect()
		begins(r)
		liar.connect()
		liar.send(message.TypeHead, message.Head{Tree: "data", Known: signature.VersionVector{liar.theirs: 1 << 40}}.Encode())
		for begun := false; !begun; {
			h, err := message.DecodeHead(r.await(message.TypeHead))
			must(t, err)
			begun = h.Begin
		}
		r.send(message.TypeHead, head(false))
		unfinished(r, 3)
		r.send(message.TypeHead, head(false))
		if n := begins(r); n > 0 {
			t.Errorf("the tree is begun %d times", n+1)
		}
	})
	unharmed(t, c, "after")
}
