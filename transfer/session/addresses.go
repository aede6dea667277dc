package session

import (
	"errors"
	"time"

	"github.com/clsync/clsync/signature"
)

const (
	maxAddrs     = 1024
	maxAddrsEach = 8         // of one peer
	hintFor      = time.Hour // an address that never worked is tried so long after the last hint
	hintGap      = time.Second
	headStart    = 300 * time.Millisecond // of a dial, before another address is tried too; short enough to save a lease
	selfPause    = 10 * time.Minute       // until an address that was our own is tried again
	steady       = 10 * time.Second       // a session that lived so long was no failure
)

// A peerAddr is an address where a peer may be.
type peerAddr struct {
	addr    string
	id      signature.NodeID // zero: unknown
	worked  time.Time        // when a session was last reached there; zero: never
	hinted  time.Time
	tried   time.Time
	next    time.Time
	fails   int
	err     error // of the last dial; nil: somebody was there
	dialing bool
	spare   bool // the peer does not advertise it, and it may be on a slower or dearer network
}

// An addressBook decides which address to dial when. It reads no clock and does no I/O.
type addressBook struct {
	min, max time.Duration // of the back-off
	byAddr   map[string]*peerAddr
}

// meet notes a hint. A fresh hint for an address in back-off brings the next dial
// forward, but never to more than one per hintGap.
func (p *addressBook) meet(now time.Time, id signature.NodeID, addr string) {
	if at := p.note(now, id, addr); at != nil {
		at.spare = false
		p.hasten(now, at)
	}
}

// meetSpare is meet for an address that is dialled only after the advertised ones.
func (p *addressBook) meetSpare(now time.Time, id signature.NodeID, addr string) {
	if at := p.note(now, id, addr); at != nil && (!at.spare || at.err != nil) {
		p.hasten(now, at)
	}
}

// note returns the entry of an address, or nil if there is no room. A new one is a spare.
func (p *addressBook) note(now time.Time, id signature.NodeID, addr string) *peerAddr {
	at := p.byAddr[addr]
	if at == nil {
		if !p.room(id) {
			return nil
		}
		at = &peerAddr{addr: addr, next: now.Add(headStart), spare: true}
		p.byAddr[addr] = at
	}
	if !id.IsZero() {
		at.id = id
	}
	at.hinted = now
	return at
}

func (p *addressBook) hasten(now time.Time, at *peerAddr) {
	if soon := at.tried.Add(max(hintGap, p.min)); soon.Before(at.next) && at.next.Sub(now) < selfPause/2 {
		at.next = soon
	}
}

// room makes room for one more address by evicting the least useful one.
func (p *addressBook) room(id signature.NodeID) bool {
	var all, own *peerAddr
	n := 0
	for _, at := range p.byAddr {
		if at.dialing {
			continue
		}
		if at.worked.IsZero() && worse(at, all) {
			all = at
		}
		if !id.IsZero() && at.id == id {
			n++
			if worse(at, own) {
				own = at
			}
		}
	}
	if n >= maxAddrsEach {
		delete(p.byAddr, own.addr)
		return true
	}
	if len(p.byAddr) < maxAddrs {
		return true
	}
	if all == nil {
		return false
	}
	delete(p.byAddr, all.addr)
	return true
}

func worse(a, b *peerAddr) bool {
	if b == nil || !a.worked.Equal(b.worked) {
		return b == nil || a.worked.Before(b.worked)
	}
	if a.fails != b.fails {
		return a.fails > b.fails
	}
	return a.hinted.Before(b.hinted)
}

// due returns the addresses to dial now, marked as dialing, and when to ask again. It picks
// one address per peer at a time, preferring the one that last worked, and a further one if that dial hangs.
// A spare of which the peer is unknown is dialled only while some peer cannot be reached.
func (p *addressBook) due(now time.Time, wanted func(signature.NodeID) bool) (out []*peerAddr, again time.Time) {
	best := map[signature.NodeID]*peerAddr{}
	busy := map[signature.NodeID]bool{}
	unreached := false
	askAt := func(t time.Time) {
		if again.IsZero() || t.Before(again) {
			again = t
		}
	}
	for addr, at := range p.byAddr {
		switch hangs := at.tried.Add(headStart); {
		case !at.dialing && at.worked.IsZero() && now.Sub(at.hinted) > hintFor:
			delete(p.byAddr, addr)
		case at.id.IsZero() || !wanted(at.id):
		case at.dialing && now.Before(hangs):
			busy[at.id] = true
			askAt(hangs)
		case at.dialing || at.err != nil:
			unreached = true
		}
	}
	for _, at := range p.byAddr {
		known := !at.id.IsZero()
		if at.dialing || known && (busy[at.id] || !wanted(at.id)) || !known && at.spare && !unreached {
			continue
		}
		if at.next.After(now) {
			askAt(at.next)
			continue
		}
		if !known {
			out = append(out, at)
		} else if b := best[at.id]; b == nil || worse(b, at) {
			best[at.id] = at
		}
	}
	for _, at := range best {
		out = append(out, at)
	}
	for _, at := range out {
		at.dialing, at.tried = true, now
		askAt(now.Add(headStart))
	}
	return out, again
}

// reached notes that id was found at addr.
func (p *addressBook) reached(now time.Time, addr string, id signature.NodeID) {
	if at := p.byAddr[addr]; at != nil {
		at.dialing, at.worked, at.id, at.err = false, now, id, nil
		at.next = now.Add(p.min)
	}
}

// failed notes that nobody was found at addr. The jitter is in [0,1).
func (p *addressBook) failed(now time.Time, addr string, jitter float64, why error) {
	if at := p.byAddr[addr]; at != nil {
		at.dialing, at.err = false, why
		at.fails++
		at.next = now.Add(backoff(p.min, p.max, at.fails, jitter))
	}
}

// unreached returns the peer's most recently dialled address and the error of that dial.
func (p *addressBook) unreached(id signature.NodeID) (addr string, err error) {
	var last *peerAddr
	for _, at := range p.byAddr {
		if at.id == id && !at.tried.IsZero() && (last == nil || at.tried.After(last.tried)) {
			last = at
		}
	}
	if last == nil {
		return "", nil
	}
	return last.addr, last.err
}

// own notes that addr is our own.
func (p *addressBook) own(now time.Time, addr string) {
	if at := p.byAddr[addr]; at != nil {
		at.dialing, at.next = false, now.Add(selfPause)
	}
}

// disconnected notes the end of a session that lasted for lived. The peer is dialled again
// soon, but with back-off after a short session: two machines with one key would otherwise
// take the session from each other for ever. One that fell silent was cut by the network, and the link may be back already.
func (p *addressBook) disconnected(now time.Time, id signature.NodeID, lived time.Duration, why error, jitter float64) {
	for _, at := range p.byAddr {
		if at.id != id || at.dialing {
			continue
		}
		at.fails++
		if lived >= steady || errors.Is(why, ErrDead) {
			at.fails = 1
		}
		at.next = now.Add(backoff(p.min, p.max, at.fails, jitter))
		if at.spare {
			at.next = at.next.Add(headStart)
		}
	}
}

func (p *addressBook) forget(id signature.NodeID, addr string) {
	for a, at := range p.byAddr {
		if a == addr || !id.IsZero() && at.id == id {
			delete(p.byAddr, a)
		}
	}
}

// backoff doubles with every failure and is spread over the upper half, so that nodes that
// were disconnected together do not all dial together.
func backoff(least, most time.Duration, fails int, jitter float64) time.Duration {
	d := most
	if fails < 30 {
		d = min(most, least<<max(fails-1, 0))
	}
	return d/2 + time.Duration(jitter*float64(d/2))
}
