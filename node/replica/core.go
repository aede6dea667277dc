package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// Config is what a Core is told about its node and tree.
type Config struct {
	Self signature.Actor
	// ReceiveOnly: local changes are kept and reported, never sent.
	ReceiveOnly bool
	// Ignored tells whether a path is left out. It must be a pure function.
	Ignored func(p signature.Path, folder bool) bool
	// Unit names the unit that a path lies in. It must be a pure function; nil is none.
	Unit func(signature.Path) (string, bool)
	// Delay is how long a change rests before it is looked at.
	Delay time.Duration
	// Leased: versions are made in a unit only where Authorities says so.
	Leased bool
	// Brake: how many deletions of others are followed unasked. Zero: all.
	Brake BrakeRule
}

// Bounds and paces. They are about memory and fairness, not about correctness.
const (
	lookBatch  = 1024      // paths in one look request
	looksOpen  = 4096      // looks asked for and not answered
	applyBatch = 8192      // paths in one apply
	fetchFiles = 4000      // files in one small fetch
	fetchBytes = 64 << 20  // and bytes
	fetchNames = 512 << 10 // and bytes of their paths: a want is one frame
	fetchOpen  = 2         // small fetches under way per peer
	largeFile  = 4 << 20   // bytes from which a file travels alone
	relayWait  = 300 * time.Millisecond
	goneWait   = 30 * time.Second      // what vanished rests at most so long,
	goneRest   = 10 * time.Millisecond // and at least so long
	goneCrowd  = 128                   // paths to be looked at, above which a folder is being gone through
	hotMax     = 2 * time.Second       // a path that keeps changing is looked at no less often
	hotCalm    = 150 * time.Millisecond
	hotHits    = 4
)

// Start is what a Core goes on from.
type Start struct {
	Seq       uint64 // the highest that may have been used
	Known     signature.VersionVector
	Pruned    signature.VersionVector                      // as Core.Floor was
	Members   map[signature.NodeID]signature.VersionVector // as Core.Members were, without those that left
	Others    []signature.NodeID                           // all that this node has ever met; each may have the tree
	Removed   []signature.NodeID                           // that an operator has taken out
	Journal   []signature.JournalEntry
	Unscanned bool                    // the index knows nothing of the disk: it is scanned before anything is fetched or applied
	Mismatch  signature.Mismatch      // what it says of the disk need not hold; likewise
	Join      []signature.NodeID      // whom a node without memory must learn from before it may author
	Batch     uint64                  // the latest that an earlier Core has asked for
	Disowned  signature.VersionVector // earlier actors of this node whose dots beyond may have been used twice
	Brake     BrakeState
	Units     []signature.UnitRecord // as Core.Units were
	Points    []PointRecord          // as Core.Points were
	History   History                // nil: none
}

// Counters count since the Core was made.
type Counters struct {
	// FolderVersionsMade are those by which nothing but a folder's mtime changed;
	// VersionsMade are all others.
	VersionsMade, FolderVersionsMade                               uint64
	RecordsSent, RecordsReceived, RecordsApplied                   uint64
	ContentsReceived, BytesReceived                                uint64
	Inspections, Applies, Echoes, EchoesSuppressed                 uint64
	Conflicts, Verdicts, Fetches, ChangesetsSent, ChangesetsMerged uint64
	Comparisons                                                    uint64 // begun here
	TombstonesDropped                                              uint64
	OldCopies                                                      uint64 // old copies of newcomers that were refused here
	Splits, UnitVerdicts, Swaps                                    uint64 // of units: found, decided and carried out here
}

// Core decides for one tree. It is not safe for concurrent use: one goroutine
// owns it.
type Core struct {
	cfg Config
	ix  Index

	seq       uint64
	knowledge signature.VersionVector
	sums      signature.Sums // of what is listed
	digest    signature.Sum  // their total
	disputes  map[signature.Path]Dispute
	unlisted  map[signature.Path]bool // folders that are implied, and have no facts
	asks      bool                    // a peer may not have heard of them
	floor     signature.VersionVector // of dropped tombstones
	members   map[signature.NodeID]signature.VersionVector
	reap      reaping
	join      map[signature.NodeID]bool                 // to be learned from before anything is authored
	unborn    map[signature.Path]likeness               // no version could be made of what stands there
	unseen    unseen                                    // nothing is fetched or applied before the disk was looked through
	drift     drift                                     // nor is the index believed
	ledger    map[signature.Path]signature.JournalEntry // what our hand may have done, and no look has told yet
	shaken    map[signature.Path]bool                   // folders in which a crash cut it short
	displaced map[signature.Path]*displaced             // of ledger: whether the conflict store has what was there

	told map[signature.Path]int64 // when an event told of a path that was not looked at since

	perhaps map[signature.Path]signature.Signature // what an apply had put there before a crash; a user may have changed that

	peers map[signature.NodeID]*peer

	// live counts, per folder, the names directly in it that are listed as
	// something or imply something; "" is the root.
	live map[signature.Path]int

	dirty   *schedule                    // to be looked at, not before
	looking map[signature.Path]int       // looks asked for, not answered
	gone    map[signature.Path]time.Time // seen absent; rests in case a rename explains it
	missed  map[signature.Path]bool      // folders among them, also while they are looked at once more
	hot     map[signature.Path]heat
	moving  map[signature.Path]motion // no look finds it at rest
	scans   []signature.Path
	scanned int // scans under way
	gen     uint64
	touched map[signature.Path]uint64 // gen of the last apply, while looks are out
	stirred map[inode]uint64          // the same of inodes, which may have other names

	pending   pendings // what is shown first is not held
	retry     map[signature.Path]retryState
	applying  map[signature.Path]bool
	amending  map[inode]bool                            // whose facts the apply under way sets in place
	beside    map[signature.Path]signature.JournalEntry // what the apply under way changes besides its targets
	staged    map[signature.Path]stagedContent
	batchUse  map[uint64]int               // staged contents of a batch still needed
	fetching  map[signature.Path]time.Time // since when
	fetchHash map[signature.Hash]signature.Path
	fetches   map[uint64]*fetch
	nextBatch uint64
	notHere   map[signature.Path]map[signature.NodeID]refusedContent
	noLocal   map[signature.Path]bool // a copy on this disk was promised and not there

	linked    map[signature.Dot]map[signature.Path]bool // paths whose first version names that group
	conflicts map[signature.Path]*conflict
	relics    map[signature.Path]bool // that were brought just now, and may be old copies
	past      History
	landings  map[signature.NodeID][]landing // of others, the latest last
	landedAt  map[signature.NodeID]landing   // what they had landed when this life began
	local     map[signature.Path]bool        // receive-only: changed here
	lacking   map[signature.Path]bool        // held, and the disk does not keep all of its attributes
	uses      map[signature.Path]use         // others want these otherwise, and programs here work with them

	brake  *brake
	gates  map[string]string       // units into which nothing may be applied, and why
	barred map[signature.Path]bool // what waits for that to change
	still  map[signature.Path]bool // folders beneath which nobody changes anything now

	authorities map[string]Authority // of units, where the tree has leases
	doubts      map[string]bool      // units of which it was asked
	terms       map[string]term      // of the units that are held here

	points points
	first  firstMerge

	units   map[string]*splitUnit
	crowded bool                                         // units are more than are remembered, and it was said
	lost    map[signature.NodeID]bool                    // nothing is heard of these
	parted  map[signature.NodeID]signature.VersionVector // what a node knew when its session ended
	late    map[signature.NodeID][]lagMark
	others  map[signature.NodeID]bool // these were met, and may have the tree without having told of it
	left    map[signature.NodeID]bool // these are none, or no more

	now      time.Time // of the step at hand
	headsDue bool
	count    Counters
}

// An inode on one of the disks of a tree.
type inode struct{ dev, ino uint64 }

// A refusedContent is one that a peer has said it does not have: another content of
// the same path may be asked of it at once.
type refusedContent struct {
	hash  signature.Hash
	since time.Time     // zero: it has failed, and may have it
	last  time.Time     // that it said so
	every time.Duration // between the last two times
	until time.Time     // zero: it may have come to have it
	tries int
}

type heat struct {
	last  time.Time // when it was minted
	delay time.Duration
	hits  int // times it was to be looked at since
}

type retryState struct {
	why   string
	since time.Time
	tries int
	at    time.Time
	err   error
	kind  Outcome
	look  bool // it was a look that failed, not an apply
}

type stagedContent struct {
	Staged
	hash signature.Hash
	of   instant
}

// New makes a Core over what ix holds. It reads ix once.
func New(cfg Config, ix Index, s Start) *Core {
	if cfg.Unit == nil {
		cfg.Unit = func(signature.Path) (string, bool) { return "", false }
	}
	if cfg.Ignored == nil {
		cfg.Ignored = func(signature.Path, bool) bool { return false }
	}
	c := &Core{
		cfg: cfg, ix: ix, seq: s.Seq, knowledge: s.Known.Clone(), nextBatch: s.Batch,
		ledger:    map[signature.Path]signature.JournalEntry{},
		shaken:    map[signature.Path]bool{},
		displaced: map[signature.Path]*displaced{},
		told:      map[signature.Path]int64{},
		perhaps:   map[signature.Path]signature.Signature{},
		peers:     map[signature.NodeID]*peer{},
		live:      map[signature.Path]int{},
		dirty:     newSchedule(),
		looking:   map[signature.Path]int{},
		gone:      map[signature.Path]time.Time{},
		missed:    map[signature.Path]bool{},
		hot:       map[signature.Path]heat{},
		moving:    map[signature.Path]motion{},
		touched:   map[signature.Path]uint64{},
		stirred:   map[inode]uint64{},
		pending:   newPendings(),
		retry:     map[signature.Path]retryState{},
		applying:  map[signature.Path]bool{},
		amending:  map[inode]bool{},
		beside:    map[signature.Path]signature.JournalEntry{},
		staged:    map[signature.Path]stagedContent{},
		batchUse:  map[uint64]int{},
		fetching:  map[signature.Path]time.Time{},
		fetchHash: map[signature.Hash]signature.Path{},
		fetches:   map[uint64]*fetch{},
		notHere:   map[signature.Path]map[signature.NodeID]refusedContent{},
		noLocal:   map[signature.Path]bool{},
		linked:    map[signature.Dot]map[signature.Path]bool{},
		conflicts: map[signature.Path]*conflict{},
		relics:    map[signature.Path]bool{},
		landings:  map[signature.NodeID][]landing{},
		landedAt:  map[signature.NodeID]landing{},
		local:     map[signature.Path]bool{},
		lacking:   map[signature.Path]bool{},
		uses:      map[signature.Path]use{},
		disputes:  map[signature.Path]Dispute{},
		unlisted:  map[signature.Path]bool{},
		brake:     newBrake(cfg.Brake, s.Brake),
		barred:    map[signature.Path]bool{},
		still:     map[signature.Path]bool{},
		floor:     s.Pruned.Clone(),
		members:   cloneMembers(s.Members),
		reap:      reaping{due: true, all: true},
		join:      map[signature.NodeID]bool{},
		unborn:    map[signature.Path]likeness{},

		authorities: map[string]Authority{}, doubts: map[string]bool{}, terms: map[string]term{},
		unseen: unseen{is: s.Unscanned || s.Mismatch != (signature.Mismatch{})}, drift: newDrift(s.Mismatch),
		points: points{units: map[string]*pointUnit{}, deferred: map[signature.NodeID]signature.Changeset{}, rereads: map[signature.Path]bool{}},
		units:  map[string]*splitUnit{},
		lost:   map[signature.NodeID]bool{},
		parted: map[signature.NodeID]signature.VersionVector{},
		late:   map[signature.NodeID][]lagMark{},
		others: map[signature.NodeID]bool{},
		left:   map[signature.NodeID]bool{},
	}
	for _, r := range s.Units {
		c.unit(r.Name).load(r)
	}
	for _, id := range s.Join {
		c.join[id] = true
	}
	for _, id := range s.Others {
		c.others[id] = true
	}
	for _, id := range s.Removed {
		c.left[id] = true
	}
	if c.past = s.History; c.past == nil {
		c.past = MemoryHistory{}
	}
	for id, landed := range s.Members {
		if c.knowledge.CoversAll(landed) { // so it did not know of anything that has replaced what is listed here
			c.landedAt[id] = landing{landed, landed}
		}
	}
	c.disown(s.Disowned)
	for _, e := range s.Journal {
		c.ledger[e.Path] = e
		c.dirty.by(e.Path, time.Time{})
		if parent, ok := e.Path.Parent(); ok {
			c.dirty.by(parent, time.Time{})
			c.shaken[parent] = true
		}
	}
	c.first.counting = len(s.Members) == 0
	var paths []signature.Path
	c.ix.Ascend("", func(r signature.Record) bool {
		c.countFirstMerge(signature.Record{}, r)
		if listedAlive(r) {
			c.liveUp(r.Path)
		}
		c.regroup(signature.Record{}, r)
		c.relisted(signature.Record{}, r)
		c.brake.changed(signature.Record{}, r)
		if c.ignored(r) || r.Applied.Form == signature.Local || lacks(r) || len(r.Versions) != 1 || r.Applied.Version.Dot != r.Versions[0].Dot || r.Applied.Form != signature.Plain {
			paths = append(paths, r.Path)
		}
		return true
	})
	for _, p := range paths {
		c.letBe(p)
		if !withoutReview {
			c.review(p)
		}
	}
	c.loadPoints(s.Points)
	return c
}

// Seq is the highest seq that this actor has used.
func (c *Core) Seq() uint64 { return c.seq }

// Known is what was taken in. The caller must not change it.
func (c *Core) Known() signature.VersionVector { return c.knowledge }

// Step takes in one event and says what shall be done.
func (c *Core) Step(now time.Time, ev Event) Effects {
	var fx Effects
	if c.now.IsZero() { // what was pending when this life began
		for _, d := range c.pending.all {
			d.since = now
		}
	}
	c.now = now
	switch ev := ev.(type) {
	case Hinted:
		c.hinted(now, ev)
	case Scanned:
		c.scannedFolder(now, ev)
	case ScanDone:
		c.scanned--
		if ev.Path == "" && !(ev.Early && c.drift.Is) {
			c.scannedAll(now)
		}
	case Inspected:
		c.looked(now, ev, &fx)
	case PeerUp:
		if p := c.peers[ev.ID]; withoutNewSession && p != nil {
			break
		}
		p := &peer{known: ev.Known.Clone(), told: ev.Known.Clone(), brings: ev.Known.Clone(), landed: ev.Applied.Clone(), receiveOnly: ev.ReceiveOnly, noPoints: ev.NoPoints}
		delete(c.points.deferred, ev.ID)
		p.cmp.head = ev.Digest
		c.claims(p, ev.Known, ev.Applied)
		c.hadLanded(ev.ID, ev.Known, ev.Applied)
		c.peers[ev.ID] = p
		c.asks = true
		for _, m := range c.notHere {
			delete(m, ev.ID)
		}
		if _, member := c.members[ev.ID]; !member && !withoutMeeting {
			c.members[ev.ID], fx.Save = signature.VersionVector{}, true // until what it says counts, it has landed nothing
		}
		delete(c.left, ev.ID)
		c.met(ev.ID)
	case PeerDown:
		delete(c.points.deferred, ev.ID)
		if p := c.peers[ev.ID]; p != nil {
			c.parted[ev.ID] = p.known
		} else {
			c.others[ev.ID] = true
		}
		if !withoutNewSession {
			delete(c.peers, ev.ID)
		}
		if ev.Left {
			c.leave(ev.ID)
			c.teachesNothing(now, ev.ID)
		}
	case HeadIn:
		c.headIn(ev)
	case ChangesetIn:
		if c.landsPoint() {
			c.points.deferred[ev.From] = ev.Changeset
		} else {
			c.cutIn(now, ev, &fx)
		}
	case Acked:
		if p := c.peers[ev.ID]; p != nil {
			p.acked(ev.OK)
		}
	case Fetched:
		c.fetched(now, ev)
	case Applied:
		c.appliedAll(now, ev, &fx)
	case Stored:
		c.stored(now, ev)
	case Sums:
		c.sumsIn(now, ev, &fx)
	case Differ:
		c.differIn(now, ev)
	case NodeRemoved:
		c.leave(ev.ID)
		c.teachesNothing(now, ev.ID)
	case JoinAlone:
		c.joined(now)
	case Compare:
		for _, p := range c.peers {
			p.cmp.forced = true
		}
	case Rules:
		c.cfg.Delay, c.brake.rule = ev.Delay, ev.Brake
		c.rulesChanged()
	case Release:
		c.release(&fx)
	case Undo:
		c.undo(now, &fx)
	case Accept:
		c.accept(now, ev, &fx)
	case BlockUnits:
		c.setGates(ev.Reasons)
	case Authorities:
		c.setAuthority(now, ev, &fx)
	case TermBegun:
		c.termBegun(now, ev, &fx)
	case Quiesce:
		c.quiesce(ev)
	case Repair:
		c.spoilt(ev, &fx)
	case Unreachable:
		c.lose(ev, &fx)
	case Decided:
		c.decided(now, ev, &fx)
	case HoldUnit:
		c.holdUnit(ev, &fx)
	case Swapped:
		c.swapped(now, ev, &fx)
	case Started:
		c.started(now, ev, &fx)
	case PointMade:
		c.pointMade(now, ev, &fx)
	case Stopped:
		c.stopped(now, ev, &fx)
	case Reread:
		c.reread(ev)
	case PausePoints:
		if u := c.points.units[ev.Unit]; u != nil {
			u.stays = ev.On
		}
	case Synced:
		c.synced(now, ev, &fx)
	case Tick:
	}
	c.advance(now, &fx)
	if withoutSaving {
		fx.Save = false
	}
	return fx
}

// advance asks for whatever can be done now.
func (c *Core) advance(now time.Time, fx *Effects) {
	wake := wakeup{}
	c.driftEnds(now, fx, &wake)
	c.endLandings(now, fx, &wake)
	c.planBrake(now, fx, &wake)
	c.refuseRelics(now, fx)
	c.settleConflicts(now, fx, &wake)
	c.planSplits(now, fx, &wake)
	c.planUses(now, &wake)
	c.planFollowing(now, fx, &wake)
	c.planApply(now, fx, &wake)
	c.planFetch(now, fx, &wake)
	c.planLooks(now, fx, &wake)
	c.planReap(now, &wake)
	c.planCompare(now, fx, &wake)
	c.askFacts()
	c.planCuts(now, fx, &wake)
	c.noteLags(now)
	if c.scanned == 0 && len(c.scans) > 0 {
		fx.Scans = append(fx.Scans, c.scans[0])
		c.scans = c.scans[1:]
		c.scanned++
	}
	if c.headsDue {
		fx.Heads, fx.Save, c.headsDue = true, true, false
	}
	fx.Release = append(fx.Release, c.releasable(fx)...)
	fx.Wake = wake.at
}

// A wakeup collects the earliest moment at which time alone changes something.
type wakeup struct{ at time.Time }

func (w *wakeup) by(t time.Time) {
	if w.at.IsZero() || t.Before(w.at) {
		w.at = t
	}
}

// get reads a record; one that is not there is empty.
func (c *Core) get(p signature.Path) signature.Record {
	r, _ := c.ix.Get(p)
	r.Path = p
	return r
}

// put writes a record and keeps what is derived from it.
func (c *Core) put(r signature.Record) {
	old := c.get(r.Path)
	was, is := listedAlive(old), listedAlive(r)
	if len(r.Versions) == 0 && r.Applied.Form != signature.Local && !r.OnDisk.Exists() {
		r.Applied, r.OnDisk, r.Stat = signature.Applied{}, signature.Signature{}, signature.Stat{} // all of it is over
	}
	c.ix.Put(r)
	c.countFirstMerge(old, r)
	c.outlive(old, r)
	c.regroup(old, r)
	c.relisted(old, r)
	c.brake.changed(old, r)
	if old.OnDisk.Hash != r.OnDisk.Hash || old.Applied.Form != r.Applied.Form {
		c.pending.sourceMoved(old.OnDisk.Hash)
		c.pending.sourceMoved(r.OnDisk.Hash)
	}
	switch {
	case c.live[r.Path] > 0: // what is beneath makes it count in any case
	case !was && is:
		c.liveUp(r.Path)
	case was && !is:
		c.liveDown(r.Path)
	}
	c.review(r.Path)
}

func listedAlive(r signature.Record) bool {
	for _, v := range r.Versions {
		if v.Sig.Exists() {
			return true
		}
	}
	return false
}

// liveUp counts a name that came alive. A folder that comes alive by it makes its
// own name count, up to the root.
func (c *Core) liveUp(p signature.Path) {
	for {
		parent, ok := p.Parent()
		c.live[parent]++
		if !ok || c.live[parent] > 1 {
			return
		}
		// The folder is implied from here on.
		if r := c.get(parent); listedAlive(r) {
			c.review(parent)
			return
		}
		c.review(parent)
		p = parent
	}
}

func (c *Core) liveDown(p signature.Path) {
	for {
		parent, ok := p.Parent()
		c.live[parent]--
		if c.live[parent] > 0 {
			return
		}
		delete(c.live, parent)
		if !ok {
			return
		}
		c.review(parent)
		if r := c.get(parent); listedAlive(r) {
			return
		}
		p = parent
	}
}
