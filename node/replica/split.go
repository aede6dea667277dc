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
const splitPatience = 30 * time.Second

// maxUnits bounds the units of which anything is remembered beside their listings.
const maxUnits = 4096

type markKey struct {
	actor signature.Actor
	lost  signature.NodeID
}

type markSeq struct {
	seq, told, epoch uint64
	alone            bool
}

// A splitUnit is what is known of a unit beside its listing.
type splitUnit struct {
	name    string
	marks   map[markKey]markSeq
	split   signature.Split
	verdict signature.Verdict
	history []signature.Decision
	line    signature.Dot
	swap    bool   // listed in a new line, and the disk has not followed
	hold    bool   // by an operator of this node
	turned  uint64 // looks that began before are of another line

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

func (c *Core) unit(name string) *splitUnit {
	u := c.units[name]
	if u == nil {
		u = &splitUnit{name: name, marks: map[markKey]markSeq{}}
		c.units[name] = u
	}
	return u
}

// unitOf returns what is known of the unit that a path lies in, if anything is.
func (c *Core) unitOf(p signature.Path) *splitUnit {
	if len(c.units) == 0 {
		return nil
	}
	if name, ok := c.cfg.Unit(p); ok {
		return c.units[name]
	}
	return nil
}

func (u *splitUnit) load(r signature.UnitRecord) {
	for _, m := range r.Divergences {
		u.marks[markKey{m.Actor, m.Unreachable}] = markSeq{m.Seq, m.Announced, m.Epoch, m.Alone}
	}
	s := r.UnitState.Clone()
	u.split, u.verdict, u.line, u.swap, u.hold, u.history = s.Split, s.Verdict, s.Branch, r.Swap, r.Hold, s.Decisions
}

func (u *splitUnit) state() signature.UnitState {
	s := signature.UnitState{Name: u.name, Branch: u.line, Split: u.split, Verdict: u.verdict, Decisions: u.history}
	for k, m := range u.marks {
		s.Divergences = append(s.Divergences, signature.Divergence{Actor: k.actor, Unreachable: k.lost, Seq: m.seq, Announced: m.told, Epoch: m.epoch, Alone: m.alone})
	}
	slices.SortFunc(s.Divergences, signature.CompareDivergences)
	return s.Clone()
}

func (u *splitUnit) empty() bool {
	return len(u.marks) == 0 && u.split.Round == 0 && u.verdict.Round == 0 && !u.hold
}

// Units is what must be durable of the units, by name.
func (c *Core) Units() []signature.UnitRecord {
	var all []signature.UnitRecord
	for _, name := range slices.Sorted(maps.Keys(c.units)) {
		if u := c.units[name]; !u.empty() {
			all = append(all, signature.UnitRecord{UnitState: u.state(), Swap: u.swap, Hold: u.hold})
		}
	}
	return all
}

// undecided tells whether a split waits for its verdict.
func (u *splitUnit) undecided() bool { return u.split.Round > u.verdict.Round }

// held says why nothing may be applied into the unit; empty: it may.
func (u *splitUnit) held() string {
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
	case u.line != u.verdict.Branch:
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
func (c *Core) heldUnit(p signature.Path) bool {
	u := c.unitOf(p)
	return u != nil && u.held() != ""
}

// turn has looks that are under way tell nothing of a unit that goes on in another line: what
// they have found was displaced, or is of the time before.
func (c *Core) turn(u *splitUnit) {
	c.gen++
	u.turned = c.gen
}

// turned says which looks at p are of another line: those before that.
func (c *Core) turned(p signature.Path) uint64 {
	if u := c.unitOf(p); u != nil && !withoutTurning {
		return u.turned
	}
	return 0
}

// swaps tells whether p lies in a unit whose disk has to follow another variant: nothing
// new is authored there, whether or not an operator holds it as well.
func (c *Core) swaps(p signature.Path) bool {
	u := c.unitOf(p)
	return u != nil && u.swap
}

// comes tells whether contents may come for p though nothing may be applied there.
func (c *Core) comes(p signature.Path) bool { return c.swaps(p) && !c.unitOf(p).hold || c.stages(p) }

// mark leaves the marks of a change made here with that seq.
func (c *Core) mark(p signature.Path, seq uint64) {
	if len(c.lost)+len(c.terms) == 0 {
		return
	}
	name, ok := c.cfg.Unit(p)
	if !ok || c.units[name] == nil && len(c.units) >= maxUnits {
		return
	}
	if t, held := c.terms[name]; held {
		c.markAll(name, markSeq{seq, seq, t.epoch, t.alone})
		return
	}
	for id := range c.lost {
		u := c.unit(name)
		u.markAs(markKey{c.cfg.Self, id}, markSeq{seq: seq, told: seq, epoch: u.latestTerm()})
	}
}

// lose takes in who is lost. What was changed before that was noticed, and did not reach
// the node, is marked now. Who had heard of it after all shows that by what it knows.
func (c *Core) lose(ev Unreachable, fx *Effects) {
	was := c.lost
	c.lost = map[signature.NodeID]bool{}
	for _, id := range ev.IDs {
		if c.lost[id] = true; was[id] || c.cfg.ReceiveOnly {
			continue
		}
		k, met := c.parted[id]
		if !met {
			if k, met = c.members[id]; !met {
				continue
			}
		}
		last := map[string]uint64{}
		c.ix.Since(k, func(r signature.Record) bool {
			if name, ok := c.cfg.Unit(r.Path); ok {
				for _, v := range r.Versions {
					if v.Dot.Actor == c.cfg.Self && !k.Covers(v.Dot) {
						last[name] = max(last[name], v.Dot.Seq)
					}
				}
			}
			return true
		})
		for _, name := range slices.Sorted(maps.Keys(last)) {
			seq := last[name]
			key := markKey{c.cfg.Self, id}
			if c.units[name] == nil && len(c.units) >= maxUnits || c.unit(name).marks[key].seq >= seq {
				continue
			}
			c.unit(name).markAs(key, markSeq{seq: seq, told: c.spend(fx), epoch: c.unit(name).latestTerm()})
		}
	}
}

// spend uses up a seq for what is no version.
func (c *Core) spend(fx *Effects) uint64 {
	c.seq++
	c.knowledge[c.cfg.Self] = c.seq
	c.headsDue, fx.Save = true, true
	return c.seq
}

// planSplits has splits decided, makes this node's variant the listing where it has won,
// and has the disk follow where another has.
func (c *Core) planSplits(now time.Time, fx *Effects, wake *wakeup) {
	for _, name := range slices.Sorted(maps.Keys(c.units)) {
		u := c.units[name]
		switch {
		case u.hold || c.appliesIn(u):
		case u.undecided():
			c.planDecision(now, u, fx, wake)
		case u.verdict.Winner == c.cfg.Self.Node && u.verdict.Branch.IsZero() && c.mayAuthor():
			c.enact(now, u, fx)
		case u.swap && u.line == u.verdict.Branch:
			c.planSwap(now, u, fx, wake)
		}
	}
}

// appliesIn tells whether an apply is under way in a unit.
func (c *Core) appliesIn(u *splitUnit) bool {
	for p := range c.applying {
		if name, ok := c.cfg.Unit(p); ok && name == u.name {
			return true
		}
	}
	return false
}

// LeavesTo tells whether another node may decide a unit's split, as far as this one is
// concerned: not if it goes after this one. Nothing can be decided before every party has
// said so, and told what it knows: so there are never two at once who could.
func (c *Core) LeavesTo(name string, id signature.NodeID) bool {
	u, self := c.units[name], c.cfg.Self.Node
	return u == nil || !c.mayAuthor() || !u.party(self) || u.party(id) && id.Compare(self) < 0 || withoutLeaving
}

// Decides tells whether this node is the one that decides a unit's split.
func (c *Core) Decides(name string) bool { return c.Decider(name) == c.cfg.Self.Node }

// Decider returns the node that decides a unit's split: the first of those connected, parties
// before others, each by its ID. Zero: there is none, or nothing is known of the unit.
func (c *Core) Decider(name string) (first signature.NodeID) {
	u := c.units[name]
	if u == nil {
		return first
	}
	if c.mayAuthor() {
		first = c.cfg.Self.Node
	}
	for id, p := range c.peers {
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
func (c *Core) planDecision(now time.Time, u *splitUnit, fx *Effects, wake *wakeup) {
	if u.asked || !c.Decides(u.name) {
		return
	}
	due := u.since.Add(splitWait)
	if !c.heardAll() {
		due = u.since.Add(splitPatience)
	}
	if due.After(now) {
		wake.by(due)
		return
	}
	if winner, epoch, alone := u.lastHolder(); epoch > 0 && !withoutTerms {
		if alone && !c.heardParties(u) && !withoutOtherSide { // another may have held it alone too
			before := u.held()
			u.why = "the lease was claimed without a majority, and another side has not been heard since"
			c.noticeHold(u, before, fx)
			return
		}
		c.decided(now, Decided{Unit: u.name, Case: caseOfSplit(u), Winner: winner, Why: fmt.Sprintf("it held the lease last, by epoch %d", epoch)}, fx)
		return
	}
	u.asked = true
	fx.Decide = append(fx.Decide, DecideTask{Unit: u.name, Case: caseOfSplit(u)})
}

// heardAll tells whether all is known here that any peer knew when it came: it may bring
// further parties of a split, which makes it another case.
func (c *Core) heardAll() bool {
	for _, p := range c.peers {
		if !c.knowledge.CoversAll(p.brings) && !withoutHearing {
			return false
		}
	}
	return true
}

// heardParties tells whether every party of a split is connected, and has told all that it
// knew when it came.
func (c *Core) heardParties(u *splitUnit) bool {
	for _, party := range u.split.Parties {
		id := party.Actor.Node
		if p := c.peers[id]; id != c.cfg.Self.Node && (p == nil || !c.knowledge.CoversAll(p.brings)) {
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
func (c *Core) decided(now time.Time, ev Decided, fx *Effects) {
	u := c.units[ev.Unit]
	if u == nil || caseOfUnit(u) != ev.Case || !u.undecided() && !u.verdict.Branch.IsZero() {
		return // it was decided meanwhile, or is another one by now
	}
	before := u.held()
	if ev.Winner.IsZero() || !c.mayAuthor() {
		u.why = ev.Why
		c.noticeHold(u, before, fx)
		return
	}
	round := u.split.Round
	if !u.undecided() {
		round = u.verdict.Round + 1
	}
	u.verdict = signature.Verdict{Round: round, Winner: ev.Winner, Case: ev.Case, Dot: signature.Dot{Actor: c.cfg.Self, Seq: c.spend(fx)}, Epoch: u.latestTerm()}
	u.why, u.asked = "", false
	u.remember(signature.Decision{Round: round, Dot: u.verdict.Dot, Winner: ev.Winner, Case: ev.Case, When: now.UnixNano(), Why: ev.Why[:min(len(ev.Why), signature.MaxWhy)]})
	c.count.UnitVerdicts++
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
func (c *Core) enact(now time.Time, u *splitUnit, fx *Effects) {
	before := u.held()
	records := c.recordsOf(u.name)
	if u.why = c.unready(records); u.why != "" {
		c.noticeHold(u, before, fx)
		return
	}
	for _, r := range records {
		up, _ := r.Path.Parent()
		switch {
		case c.ignored(r) && (up == "" || len(c.get(up).Versions) > 0):
		case !r.OnDisk.Exists():
			r.Versions = nil
		case r.Applied.Form == signature.Plain && !r.Applied.Version.Dot.IsZero():
			if v := &r.Applied.Version; v.Case == signature.Overriding && !slices.Contains(r.Versions, *v) {
				// Others may know it by its dot as it was before keepsOwn marked it.
				if v.Sig.Linkable() {
					v.Sig.Group = groupName(*v)
				}
				v.Dot = signature.Dot{Actor: c.cfg.Self, Seq: c.spend(fx)}
				c.count.VersionsMade++
			}
			r.Versions = []signature.Version{r.Applied.Version}
		default:
			v := signature.Version{Sig: r.OnDisk, Stamp: now.UnixNano(), Dot: signature.Dot{Actor: c.cfg.Self, Seq: c.spend(fx)}}
			r.Versions, r.Applied = []signature.Version{v}, signature.Applied{Version: v, Form: signature.Plain}
			c.count.VersionsMade++
		}
		c.put(r)
	}
	u.line = signature.Dot{Actor: c.cfg.Self, Seq: c.spend(fx)}
	u.verdict.Branch, u.swap, u.why = u.line, false, ""
	c.turn(u)
	u.split = signature.Split{}
	clear(u.marks)
	if t, held := c.terms[u.name]; held {
		c.beginTerm(u.name, t, fx)
	}
	c.relink(u.name)
	c.scan(unitFolder(u.name))
	c.noticeHold(u, before, fx)
}

// unready says why it is not known yet what this disk shows.
func (c *Core) unready(records []signature.Record) (why string) {
	if c.unseen.is {
		return "its disk is being looked through"
	}
	for _, r := range records {
		if c.untold(r.Path) {
			why = "a look has to tell what an apply has done"
		}
	}
	return why
}

// holdUnit holds a unit by an operator's word, or lets it go on.
func (c *Core) holdUnit(ev HoldUnit, fx *Effects) {
	if name, ok := c.cfg.Unit(unitFolder(ev.Unit)); !ok || name != ev.Unit {
		return
	}
	if c.units[ev.Unit] == nil && len(c.units) >= maxUnits && !c.giveWay() {
		fx.Notices = append(fx.Notices, Notice{Kind: NoticeTooManyUnits, Text: fmt.Sprintf("%q is not held: %d units are split or held already", ev.Unit, maxUnits)})
		return
	}
	u := c.unit(ev.Unit)
	before := u.held()
	u.hold, fx.Save = ev.On, true
	c.unbar()                        // also where it waits for another variant's contents
	u.retry, u.rest = time.Time{}, 0 // who lets it go on wants it tried at once
	c.noticeHold(u, before, fx)
}

// unbar lets go on what waited for a gate or a hold that is over.
func (c *Core) unbar() {
	for p := range c.barred {
		if _, shut := c.shut(p); !shut || c.comes(p) {
			delete(c.barred, p)
			c.pending.stir(p)
		}
	}
}

// reapMarks forgets the marks of changes that every member has landed: nobody can be
// apart from those any more. One never met may still come with its own.
func (c *Core) reapMarks(front signature.VersionVector) {
	for name, u := range c.units {
		if u.undecided() {
			continue // they say who held the unit last
		}
		latest := u.latestTerm()
		if latest > 0 && !listedAlive(c.get(unitFolder(name))) {
			latest = 0 // the unit is gone
		}
		for k, m := range u.marks {
			if _, met := c.members[k.lost]; !met || front[k.actor] < m.told || c.lost[k.lost] {
				continue
			}
			if latest > 0 && m.epoch == latest { // who held the unit before may come back with what no look has told
				m.alone = false
				u.marks[k] = m
				continue
			}
			delete(u.marks, k)
		}
		if u.empty() {
			delete(c.units, name)
			c.crowded = false
		}
	}
}

// unmark forgets the marks that name a node which left for good.
func (c *Core) unmark(id signature.NodeID) {
	for _, u := range c.units {
		maps.DeleteFunc(u.marks, func(k markKey, _ markSeq) bool { return k.lost == id })
	}
}
