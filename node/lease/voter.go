package lease

import (
	"cmp"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A Memory is the durable state of a Voter. The zero Memory is that of a node that is new or has lost its disk.
type Memory struct {
	Known   bool     // the state is complete; if not, the voter must learn before it grants
	Members []string // the member list in use
	Left    bool     // the node was not a voter at its last start
	Floor   uint64   // epochs up to this one may have been granted, to whom is not known
	Grants  map[Unit]Grant
	// Forgotten is a Floor for the units without a Grant: the highest epoch of those that had to make room.
	Forgotten uint64
}

// A VoterConfig says who votes, as the configuration has it.
type VoterConfig struct {
	Self    signature.NodeID
	Name    string
	Members []string // sorted, Name among them if this node votes
	TTL     time.Duration
}

// A Voter grants leases. All times are readings of one clock that counts from the
// machine's boot and also while the machine sleeps.
type Voter struct {
	cfg     VoterConfig
	mem     Memory
	began   time.Duration
	until   map[Unit]time.Duration // when each grant runs out; absent: long ago
	assumed map[Unit]bool          // the grant is from before the start, and was not renewed
	heard   map[string]heard       // answers to Learn that count
	agreed  time.Duration          // since when a majority is known to have the new list
}

type heard struct {
	known               bool
	top                 uint64
	adopted, configured []string
}

// NewVoter starts a voter from the state m found on disk. The caller must write Memory before the first request.
func NewVoter(now time.Duration, c VoterConfig, m Memory) *Voter {
	v := &Voter{cfg: c, mem: m, began: now, until: map[Unit]time.Duration{}, assumed: map[Unit]bool{}, heard: map[string]heard{}, agreed: -1}
	if v.mem.Grants == nil {
		v.mem.Grants = map[Unit]Grant{}
	}
	// A node that is no longer a voter still answers Learn, but misses new grants. So when it becomes
	// a voter again, it must learn.
	if v.mem.Left && v.Votes() {
		v.mem.Known = false
	}
	v.mem.Left = !v.Votes()
	if !v.mem.Known {
		v.mem.Members = slices.Clone(c.Members)
	}
	for u, g := range v.mem.Grants {
		v.until[u] = now + g.TTL // the last renewal is unknown, so assume a full term
		v.assumed[u] = true
	}
	return v
}

// Supersede ends a unit's grant if its epoch lies below one that a majority has granted to this node. That majority had
// let the older lease end, and renews it no more. The voter may have missed that, and would assume a full term at its start.
func (v *Voter) Supersede(now time.Duration, u Unit, epoch uint64) {
	if g, ok := v.mem.Grants[u]; ok && g.Epoch < epoch {
		v.runs(u, now)
	}
}

// Memory is what must be on disk. It shares its map with the voter.
func (v *Voter) Memory() Memory { return v.mem }

// Votes tells whether this node is one of the voters.
func (v *Voter) Votes() bool { return slices.Contains(v.cfg.Members, v.cfg.Name) }

func (v *Voter) changing() bool {
	return !slices.Equal(v.mem.Members, v.cfg.Members)
}

// Leaps tells whether the configured member list differs from the one in use by more than one member.
// Such a voter does not vote.
func (v *Voter) Leaps() bool { return !near(v.mem.Members, v.cfg.Members) }

// Grant returns what was last granted of a unit, and how long it still runs.
func (v *Voter) Grant(now time.Duration, u Unit) (g Grant, left time.Duration, ok bool) {
	g, ok = v.mem.Grants[u]
	return g, max(0, v.until[u]-now), ok
}

// Answer answers a request. If save is set, Memory must be durable before the answer is sent; if the
// write fails, the answer must be dropped.
func (v *Voter) Answer(now time.Duration, from signature.NodeID, a Ask) (ans Answer, save bool) {
	if a.Verb == Learn {
		return Answer{Yes: true, Known: v.mem.Known, Epoch: v.highestEpoch(), Adopted: v.mem.Members, Configured: v.cfg.Members}, false
	}
	g, left, had := v.Grant(now, a.Unit)
	ans = Answer{Epoch: v.highestOf(a.Unit), Holder: g.Holder, Left: left}
	if ans.Epoch > g.Epoch {
		ans.Holder = signature.NodeID{} // the holder of that epoch is unknown
	}
	same := had && g.Holder == from
	switch a.Verb {
	case Release:
		ans.Yes = true
		if !same || g.Epoch != a.Epoch {
			return ans, false
		}
		v.runs(a.Unit, now)
		if a.Heir.IsZero() || a.Heir == from || a.TTL > v.cfg.TTL {
			return ans, false
		}
		v.mem.Grants[a.Unit] = Grant{Epoch: g.Epoch, Holder: a.Heir, TTL: a.TTL, Kept: true}
		v.runs(a.Unit, now+a.TTL)
		return ans, true
	case Query:
		a.Epoch = ans.Epoch + 1
	}
	if ans.Why = v.refuses(now, a, g, left, had, same); ans.Why != Granted {
		if ans.Why == Held { // name the known holder, even if a higher epoch may have been granted
			ans.Epoch, ans.Holder, ans.Assumed = g.Epoch, g.Holder, v.assumed[a.Unit]
		}
		return ans, false
	}
	ans.Yes = true
	if a.Verb == Query {
		return ans, false
	}
	if !had && len(v.mem.Grants) >= MaxGrants {
		v.forgetOldest(now)
	}
	save = !had || g.Epoch != a.Epoch || g.TTL != a.TTL || g.Holder != from
	v.mem.Grants[a.Unit] = Grant{Epoch: a.Epoch, Holder: from, TTL: a.TTL}
	v.runs(a.Unit, now+a.TTL)
	ans.Epoch, ans.Holder, ans.Left = a.Epoch, from, a.TTL
	return ans, save
}

// runs notes until when a grant runs.
func (v *Voter) runs(u Unit, until time.Duration) {
	v.until[u] = until
	delete(v.assumed, u)
}

func (v *Voter) refuses(now time.Duration, a Ask, g Grant, left time.Duration, had, same bool) Why {
	switch {
	case !v.Votes():
		return NoVote
	case a.TTL > v.cfg.TTL:
		return TooLong
	case !v.mem.Known && a.Alone && now-v.began >= v.cfg.TTL:
	case !v.mem.Known:
		return NoMemory
	}
	switch {
	case same && !g.Kept && near(a.Members, v.mem.Members) && near(a.Members, v.cfg.Members):
		// Allow renewals while the member list changes, so that leases do not run out.
	case v.changing():
		return Changing
	case !slices.Equal(a.Members, v.cfg.Members):
		return OtherList
	}
	switch {
	case !had && v.isFull(now):
		return Full
	case had && !same && left > 0:
		return Held
	case same && !g.Kept && a.Epoch == g.Epoch: // a renewal
	case a.Epoch <= v.highestOf(a.Unit):
		return Older
	}
	return Granted
}

// isFull tells whether all places are taken by grants that still run.
func (v *Voter) isFull(now time.Duration) bool {
	if len(v.mem.Grants) < MaxGrants {
		return false
	}
	for u := range v.mem.Grants {
		if v.until[u] <= now {
			return false
		}
	}
	return true
}

// oldest returns the unit whose grant ran out first, if any has. After a start all run out together. The lowest epoch
// goes first then, since a unit that was claimed only once is most likely gone.
func (v *Voter) oldest(now time.Duration) (first Unit, ok bool) {
	for u, g := range v.mem.Grants {
		if v.until[u] <= now && (!ok || cmp.Or(cmp.Compare(v.until[u], v.until[first]), cmp.Compare(g.Epoch, v.mem.Grants[first].Epoch), u.Compare(first)) < 0) {
			first, ok = u, true
		}
	}
	return first, ok
}

// forgetOldest makes room for a unit. A voter never hears that one is deleted, so the names of years would fill its memory.
func (v *Voter) forgetOldest(now time.Duration) {
	if u, ok := v.oldest(now); ok {
		v.mem.Forgotten = max(v.mem.Forgotten, v.mem.Grants[u].Epoch)
		delete(v.mem.Grants, u)
		delete(v.until, u)
		delete(v.assumed, u)
	}
}

// highestOf returns the highest epoch of a unit that may have been granted.
func (v *Voter) highestOf(u Unit) uint64 {
	if g, ok := v.mem.Grants[u]; ok {
		return max(v.mem.Floor, g.Epoch)
	}
	return max(v.mem.Floor, v.mem.Forgotten)
}

func (v *Voter) highestEpoch() uint64 {
	top := max(v.mem.Floor, v.mem.Forgotten)
	for _, g := range v.mem.Grants {
		top = max(top, g.Epoch)
	}
	return top
}

// Learning returns the members to ask with Learn. The caller repeats that until there are none.
func (v *Voter) Learning(now time.Duration) (ask []string) {
	if !v.Votes() || v.Leaps() || v.mem.Known && !v.changing() {
		return nil
	}
	for _, m := range union(v.cfg.Members, v.mem.Members) {
		if m != v.cfg.Name {
			ask = append(ask, m)
		}
	}
	return ask
}

// Learned handles a member's answer to a Learn that was sent at asked. If save is set, Memory must be
// written before the next request.
func (v *Voter) Learned(now time.Duration, from string, asked time.Duration, a Answer) (save bool) {
	if !slices.Contains(v.Learning(now), from) {
		return false
	}
	// A grant that this voter has forgotten may be part of a claim still under way. The others are
	// sure to know of that claim only after one term, so earlier answers do not count.
	if !v.mem.Known && asked < v.began+v.cfg.TTL {
		return false
	}
	v.heard[from] = heard{a.Known, a.Epoch, a.Adopted, a.Configured}
	return v.Settle(now)
}

// Settle ends learning if enough answers have come. The only member of a cluster gets no answers, so
// the caller must also call Settle once a term has passed.
func (v *Voter) Settle(now time.Duration) (save bool) {
	switch {
	case !v.Votes() || v.Leaps() || v.mem.Known && !v.changing():
		return false
	case !v.mem.Known:
		if now < v.began+v.cfg.TTL || !v.learnedEnough() {
			return false
		}
	default:
		if !v.adopted() {
			return false
		}
		if v.agreed < 0 {
			// A node whose member list is two changes old may still hold a lease, so wait one more term.
			v.agreed = now
			clear(v.heard)
			return false
		}
		if now < v.agreed+v.cfg.TTL {
			clear(v.heard)
			return false
		}
	}
	for _, h := range v.heard {
		v.mem.Floor = max(v.mem.Floor, h.top)
	}
	v.mem.Known, v.mem.Members = true, slices.Clone(v.cfg.Members)
	clear(v.heard)
	v.agreed = -1
	return true
}

// learnedEnough tells whether a lost Memory can be rebuilt: a majority with complete state has
// answered, not counting this node, or all other members have.
func (v *Voter) learnedEnough() bool {
	all, known := 0, 0
	for m, h := range v.heard {
		if !slices.Equal(h.configured, v.cfg.Members) || !slices.Contains(v.cfg.Members, m) {
			continue
		}
		all++
		if h.known && slices.Equal(h.adopted, v.cfg.Members) {
			known++
		}
	}
	return known >= Majority(len(v.cfg.Members)) || all == len(v.cfg.Members)-1
}

// adopted tells whether a majority of the old list has the new one.
func (v *Voter) adopted() bool {
	old, have := v.mem.Members, 0
	for _, m := range old {
		h, ok := v.heard[m]
		if m == v.cfg.Name || ok && h.known && slices.Equal(h.configured, v.cfg.Members) && slices.Equal(h.adopted, old) ||
			ok && h.known && slices.Equal(h.adopted, v.cfg.Members) {
			have++
		}
	}
	return have >= Majority(len(old))
}

func union(a, b []string) []string {
	all := append(slices.Clone(a), b...)
	slices.Sort(all)
	return slices.Compact(all)
}
