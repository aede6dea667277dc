package replica

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// Split brain of a unit (I8, I9):
//
//  1. The first node to know the divergences of both sides records the split (unit_merge.go). The
//     record travels with the version vector, so every node that knows both sides has it.
//  2. The unit is blocked. Its versions are merged as usual but not applied, so each side's variant
//     stays on its disks.
//  3. One node makes the verdict, which names the winner (planDecision).
//  4. The winner makes what its disk has the start of a new branch (startBranch).
//  5. The others adopt that branch whole, from one changeset. Versions of other branches are void.
//  6. Their disks follow by one swap, which keeps the losing variant (unit_swap.go).

// splitWait lets both sides' records come together before a split is decided.
const splitWait = time.Second

// splitTimeout is how long a decision waits for a connected peer to send what it knows.
const splitTimeout = 30 * time.Second

// A DecideTask asks for a decision: whose variant a split unit becomes.
type DecideTask struct {
	Unit string
	Case signature.Case
}

// Decided answers Effects.Decide, or carries an operator's decision. Why gives the reason for the
// winner, or for having none.
type Decided struct {
	Unit   string
	Case   signature.Case
	Winner signature.NodeID // zero: the unit stays blocked
	Why    string
}

func (Decided) event() {}

// plan takes the next step of each split.
func (us *unitSet) plan(now time.Time, fx *Effects, wake *wakeup) {
	var units []*splitUnit
	for _, u := range us.byName {
		if (u.unsettled() || us.stillHolds(u)) && us.IsUnit(u.name) {
			units = append(units, u)
		}
	}
	if len(units) == 0 {
		return
	}
	applying := us.applying()
	for _, u := range units {
		switch {
		case u.hold || u.swapping || applying[u.name] || us.points.hasForgotten(u.name):
		case u.undecided():
			us.planDecision(now, u, fx, wake)
		case u.verdict.Winner == us.cfg.Self.Node && u.verdict.Branch.IsZero() && us.recorder.mayAuthor():
			us.startBranch(now, u, fx)
		case us.stillHolds(u):
			us.reclaim(now, u, fx)
		case u.swap && u.branch == u.verdict.Branch:
			us.planSwap(now, u, fx, wake)
		}
	}
}

// applying returns the units in which an apply is under way.
func (us *unitSet) applying() map[string]bool {
	names := map[string]bool{}
	for p := range us.applier.active {
		if name, ok := us.cfg.Unit(p); ok {
			names[name] = true
		}
	}
	return names
}

// LeavesTo reports whether this node lets another decide a split, which it does unless the other ranks after
// it. A decision needs this consent and the changes of every party, so two nodes can never decide at once.
func (c *Core) LeavesTo(name string, id signature.NodeID) bool {
	u, self := c.units.splits[name], c.cfg.Self.Node
	return u == nil || !c.recorder.mayAuthor() || !u.party(self) || u.party(id) && id.Compare(self) < 0
}

// Decides reports whether this node is the one that decides a unit's split.
func (c *Core) Decides(name string) bool { return c.Decider(name) == c.cfg.Self.Node }

// Decider returns the node that decides a unit's split: the first of those connected, parties
// before others, each by its ID. Zero: there is none, or nothing is known of the unit.
func (c *Core) Decider(name string) (first signature.NodeID) {
	u := c.units.splits[name]
	if u == nil {
		return first
	}
	if c.recorder.mayAuthor() {
		first = c.cfg.Self.Node
	}
	for id, p := range c.peers.connected {
		theirs, ahead := u.party(id), id.Compare(first) < 0
		if theirs != u.party(first) {
			ahead = theirs
		}
		if !p.receiveOnly && (first.IsZero() || ahead) {
			first = id
		}
	}
	return first
}

// PartyWithoutSession returns another party of a unit's split whose session has not begun here, or zero.
// Until it has, this node knows neither what that party has announced, nor that it ranks first.
func (c *Core) PartyWithoutSession(name string) signature.NodeID {
	if u := c.units.splits[name]; u != nil {
		for _, p := range c.units.partiesLeft(u) {
			if id := p.Actor.Node; id != c.cfg.Self.Node && c.peers.connected[id] == nil {
				return id
			}
		}
	}
	return signature.NodeID{}
}

// party reports whether a node is a party of the unit's split.
func (u *splitUnit) party(id signature.NodeID) bool {
	return slices.ContainsFunc(u.split.Parties, func(p signature.Party) bool { return p.Actor.Node == id })
}

// planDecision decides a split by its terms or asks the policy, if this node is the decider. It
// asks once per case, however many reports of the split arrive.
func (us *unitSet) planDecision(now time.Time, u *splitUnit, fx *Effects, wake *wakeup) {
	if u.asked || !us.Decides(u.name) {
		return
	}
	due := u.since.Add(splitWait)
	if !us.heardAll() {
		due = u.since.Add(splitTimeout)
	}
	if due.After(now) {
		wake.by(due)
		return
	}
	parties := us.partiesLeft(u)
	if winner, epoch, alone := u.lastHolder(parties); epoch > 0 {
		if later := u.termsOutside(epoch); len(later) > 0 && !alone {
			us.overturn(now, u, later, fx)
			wake.by(now.Add(splitWait))
			return
		}
		if alone && !us.heardParties(u) { // another may have held it alone too
			before := u.whyBlocked()
			u.why = "the lease was claimed without a majority, and another side has not been heard since"
			us.noticeBlocked(u, before, fx)
			return
		}
		us.decided(now, Decided{Unit: u.name, Case: caseOfSplit(u), Winner: winner, Why: fmt.Sprintf("it held the lease last, by epoch %d", epoch)}, fx)
		return
	}
	if us.lostOpponent(u, parties) && (len(parties) == 0 || parties[0].Actor.Node == parties[len(parties)-1].Actor.Node) {
		ev := Decided{Unit: u.name, Case: caseOfSplit(u), Why: "each node that had changed it has been removed"}
		if len(parties) > 0 {
			ev.Winner, ev.Why = parties[0].Actor.Node, "the other side has been removed"
		}
		us.decided(now, ev, fx)
		return
	}
	u.asked = true
	fx.Decide = append(fx.Decide, DecideTask{Unit: u.name, Case: caseOfSplit(u)})
}

// partiesLeft returns the parties of a split, by node, without those that were removed or have given up the tree.
// Those can neither answer nor win.
func (us *unitSet) partiesLeft(u *splitUnit) []signature.Party {
	return slices.DeleteFunc(slices.Clone(u.split.Parties), func(p signature.Party) bool { return us.peers.removed[p.Actor.Node] })
}

// lostOpponent reports whether the remaining parties have lost an opponent to a removal. That need not have been a party, since a
// new term may be the only one. If all other members are removed, that term loses its divergences, which hold its epoch.
func (us *unitSet) lostOpponent(u *splitUnit, left []signature.Party) bool {
	if len(left) < len(u.split.Parties) {
		return true
	}
	for k := range u.divergences {
		if id := k.actor.Node; !us.peers.removed[id] && !u.party(id) { // it may have had a later term
			return false
		}
	}
	return us.cfg.Leased && slices.ContainsFunc(left, func(p signature.Party) bool { return !u.hasDiverged(p.Actor) })
}

// heardAll reports whether we know all that each peer knew when it connected. A peer may bring
// further parties, which makes the split another case.
func (us *unitSet) heardAll() bool {
	for _, p := range us.peers.connected {
		if !us.known.CoversAll(p.knownAtStart) {
			return false
		}
	}
	return true
}

// heardParties reports whether every party is connected and we know all that it knew when it connected.
func (us *unitSet) heardParties(u *splitUnit) bool {
	for _, party := range us.partiesLeft(u) {
		id := party.Actor.Node
		if p := us.peers.connected[id]; id != us.cfg.Self.Node && (p == nil || !us.known.CoversAll(p.knownAtStart)) {
			return false
		}
	}
	return true
}

// caseOfSplit names the decision about a split: by its unit, round and parties.
func caseOfSplit(u *splitUnit) (id signature.Case) {
	h := sha256.New()
	h.Write([]byte(u.name))
	h.Write(binary.BigEndian.AppendUint64([]byte{0}, u.split.Round))
	for _, p := range u.split.Parties {
		h.Write(p.Actor.Node[:])
		h.Write(binary.BigEndian.AppendUint64(nil, p.Actor.Incarnation))
	}
	copy(id[:], h.Sum(nil))
	return id
}

// caseOfUnit names what is to be decided about a unit, or was.
func caseOfUnit(u *splitUnit) signature.Case {
	if u.undecided() {
		return caseOfSplit(u)
	}
	return u.verdict.Case
}

// decided makes the verdict. An operator may also overrule a verdict whose winner does not turn up.
func (us *unitSet) decided(now time.Time, ev Decided, fx *Effects) {
	u := us.splits[ev.Unit]
	if u == nil || caseOfUnit(u) != ev.Case || !u.undecided() && !u.verdict.Branch.IsZero() {
		return // it was decided meanwhile, or is another case by now
	}
	before := u.whyBlocked()
	if ev.Winner.IsZero() || !us.recorder.mayAuthor() {
		u.why = ev.Why
		us.noticeBlocked(u, before, fx)
		return
	}
	round := u.split.Round
	if !u.undecided() {
		round = u.verdict.Round + 1
	}
	u.verdict = signature.Verdict{Round: round, Winner: ev.Winner, Case: ev.Case, Dot: us.newDot(fx), Epoch: u.latestTerm()}
	u.why, u.asked = "", false
	u.remember(signature.Decision{Round: round, Dot: u.verdict.Dot, Winner: ev.Winner, Case: ev.Case, When: now.UnixNano(), Why: ev.Why[:min(len(ev.Why), signature.MaxWhy)]})
	us.count.UnitVerdicts++
	fx.Notices = append(fx.Notices, Notice{Kind: NoticeVerdict, Path: unitFolder(u.name), Peer: ev.Winner, Text: ev.Why})
}

// declareWinner records a split with this node as a party, and decides it at once.
func (us *unitSet) declareWinner(now time.Time, u *splitUnit, winner signature.NodeID, why string, fx *Effects) {
	before := u.whyBlocked()
	u.mergeSplit(now, signature.Split{Round: u.verdict.Round + 1, Parties: []signature.Party{{Actor: us.cfg.Self}}, Found: signature.VersionVector{us.cfg.Self: us.newDot(fx).Seq}})
	us.decided(now, Decided{Unit: u.name, Case: caseOfSplit(u), Winner: winner, Why: why}, fx)
	us.noticeBlocked(u, before, fx)
}

// remember adds decisions to the unit's history, in an order that is the same on all nodes.
func (u *splitUnit) remember(ds ...signature.Decision) {
	for _, d := range ds {
		i, known := slices.BinarySearchFunc(u.history, d, signature.Decision.Compare)
		if !known {
			u.history = slices.Insert(slices.Clone(u.history), i, d)
		}
	}
	u.history = u.history[max(0, len(u.history)-signature.MaxDecisions):]
}
