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

// The resolver ends conflicts by verdicts.
type resolver struct {
	*Core
	open            map[signature.Path]*conflict
	pace            pace
	losers          []FetchItem                   // the contents that conflicts wait for, by path; nil in a step without a pass
	preexisting     map[signature.Path]bool       // may be old copies, and are still to be checked
	hidden          map[signature.Path]bool       // got a hiddenOriginal in this step
	newcomer        bool                          // it started with a disk that the index did not know, and has not seen all of it yet
	brought         map[signature.Path]bool       // seen as a newcomer, and still to be inspected again when that time ended
	broughtUnlisted map[signature.Path]failedScan // the folders that could not be listed by then
	backlog         backlog
	history         History
	heads           map[signature.NodeID][]pastHead // the latest last
	headAtStart     map[signature.NodeID]pastHead   // what the members had applied when this Core was made
}

func newResolver(c *Core, s Start) *resolver {
	re := &resolver{
		Core:        c,
		open:        map[signature.Path]*conflict{},
		preexisting: map[signature.Path]bool{},
		hidden:      map[signature.Path]bool{},
		newcomer:    s.Unscanned || s.Mismatch != (signature.Mismatch{}),
		history:     s.History,
		heads:       map[signature.NodeID][]pastHead{},
		headAtStart: map[signature.NodeID]pastHead{},
	}
	if re.history == nil {
		re.history = MemoryHistory{}
	}
	for id, applied := range s.Members {
		if c.known.CoversAll(applied) { // so it knew nothing that replaces our versions
			re.headAtStart[id] = re.newPastHead(id, applied, applied)
		}
	}
	return re
}

// A conflict is a path with siblings that differ. Every node applies the winning version at once
// (see targetOf). One elected node stores the losers' contents and then makes the verdict, a
// version that replaces all the siblings.
type conflict struct {
	since         time.Time
	siblings      signature.Case // names them, as of the last review
	changed       time.Time      // when they last changed
	noticed       bool
	deletes       bool                    // a tombstone wins over a live sibling
	waitsForPaths bool                    // see awaitsPathsBeneath
	merges        bool                    // no content loses
	waitsForMerge bool                    // the merge differs from the winning version, so that is not applied
	overdue       bool                    // mergeWait is over: it is applied after all
	have          map[signature.Hash]bool // whether our conflict store has a content; no entry: not asked
	storing       bool
	fetch         FetchItem // of a loser's content
	retry         time.Time
	failures      int // of storing
}

// A backlog is the last sign that another node is still working through old conflicts: a verdict that came late.
type backlog struct {
	at    time.Time // when it came
	since time.Time // of its conflict
}

// verdictWait lets a burst of writes to one path end before it is judged.
const verdictWait = 100 * time.Millisecond

// mergeWait is how long mergeable siblings wait for their verdict before the greatest is applied.
// The elected node may run an earlier release that cannot merge.
const mergeWait = time.Second

// electionTimeout is how long a node waits for each one that ranks before it.
const electionTimeout = 10 * time.Second

// After a loser could not be stored, it is tried again after storeRetryMin, then less and less often. The
// first tries are quick, so that a passing failure ends before the next node's turn begins.
const (
	storeRetryMin = 100 * time.Millisecond
	storeRetryMax = 7 * time.Second
)

// contested reports whether the versions need a verdict: they differ in content, owner, mode or
// attributes. Of two verdicts on the same case, the greater simply wins.
func contested(versions []signature.Version) bool {
	if len(distinct(versions)) > 1 {
		return true
	}
	for _, v := range versions[min(1, len(versions)):] {
		w := versions[0]
		twice := isVerdict(v) && v.Case == w.Case
		if !twice && w.Sig.SameContent(v.Sig) && !sameOwnerModeXattrs(v.Sig, w.Sig) {
			return true
		}
	}
	return false
}

// review opens, updates or closes the conflict of a record whose target is t.
func (re *resolver) review(r signature.Record, t target) {
	if !contested(r.Versions) {
		if _, ok := re.hiddenOriginal(r); ok {
			re.hidden[r.Path] = true
		}
		re.noteBacklog(r)
		re.close(r.Path)
		return
	}
	if re.open[r.Path] == nil {
		re.open[r.Path] = &conflict{}
	}
	u, k := re.rule(r, t), re.open[r.Path]
	if siblings := caseOf(r.Versions); siblings != k.siblings {
		k.siblings, k.changed = siblings, re.now
	}
	k.deletes = deletionWins(r) && isLive(r)
	k.merges, k.waitsForMerge = u.merged, u.merged && !u.leaves(t)
}

// noteBacklog is called for a record that needs no verdict any more.
func (re *resolver) noteBacklog(r signature.Record) {
	k := re.open[r.Path]
	if k == nil || k.since.IsZero() || re.now.Sub(k.since) <= electionTimeout/2 || len(r.Versions) == 0 {
		return
	}
	if v := r.Versions[0]; isVerdict(v) && v.Dot.Actor != re.cfg.Self {
		re.backlog = backlog{re.now, k.since}
	}
}

// earliestTakeover returns until when another node may still be about to decide a conflict. It may be able to
// decide new siblings although it could not the old ones. Or it has just decided a conflict of about the
// same age. Verdicts on other conflicts do not count, or they could put this one off for ever.
func (re *resolver) earliestTakeover(k *conflict) time.Time {
	at := k.changed.Add(electionTimeout / 2)
	if b := re.backlog; b.at.Add(electionTimeout).After(at) && b.since.Sub(k.since).Abs() <= electionTimeout/2 {
		return b.at.Add(electionTimeout)
	}
	return at
}

func (re *resolver) close(p signature.Path) { delete(re.open, p) }

// plan reports new conflicts, and settles those for which it is our turn.
func (re *resolver) plan(now time.Time, fx *Effects, wake *wakeup) {
	if re.losers = nil; len(re.open) == 0 || !re.mayPass(&re.pace, len(re.open), wake) {
		return
	}
	leaving := re.leaving()
	for _, p := range slices.Sorted(maps.Keys(re.open)) {
		k := re.open[p]
		if re.units.splitBlocked(p) {
			continue // the unit is decided as a whole
		}
		r := re.get(p)
		if k.since.IsZero() {
			k.since = now
		}
		if !k.noticed && !k.merges {
			k.noticed = true
			re.count.Conflicts++
			fx.Notices = append(fx.Notices, Notice{Kind: NoticeConflict, Path: p, Text: fmt.Sprintf("%d versions", len(distinct(r.Versions)))})
		}
		if k.waitsForMerge && !k.overdue {
			if late := k.since.Add(mergeWait); late.After(now) {
				wake.by(late)
			} else {
				k.overdue = true
				re.pending.review(p)
			}
		}
		if k.waitsForPaths { // the turns begin when that ends
			k.changed = now
		}
		k.waitsForPaths = re.awaitsPathsBeneath(r, leaving)
		due := k.since.Add(verdictWait + time.Duration(re.rank(r))*electionTimeout)
		if !k.merges && mayBeOldCopy(r.Versions) {
			due = due.Add(electionTimeout)
		}
		if turn := re.earliestTakeover(k); turn.After(due) && re.rank(r) > 0 {
			due = turn
		}
		ours := re.recorder.mayAuthor() && !re.echo.unresolved(p) && (re.pending.all[p] == nil || k.waitsForMerge) && !re.applier.reserved(p) && !k.storing
		ours = ours && !k.waitsForPaths
		ours = ours && len(re.points.deferred) == 0 // one of those changesets may have the verdict
		if ours && due.After(now) {
			wake.by(due)
		}
		if !ours || due.After(now) {
			k.fetch = FetchItem{} // it may have been our turn before; now nobody would use the content
			continue
		}
		if re.settle(now, r, k, fx, wake); k.fetch.Path != "" && !k.retry.After(now) {
			re.losers = append(re.losers, k.fetch)
		}
	}
}

// rank counts the nodes that may decide before this one: first the authors, then the others that
// have applied a sibling, each by ID. Connected nodes agree on that without a message. The next
// node takes over after a timeout, since the first may lack a content or be blocked.
func (re *resolver) rank(r signature.Record) (n int) {
	author := func(id signature.NodeID) bool {
		return slices.ContainsFunc(r.Versions, func(v signature.Version) bool { return v.Dot.Actor.Node == id })
	}
	self := re.cfg.Self.Node
	mine := author(self)
	for id, p := range re.peers.connected {
		switch theirs := author(id); {
		case p.receiveOnly:
		case theirs != mine && mine:
		case theirs && (!mine || id.Compare(self) < 0):
			n++
		case !theirs && id.Compare(self) < 0 && slices.ContainsFunc(r.Versions, func(v signature.Version) bool { return p.applied.Covers(v.Dot) }):
			n++
		}
	}
	return n
}

// settle brings the losers' contents into the conflict store, one after the other, and then decides.
func (re *resolver) settle(now time.Time, r signature.Record, k *conflict, fx *Effects, wake *wakeup) {
	t, ok := re.targetOf(r)
	if !ok {
		return
	}
	k.fetch = FetchItem{}
	u := re.rule(r, t)
	if re.secureContents(r, t, u, k, fx) {
		re.verdict(r, t, u, fx)
	} else if !k.storing && k.retry.After(now) {
		wake.by(k.retry)
	}
}

// secureContents reports whether this node has every content that the verdict needs. If not, it
// asks for the next one to be stored, or leaves it in k.fetch for the fetcher.
func (re *resolver) secureContents(r signature.Record, t target, u ruling, k *conflict, fx *Effects) bool {
	p := r.Path
	s, staged := re.fetcher.staged[p]
	if u.merged {
		if u.sig.Type == signature.File && u.sig.Size > 0 && !r.OnDisk.SameContent(u.sig) && s.hash != u.sig.Hash {
			// Fetch the content first. Its author may replace it before hearing of the verdict, and
			// then no node would have it.
			k.fetch = siblingItem(r, u.of)
			return false
		}
		return true
	}
	for _, v := range distinct(r.Versions) {
		// The winning version's content loses too if only another side changed the content.
		onDisk := v.Dot == t.Version.Dot && t.Form == signature.Plain || v.Sig.SameContent(r.OnDisk)
		if onDisk && (t.Form != signature.Plain || u.sig.SameContent(t.Sig)) || k.have[v.Sig.Hash] {
			continue
		}
		task := StoreTask{Path: p, Version: v}
		switch _, asked := k.have[v.Sig.Hash]; {
		case v.Sig.Type == signature.Symlink && !k.have[contentHash(v.Sig)]:
		case v.Sig.Type != signature.File:
			continue // a folder, a tombstone or a special file has no content to keep
		case staged && s.hash == v.Sig.Hash:
			task.Staged = s.Staged
		case !asked: // the task asks whether the store has it
		case onDisk:
			task.Live = true
		default:
			k.fetch = siblingItem(r, v)
			return false
		}
		k.storing = true
		fx.Store = append(fx.Store, task)
		return false
	}
	return true
}

// siblingItem returns the item that fetches a sibling's content. That mostly differs from the live file in few blocks.
func siblingItem(r signature.Record, v signature.Version) FetchItem {
	basis := r.OnDisk.Type == signature.File && isWorthBasis(r.OnDisk.Size, v.Sig.Size)
	return FetchItem{Path: r.Path, Dot: v.Dot, Hash: v.Sig.Hash, Size: v.Sig.Size, Basis: basis}
}

// wanted returns the losers that may be fetched now.
func (re *resolver) wanted() []FetchItem {
	return slices.DeleteFunc(re.losers, func(it FetchItem) bool {
		_, busy := re.fetcher.running[it.Path]
		return busy || re.applier.reserved(it.Path)
	})
}

// notFetched notes that a peer did not deliver a content that a conflict may wait for.
func (re *resolver) notFetched(it FetchedItem) {
	if k := re.open[it.Path]; k != nil && re.pending.all[it.Path] == nil {
		delete(k.have, it.Hash) // our own store may have got it meanwhile
		if it.Size == 0 && it.Outcome == NotHere {
			k.note(it.Hash, true) // no content is lost with an empty file, so it is not waited for
		}
	}
}

// contentHash is equal for equal contents of any type. That of a folder is zero.
func contentHash(s signature.Signature) signature.Hash {
	if s.Type == signature.File || s.Type == signature.Folder {
		return s.Hash
	}
	return signature.Hash{Sum: sha256.Sum256(fmt.Appendf(nil, "%d %d %s", s.Type, s.Rdev, s.Target))}
}

// verdict replaces all siblings by the ruling. It takes the stamp of the chosen version: with a new
// stamp it could win over a concurrent edit that had already replaced that version.
func (re *resolver) verdict(r signature.Record, t target, u ruling, fx *Effects) {
	v := signature.Version{Sig: u.sig, Stamp: u.of.Stamp, Case: caseOf(r.Versions)}
	keepFormerFolder(&v.Sig, r.Versions)
	if v.Sig.Linkable() {
		v.Sig.Group = groupName(u.of) // links to the chosen version stay valid
	}
	v.Dot = re.newDot(fx)
	n, which := len(distinct(r.Versions)), "the newest"
	if v.Sig.Type != r.Versions[0].Sig.Type {
		which = "for the paths in it an older one"
	}
	if isApplied(r, t) && u.leaves(t) {
		r.Applied = signature.Applied{Version: v, Form: signature.Plain}
	} else if r.Applied.Form == signature.Plain && r.OnDisk.SameContent(v.Sig) {
		r.Applied.Version = partlyApplied(v) // its metadata is still to be applied
	}
	r.Versions = []signature.Version{v}
	re.put(r)
	re.count.VersionsMade++
	re.count.Verdicts++
	re.noticeLostMetadata(r.Path, u, fx)
	if u.merged {
		return
	}
	fx.Notices = append(fx.Notices, Notice{Kind: NoticeVerdict, Path: r.Path, Text: fmt.Sprintf(
		"kept %s of %d versions, %s of %s; the others are in the conflict store", which, n, v.Sig.Type,
		time.Unix(0, v.Stamp).UTC().Format(time.RFC3339Nano))})
}

// caseOf names a verdict by the digest of the dots that it replaces. If one of them is overriding,
// so is the verdict, because a node that returns with the overridden content must still keep it.
func caseOf(versions []signature.Version) (id signature.Case) {
	if anyOverriding(versions) {
		return signature.Overriding
	}
	dots := make([]signature.Dot, 0, len(versions))
	for _, v := range versions {
		dots = append(dots, v.Dot)
	}
	slices.SortFunc(dots, signature.Dot.Compare)
	h := sha256.New()
	for _, d := range dots {
		h.Write(d.Actor.Node[:])
		h.Write(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, d.Actor.Incarnation), d.Seq))
	}
	copy(id[:], h.Sum(nil))
	return id
}

// stored handles the result of a StoreTask.
func (re *resolver) stored(now time.Time, ev StoreResult) {
	if re.echo.storeAnswered(ev.Task, ev.OK) {
		return
	}
	k := re.open[ev.Task.Path]
	if !ev.Task.Asks() && !ev.Task.Live {
		re.fetcher.dropStaged(ev.Task.Path)
	}
	if k == nil {
		return
	}
	k.storing = false
	if ev.Task.Asks() {
		k.note(ev.Task.Version.Sig.Hash, ev.OK)
		return
	}
	if !ev.OK {
		k.retry = now.Add(min(storeRetryMin<<min(k.failures, 8), storeRetryMax))
		k.failures++
		k.since = k.retry // settle again then
		return
	}
	k.note(contentHash(ev.Task.Version.Sig), true)
}

func (k *conflict) note(h signature.Hash, have bool) {
	if k.have == nil {
		k.have = map[signature.Hash]bool{}
	}
	k.have[h] = have
}

// kept notes that an apply put a displaced content into the conflict store.
func (re *resolver) kept(p signature.Path, v signature.Version) {
	if k := re.open[p]; k != nil {
		k.note(contentHash(v.Sig), true)
	}
}
