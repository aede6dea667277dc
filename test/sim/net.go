package sim

import (
	"math/rand/v2"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

type messageKind uint8

const (
	headMessage messageKind = iota
	changesetMessage
	ackMessage
	wantMessage
	doneMessage
	sumsMessage
	differMessage
	relayMessage
	renameMessage
	refusalMessage
)

type message struct {
	kind           messageKind
	begin          bool
	known, applied signature.VersionVector
	digest         signature.Sum
	changeset      signature.Changeset
	rename         replica.RenameOut
	sums           *signature.Sums
	differ         replica.Differ
	id             int // of a changeset
	want           replica.FetchTask
	got            []string
}

// A link is the session between two nodes, one ordered stream each way. What is
// under way when it ends is lost.
type link struct {
	up         bool
	cut        bool // by a partition
	session    int
	way        [2][]message
	open       [2]bool // has had the other's first head
	changesets [2]int
	sending    [2]int
	acks       [2]int
	stalled    [2]bool // carries nothing more
}

// maxNodes bounds the nodes of a history, with its clones and newcomers.
const maxNodes = 64

// link returns the link between two nodes, and which side a is.
func (s *sim) link(a, b int) (*link, int) {
	side := 0
	if a > b {
		a, b, side = b, a, 1
	}
	at := b*(b+1)/2 + a
	for len(s.links) <= at {
		s.links = append(s.links, &link{})
	}
	return s.links[at], side
}

func (s *sim) connect(a, b int) {
	l, _ := s.link(a, b)
	if s.removed == [2]int{a, b} || s.removed == [2]int{b, a} {
		return
	}
	if l.up || l.cut || s.nodes[a].down || s.nodes[b].down || s.twins(a, b) || s.twins(b, a) {
		return
	}
	s.say("session n%d n%d", a, b)
	*l = link{up: true, session: l.session + 1}
	s.send(a, b, s.nodes[a].head(true))
	s.send(b, a, s.nodes[b].head(true))
}

func (s *sim) disconnect(a, b int) {
	l, _ := s.link(a, b)
	if !l.up {
		return
	}
	s.say("session n%d n%d ends", a, b)
	s.healthy = false
	*l = link{session: l.session, cut: l.cut}
	for _, at := range []int{a, b} {
		n, other := s.nodes[at], s.nodes[a+b-at]
		n.disconnects++
		if n.down {
			continue
		}
		for _, id := range sortedBatches(n.fetches) {
			if t := n.fetches[id]; t.From == other.node {
				n.fetched(t, nil)
			}
		}
		paused := s.units[0].name != "" && n.disconnects%4 == 0 // any session may end by a pause
		n.step(replica.PeerDown{ID: other.node, Absent: paused}, s.rng)
	}
}

// send tells whether there is a session to send in.
func (s *sim) send(from, to int, m message) bool {
	l, side := s.link(from, to)
	if !l.up {
		return false
	}
	switch m.kind {
	case changesetMessage, renameMessage:
		l.changesets[side]++
		m.id = l.changesets[side]
		l.sending[side] = m.id
	case ackMessage, refusalMessage:
		m.id = l.acks[side]
	}
	l.way[side] = append(l.way[side], m)
	if k := len(l.way[side]); s.has(repeats) && s.rng.IntN(4) == 0 && k > 1 && m.kind == headMessage && l.way[side][k-2].kind == headMessage {
		l.way[side][k-1], l.way[side][k-2] = l.way[side][k-2], m // overtaken, unless it opens the session
	}
	return true
}

func (s *sim) sendIn(from, to, session int, m message) {
	if l, _ := s.link(from, to); l.session == session {
		s.send(from, to, m)
	}
}

// deliver hands over the first message from one node to another.
func (s *sim) deliver(from, to int, rng *rand.Rand) {
	l, side := s.link(from, to)
	m := l.way[side][0]
	l.way[side] = l.way[side][1:]
	n, id := s.nodes[to], s.nodes[from].node
	mine := 1 - side
	if s.has(repeats) && rng.IntN(4) == 0 && (m.kind == headMessage || m.kind == changesetMessage) && len(l.way[side]) == 0 {
		l.way[side] = append(l.way[side], m)
	}
	if m.kind != headMessage && !l.open[mine] {
		return
	}
	switch m.kind {
	case headMessage:
		if !l.open[mine] {
			l.open[mine] = true
			n.step(replica.PeerUp{ID: id, Known: m.known, Applied: m.applied, Digest: m.digest, ReceiveOnly: s.nodes[from].receiveOnly, Incarnation: s.nodes[from].actor.Incarnation}, rng)
		} else {
			n.step(replica.HeadIn{ID: id, Known: m.known, Applied: m.applied, Digest: m.digest}, rng)
		}
	case changesetMessage:
		l.acks[mine] = m.id
		for _, page := range pages(m.changeset) {
			n.step(replica.ChangesetIn{From: id, Changeset: page}, rng)
		}
	case renameMessage:
		l.acks[mine] = m.id
		n.step(replica.RenameIn{From: id, Rename: m.rename.Rename, Since: m.rename.Since}, rng)
	case ackMessage, refusalMessage:
		if m.id == l.sending[mine] && m.id != 0 {
			l.sending[mine] = 0
			n.step(replica.Acked{ID: id, OK: m.kind == ackMessage}, rng)
		}
	case sumsMessage:
		n.step(replica.Sums{From: id, Sums: m.sums}, rng)
	case differMessage:
		n.step(m.differ, rng)
	case relayMessage:
		n.step(replica.RelayAsked{ID: id}, rng)
	case wantMessage:
		n.wanted(from, l.session, m.want)
	case doneMessage:
		n.fetched(m.want, m.got)
	}
}

// pages returns the parts in which a changeset is merged: one, unless that rule is taken out.
func pages(c signature.Changeset) []signature.Changeset {
	if !without.wholeChangesets || len(c.Paths) < 2 {
		return []signature.Changeset{c}
	}
	k := len(c.Paths) / 2
	return []signature.Changeset{{Paths: c.Paths[:k], Known: c.Known}, {Paths: c.Paths[k:], Known: c.Known}}
}
