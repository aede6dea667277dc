package sim

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

var errRuns = errors.New("its lease is held here")

// Leases: one node runs what is in the unit, and mostly its users alone change it. Who is granted
// a lease is played in node/lease; here a vote is one word, so that what the core makes of
// terms is seen. The rest does what node's leases do, in their order.

// Paces of leases. Their proportions are those of the daemon.
const (
	leaseTTL   = 600 * time.Millisecond
	leaseUse   = leaseTTL * 98 / 100
	leaseStop  = leaseTTL * 2 / 5
	leaseAgain = leaseTTL / 8
	freeFor    = leaseTTL / 10
	enterPoll  = 5 * time.Millisecond
	stillMost  = leaseTTL // how long a claim waits for what does not come
	gatherMost = leaseTTL
	greetMost  = leaseTTL / 8 // how long one waits for the first head of a session
)

// A leaseRule is what is configured alike on all nodes.
type leaseRule struct {
	is       bool // there are leases
	alone    bool // a node that no majority is there to refuse may hold the unit by itself
	word     bool // of alone: by an operator's word, each time
	observer bool // one more vote, of a node that all reach and that has no tree
	hooked   bool // nodes can ask whether something runs
	failing  bool // what is handed over does not always start
	points   bool // what runs makes points
	beside   bool // users of the other nodes change the unit too
	dying    bool // and who takes it over may die of it
}

// A vote is what a member has granted last.
type vote struct {
	epoch  uint64
	holder int
	until  time.Time
}

func (v *vote) grants(n *tenant) bool { return v.holder == n.id || !v.until.After(n.s.now) }

// A tenancy is a node's part in who holds the unit.
type tenancy struct {
	vote         vote // durable, as are note and handing
	note         heldNote
	handing      handingNote
	runs, frozen bool // what is in the unit, whatever becomes of the daemon
	tenancyInMemory
}

// A tenancyInMemory ends with the daemon.
type tenancyInMemory struct {
	holds             bool
	epoch             uint64
	lone              bool
	until             time.Time
	entering, blocked bool // the claim is granted, and peers' changes are still applied; no longer
	losing, leaving   bool
	turn              int // how often it was claimed here or let go
	told              replica.Authorities
	inTerm            bool // as the core has it
	term              uint64
	heard             map[int]int // who has said what it knows, to a claim, in which session
	toldBlocked       bool        // the core was told that the unit is blocked
	is                replica.Authority
	isUntil           time.Time
	asking            bool
	starting          int  // takeovers that are under way here
	busy              bool // with what an operator wants
	goneOn            bool // a claim found that the unit frozen here was changed elsewhere
}

type heldNote struct {
	epoch uint64 // 0: there is none
	alone bool
}

// voters are the votes of those whom a node reaches, itself included.
func (n *tenant) voters() (votes []*vote) {
	for _, o := range n.unit.tenants {
		if l, _ := n.s.link(n.id, o.id); o == n || l.up {
			votes = append(votes, &o.lease.vote)
		}
	}
	if n.s.leases.observer {
		votes = append(votes, &n.unit.watcher)
	}
	return votes
}

func (s *sim) majority(votes int) bool {
	all := len(s.nodes)
	if s.leases.observer {
		all++
	}
	return votes > all/2
}

// ask claims the lease. since is the epoch by which this node held it before: whoever held
// it after that has passed it.
func (n *tenant) ask(since uint64) (granted, passed bool) {
	h, votes := &n.lease, n.voters()
	yes, top := 0, h.epoch
	for _, v := range votes {
		top = max(top, v.epoch)
		passed = passed || since > 0 && v.epoch > since && v.holder != n.id
		if v.grants(n) {
			yes++
		}
	}
	whole := n.s.majority(yes)
	if passed || !whole && (!n.s.leases.alone || yes < len(votes)) {
		return false, passed
	}
	for _, v := range votes {
		if v.grants(n) {
			*v = vote{top + 1, n.id, n.s.now.Add(leaseTTL)}
		}
	}
	h.holds, h.epoch, h.lone, h.until = true, top+1, !whole, n.s.now.Add(leaseUse)
	n.say("is granted epoch %d, alone %v", h.epoch, h.lone)
	return true, false
}

// renew goes on with a lease that is held.
func (n *tenant) renew() {
	h := &n.lease
	var mine []*vote
	want := h.epoch
	for _, v := range n.voters() {
		if v.grants(n) {
			mine = append(mine, v)
			if v.epoch > want || v.epoch == want && v.holder != n.id {
				want = v.epoch + 1
			}
		}
	}
	if !n.s.majority(len(mine)) {
		want = h.epoch
	} else {
		h.epoch, h.lone, h.until = want, false, n.s.now.Add(leaseUse)
	}
	for _, v := range mine {
		if v.epoch <= want {
			*v = vote{want, n.id, n.s.now.Add(leaseTTL)}
		}
	}
}

// tend renews what is held, or has it end in time.
func (n *tenant) tend(rng *rand.Rand) {
	h := &n.lease
	if n.down {
		return
	}
	if h.holds && !h.losing {
		n.renew()
		if !h.lone && !n.s.now.Before(h.until.Add(-leaseStop)) {
			if n.s.leases.alone && !n.s.leases.word {
				h.lone = true
			} else if !h.entering {
				h.losing = true
				late := time.Duration(rng.Int64N(int64(leaseStop)))
				if rng.IntN(2) == 0 {
					late += time.Duration(rng.Int64N(int64(3 * leaseTTL)))
				}
				n.say("loses the lease, and ends what runs in %v", late)
				n.begin(func(wait waiter) { n.lose(wait, late) })
			}
		}
	}
	if h.holds && !h.lone && !h.until.After(n.s.now) {
		h.holds = false
	}
	n.publish()
}

// due is when a lease needs its holder next, if nothing is heard until then.
func (n *tenant) due() time.Time {
	switch h := &n.lease; {
	case n.down || !h.holds || h.lone:
		return time.Time{}
	case h.losing || h.entering:
		return h.until
	default:
		return h.until.Add(-leaseStop)
	}
}

// publish notes what is held, and tells the core of its term and whether the unit is blocked.
func (n *tenant) publish() {
	h := &n.lease
	if h.holds && !h.entering && !h.leaving && h.note.epoch > 0 {
		h.note = heldNote{h.epoch, h.lone}
	}
	if a := n.authority(); a.Held {
		if h.is = replica.AuthorityUnknown; a != h.told {
			n.tell()
		}
	}
	if h.toldBlocked && !n.closed() {
		n.setBlocked(false)
	}
}

func (n *tenant) authority() replica.Authorities {
	h, a := &n.lease, replica.Authorities{Unit: n.unit.name}
	if h.note.epoch > 0 && !h.leaving {
		a.Is, a.Held = replica.Author, true
		if a.Alone = h.note.alone; !a.Alone || n.s.leases.word {
			a.Epoch = h.note.epoch
		}
	} else if h.is == replica.Foreign || n.s.now.Before(h.isUntil) {
		a.Is = h.is
	}
	return a
}

func (n *tenant) tell() {
	n.lease.told = n.authority()
	n.inbox = append(n.inbox, n.lease.told)
}

// closed tells whether nothing may be applied into the unit.
func (n *tenant) closed() bool {
	switch h := &n.lease; {
	case h.losing, h.holds && (!h.entering || h.blocked), h.note.epoch > 0 && !h.holds:
		return true
	case h.entering:
		return false // by the word of who claims it nothing runs yet
	default:
		return h.runs
	}
}

func (n *tenant) setBlocked(blocked bool) {
	n.lease.toldBlocked = blocked
	ev := replica.BlockUnits{Reasons: map[string]string{}}
	for _, t := range n.tenants {
		if t.lease.toldBlocked {
			ev.Reasons[t.unit.name] = "its lease is held here"
		}
	}
	n.inbox = append(n.inbox, ev)
}

// admit returns the tasks that all units let pass, and the results of the others.
func (n *simNode) admit(tasks []replica.ApplyTask) (open []replica.ApplyTask, refused []replica.ApplyResult) {
	open = tasks
	for _, t := range n.tenants {
		var more []replica.ApplyResult
		open, more = t.admitHere(open)
		refused = append(refused, more...)
	}
	return open, refused
}

// admitHere returns the tasks that may be carried out; of the others the core hears at once.
func (n *tenant) admitHere(tasks []replica.ApplyTask) (open []replica.ApplyTask, refused []replica.ApplyResult) {
	if !n.s.leases.is || !n.closed() {
		return tasks, nil
	}
	for _, t := range tasks {
		if n.unit.has(t.Path) || t.Source == replica.FromMove && n.unit.has(t.Name) {
			refused = append(refused, replica.ApplyResult{Task: t, Outcome: replica.UnitBlocked})
		} else {
			open = append(open, t)
		}
	}
	if len(refused) > 0 && !n.lease.toldBlocked {
		n.setBlocked(true)
	}
	return open, refused
}

// mayUse tells whether users of a node change a path: in the unit, what runs there does, and
// leaves its folder where it is.
func (s *sim) mayUse(n *simNode, p signature.Path) bool {
	if n.receiveOnly {
		return n.strays
	}
	t := n.tenantAt(p)
	return !s.leases.is || t == nil || (t.lease.runs || s.leases.beside) && !t.lease.frozen && p != t.unit.folder()
}

// findAuthority asks who holds the unit until versions may be made in it.
func (n *tenant) findAuthority() {
	h := &n.lease
	if h.asking {
		return
	}
	h.asking = true
	n.begin(func(wait waiter) {
		for was := replica.AuthorityUnknown; was != replica.Author; wait(freeFor, nil) {
			if n.authority().Is != replica.Author {
				n.poll()
			}
			if is := n.authority().Is; is != was {
				was = is
				n.tell()
			}
		}
		h.asking = false
		n.tell()
	})
}

func (n *tenant) poll() {
	h, yes, votes := &n.lease, 0, n.voters()
	for _, v := range votes {
		if v.grants(n) {
			yes++
		}
	}
	switch h.is = replica.AuthorityUnknown; {
	case n.s.majority(yes):
		h.is = replica.Author
	case yes < len(votes):
		h.is = replica.Foreign
	}
	h.isUntil = n.s.now.Add(freeFor)
}
