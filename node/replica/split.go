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

// Split brain of a unit. A change made while a member is lost leaves a mark. A unit is
// split where two nodes have marks that name each other and neither knew of the other's
// change. Who is first to know both records the split, and the record goes wherever that
// knowledge goes: so nobody who knows both sides' changes is without it.
//
// A split unit is held: its listing is merged as any other, and nothing of it is applied
// anywhere, so that each side's variant stays what its disks show. The verdict names a
// node. That node makes what its own disk holds the unit's listing, the first of a new
// line. A node takes over a line whole, listing for listing, in one cut; what it has
// listed until then, and whatever still arrives of another line, is void. Its disk follows
// by one exchange of the unit's folder (swap.go), which keeps the variant it had.

// wholeTree is the unit that is the tree itself.
const wholeTree = "."

// splitWait lets both sides' records come together before a split is decided.
const splitWait = time.Second

// splitPatience is how long it waits for what a peer knows that is connected and does not
// tell it.
const splitTimeout = 30 * time.Second

// maxUnits bounds the units of which anything is remembered beside their listings.
const maxUnits = 4096

type divergenceKey struct {
	actor       signature.Actor
	unreachable signature.NodeID
}

type divergence struct {
	seq, announced, epoch uint64
	alone                 bool
}

// A splitUnit is what is known of a unit beside its listing.
type splitUnit struct {
	name        string
	divergences map[divergenceKey]divergence
	split       signature.Split
	verdict     signature.Verdict
	history     []signature.Decision
	branch      signature.Dot
	swap        bool   // listed in a new line, and the disk has not followed
	hold        bool   // by an operator of this node
	switchedAt  uint64 // looks that began before are of another line

	since    time.Time // when anything was last heard of its split
	asked    bool      // the program was, about this split
	why      string    // nothing came of it, or of the last swap
	swapping bool      // under way
	retry    time.Time // of a swap that failed
	rest     time.Duration
}

// Unreachable: nothing was heard of these nodes by any route for the bound; of all others
// something was.
type Unreachable struct{ IDs []signature.NodeID }

// Decided answers Effects.Decide: the node whose variant the unit becomes, or why none
// is named; and it is what an operator's word says, of whom Why tells.
type Decided struct {
	Unit   string
	Case   signature.Case
	Winner signature.NodeID // zero: held on
	Why    string
}

// HoldUnit: an operator wants nothing to be applied into a unit here, or no longer.
type HoldUnit struct {
	Unit string
	On   bool
}

func (Unreachable) event() {}
func (Decided) event()     {}
func (HoldUnit) event()    {}

// A DecideTask asks for a decision: whose variant a split unit becomes.
type DecideTask struct {
	Unit string
	Case signature.Case
}

// unitFolder is the folder of a unit.
func unitFolder(name string) signature.Path {
	if name == wholeTree {
		return ""
	}
	return signature.Path(name)
}

func (us *unitSet) ensure(name string) *splitUnit {
	u := us.splits[name]
	if u == nil {
		u = &splitUnit{name: name, divergences: map[divergenceKey]divergence{}}
		us.splits[name] = u
	}
	return u
}

// unitOf returns what is known of the unit that a path lies in, if anything is.
func (us *unitSet) at(p signature.Path) *splitUnit {
	if len(us.splits) == 0 {
		return nil
	}
	if name, ok := us.cfg.Unit(p); ok {
		return us.splits[name]
	}
	return nil
}

func (u *splitUnit) load(r signature.UnitRecord) {
	for _, m := range r.Divergences {
		u.divergences[divergenceKey{m.Actor, m.Unreachable}] = divergence{m.Seq, m.Announced, m.Epoch, m.Alone}
	}
	s := r.UnitState.Clone()
	u.split, u.verdict, u.branch, u.swap, u.hold, u.history = s.Split, s.Verdict, s.Branch, r.Swap, r.Hold, s.Decisions
}

func (u *splitUnit) state() signature.UnitState {
	s := signature.UnitState{Name: u.name, Branch: u.branch, Split: u.split, Verdict: u.verdict, Decisions: u.history}
	for k, m := range u.divergences {
		s.Divergences = append(s.Divergences, signature.Divergence{Actor: k.actor, Unreachable: k.unreachable, Seq: m.seq, Announced: m.announced, Epoch: m.epoch, Alone: m.alone})
	}
	slices.SortFunc(s.Divergences, signature.CompareDivergences)
	return s.Clone()
}

func (u *splitUnit) empty() bool {
	return len(u.divergences) == 0 && u.split.Round == 0 && u.verdict.Round == 0 && !u.hold
}

// Units is what must be durable of the units, by name.
func (c *Core) Units() []signature.UnitRecord {
	var all []signature.UnitRecord
	for _, name := range slices.Sorted(maps.Keys(c.units.splits)) {
		if u := c.units.splits[name]; !u.empty() {
			all = append(all, signature.UnitRecord{UnitState: u.state(), Swap: u.swap, Hold: u.hold})
		}
	}
	return all
}

// undecided tells whether a split waits for its verdict.
func (u *splitUnit) undecided() bool { return u.split.Round > u.verdict.Round }

// held says why nothing may be applied into the unit; empty: it may.
func (u *splitUnit) whyBlocked() string {
	switch {
	case u.hold:
		return "held by an operator"
	case u.undecided() && u.why != "":
		return "split brain, not decided: " + u.why
	case u.undecided():
		return "split brain, not decided yet"
	case u.verdict.Round > 0 && u.verdict.Branch.IsZero() && u.why != "":
		return "split brain, decided; the winner is not ready: " + u.why
	case u.verdict.Round > 0 && u.verdict.Branch.IsZero():
		return "split brain, decided; the winner has not been reached"
	case u.branch != u.verdict.Branch:
		return "split brain, decided; the winner's variant has not come yet"
	case u.swap && u.why != "":
		return "split brain, decided; the winner's variant cannot take its place: " + u.why
	case u.swap:
		return "split brain, decided; the winner's variant is being made ready"
	}
	return ""
}

// heldUnit tells whether p lies in a unit that is held. While it waits for a verdict or
// its line, what it lists need not explain all that is known of it: the line will.
func (us *unitSet) splitBlocked(p signature.Path) bool {
	u := us.at(p)
	return u != nil && u.whyBlocked() != ""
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

// swaps tells whether p lies in a unit whose disk has to follow another variant: nothing
// new is authored there, whether or not an operator holds it as well.
func (us *unitSet) awaitsSwap(p signature.Path) bool {
	u := us.at(p)
	return u != nil && u.swap
}

// comes tells whether contents may come for p though nothing may be applied there.
func (us *unitSet) fetchesAhead(p signature.Path) bool {
	return us.awaitsSwap(p) && !us.at(p).hold || us.points.stages(p)
}

// mark leaves the marks of a change made here with that seq.
func (us *unitSet) noteDivergence(p signature.Path, seq uint64) {
	if len(us.peers.unreachable)+len(us.terms) == 0 {
		return
	}
	name, ok := us.cfg.Unit(p)
	if !ok || us.splits[name] == nil && len(us.splits) >= maxUnits {
		return
	}
	if t, held := us.terms[name]; held {
		us.divergeFromAll(name, divergence{seq, seq, t.epoch, t.alone})
		return
	}
	for id := range us.peers.unreachable {
		u := us.ensure(name)
		u.diverge(divergenceKey{us.cfg.Self, id}, divergence{seq: seq, announced: seq, epoch: u.latestTerm()})
	}
}

// lose takes in who is lost. What was changed before that was noticed, and did not reach
// the node, is marked now. Who had heard of it after all shows that by what it knows.
func (us *unitSet) setUnreachable(ev Unreachable, fx *Effects) {
	was := us.peers.unreachable
	us.peers.unreachable = map[signature.NodeID]bool{}
	for _, id := range ev.IDs {
		if us.peers.unreachable[id] = true; was[id] || us.cfg.ReceiveOnly {
			continue
		}
		k, met := us.peers.lastKnown[id]
		if !met {
			if k, met = us.peers.members[id]; !met {
				continue
			}
		}
		last := map[string]uint64{}
		us.ix.Since(k, func(r signature.Record) bool {
			if name, ok := us.cfg.Unit(r.Path); ok {
				for _, v := range r.Versions {
					if v.Dot.Actor == us.cfg.Self && !k.Covers(v.Dot) {
						last[name] = max(last[name], v.Dot.Seq)
					}
				}
			}
			return true
		})
		for _, name := range slices.Sorted(maps.Keys(last)) {
			seq := last[name]
			key := divergenceKey{us.cfg.Self, id}
			if us.splits[name] == nil && len(us.splits) >= maxUnits || us.ensure(name).divergences[key].seq >= seq {
				continue
			}
			us.ensure(name).diverge(key, divergence{seq: seq, announced: us.announceSeq(fx), epoch: us.ensure(name).latestTerm()})
		}
	}
}

// spend uses up a seq for what is no version.
func (c *Core) announceSeq(fx *Effects) uint64 {
	c.seq++
	c.known[c.cfg.Self] = c.seq
	c.headsDue, fx.Save = true, true
	return c.seq
}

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

// caseOfUnit names what is to be decided about a unit, or was.
func caseOfUnit(u *splitUnit) signature.Case {
	if u.undecided() {
		return caseOfSplit(u)
	}
	return u.verdict.Case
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

// holdUnit holds a unit by an operator's word, or lets it go on.
func (us *unitSet) hold(ev HoldUnit, fx *Effects) {
	if name, ok := us.cfg.Unit(unitFolder(ev.Unit)); !ok || name != ev.Unit {
		return
	}
	if us.splits[ev.Unit] == nil && len(us.splits) >= maxUnits && !us.evictOne() {
		fx.Notices = append(fx.Notices, Notice{Kind: NoticeTooManyUnits, Text: fmt.Sprintf("%q is not held: %d units are split or held already", ev.Unit, maxUnits)})
		return
	}
	u := us.ensure(ev.Unit)
	before := u.whyBlocked()
	u.hold, fx.Save = ev.On, true
	us.pending.requeueUnblocked()    // also where it waits for another variant's contents
	u.retry, u.rest = time.Time{}, 0 // who lets it go on wants it tried at once
	us.noticeBlocked(u, before, fx)
}

// unbar lets go on what waited for a gate or a hold that is over.
func (pe *pendingSet) requeueUnblocked() {
	for p := range pe.blocked {
		if _, blocked := pe.units.blocked(p); !blocked || pe.units.fetchesAhead(p) {
			delete(pe.blocked, p)
			pe.requeue(p)
		}
	}
}

// reapMarks forgets the marks of changes that every member has landed: nobody can be
// apart from those any more. One never met may still come with its own.
func (us *unitSet) pruneDivergences(front signature.VersionVector) {
	for name, u := range us.splits {
		if u.undecided() {
			continue // they say who held the unit last
		}
		latest := u.latestTerm()
		if latest > 0 && !isLive(us.get(unitFolder(name))) {
			latest = 0 // the unit is gone
		}
		for k, m := range u.divergences {
			if _, met := us.peers.members[k.unreachable]; !met || front[k.actor] < m.announced || us.peers.unreachable[k.unreachable] {
				continue
			}
			if latest > 0 && m.epoch == latest { // who held the unit before may come back with what no look has told
				m.alone = false
				u.divergences[k] = m
				continue
			}
			delete(u.divergences, k)
		}
		if u.empty() {
			delete(us.splits, name)
			us.crowded = false
		}
	}
}

// unmark forgets the marks that name a node which left for good.
func (us *unitSet) forgetNode(id signature.NodeID) {
	for _, u := range us.splits {
		maps.DeleteFunc(u.divergences, func(k divergenceKey, _ divergence) bool { return k.unreachable == id })
	}
}

// The unitSet keeps units whole: it blocks them, and finds and ends their splits.
type unitSet struct {
	*Core
	splits         map[string]*splitUnit // durable, shared with the peers, at most maxUnits
	crowded        bool                  // maxUnits was reached, and that was reported
	authorities    map[string]Authority
	doubts         map[string]bool
	terms          map[string]term
	blockedByOwner map[string]string // the reasons of the last BlockUnits
}

func newUnitSet(c *Core, s Start) *unitSet {
	us := &unitSet{
		Core:        c,
		splits:      map[string]*splitUnit{},
		authorities: map[string]Authority{},
		doubts:      map[string]bool{},
		terms:       map[string]term{},
	}
	for _, r := range s.Units {
		us.ensure(r.Name).load(r)
	}
	return us
}
