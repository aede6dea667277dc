package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// The comparer finds the differences that changesets missed (anti-entropy). A head carries the
// digest of its node's versions, and two nodes with the same version vector must have the same
// digest. If they do not, or have not been seen to agree for compareEvery, one sends the sums of
// its digest's leaves. Each then sends the differing leaves whole in its next changeset. That
// changeset is a snapshot like any other, so it does not matter what has changed since the sums.
type comparer struct {
	*Core
	sums         signature.Sums // per leaf
	digest       signature.Sum  // their total
	disputes     map[signature.Path]Dispute
	needMetadata map[signature.Path]bool // see setNeedsMetadata
	mustAsk      bool                    // a peer may not have been asked for those
}

func newComparer(c *Core) *comparer {
	return &comparer{Core: c, disputes: map[signature.Path]Dispute{}, needMetadata: map[signature.Path]bool{}}
}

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

func (Sums) event() {}

// Differ answers our sums: the leaves in which the peer lists something else, and
// those of them in which it lists nothing.
type Differ struct {
	From          signature.NodeID
	Leaves, Empty signature.LeafSet
}

func (Differ) event() {}

// Compare asks for a comparison with every peer, though nothing speaks for one.
type Compare struct{}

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
func (c *Core) Digest() signature.Sum { return c.comparer.digest }

// Sums are the digests of all leaves of what is listed.
func (c *Core) Sums() signature.Sums { return c.comparer.sums }

// A comparison is how far this node has got with comparing itself to a peer.
type comparison struct {
	head         signature.Sum // the digest of its last head
	differsSince time.Time     // since when no head has shown both to agree; zero: they do
	last         time.Time     // when leaves were last compared
	asked        time.Time     // when our sums went out; zero: no answer is due
	// compared: in this session, with all of our floor; it may be given our knowledge.
	compared bool
	since    signature.VersionVector // what it knew then, at least
	forced   bool
	whole    *signature.LeafSet // what the next cut to it must list whole
	inFlight *signature.LeafSet // and the one under way
}

// relisted keeps the digest when what a path lists changes.
func (co *comparer) updateDigest(old, r signature.Record) {
	if slices.Equal(old.Versions, r.Versions) {
		return
	}
	leaf := signature.LeafOf(r.Path)
	was := signature.SumOf(signature.PathVersions{Path: r.Path, Versions: old.Versions})
	is := signature.SumOf(signature.PathVersions{Path: r.Path, Versions: r.Versions})
	co.sums[leaf] = co.sums[leaf].Sub(was).Add(is)
	co.digest = co.digest.Sub(was).Add(is)
	delete(co.disputes, r.Path)
}

// agrees tells whether a peer knows and lists the same, as far as its last head says.
func (co *comparer) agrees(p *peer) bool {
	return p.cmp.head == co.digest && p.headKnown.Equal(co.known)
}

// planCompare sends our sums to peers that a comparison is due with.
func (co *comparer) plan(now time.Time, fx *Effects, wake *wakeup) {
	for _, id := range sortedPeers(co.peers.connected) {
		p := co.peers.connected[id]
		switch {
		case co.agrees(p):
			p.cmp.differsSince = time.Time{}
			maps.DeleteFunc(co.disputes, func(_ signature.Path, d Dispute) bool { return d.Peer == id })
		case p.cmp.differsSince.IsZero():
			p.cmp.differsSince = now
		}
		// Whole leaves go out with the next cut, and nothing need be compared before.
		// To one that our floor has outgrown meanwhile no cut goes without.
		waits := p.cmp.inFlight != nil || p.cmp.whole != nil && co.pruner.covered(p)
		if waits || !p.cmp.asked.IsZero() && now.Sub(p.cmp.asked) < compareAgain || !co.isDue(now, p) {
			if !waits && !p.cmp.differsSince.IsZero() && p.headKnown.Equal(co.known) {
				wake.by(p.cmp.last.Add(compareAgain)) // nothing else would bring us here
			}
			continue
		}
		p.cmp.asked, p.cmp.last, p.cmp.forced = now, now, false
		sums := co.sums
		fx.Sums = append(fx.Sums, SumsOut{To: id, Sums: &sums})
		co.count.Comparisons++
	}
}

func (co *comparer) isDue(now time.Time, p *peer) bool {
	switch {
	case withoutComparison:
		return false
	case p.cmp.forced, !co.pruner.covered(p):
		return true
	case p.cmp.differsSince.IsZero():
		return false
	case p.headKnown.Equal(co.known): // and listing otherwise
		return p.cmp.last.IsZero() || now.Sub(p.cmp.last) >= compareAgain
	}
	return now.Sub(p.cmp.differsSince) > compareEvery && now.Sub(p.cmp.last) > compareEvery
}

// sumsIn answers a peer's sums.
func (co *comparer) sumsIn(now time.Time, ev Sums, fx *Effects) {
	p := co.peers.connected[ev.From]
	if p == nil {
		return
	}
	out := DifferOut{To: ev.From}
	var some signature.LeafSet
	for l, sum := range ev.Sums {
		if sum == co.sums[l] {
			continue
		}
		out.Leaves.Put(signature.Leaf(l))
		if co.sums[l] == (signature.Sum{}) {
			out.Empty.Put(signature.Leaf(l))
		}
		if sum != (signature.Sum{}) {
			some.Put(signature.Leaf(l))
		}
	}
	fx.Differ = append(fx.Differ, out)
	co.compared(now, p, out.Leaves, some)
}

// differIn takes in the answer to our sums.
func (co *comparer) differIn(now time.Time, ev Differ) {
	p := co.peers.connected[ev.From]
	if p == nil || p.cmp.asked.IsZero() {
		return
	}
	p.cmp.asked = time.Time{}
	some := ev.Leaves
	for i, b := range ev.Empty {
		some[i] &^= b
	}
	co.compared(now, p, ev.Leaves, some)
}

// compared notes the leaves in which a peer lists something else, and those of them in
// which it lists anything. Where it lists nothing, nothing can be there that we know to
// be superseded, and an ordinary cut brings it the rest: unless it knows all that we
// know, when both sides must hear what is the matter.
func (co *comparer) compared(now time.Time, p *peer, differ, some signature.LeafSet) {
	p.cmp.last, p.cmp.compared, p.cmp.since = now, true, p.known.Clone()
	if differ == (signature.LeafSet{}) {
		return
	}
	if p.headKnown.Equal(co.known) {
		some = differ
	}
	p.cmp.sendWhole(&some)
}

// owes has the next cut to a peer list some leaves whole.
func (m *comparison) sendWhole(some *signature.LeafSet) {
	if m.whole == nil {
		m.whole = &signature.LeafSet{}
	}
	m.whole.Join(some)
}

// wholeListings adds to a cut the leaves that it must list whole.
func (co *comparer) addWholeLeaves(cs *signature.Changeset, whole *signature.LeafSet) {
	cs.Whole = whole
	there := make(map[signature.Path]bool, len(cs.Paths))
	for _, pv := range cs.Paths {
		there[pv.Path] = true
	}
	for leaf := range whole.All {
		co.ix.ByLeaf(leaf, func(p signature.Path) bool {
			if !there[p] {
				cs.Paths = append(cs.Paths, signature.PathVersions{Path: p, Versions: co.get(p).Versions})
			}
			return true
		})
	}
}

// factless notes whether a folder is implied of which nothing is listed, and was never held
// here with facts of its own: its tombstone has gone, with those that it kept.
func (co *comparer) setNeedsMetadata(p signature.Path, is bool) {
	if !is {
		delete(co.needMetadata, p)
	} else if !co.needMetadata[p] {
		co.needMetadata[p], co.mustAsk = true, true
	}
}

// askFacts has all peers hear that nothing is listed for such folders. Elsewhere the tombstone
// may have waited for a machine that is no member here: no cut would tell of it, and who lists
// it would show its facts for ever, and we made up ones. So it goes there as well, and the
// folder is made anew.
func (co *comparer) askForMetadata() {
	if !co.mustAsk {
		return
	}
	co.mustAsk = false
	var leaves signature.LeafSet
	for d := range co.needMetadata {
		leaves.Put(signature.LeafOf(d))
	}
	if leaves == (signature.LeafSet{}) || withoutAsking {
		return
	}
	for _, p := range co.peers.connected {
		p.cmp.sendWhole(&leaves)
	}
}
