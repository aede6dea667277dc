package gossip

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// A delegate is what memberlist calls. None of its methods may block, keep a
// buffer, or ask memberlist anything: some are called under its locks.
type delegate struct{ *Cluster }

var (
	_ memberlist.Delegate         = delegate{}
	_ memberlist.EventDelegate    = &membership{}
	_ memberlist.AliveDelegate    = delegate{}
	_ memberlist.ConflictDelegate = delegate{}
)

func (c delegate) NodeMeta(int) []byte {
	return meta{id: c.cfg.ID, port: uint16(cmp.Or(c.cfg.ForwardedPort, c.cfg.SessionPort)), name: c.cfg.Name, version: c.cfg.Version}.encode()
}

func (c delegate) NotifyMsg(b []byte) {
	msg, err := decodeMessage(b)
	if err != nil {
		c.badMessage("message", err)
		return
	}
	switch m := msg.(type) {
	case head:
		c.learn(m)
	case farewell:
		c.farewell(m.node)
	case clone:
		if m.node == c.cfg.ID {
			c.conflict(m.node, m.addr)
		}
	}
}

func (c delegate) GetBroadcasts(overhead, limit int) [][]byte {
	return c.queue.GetBroadcasts(overhead, limit)
}

func (c delegate) LocalState(bool) []byte { return encodeState(c.heads.all()) }

func (c delegate) MergeRemoteState(b []byte, _ bool) {
	hs, err := decodeState(b)
	if err != nil {
		c.badMessage("state", err)
		return
	}
	for _, h := range hs {
		c.learn(h)
	}
}

// NotifyAlive refuses invalid members before memberlist accepts them or passes them on.
func (c delegate) NotifyAlive(n *memberlist.Node) error {
	m, _, err := readNode(n)
	if err != nil {
		c.stats.badMessages.Add(1)
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.members[m.ID]; !known && m.ID != c.cfg.ID && len(c.members) >= MaxMembers {
		return fmt.Errorf("more than %d members", MaxMembers)
	}
	return nil
}

func readNode(n *memberlist.Node) (Member, netip.AddrPort, error) {
	m, err := decodeMeta(n.Meta)
	if err != nil {
		return Member{}, netip.AddrPort{}, fmt.Errorf("read metadata: %w", err)
	}
	if n.Name != m.id.String() {
		return Member{}, netip.AddrPort{}, fmt.Errorf("metadata of %s under the name %.64q", m.id, n.Name)
	}
	ip, ok := netip.AddrFromSlice(n.Addr)
	if !ok {
		return Member{}, netip.AddrPort{}, fmt.Errorf("address of %d bytes", len(n.Addr))
	}
	ip = ip.Unmap()
	return Member{
		ID:          m.id,
		Name:        m.name,
		SessionAddr: net.JoinHostPort(ip.String(), strconv.Itoa(int(m.port))),
		Version:     m.version,
	}, netip.AddrPortFrom(ip, n.Port), nil
}

// A membership passes on who joins and leaves one list, until that has ended. memberlist's timers outlive
// its shutdown, and would take members from the next list.
type membership struct {
	delegate
	mu    sync.Mutex
	ended bool
}

func (m *membership) NotifyJoin(n *memberlist.Node)   { m.pass(m.alive, n) }
func (m *membership) NotifyUpdate(n *memberlist.Node) { m.pass(m.alive, n) }
func (m *membership) NotifyLeave(n *memberlist.Node)  { m.pass(m.gone, n) }

func (m *membership) pass(note func(*memberlist.Node), n *memberlist.Node) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.ended {
		note(n)
	}
}

func (m *membership) end() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ended = true
}

func (c delegate) alive(n *memberlist.Node) {
	m, addr, err := readNode(n)
	if err != nil {
		c.badMessage("member", err)
		return
	}
	if m.ID == c.cfg.ID {
		return
	}
	c.mu.Lock()
	c.members[m.ID] = present{Member: m, addr: addr}
	delete(c.leaving, m.ID)
	c.nodes.Store(int64(len(c.members)) + 1)
	c.box.member(m.ID, Alive{Member: m})
	c.mu.Unlock()
	c.seek.forget(m.ID)
}

func (c delegate) gone(n *memberlist.Node) {
	id, err := signature.ParseNodeID(n.Name)
	if err != nil {
		c.badMessage("member", err)
		return
	}
	c.lose(id)
}

// lose drops a member, and looks for it unless it has said goodbye.
func (c *Cluster) lose(id signature.NodeID) {
	c.mu.Lock()
	m, known := c.members[id]
	said, left := c.leaving[id]
	left = left && time.Since(said) < farewellValid
	delete(c.members, id)
	delete(c.leaving, id)
	c.nodes.Store(int64(len(c.members)) + 1)
	if known {
		c.box.member(id, Gone{ID: id, Name: m.Name})
	}
	c.mu.Unlock()
	if known && !left && !c.seek.addUnreachable(id, m.addr) {
		c.log.Warn("too many lost members to look for", "peer", id)
	}
	c.seek.recheckSeeds()
}

// farewellValid is how long a farewell counts. If the node stays longer, it is ignored.
const farewellValid = 10 * time.Second

// farewell keeps a node that leaves from being looked for. It may be gone already, since memberlist handles
// the newest waiting message first. Only members are noted, so that there are no more notes than members.
func (c *Cluster) farewell(id signature.NodeID) {
	c.mu.Lock()
	if _, known := c.members[id]; known {
		c.leaving[id] = clock.Now()
	}
	c.mu.Unlock()
	c.seek.forget(id)
	c.box.hint(hintKey{kind: hintLeft, id: id}, Left{ID: id})
}

func (c delegate) NotifyConflict(existing, other *memberlist.Node) {
	id, err := signature.ParseNodeID(existing.Name)
	if err != nil {
		c.badMessage("member", err)
		return
	}
	addr := net.JoinHostPort(other.Addr.String(), strconv.Itoa(int(other.Port)))
	if c.conflict(id, addr) && id != c.cfg.ID {
		c.queue.QueueBroadcast(broadcast{"clone " + existing.Name, clone{id, addr}.encode()})
	}
}

// A sighting is a second address of a node.
type sighting struct{ first, last, told time.Time }

// conflict reports a second address of a node, unless it did so recently. A node that restarted at
// a new address looks like a clone until memberlist gives up the old one, so the report is delayed.
// It may have died, or its leave message may have been lost.
func (c *Cluster) conflict(id signature.NodeID, addr string) bool {
	key := hintKey{kind: hintConflict, id: id, about: addr}
	now := clock.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	for k, s := range c.conflicts {
		if now.Sub(s.last) >= 5*c.pace.reconflict {
			delete(c.conflicts, k)
		}
	}
	s, known := c.conflicts[key]
	if !known {
		if len(c.conflicts) >= maxConflicts {
			return false // memberlist repeats it, and the others are being reported
		}
		s.first = now
	}
	s.last = now
	news := now.Sub(s.first) >= c.pace.moves && now.Sub(s.told) >= c.pace.reconflict
	if news {
		c.stats.conflicts.Add(1)
		name := c.members[id].Name
		if id == c.cfg.ID {
			name = c.cfg.Name
		}
		if news = c.box.hint(key, Conflict{ID: id, Name: name, Addr: addr, Own: id == c.cfg.ID}); news {
			s.told = now // else it is tried again the next time
		}
	}
	c.conflicts[key] = s
	return news
}

func (c *Cluster) badMessage(what string, err error) {
	c.stats.badMessages.Add(1)
	c.log.Debug("malformed "+what, "err", err)
}
