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

// Differ answers our sums with the leaves in which the peer differs, and those of them that are empty there.
type Differ struct {
	From          signature.NodeID
	Leaves, Empty signature.LeafSet
}

func (Differ) event() {}

// Compare forces a comparison with every peer.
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

// Digest is the digest of all versions in the index.
func (c *Core) Digest() signature.Sum { return c.comparer.digest }

// Sums are the digests of its leaves.
func (c *Core) Sums() signature.Sums { return c.comparer.sums }

// comparison is the state of comparing with one peer.
type comparison struct {
	head         signature.Sum // the digest of its last head
	differsSince time.Time     // zero: its last head agreed with us
	last         time.Time     // when leaves were last compared
	asked        time.Time     // when our sums went out; zero: no answer is due
	// compared: it was compared in this session, since we last pruned anything that it does not
	// know. So it may be sent changesets.
	compared bool
	since    signature.VersionVector // what it knew then, at least
	forced   bool
	whole    *signature.LeafSet // leaves that the next changeset must carry whole
	inFlight *signature.LeafSet // those in the changeset in flight
}

// updateDigest follows a change of a path's versions, which also ends a dispute over the path.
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

// agrees reports whether a peer's last head has our version vector and our digest.
func (co *comparer) agrees(p *peer) bool {
	return p.cmp.head == co.digest && p.standing.sameKnown
}

// plan sends our sums to the peers with which a comparison is due.
func (co *comparer) plan(now time.Time, fx *Effects, wake *wakeup) {
	for _, id := range co.peers.inOrder {
		p := co.peers.connected[id]
		switch {
		case co.agrees(p):
			p.cmp.differsSince = time.Time{}
			maps.DeleteFunc(co.disputes, func(_ signature.Path, d Dispute) bool { return d.Peer == id })
		case p.cmp.differsSince.IsZero():
			p.cmp.differsSince = now
		}
		// While whole leaves are waiting to be sent, another comparison is needless, unless we have
		// pruned more meanwhile: then no changeset goes out without one.
		waits := p.cmp.inFlight != nil || p.cmp.whole != nil && p.covered()
		if waits || !p.cmp.asked.IsZero() && now.Sub(p.cmp.asked) < compareAgain || !co.isDue(now, p) {
			if !waits && !p.cmp.differsSince.IsZero() && p.standing.sameKnown {
				wake.by(p.cmp.last.Add(compareAgain)) // no event would trigger it
			}
			continue
		}
		p.cmp.asked, p.cmp.last, p.cmp.forced = now, now, false
		sums := co.sums
		fx.Sums = append(fx.Sums, SumsOut{To: id, Sums: &sums})
		co.count.Comparisons++
	}
}

// force makes a comparison with every peer due.
func (co *comparer) force() {
	for _, p := range co.peers.connected {
		p.cmp.forced = true
	}
}

// expire is called after pruning. A peer that does not know all that was pruned must be compared again.
func (co *comparer) expire(pruned signature.VersionVector) {
	for _, p := range co.peers.connected {
		p.cmp.compared = p.cmp.compared && p.known.CoversAll(pruned)
	}
}

func (co *comparer) isDue(now time.Time, p *peer) bool {
	switch {
	case p.cmp.forced, !p.covered():
		return true
	case p.cmp.differsSince.IsZero():
		return false
	case p.standing.sameKnown: // but the digests differ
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

// differIn handles the answer to our sums.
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

// compared notes which leaves a peer must be sent whole. differ are the leaves that differ; some are those of
// them that are not empty there. An empty leaf has nothing stale, so an ordinary changeset fills it. But if
// the peer knows all that we know, it gets every differing leaf, so that both sides see the dispute.
func (co *comparer) compared(now time.Time, p *peer, differ, some signature.LeafSet) {
	p.cmp.last, p.cmp.compared, p.cmp.since = now, true, p.known.Clone()
	if differ == (signature.LeafSet{}) {
		if p.headKnown.Equal(co.known) {
			p.cmp.head = co.digest // its head was out of date, and would have us compare for ever
		}
		return
	}
	if p.headKnown.Equal(co.known) {
		some = differ
	}
	p.cmp.sendWhole(&some)
}

// sendWhole makes the next changeset carry these leaves whole.
func (m *comparison) sendWhole(some *signature.LeafSet) {
	if m.whole == nil {
		m.whole = &signature.LeafSet{}
	}
	m.whole.Join(some)
}

// addWholeLeaves adds every path of these leaves to a changeset.
func (co *comparer) addWholeLeaves(cs *signature.Changeset, whole *signature.LeafSet) {
	if cs.Whole = whole; !co.hasVersionIn(cs.Since) {
		return // it has all paths already, as for a new node
	}
	for p := range co.pathsIn(whole) {
		if r := co.get(p); coversVersions(cs.Since, r.Versions) { // otherwise it is there already
			cs.Add(signature.PathVersions{Path: p, Versions: r.Versions})
		}
	}
}

// setNeedsMetadata notes whether a folder must exist for its children although we have no metadata
// for it, because the tombstone that kept the metadata was pruned.
func (co *comparer) setNeedsMetadata(p signature.Path, is bool) {
	if !is {
		delete(co.needMetadata, p)
	} else if !co.needMetadata[p] {
		co.needMetadata[p], co.mustAsk = true, true
	}
}

// askForMetadata shows all peers that we have no version of such folders. A peer may still have the
// tombstone, waiting for a node that is no member here. No changeset would bring it, so that peer
// would use its metadata for ever, and we a default. The whole leaf makes the peer drop the
// tombstone and record the folder again.
func (co *comparer) askForMetadata() {
	if !co.mustAsk {
		return
	}
	co.mustAsk = false
	var leaves signature.LeafSet
	for d := range co.needMetadata {
		leaves.Put(signature.LeafOf(d))
	}
	if leaves == (signature.LeafSet{}) {
		return
	}
	for _, p := range co.peers.connected {
		p.cmp.sendWhole(&leaves)
	}
}
