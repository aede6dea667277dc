package replica

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// Comparison makes right what cuts and heads make fast. A head carries the digest of
// what its node lists. Two nodes that know the same must list the same; where they do
// not, and where they have not been seen to for compareEvery, one sends the other the
// sums of all leaves of its digest. Each then sends the other its listing of the
// leaves that differ, whole, in its next cut. That cut is a snapshot like any other:
// it does not matter which leaves are in it, nor what has changed since the sums.
const (
	compareEvery = 5 * time.Minute
	compareAgain = time.Minute // after a comparison that has not helped
)

// Sums are the digests of a peer's leaves. The answer goes out as Effects.Differ.
type Sums struct {
	From signature.NodeID
	Sums *signature.Sums
}

// Differ answers our sums: the leaves in which the peer lists something else, and
// those of them in which it lists nothing.
type Differ struct {
	From          signature.NodeID
	Leaves, Empty signature.LeafSet
}

// Compare asks for a comparison with every peer, though nothing speaks for one.
type Compare struct{}

func (Sums) event()    {}
func (Differ) event()  {}
func (Compare) event() {}

// SumsOut are our sums for one peer; Sums must not be changed.
type SumsOut struct {
	To   signature.NodeID
	Sums *signature.Sums
}

// DifferOut answers a peer's sums.
type DifferOut struct {
	To            signature.NodeID
	Leaves, Empty signature.LeafSet
}

// Digest is the digest of all that is listed.
func (c *Core) Digest() signature.Sum { return c.digest }

// Sums are the digests of all leaves of what is listed.
func (c *Core) Sums() signature.Sums { return c.sums }

// A comparison is how far this node has got with comparing itself to a peer.
type comparison struct {
	head  signature.Sum // the digest of its last head
	apart time.Time     // since when no head has shown both to agree; zero: they do
	last  time.Time     // when leaves were last compared
	asked time.Time     // when our sums went out; zero: no answer is due
	// compared: in this session, with all of our floor; it may be given our knowledge.
	compared bool
	since    signature.VersionVector // what it knew then, at least
	forced   bool
	whole    *signature.LeafSet // what the next cut to it must list whole
	going    *signature.LeafSet // and the one under way
}

// relisted keeps the digest when what a path lists changes.
func (c *Core) relisted(old, r signature.Record) {
	if slices.Equal(old.Versions, r.Versions) {
		return
	}
	leaf := signature.LeafOf(r.Path)
	was := signature.SumOf(signature.PathVersions{Path: r.Path, Versions: old.Versions})
	is := signature.SumOf(signature.PathVersions{Path: r.Path, Versions: r.Versions})
	c.sums[leaf] = c.sums[leaf].Sub(was).Add(is)
	c.digest = c.digest.Sub(was).Add(is)
	delete(c.disputes, r.Path)
}

// agrees tells whether a peer knows and lists the same, as far as its last head says.
func (c *Core) agrees(p *peer) bool { return p.cmp.head == c.digest && p.told.Equal(c.knowledge) }

// planCompare sends our sums to peers that a comparison is due with.
func (c *Core) planCompare(now time.Time, fx *Effects, wake *wakeup) {
	for _, id := range sortedPeers(c.peers) {
		p := c.peers[id]
		switch {
		case c.agrees(p):
			p.cmp.apart = time.Time{}
			maps.DeleteFunc(c.disputes, func(_ signature.Path, d Dispute) bool { return d.Peer == id })
		case p.cmp.apart.IsZero():
			p.cmp.apart = now
		}
		// Whole leaves go out with the next cut, and nothing need be compared before.
		// To one that our floor has outgrown meanwhile no cut goes without.
		waits := p.cmp.going != nil || p.cmp.whole != nil && c.covered(p)
		if waits || !p.cmp.asked.IsZero() && now.Sub(p.cmp.asked) < compareAgain || !c.compareDue(now, p) {
			if !waits && !p.cmp.apart.IsZero() && p.told.Equal(c.knowledge) {
				wake.by(p.cmp.last.Add(compareAgain)) // nothing else would bring us here
			}
			continue
		}
		p.cmp.asked, p.cmp.last, p.cmp.forced = now, now, false
		sums := c.sums
		fx.Sums = append(fx.Sums, SumsOut{To: id, Sums: &sums})
		c.count.Comparisons++
	}
}

func (c *Core) compareDue(now time.Time, p *peer) bool {
	switch {
	case withoutComparison:
		return false
	case p.cmp.forced, !c.covered(p):
		return true
	case p.cmp.apart.IsZero():
		return false
	case p.told.Equal(c.knowledge): // and listing otherwise
		return p.cmp.last.IsZero() || now.Sub(p.cmp.last) >= compareAgain
	}
	return now.Sub(p.cmp.apart) > compareEvery && now.Sub(p.cmp.last) > compareEvery
}

// sumsIn answers a peer's sums.
func (c *Core) sumsIn(now time.Time, ev Sums, fx *Effects) {
	p := c.peers[ev.From]
	if p == nil {
		return
	}
	out := DifferOut{To: ev.From}
	var some signature.LeafSet
	for l, sum := range ev.Sums {
		if sum == c.sums[l] {
			continue
		}
		out.Leaves.Put(signature.Leaf(l))
		if c.sums[l] == (signature.Sum{}) {
			out.Empty.Put(signature.Leaf(l))
		}
		if sum != (signature.Sum{}) {
			some.Put(signature.Leaf(l))
		}
	}
	fx.Differ = append(fx.Differ, out)
	c.compared(now, p, out.Leaves, some)
}

// differIn takes in the answer to our sums.
func (c *Core) differIn(now time.Time, ev Differ) {
	p := c.peers[ev.From]
	if p == nil || p.cmp.asked.IsZero() {
		return
	}
	p.cmp.asked = time.Time{}
	some := ev.Leaves
	for i, b := range ev.Empty {
		some[i] &^= b
	}
	c.compared(now, p, ev.Leaves, some)
}

// compared notes the leaves in which a peer lists something else, and those of them in
// which it lists anything. Where it lists nothing, nothing can be there that we know to
// be superseded, and an ordinary cut brings it the rest: unless it knows all that we
// know, when both sides must hear what is the matter.
func (c *Core) compared(now time.Time, p *peer, differ, some signature.LeafSet) {
	p.cmp.last, p.cmp.compared, p.cmp.since = now, true, p.known.Clone()
	if differ == (signature.LeafSet{}) {
		return
	}
	if p.told.Equal(c.knowledge) {
		some = differ
	}
	p.cmp.owes(&some)
}

// owes has the next cut to a peer list some leaves whole.
func (m *comparison) owes(some *signature.LeafSet) {
	if m.whole == nil {
		m.whole = &signature.LeafSet{}
	}
	m.whole.Join(some)
}

// factless notes whether a folder is implied of which nothing is listed, and was never held
// here with facts of its own: its tombstone has gone, with those that it kept.
func (c *Core) factless(p signature.Path, is bool) {
	if !is {
		delete(c.unlisted, p)
	} else if !c.unlisted[p] {
		c.unlisted[p], c.asks = true, true
	}
}

// askFacts has all peers hear that nothing is listed for such folders. Elsewhere the tombstone
// may have waited for a machine that is no member here: no cut would tell of it, and who lists
// it would show its facts for ever, and we made up ones. So it goes there as well, and the
// folder is made anew.
func (c *Core) askFacts() {
	if !c.asks {
		return
	}
	c.asks = false
	var leaves signature.LeafSet
	for d := range c.unlisted {
		leaves.Put(signature.LeafOf(d))
	}
	if leaves == (signature.LeafSet{}) || withoutAsking {
		return
	}
	for _, p := range c.peers {
		p.cmp.owes(&leaves)
	}
}

// wholeListings adds to a cut the leaves that it must list whole.
func (c *Core) wholeListings(cut *signature.Changeset, whole *signature.LeafSet) {
	cut.Whole = whole
	there := make(map[signature.Path]bool, len(cut.Paths))
	for _, l := range cut.Paths {
		there[l.Path] = true
	}
	for leaf := range whole.All {
		c.ix.ByLeaf(leaf, func(p signature.Path) bool {
			if !there[p] {
				cut.Paths = append(cut.Paths, signature.PathVersions{Path: p, Versions: c.get(p).Versions})
			}
			return true
		})
	}
}

// mergeWhole merges the leaves that a cut lists whole: what it does not name, its
// sender does not list. What neither side can have superseded without the other's
// knowing is not merged but disputed: a clone, a rollback or a bug.
func (c *Core) mergeWhole(now time.Time, from signature.NodeID, cut signature.Changeset, floor signature.VersionVector, units *takeover, fx *Effects) {
	theirs := map[signature.Path]signature.PathVersions{}
	for _, l := range cut.Paths {
		if cut.Whole.Has(signature.LeafOf(l.Path)) && units.of(l.Path) == merge {
			theirs[l.Path] = l
		}
	}
	for leaf := range cut.Whole.All {
		c.ix.ByLeaf(leaf, func(p signature.Path) bool {
			if _, named := theirs[p]; !named && units.of(p) == merge {
				theirs[p] = signature.PathVersions{Path: p}
			}
			return true
		})
	}
	before := c.digest
	for _, p := range slices.Sorted(maps.Keys(theirs)) {
		l := theirs[p]
		if v, odd := c.disputed(l, cut, floor); odd && !c.heldUnit(p) {
			c.dispute(now, from, p, v, fx)
			continue
		}
		delete(c.disputes, p)
		c.mergeListing(l, cut.Known)
	}
	if c.digest != before {
		c.headsDue, fx.Save = true, true
	}
}

// disputed looks for a version that one side lists, and the other knows and does not
// list, though it knows of the path nothing that the first does not know: neither a
// version that it lists nor a tombstone that it has dropped.
func (c *Core) disputed(l signature.PathVersions, cut signature.Changeset, floor signature.VersionVector) (signature.Version, bool) {
	r := c.get(l.Path)
	if withoutDisputes {
		return signature.Version{}, false
	}
	if v, odd := missing(r.Versions, l.Versions, cut.Known, cut.Pruned); odd && coversListed(c.knowledge, l.Versions) && c.knowledge.CoversAll(cut.Pruned) {
		return v, true
	}
	if v, odd := missing(l.Versions, r.Versions, c.knowledge, floor); odd && coversListed(cut.Known, r.Versions) && cut.Known.CoversAll(floor) {
		return v, true
	}
	return signature.Version{}, false
}

// missing looks in ours for a version that they know and do not list. A tombstone that
// their floor covers they may have dropped: not all who list it need have been members
// then.
func missing(ours, theirs []signature.Version, k, floor signature.VersionVector) (signature.Version, bool) {
	for _, v := range ours {
		if k.Covers(v.Dot) && !lists(theirs, v.Dot) && (v.Sig.Exists() || !floor.Covers(v.Dot)) {
			return v, true
		}
	}
	return signature.Version{}, false
}

func lists(vs []signature.Version, d signature.Dot) bool {
	return slices.ContainsFunc(vs, func(v signature.Version) bool { return v.Dot == d })
}

func coversListed(k signature.VersionVector, vs []signature.Version) bool {
	return !slices.ContainsFunc(vs, func(v signature.Version) bool { return !k.Covers(v.Dot) })
}

// A Dispute is a path of which two nodes list different versions though neither knows
// anything that the other does not. It ends when somebody changes the path.
type Dispute struct {
	Path  signature.Path
	Peer  signature.NodeID
	Text  string
	Since time.Time
}

// maxDisputes bounds what is remembered of them.
const maxDisputes = 1000

func (c *Core) dispute(now time.Time, from signature.NodeID, p signature.Path, v signature.Version, fx *Effects) {
	if _, known := c.disputes[p]; known || len(c.disputes) >= maxDisputes {
		return
	}
	d := Dispute{Path: p, Peer: from, Since: now, Text: fmt.Sprintf(
		"%v is listed on one side alone, though both know it: a restored or cloned node, or a bug; not merged. Change the path where its state is right", v.Dot)}
	c.disputes[p] = d
	fx.Notices = append(fx.Notices, Notice{Kind: NoticeAlarm, Path: p, Peer: from, Text: d.Text, Own: v.Dot.Actor == c.cfg.Self})
}

// Disputes lists the disputed paths, at most max of them.
func (c *Core) Disputes(max int) []Dispute {
	var all []Dispute
	for _, p := range slices.Sorted(maps.Keys(c.disputes)) {
		if len(all) < max {
			all = append(all, c.disputes[p])
		}
	}
	return all
}
