package replica

import (
	"maps"
	"time"

	"github.com/clsync/clsync/signature"
)

// A peer that does not have a content may have it in a moment: it is displacing it,
// or a look at it is due. It is asked again after notHereMin, then less and less often.
const (
	notHereMin = 50 * time.Millisecond
	notHereMax = 5 * time.Second
)

// A content is missing if this node needs it, does not have it, and every connected node has
// gone on saying that it does not either: whoever had it has lost it, or is away. It is waited
// for, and a conflict over it is not decided. That it is gone for good a person must say.

const (
	missingAfter = 50 * time.Second // for so long each of them must have said so
	missingComes = 2 * time.Second  // a question that has no answer after that may bring it
	missingFresh = 10 * time.Second // and again within this time: each is asked every notHereMax, or, of very many, in its turn
)

// A refusedContent is one that a peer has said it does not have: another content of
// the same path may be asked of it at once.
type refusal struct {
	hash  signature.Hash
	since time.Time     // zero: it has failed, and may have it
	last  time.Time     // that it said so
	every time.Duration // between the last two times
	until time.Time     // zero: it may have come to have it
	tries int
}

// forgiveNotHere lets a peer be asked again at once: it has landed something.
func (fe *fetcher) askAgain(id signature.NodeID) {
	for _, m := range fe.refusals {
		if no, is := m[id]; is {
			m[id] = refusal{hash: no.hash, since: no.since, last: no.last, every: no.every}
		}
	}
}

// failedLast tells whether a peer may have a content that it could not be received from.
func (fe *fetcher) failedLast(it FetchItem) bool {
	for id := range fe.peers.connected {
		if no, is := fe.refusals[it.Path][id]; is && no.hash == it.Hash && no.since.IsZero() {
			return true
		}
	}
	return false
}

// nowhereTries is how often a peer has said that it does not have a content before that is
// believed: it may be displacing it.
const nowhereTries = 4

// nobodyHas tells whether the content that a pending path waits for is neither on this disk
// nor to be had from anybody who is connected.
func (fe *fetcher) nobodyHas(p signature.Path, d *pendingPath) bool {
	if _, busy := fe.running[p]; busy || !d.content || fe.hasContent(p, d) {
		return false
	}
	for id, q := range fe.peers.connected {
		if no := fe.refusals[p][id]; q.known.Covers(d.dot) && (no.hash != d.hash || no.tries < nowhereTries) {
			return false
		}
	}
	return true
}

// A Missing path waits for a content that is missing.
type Missing struct {
	Path    signature.Path
	Version signature.Version // whose content it is
	// Instead is what would take its place, were it gone for good: what stands here, or another
	// listed version. It may be absent: the path would be deleted everywhere.
	Instead signature.Signature
	Sibling bool // Instead is another listed version, which need not be on this disk
	Blocked bool // it lies in a unit that may not be changed here, or nothing may
	Since   time.Time
}

// missing tells which content p has waited for since when, if that is missing.
func (fe *fetcher) missing(now time.Time, p signature.Path) (h signature.Hash, since time.Time, is bool) {
	// Each is asked again and again: while a question is under way, the last answers count.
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
		if no := fe.refusals[p][id]; no.hash != h || no.since.IsZero() || now.Sub(no.since) < missingAfter || now.Sub(no.last) > max(missingFresh, 2*no.every) {
			return h, since, false
		}
	}
	return h, since, true
}

// part divides what is listed at a path into what has that content, and the rest.
func splitByContent(versions []signature.Version, h signature.Hash) (gone, rest []signature.Version) {
	for _, v := range versions {
		if v.Sig.Type == signature.File && v.Sig.Hash == h {
			gone = append(gone, v)
		} else {
			rest = append(rest, v)
		}
	}
	return gone, rest
}

// Missing lists paths that wait for a missing content, in order, and at most max.
func (c *Core) Missing(now time.Time, max int) (all []Missing) {
	from := maps.Keys(c.fetcher.refusals)
	if len(c.peers.connected) == 0 { // nobody says anything
		from = func(yield func(signature.Path) bool) {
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
	paths, _ := firstOf(from, min(max, len(c.fetcher.refusals)+len(c.pending.all)+len(c.conflicts.open)), func(p signature.Path) bool {
		_, _, is := c.fetcher.missing(now, p)
		return is
	})
	for _, p := range paths {
		r := c.get(p)
		h, since, _ := c.fetcher.missing(now, p)
		if gone, rest := splitByContent(r.Versions, h); len(gone) > 0 {
			all = append(all, Missing{p, gone[0], c.fetcher.instead(r, rest), len(rest) > 0, !c.recorder.mayOverride(p), since})
		}
	}
	return all
}

// instead is what takes the place of a missing content, where these are listed beside it.
func (fe *fetcher) instead(r signature.Record, rest []signature.Version) signature.Signature {
	if len(rest) > 0 {
		return rest[0].Sig
	}
	return fe.recorder.currentSig(r)
}

// Accept makes versions that replace those whose contents are missing: a person has said that
// these are gone for good. What takes their place is Missing.Instead. Whoever shows another
// content there keeps it, one that comes back with the missing one as well.
//
// WINDOW: but for one that comes back after somebody has changed the path again, or whose brake
// has held back the deletion, by a tombstone that was gone, until a person let it go.
type Accept struct {
	Paths []signature.Path
	Alone bool // though no peer is connected: it is known that none has them
	Asker any  // handed back with the answer
}

func (Accept) event() {}

// Accepted says how many versions an Accept has made: what has come meanwhile is not replaced.
type Accepted struct {
	Asker any
	Made  int
}

func (fe *fetcher) accept(now time.Time, ev Accept, fx *Effects) {
	made := 0
	for _, p := range ev.Paths {
		h, _, is := fe.missing(now, p)
		is = is && (ev.Alone || len(fe.peers.connected) > 0)
		r := fe.get(p)
		gone, rest := splitByContent(r.Versions, h)
		if !is || len(gone) == 0 || !fe.recorder.mayOverride(p) || fe.applier.active[p] {
			continue
		}
		v := signature.Version{Sig: fe.instead(r, rest), Stamp: gone[0].Stamp + stampStep, Case: signature.Overriding}
		stands := true // what v says
		if len(rest) > 0 {
			// As a verdict does, which an edit that it meets must stand beside.
			if v.Stamp = rest[0].Stamp; v.Sig.Linkable() {
				v.Sig.Group = groupName(rest[0])
			}
			stands, rest = r.Applied == signature.Applied{Version: rest[0], Form: signature.Plain}, rest[1:]
		}
		if v.Sig.Type != signature.Folder && !v.Sig.FormerFolder.Set {
			v.Sig.FormerFolder = formerFolderOf(r.Versions)
		}
		fe.seq++
		v.Dot = signature.Dot{Actor: fe.cfg.Self, Seq: fe.seq}
		fe.known[fe.cfg.Self] = fe.seq
		fe.units.noteDivergence(p, fe.seq)
		if r.Versions = append([]signature.Version{v}, rest...); stands {
			r.Applied = signature.Applied{Version: v, Form: signature.Plain}
		}
		signature.SortVersions(r.Versions)
		fe.pending.forgetFailures(p)
		fe.put(r)
		fe.count.VersionsMade++
		fe.headsDue, fx.Save = true, true
		made++
	}
	fx.Accepted = append(fx.Accepted, Accepted{ev.Asker, made})
}
