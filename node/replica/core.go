package replica

import (
	"cmp"
	"math"
	"time"

	"github.com/clsync/clsync/signature"
)

// Config is what a Core is told about its node and tree.
type Config struct {
	Self signature.Actor
	// ReceiveOnly: local changes are kept and reported, never sent.
	ReceiveOnly bool
	// Ignored reports whether a path is not replicated. It must be a pure function.
	Ignored func(p signature.Path, folder bool) bool
	// Unit names the unit that a path lies in. It must be a pure function; nil is none.
	Unit func(signature.Path) (string, bool)
	// Delay is how long after a hint a path is inspected.
	Delay time.Duration
	// Leased: versions are made in a unit only where Authorities says so.
	Leased bool
	// Brake limits the peers' deletions that are applied without asking. Zero: no limit.
	Brake BrakeRule
	// Window is how many paths are pending before further ones are shelved, and Crowd how many names of a file
	// are a crowd. Both trade memory and time, and change no outcome. 0 is the default.
	Window, Crowd int
	// Vanished is how many paths that were found absent are recorded together. 0 is the default.
	Vanished int
	// Backlog is how many inspections may be due before further events become scans. 0 is the default.
	Backlog int
	// Flood is how many names of one folder in one Hinted count towards a flood. 0 is the default. A tree with units has no floods.
	Flood int
	// SlowCopy is the size from which a file is copied beside the batches. 0 is the default.
	SlowCopy int64
	// SmallFile is the size below which a replaced file does not wait for the scan of new folders. 0 is the default.
	SmallFile int64
	// InterimAfter is how long a path must have been pending to get an interim version. 0 is the default.
	InterimAfter time.Duration
	// Eager: no folder waits for the contents in it, nor to be renamed as a whole. That changes the order of events only.
	Eager bool
}

// Start is the durable state from which a Core continues.
type Start struct {
	Seq       uint64 // the highest that may have been used
	Known     signature.VersionVector
	Pruned    signature.VersionVector                      // from Core.Pruned
	Members   map[signature.NodeID]signature.VersionVector // from Core.Members, without removed nodes
	Others    []signature.NodeID                           // all that this node has ever met; each may have the tree
	Removed   []signature.NodeID                           // by an operator
	Journal   []signature.JournalEntry
	Unscanned bool                    // the index knows nothing of the disk: it is scanned before anything is fetched or applied
	Mismatch  signature.Mismatch      // the index may be wrong about the disk; likewise
	Join      []signature.NodeID      // after a lost index: the nodes to learn from before authoring
	Batch     uint64                  // the latest that an earlier Core has asked for
	Disowned  signature.VersionVector // dots of our earlier actors beyond this may have been used twice
	Marked    time.Time               // when the watermark on the disk was written; zero: it has none
	Absent    bool                    // the daemon was stopped for so long that the others may have lost this node
	Brake     BrakeState
	Units     []signature.UnitRecord // from Core.Units
	Points    []PointRecord          // from Core.Points
	Rename    *signature.Rename      // from Core.OpenRename
	History   History                // nil: an empty one in memory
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

// Core decides for one tree. It owns the index and the version vector, and routes events to its
// machines. Every machine embeds the Core to reach those and the other machines.
//
// A Core is not safe for concurrent use: one goroutine owns it.
type Core struct {
	cfg   Config
	ix    Index
	seq   uint64
	known signature.VersionVector
	// live counts, per folder, the children that have a live version and are not ignored, or have
	// live children of their own. "" is the root.
	live  map[signature.Path]int
	stats statSums

	inspector *inspector   // what to inspect
	echo      *echoFilter  // is this our own work?
	recorder  *recorder    // local changes become versions
	links     *linkTracker // hard links
	renames   *renamer     // folders that are renamed as a whole
	peers     *peerSet     // what to tell whom
	comparer  *comparer    // anti-entropy
	pending   *pendingSet  // what is not on the disk yet
	fetcher   *fetcher     // what to fetch
	applier   *applier     // what to apply
	brake     *brake       // mass deletions
	conflicts *resolver    // siblings
	pruner    *pruner      // what to forget
	units     *unitSet     // split brain, terms
	points    *pointSet    // consistent copies of running units

	now        time.Time // of the current step
	headsDue   bool      // known, applied or the digest may have changed in this step
	count      Counters
	firstMerge firstMerge
}

// New makes a Core over the records in ix. It reads ix once.
func New(cfg Config, ix Index, s Start) *Core {
	if cfg.Flood = cmp.Or(cfg.Flood, defaultFlood); cfg.Unit != nil {
		cfg.Flood = math.MaxInt // a handover or a point waits until all is inspected, and so would wait for the end of a flood
	} else {
		cfg.Unit = func(signature.Path) (string, bool) { return "", false }
	}
	if cfg.Ignored == nil {
		cfg.Ignored = func(signature.Path, bool) bool { return false }
	}
	cfg.Window, cfg.Crowd = cmp.Or(cfg.Window, defaultWindow), cmp.Or(cfg.Crowd, defaultCrowd)
	cfg.InterimAfter = cmp.Or(cfg.InterimAfter, defaultInterimAfter)
	cfg.SlowCopy, cfg.SmallFile = cmp.Or(cfg.SlowCopy, defaultSlowCopy), cmp.Or(cfg.SmallFile, defaultSmallFile)
	cfg.Vanished, cfg.Backlog = cmp.Or(cfg.Vanished, defaultVanished), cmp.Or(cfg.Backlog, defaultBacklog)
	c := &Core{cfg: cfg, ix: ix, seq: s.Seq, known: s.Known.Clone(), live: map[signature.Path]int{}}
	c.stats = statSums{seed: cfg.Self.Incarnation, byFolder: map[signature.Path]uint64{}}
	c.inspector = newInspector(c, s)
	c.echo = newEchoFilter(c)
	c.recorder = newRecorder(c, s)
	c.links = newLinkTracker(c)
	c.renames = newRenamer(c, s)
	c.peers = newPeerSet(c, s)
	c.comparer = newComparer(c)
	c.pending = newPendingSet(c)
	c.fetcher = newFetcher(c, s)
	c.applier = newApplier(c)
	c.brake = newBrake(c, s.Brake)
	c.conflicts = newResolver(c, s)
	c.pruner = newPruner(c, s)
	c.units = newUnitSet(c, s)
	c.points = newPointSet(c, s.Marked)
	c.firstMerge.counting = len(s.Members) == 0

	c.recorder.disown(s.Disowned)
	c.echo.load(s.Journal)
	c.loadIndex()
	c.points.load(s.Points)
	return c
}

// Seq is the highest seq that this actor has used.
func (c *Core) Seq() uint64 { return c.seq }

// Known covers the changes that are merged into the index. The caller must not change it.
func (c *Core) Known() signature.VersionVector { return c.known }

// Step handles one event and returns what the owner must do.
func (c *Core) Step(now time.Time, ev Event) Effects {
	var fx Effects
	if c.now.IsZero() { // the first step: New had no time for the paths that it found pending
		c.pending.allSince(now)
		c.units.noteStart(now, &fx)
	}
	c.now = now
	clear(c.pending.requeued)
	clear(c.peers.behind)
	c.renames.complete(now, ev, &fx)
	c.handle(now, ev, &fx)
	c.advance(now, &fx)
	return fx
}

// handle routes an event to its machine.
func (c *Core) handle(now time.Time, ev Event, fx *Effects) {
	switch ev := ev.(type) {
	case Hinted:
		c.inspector.hinted(now, c.inspector.shed(ev))
	case Outgrown:
		c.inspector.outgrown(ev)
	case Scanned:
		c.inspector.scannedFolder(now, ev)
	case ScanDone:
		c.inspector.scanDone(now, ev)
	case Inspected:
		c.inspector.inspected(now, ev, fx)
	case PeerUp:
		c.peers.up(ev, fx)
	case PeerDown:
		c.peers.down(now, ev)
		if ev.Absent {
			c.units.notePause(now, fx)
		}
	case HeadIn:
		c.peers.headIn(ev)
	case ChangesetIn:
		if !c.points.defers(ev) {
			c.mergeChangeset(now, ev, fx)
		}
	case RenameIn:
		c.renames.renameIn(ev, fx)
	case Acked:
		c.peers.acked(ev)
	case RelayAsked:
		c.peers.relayAsked(ev)
	case Fetched:
		c.fetcher.fetched(now, ev, fx)
	case Applied:
		c.applier.batchDone(now, ev, fx)
	case Stored:
		for _, res := range ev.Results {
			c.conflicts.stored(now, res)
		}
	case Sums:
		c.comparer.sumsIn(now, ev, fx)
	case Differ:
		c.comparer.differIn(now, ev)
	case NodeRemoved:
		c.peers.remove(now, ev.ID)
	case JoinAlone:
		c.recorder.joined(now)
	case Compare:
		c.comparer.force()
	case Rules:
		c.rulesChanged(ev)
	case Release:
		c.brake.release(fx)
	case PinBrake:
		c.brake.pin(fx)
	case Undo:
		c.brake.undo(now, fx)
	case Accept:
		c.fetcher.accept(now, ev, fx)
	case BlockUnits:
		c.units.setBlocked(ev.Reasons)
	case Authorities:
		c.units.setAuthority(now, ev, fx)
	case TermBegun:
		c.units.termBegun(now, ev, fx)
	case Await:
		c.inspector.await(now, ev)
	case Quiesce:
		c.inspector.quiesce(ev)
	case Repair:
		c.applier.repair(ev, fx)
	case Unreachable:
		c.peers.setUnreachable(ev, fx)
	case Decided:
		c.units.decided(now, ev, fx)
	case HoldUnit:
		c.units.hold(ev, fx)
	case Swapped:
		c.units.swapped(now, ev, fx)
	case Started:
		c.points.started(now, ev, fx)
	case PointMade:
		c.points.made(now, ev, fx)
	case Stopped:
		c.points.stopped(now, ev, fx)
	case Reread:
		c.points.reread(ev)
	case ReadDeferred:
		c.points.readDeferred(ev)
	case PointFound:
		c.points.found(now, ev, fx)
	case PausePoints:
		c.points.pause(ev)
	case RetryUnit:
		c.pending.retryUnit(now, ev.Unit)
	case Synced:
		c.points.synced(now, ev, fx)
	case Tick, RenameDone:
	}
}

// advance lets each machine ask for what can be done now. The order matters: a machine sees what
// the earlier ones decided in this step.
func (c *Core) advance(now time.Time, fx *Effects) {
	wake := wakeup{}
	c.inspector.endMismatch(now, fx, &wake)
	c.recorder.reviewLocal(now, fx)
	c.units.endAbsence()
	c.points.endApplies(now, fx, &wake)
	c.brake.plan(now, fx, &wake)
	c.conflicts.refuseOldCopies(now, fx)
	c.conflicts.keepOriginals(fx)
	c.conflicts.plan(now, fx, &wake)
	c.points.planForgotten(now, fx)
	c.units.plan(now, fx, &wake)
	c.applier.planUses(now, &wake)
	c.pending.endRests(now, &wake)
	c.points.plan(now, fx, &wake)
	c.applier.plan(now, fx, &wake)
	c.fetcher.plan(now, fx, &wake)
	if c.pending.refill() {
		wake.by(now)
	}
	c.links.endStep(now, &wake)
	c.inspector.plan(now, fx, &wake)
	c.peers.confirmReports(now, &wake)
	c.pruner.plan(now, fx, &wake)
	c.peers.updateStandings()
	c.comparer.plan(now, fx, &wake)
	c.comparer.askForMetadata()
	c.peers.planChangesets(now, fx, &wake)
	c.peers.planRelayRequest(now, fx, &wake)
	c.peers.noteLags(now)
	c.inspector.planScan(now, fx, &wake)
	c.points.noteIdle()
	c.conflicts.noteSettledIn()
	c.renames.plan(now, fx, &wake)
	c.units.noticeFull(fx)
	if c.headsDue {
		fx.Heads, fx.Save, c.headsDue = true, true, false
	}
	fx.Release = append(fx.Release, c.fetcher.releasable(fx, &wake)...)
	fx.Wake = wake.at
}

// A wakeup collects the earliest moment at which time alone changes something.
type wakeup struct{ at time.Time }

func (w *wakeup) by(t time.Time) {
	if w.at.IsZero() || t.Before(w.at) {
		w.at = t
	}
}

// A tristate is an answer that may not be known yet.
type tristate uint8

const (
	unknown tristate = iota
	no
	yes
)
