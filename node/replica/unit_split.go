package replica

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// splitWait lets both sides' records come together before a split is decided.
const splitWait = time.Second

// splitPatience is how long it waits for what a peer knows that is connected and does not
// tell it.
const splitTimeout = 30 * time.Second

// A DecideTask asks for a decision: whose variant a split unit becomes.
type DecideTask struct {
	Unit string
	Case signature.Case
}

// Decided answers Effects.Decide: the node whose variant the unit becomes, or why none
// is named; and it is what an operator's word says, of whom Why tells.
type Decided struct {
	Unit   string
	Case   signature.Case
	Winner signature.NodeID // zero: held on
	Why    string
}

func (Decided) event() {}

// planSplits has splits decided, makes this node's variant the listing where it has won,
// and has the disk follow where another has.
func (us *unitSet) plan(now time.Time, fx *Effects, wake *wakeup) {
	for _, name := range slices.Sorted(maps.Keys(us.splits)) {
		u := us.splits[name]
		switch {
		case u.hold || us.appliesIn(u):
		case u.undecided():
			us.planDecision(now, u, fx, wake)
		case u.verdict.Winner == us.cfg.Self.Node && u.verdict.Branch.IsZero() && us.recorder.mayAuthor():
			us.startBranch(now, u, fx)
		case u.swap && u.branch == u.verdict.Branch:
			us.planSwap(now, u, fx, wake)
		}
	}
}

// appliesIn tells whether an apply is under way in a unit.
func (us *unitSet) appliesIn(u *splitUnit) bool {
	for p := range us.applier.active {
		if name, ok := us.cfg.Unit(p); ok && name == u.name {
			return true
		}
	}
	return false
}

// LeavesTo tells whether another node may decide a unit's split, as far as this one is
// concerned: not if it goes after this one. Nothing can be decided before every party has
// said so, and told what it knows: so there are never two at once who could.
func (c *Core) LeavesTo(name string, id signature.NodeID) bool {
	u, self := c.units.splits[name], c.cfg.Self.Node
	return u == nil || !c.recorder.mayAuthor() || !u.party(self) || u.party(id) && id.Compare(self) < 0 || withoutLeaving
}

// Decides tells whether this node is the one that decides a unit's split.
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
		if theirs != u.party(first) && !withoutParties {
			ahead = theirs
		}
		if !p.receiveOnly && (first.IsZero() || ahead) {
			first = id
		}
	}
	return first
}

// party tells whether a node is a party of the unit's split.
func (u *splitUnit) party(id signature.NodeID) bool {
	return slices.ContainsFunc(u.split.Parties, func(p signature.Party) bool { return p.Actor.Node == id })
}

// planDecision has one node decide, once: a late report of the same split is no other one.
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
	if winner, epoch, alone := u.lastHolder(); epoch > 0 && !withoutTerms {
		if alone && !us.heardParties(u) && !withoutOtherSide { // another may have held it alone too
			before := u.whyBlocked()
			u.why = "the lease was claimed without a majority, and another side has not been heard since"
			us.noticeBlocked(u, before, fx)
			return
		}
		us.decided(now, Decided{Unit: u.name, Case: caseOfSplit(u), Winner: winner, Why: fmt.Sprintf("it held the lease last, by epoch %d", epoch)}, fx)
		return
	}
	u.asked = true
	fx.Decide = append(fx.Decide, DecideTask{Unit: u.name, Case: caseOfSplit(u)})
}

// heardAll tells whether all is known here that any peer knew when it came: it may bring
// further parties of a split, which makes it another case.
func (us *unitSet) heardAll() bool {
	for _, p := range us.peers.connected {
		if !us.known.CoversAll(p.knownAtStart) && !withoutHearing {
			return false
		}
	}
	return true
}

// heardParties tells whether every party of a split is connected, and has told all that it
// knew when it came.
func (us *unitSet) heardParties(u *splitUnit) bool {
	for _, party := range u.split.Parties {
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

// decided makes the verdict. It may also be an operator's, over one that waits for a
// winner who does not come.
func (us *unitSet) decided(now time.Time, ev Decided, fx *Effects) {
	u := us.splits[ev.Unit]
	if u == nil || caseOfUnit(u) != ev.Case || !u.undecided() && !u.verdict.Branch.IsZero() {
		return // it was decided meanwhile, or is another one by now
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
	u.verdict = signature.Verdict{Round: round, Winner: ev.Winner, Case: ev.Case, Dot: signature.Dot{Actor: us.cfg.Self, Seq: us.announceSeq(fx)}, Epoch: u.latestTerm()}
	u.why, u.asked = "", false
	u.remember(signature.Decision{Round: round, Dot: u.verdict.Dot, Winner: ev.Winner, Case: ev.Case, When: now.UnixNano(), Why: ev.Why[:min(len(ev.Why), signature.MaxWhy)]})
	us.count.UnitVerdicts++
	fx.Notices = append(fx.Notices, Notice{Kind: NoticeVerdict, Path: unitFolder(u.name), Peer: ev.Winner, Text: ev.Why})
}

// remember takes decisions into the unit's history: all nodes that know of the same ones
// remember the same.
func (u *splitUnit) remember(ds ...signature.Decision) {
	for _, d := range ds {
		i, known := slices.BinarySearchFunc(u.history, d, signature.Decision.Compare)
		if !known {
			u.history = slices.Insert(slices.Clone(u.history), i, d)
		}
	}
	u.history = u.history[max(0, len(u.history)-signature.MaxDecisions):]
}

// enact makes what this disk holds of a unit its listing, the first of a new line. What
// its rules leave out stays listed as it is.
func (us *unitSet) startBranch(now time.Time, u *splitUnit, fx *Effects) {
	before := u.whyBlocked()
	records := us.recordsOf(u.name)
	if u.why = us.unready(records); u.why != "" {
		us.noticeBlocked(u, before, fx)
		return
	}
	for _, r := range records {
		up, _ := r.Path.Parent()
		switch {
		case us.ignored(r) && (up == "" || len(us.get(up).Versions) > 0):
		case !r.OnDisk.Exists():
			r.Versions = nil
		case r.Applied.Form == signature.Plain && !r.Applied.Version.Dot.IsZero():
			if v := &r.Applied.Version; v.Case == signature.Overriding && !slices.Contains(r.Versions, *v) {
				// Others may know it by its dot as it was before keepsOwn marked it.
				if v.Sig.Linkable() {
					v.Sig.Group = groupName(*v)
				}
				v.Dot = signature.Dot{Actor: us.cfg.Self, Seq: us.announceSeq(fx)}
				us.count.VersionsMade++
			}
			r.Versions = []signature.Version{r.Applied.Version}
		default:
			v := signature.Version{Sig: r.OnDisk, Stamp: now.UnixNano(), Dot: signature.Dot{Actor: us.cfg.Self, Seq: us.announceSeq(fx)}}
			r.Versions, r.Applied = []signature.Version{v}, signature.Applied{Version: v, Form: signature.Plain}
			us.count.VersionsMade++
		}
		us.put(r)
	}
	u.branch = signature.Dot{Actor: us.cfg.Self, Seq: us.announceSeq(fx)}
	u.verdict.Branch, u.swap, u.why = u.branch, false, ""
	us.voidInspections(u)
	u.split = signature.Split{}
	clear(u.divergences)
	if t, held := us.terms[u.name]; held {
		us.beginTerm(u.name, t, fx)
	}
	us.links.relink(u.name)
	us.inspector.scan(unitFolder(u.name))
	us.noticeBlocked(u, before, fx)
}

// unready says why it is not known yet what this disk shows.
func (us *unitSet) unready(records []signature.Record) (why string) {
	if us.inspector.firstScan.running {
		return "its disk is being looked through"
	}
	for _, r := range records {
		if us.echo.unresolved(r.Path) {
			why = "a look has to tell what an apply has done"
		}
	}
	return why
}

// turn has looks that are under way tell nothing of a unit that goes on in another line: what
// they have found was displaced, or is of the time before.
func (us *unitSet) voidInspections(u *splitUnit) {
	us.echo.gen++
	u.switchedAt = us.echo.gen
}

// turned says which looks at p are of another line: those before that.
func (us *unitSet) switchedAt(p signature.Path) uint64 {
	if u := us.at(p); u != nil && !withoutTurning {
		return u.switchedAt
	}
	return 0
}
