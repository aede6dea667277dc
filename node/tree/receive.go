package tree

import (
	"context"
	"fmt"
	"log/slog"
	"syscall"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// An incomingChangeset is being assembled from its pages, or waits to be confirmed.
type incomingChangeset struct {
	signature.Changeset
	id, nextPage uint64
	dots         signature.VersionVector // the greatest seq among its versions, per actor
	weight       int                     // approximate bytes in memory, if nothing can be packed
	completed    time.Time               // when the last page came
	reported     bool                    // as unconfirmed
}

// maxIncomingBytes bounds the memory of all peers' incomplete changesets: 1 GiB, which is about two
// million paths, or half of a small machine's memory.
func maxIncomingBytes() int {
	var m syscall.Sysinfo_t
	if syscall.Sysinfo(&m) != nil {
		return 1 << 30
	}
	return int(min(1<<30, (uint64(m.Totalram)+uint64(m.Totalswap))*uint64(m.Unit)/2))
}

// receivePage decodes and checks one page of a changeset. With the last page it returns the changeset
// as an event, unless that is unconfirmed. On an error nothing of it is merged: see handleInbound.
func (t *Tree) receivePage(in inbound, s *peerSession) (replica.Event, error) {
	p, err := message.DecodeChangesetPage(in.payload)
	if err != nil {
		return nil, err
	}
	// The answer to our begin looks like any head. So the head that opened the tree may be an older one, and
	// be followed by pages of a changeset that the peer gives up when it answers.
	if p.Page > 0 && s.midway {
		return nil, nil
	}
	if p.Page == 0 {
		if (s.receiving != nil || s.unconfirmed != nil) && !s.headLast {
			return nil, fmt.Errorf("%w: changeset %d begins before the last one has ended", shell.ErrProtocol, p.ID)
		}
		s.receiving, s.unconfirmed = &incomingChangeset{id: p.ID, dots: signature.VersionVector{}}, nil
	}
	s.midway, s.headLast = false, false
	c := s.receiving
	if c == nil || c.id != p.ID || c.nextPage != p.Page {
		return nil, fmt.Errorf("%w: page %d of changeset %d out of order", shell.ErrProtocol, p.Page, p.ID)
	}
	debug := t.Log.Enabled(context.Background(), slog.LevelDebug)
	for _, l := range p.Paths {
		for _, v := range l.Versions {
			if debug {
				t.Log.Debug("told of", "path", l.Path.Quote(), "version", v.Dot.String(), "content", v.Sig.Hash.String(), "peer", t.node.PeerName(in.from))
			}
			if v.Dot.Actor == t.actor && v.Dot.Seq > t.core.Seq() {
				return nil, fmt.Errorf("%w: %s lists %v, which this node never made", shell.ErrProtocol, l.Path.Quote(), v.Dot)
			}
			c.dots[v.Dot.Actor] = max(c.dots[v.Dot.Actor], v.Dot.Seq)
		}
		c.Add(l)
		c.weight += 64 + len(l.Path) + replica.Weight(l.Versions)
	}
	for _, u := range p.Units {
		c.weight += 512 + len(u.Name) + 64*(len(u.Divergences)+len(u.Split.Parties)+len(u.Split.Found))
	}
	for _, r := range p.Runs {
		c.weight += 256 + len(r.Unit) + 64*len(r.Point)
	}
	c.Units, c.Runs = append(c.Units, p.Units...), append(c.Runs, p.Runs...)
	if len(c.dots) > signature.MaxActors {
		return nil, fmt.Errorf("%w: a changeset of more than %d actors", shell.ErrProtocol, signature.MaxActors)
	}
	c.nextPage++
	if !p.Last {
		return nil, t.makeRoom(in.from, s)
	}
	s.receiving = nil
	if !p.Known.CoversAll(c.dots) {
		return nil, fmt.Errorf("%w: changeset %d has versions that its known vector does not cover", shell.ErrProtocol, p.ID)
	}
	if err := t.checkOwnSeq(p.Known); err != nil {
		return nil, err
	}
	c.Known, c.Whole, c.Pruned, c.Since, c.completed = p.Known, p.Whole, p.Pruned, p.Since, clock.Now()
	if _, waits := t.unconfirmed(in.from, p.Known); waits {
		s.unconfirmed = c
		return nil, nil
	}
	s.toAck = p.ID
	return replica.ChangesetIn{From: in.from, Changeset: c.Changeset}, nil
}

// makeRoom expels the peer with the largest incomplete changeset if all together exceed maxIncomingBytes.
func (t *Tree) makeRoom(from signature.NodeID, s *peerSession) error {
	sum, most := 0, s
	for id, o := range t.sessions {
		if o.receiving == nil {
			continue
		}
		sum += o.receiving.weight
		if o.receiving.weight > most.receiving.weight {
			from, most = id, o
		}
	}
	if sum <= maxIncomingBytes() {
		return nil
	}
	err := fmt.Errorf("%w: a changeset of %d paths and no end, too big for this node", shell.ErrProtocol, most.receiving.Len())
	if most == s {
		return err
	}
	most.expelled, most.receiving = true, nil
	t.node.Expel(from, fmt.Errorf("tree %s: %w", t.Name, err))
	return nil
}

// checkOwnSeq fails if a peer knows changes of this actor that it never made. Then the peer lies, our
// index was rolled back, or this node was cloned. Nothing from that peer may be merged.
func (t *Tree) checkOwnSeq(k signature.VersionVector) error {
	if seq := k[t.actor]; seq > t.core.Seq() {
		return fmt.Errorf("%w: peer knows change %d of this node, which has made %d: this node's index was restored or copied, or the peer lies",
			shell.ErrProtocol, seq, t.core.Seq())
	}
	return nil
}

// confirmTimeout is how long a changeset may stay unconfirmed before it is reported.
const confirmTimeout = 30 * time.Second

// unconfirmed returns a connected third node of which k covers changes that neither we know nor that
// node has announced. Such a changeset waits until the node announces them or disconnects.
//
// A node sends its head to all peers at once, so this rarely waits. But if we merged one false vector,
// that node's future changes would count as superseded when they come. An earlier incarnation makes no
// more changes, and does not count: two nodes whose index was lost or restored would wait for each other.
func (t *Tree) unconfirmed(from signature.NodeID, k signature.VersionVector) (signature.NodeID, bool) {
	ours := t.core.Known()
	for a, seq := range k {
		if a.Node == from || a.Node == t.node.ID() || seq <= ours[a] {
			continue
		}
		if s := t.sessions[a.Node]; s != nil && s.open && !s.expelled && s.mayBe(a) && seq > s.known[a] {
			return a.Node, true
		}
	}
	return signature.NodeID{}, false
}

// confirmed returns the waiting changesets that may be merged now.
func (t *Tree) confirmed(now time.Time) (evs []replica.Event) {
	for id, s := range t.sessions {
		if s.unconfirmed == nil || s.expelled {
			continue
		}
		about, waits := t.unconfirmed(id, s.unconfirmed.Known)
		switch {
		case !waits:
			s.toAck = s.unconfirmed.id
			evs = append(evs, replica.ChangesetIn{From: id, Changeset: s.unconfirmed.Changeset})
			s.unconfirmed = nil
		case !s.unconfirmed.reported && now.Sub(s.unconfirmed.completed) > confirmTimeout:
			s.unconfirmed.reported = true
			t.node.Distrust(id, fmt.Errorf("tree %s: it knows changes of %s that %s has not told of: one of them lies, or was restored or cloned",
				t.Name, t.node.PeerName(about), t.node.PeerName(about)))
		}
	}
	return evs
}
