package replica

import (
	"iter"
	"maps"
	"time"

	"github.com/clsync/clsync/signature"
)

// A content is missing if this node needs it and every connected node keeps saying that it does not
// have it: whoever had it has lost it or is disconnected. The path waits, and a conflict over it is
// not decided. Only an operator can give the content up.

// A peer that lacks a content may have it in a moment: it is displacing it, or about to inspect it.
// It is asked again after notHereMin, then less and less often.
const (
	notHereMin = 50 * time.Millisecond
	notHereMax = 5 * time.Second
)

const (
	missingAfter = 50 * time.Second // how long every peer must have refused it
	missingComes = 2 * time.Second  // a fetch that runs longer may be delivering it
	missingFresh = 10 * time.Second // the age limit of the last refusal, unless very many paths take turns
)

// A refusal says that a peer did not deliver a content. It may be asked for another content of the
// same path at once.
type refusal struct {
	hash  signature.Hash
	since time.Time     // its first NotHere; zero: the transfer failed, and it may have the content
	last  time.Time     // its last NotHere
	every time.Duration // between the last two
	until time.Time     // when to ask again; zero: at once
	tries int
}

// refusedUntil returns when the first connected peer may be asked again for a content of p.
func (fe *fetcher) refusedUntil(p signature.Path, h signature.Hash) time.Time {
	refusals := fe.refusals[p]
	if refusals == nil {
		return time.Time{}
	}
	var first wakeup
	for id := range fe.peers.connected {
		ref := refusals[id]
		if ref.hash != h || ref.until.IsZero() {
			return time.Time{}
		}
		first.by(ref.until)
	}
	return first.at
}

// askAgain ends the back-off for a peer, because it has applied something new. Many refusals wait for their
// time instead, or each small change would have them all repeated.
func (fe *fetcher) askAgain(id signature.NodeID) {
	if fe.isLarge(len(fe.refusals)) {
		return
	}
	for p, m := range fe.refusals {
		if ref, is := m[id]; is {
			m[id] = refusal{hash: ref.hash, since: ref.since, last: ref.last, every: ref.every}
			fe.pending.endRest(p)
		}
	}
}

func (fe *fetcher) forgetRefusals(p signature.Path) {
	delete(fe.refusals, p)
	fe.pending.endRest(p)
}

func (fe *fetcher) forgetRefusalsBy(id signature.NodeID) {
	for p, m := range fe.refusals {
		delete(m, id)
		fe.pending.endRest(p)
	}
}

func (fe *fetcher) forgetRefusalsIn(unit string) {
	for p := range fe.refusals {
		if fe.inUnit(p, unit) {
			fe.forgetRefusals(p)
		}
	}
}

// failedLast reports whether a peer may have the content, because its last transfer failed.
func (fe *fetcher) failedLast(it FetchItem) bool {
	for id := range fe.peers.connected {
		if ref, is := fe.refusals[it.Path][id]; is && ref.hash == it.Hash && ref.since.IsZero() {
			return true
		}
	}
	return false
}

// nowhereTries is how often a peer must refuse a content before we believe it: it may be displacing it.
const nowhereTries = 4

// nobodyHas reports whether neither this disk nor a connected peer has the content of a pending path.
func (fe *fetcher) nobodyHas(p signature.Path, d *pendingPath) bool {
	if _, busy := fe.running[p]; busy || !d.content || fe.hasContent(p, d) {
		return false
	}
	for id, q := range fe.peers.connected {
		if ref := fe.refusals[p][id]; q.known.Covers(d.dot) && (ref.hash != d.hash || ref.tries < nowhereTries) {
			return false
		}
	}
	return true
}

// A Missing path waits for a content that is missing.
type Missing struct {
	Path    signature.Path
	Version signature.Version // whose content it is
	// Instead would replace it if it were given up: a sibling, or what is on this disk. If that is
	// absent, the path would be deleted everywhere.
	Instead signature.Signature
	Sibling bool // Instead is a sibling, which need not be on this disk
	Blocked bool // this node may not make a version there
	Since   time.Time
}

// missing reports whether p waits for a missing content, for which, and since when.
func (fe *fetcher) missing(now time.Time, p signature.Path) (h signature.Hash, since time.Time, is bool) {
	// The peers are asked repeatedly. While a fetch is young, their last answers count.
	if asked, busy := fe.running[p]; busy && now.Sub(asked) > missingComes {
		return h, since, false
	}
	d, k := fe.pending.all[p], fe.conflicts.open[p]
	switch {
	case d != nil && d.content:
		h, since = d.hash, d.since
	case d == nil && k != nil && len(fe.peers.connected) == 0:
		h, since = k.fetch.Hash, k.since
	case d == nil && k != nil:
		for id := range fe.peers.connected { // any: all must say the same
			h, since = fe.refusals[p][id].hash, k.since
		}
	}
	if u := fe.points.at(p); u.guarded() && u.Run.Running {
		return h, since, false // the next point brings it, or a claim goes on without
	}
	if h == (signature.Hash{}) || now.Sub(since) < missingAfter || d != nil && (fe.isStaged(p, d) || fe.pending.hasLocalSource(p, d)) {
		return h, since, false
	}
	for id := range fe.peers.connected {
		if ref := fe.refusals[p][id]; ref.hash != h || ref.since.IsZero() || now.Sub(ref.since) < missingAfter || now.Sub(ref.last) > max(missingFresh, 2*ref.every) {
			return h, since, false
		}
	}
	return h, since, true
}

// splitByContent separates the versions that have content h from the rest.
func splitByContent(versions []signature.Version, h signature.Hash) (missing, rest []signature.Version) {
	for _, v := range versions {
		if v.Sig.Type == signature.File && v.Sig.Hash == h {
			missing = append(missing, v)
		} else {
			rest = append(rest, v)
		}
	}
	return missing, rest
}

// mayBeMissing yields the paths that Missing has to check.
func (c *Core) mayBeMissing() iter.Seq[signature.Path] {
	if len(c.peers.connected) > 0 {
		return maps.Keys(c.fetcher.refusals)
	}
	return func(yield func(signature.Path) bool) { // there are no refusals to go by
		for p := range c.pending.all {
			if !yield(p) {
				return
			}
		}
		for p := range c.conflicts.open {
			if c.pending.all[p] == nil && !yield(p) {
				return
			}
		}
	}
}

// CountMissing counts the paths that wait for a missing content.
func (c *Core) CountMissing(now time.Time) (n int) {
	for p := range c.mayBeMissing() {
		if _, _, is := c.fetcher.missing(now, p); is {
			n++
		}
	}
	return n
}

// Missing lists them in order, at most max.
func (c *Core) Missing(now time.Time, max int) (all []Missing) {
	paths, _ := firstOf(c.mayBeMissing(), min(max, len(c.fetcher.refusals)+len(c.pending.all)+len(c.conflicts.open)), func(p signature.Path) bool {
		_, _, is := c.fetcher.missing(now, p)
		return is
	})
	for _, p := range paths {
		r := c.get(p)
		h, since, _ := c.fetcher.missing(now, p)
		if missing, rest := splitByContent(r.Versions, h); len(missing) > 0 {
			all = append(all, Missing{p, missing[0], c.fetcher.instead(r, rest), len(rest) > 0, c.recorder.overrideIsBlocked(p), since})
		}
	}
	return all
}

// instead returns what would replace a missing content, given its siblings.
func (fe *fetcher) instead(r signature.Record, rest []signature.Version) signature.Signature {
	if len(rest) > 0 {
		return rest[0].Sig
	}
	return fe.recorder.currentSig(r)
}

// Accept: an operator gives up the missing contents of these paths. Each is replaced by a version
// of Missing.Instead. A node that has another content there keeps it in its conflict store, also
// one that returns with the missing content.
//
// WINDOW: it is not kept if the node returns after the path was changed again, or if its brake
// stopped the deletion by a pruned tombstone until an operator released it.
type Accept struct {
	Paths []signature.Path
	Alone bool // accept even if no peer is connected
	Asker any  // handed back with the answer
}

func (Accept) event() {}

// Accepted says how many versions an Accept made. A content that arrived meanwhile is not replaced.
type Accepted struct {
	Asker any
	Made  int
	Again bool // some paths were left until it is known who holds their unit
}

func (fe *fetcher) accept(now time.Time, ev Accept, fx *Effects) {
	made, again := 0, false
	for _, p := range ev.Paths {
		h, _, is := fe.missing(now, p)
		is = is && (ev.Alone || len(fe.peers.connected) > 0)
		r := fe.get(p)
		missing, rest := splitByContent(r.Versions, h)
		if unit, may := fe.units.authority(p); is && may == AuthorityUnknown {
			fe.units.askAuthority(unit, fx)
			again = true
		}
		if !is || len(missing) == 0 || !fe.recorder.mayOverride(p) || fe.applier.reserved(p) {
			continue
		}
		v := signature.Version{Sig: fe.instead(r, rest), Stamp: missing[0].Stamp + stampStep, Case: signature.Overriding}
		onDisk, sibling := true, len(rest) > 0
		if sibling {
			// Take the sibling's stamp and links, for the same reasons as a verdict.
			if v.Stamp = rest[0].Stamp; v.Sig.Linkable() {
				v.Sig.Group = groupName(rest[0])
			}
			onDisk, rest = r.Applied == signature.Applied{Version: rest[0], Form: signature.Plain}, rest[1:]
		}
		keepFormerFolder(&v.Sig, r.Versions)
		fe.pending.forgetFailures(p)
		fe.override(r, v, rest, onDisk, fx)
		if sibling { // its mates may have left it while the missing version was winning
			fe.links.relinkName(fe.get(p))
		}
		made++
	}
	fx.Accepted = append(fx.Accepted, Accepted{ev.Asker, made, again})
}
