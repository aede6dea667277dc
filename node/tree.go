package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/past"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/message"
)

// A tree runs one replicated folder. run's goroutine owns core and store; all else
// that several goroutines touch is atomic, a channel, or guarded by itself.
type tree struct {
	node *Node
	name string
	cfg  atomic.Pointer[config.Tree]
	log  *slog.Logger
	root *rootGuard

	store *index.Store
	past  *past.Store
	proof *witness // nil: the mount has to prove that the index is continuous
	core  *replica.Core
	actor signature.Actor
	sure  uint64 // up to where others were known to have had its changes when the index was opened
	over  bool   // to be begun again, as another actor

	events chan replica.Event // from the workers; a full one makes them wait
	frames *frameQueue        // from the sessions
	calls  chan func()
	scans  chan signature.Path
	looks  *queue[[]replica.InspectTask]
	big    *queue[replica.InspectTask]
	huge   *queue[replica.InspectTask]
	jobs   *queue[func(context.Context)] // applies and stores, one after the other

	jobsDone, loopDone chan struct{} // closed when no job, and no event, is taken any more

	background                                               errgroup.Group // fetches, serves and cuts: all end with ctx
	sessions                                                 map[signature.NodeID]*peerSession
	backlog                                                  atomic.Int64
	fetches                                                  fetches
	asks                                                     asks
	enquiries                                                chan struct{} // a place for each question that a claim or yield asks
	gates                                                    gates
	authors                                                  authorities
	hearing                                                  hearing
	handing                                                  handing
	history                                                  sync.Mutex // held while that of a unit is written
	ending                                                   sync.Map   // units that have lost and are being ended
	points                                                   pointMakers
	verifying                                                sync.Mutex                       // held while this node verifies the tree
	pace                                                     func(context.Context, int) error // of all who have the disk read again
	tellings                                                 tellings
	bursts                                                   bursts
	gone                                                     map[signature.NodeID]time.Time // peers: since when they are not connected
	splits                                                   splits
	courses                                                  chan func(context.Context) // handovers and checkpoints: beginCourse lets in one
	scrub                                                    scrub
	monitor                                                  atomic.Pointer[monitorState]
	contentsSent, bytesSent, rsyncRuns, overflows, scanCount atomic.Int64
	disconnected                                             map[signature.NodeID]time.Time
	blockedUnits                                             map[unit.Name]bool
	ranMu                                                    sync.Mutex
	ranAt                                                    map[unit.Name]time.Time
	largest                                                  atomic.Pointer[keptSize]
	problem                                                  atomic.Pointer[string] // why the index cannot be written
	kept                                                     keptStates
	flagged                                                  flagged
	mark                                                     watermarking
	snapshots                                                snapshots
	slips                                                    slips
	hands                                                    hands
	lost                                                     lostFacts
	resting                                                  atomic.Int64                     // in the grace pool
	arriving                                                 atomic.Int64                     // bytes that were asked for and are not here yet
	overlay                                                  time.Time                        // since when lazy writes wait
	counters                                                 atomic.Pointer[control.Counters] // as last told
	compacts                                                 time.Time                        // when the index is next asked whether it is mostly free
	lastScan                                                 time.Time
	began                                                    time.Time     // when the index was opened
	ranBefore                                                time.Duration // the tree, in its earlier lives
	topMode                                                  atomic.Uint32 // of the top folder, as of the last scan
	opened                                                   atomic.Bool   // the index is open, core and store are there
	ready                                                    atomic.Bool   // the first scan is done
}

type monitorState struct{ backend, reason string }

// inbound is one frame or change of session for a tree.
type inbound struct {
	from    signature.NodeID
	up      bool
	down    bool
	typ     byte
	payload []byte
}

// A peerSession is what the tree's goroutine keeps of a session.
type peerSession struct {
	open      bool // the peer has sent its head: it has the tree
	nextCut   uint64
	sending   uint64                  // the cut under way, 0 if none
	stream    *cutStream              // the cut that is sent in the background, if any was
	known     signature.VersionVector // as the peer's last head says
	braked    uint64                  // likewise
	taking    *cutIn
	held      *cutIn
	acks      uint64 // the cut of the peer to be acked
	serving   *int   // wants that are served; outlives a beginning of the tree anew
	answering *int   // questions that are worked on; likewise
	outbox    outbox
	begins    int
	rogue     bool // it broke the protocol; nothing more of it is looked at
}

// A cutIn is a cut of which not all pages are here yet.
type cutIn struct {
	signature.Changeset
	id, nextPage uint64
	dots         signature.VersionVector // the greatest seq among its versions, per actor
	weight       int                     // approximate bytes in memory
	completed    time.Time               // when the last page came
	reported     bool                    // as unconfirmed
}

// lazyWrite is how long marks that need not be durable may wait to be written.
const lazyWrite = 5 * time.Second

func newTree(n *Node, c *config.Tree) *tree {
	t := &tree{
		node: n, name: c.Name, log: n.log.With("tree", c.Name),
		events:    make(chan replica.Event, 256),
		frames:    newFrameQueue(),
		calls:     make(chan func()),
		enquiries: make(chan struct{}, 3),
		courses:   make(chan func(context.Context), 1),
		scans:     make(chan signature.Path, 1),
		looks:     newQueue[[]replica.InspectTask](),
		big:       newQueue[replica.InspectTask](),
		huge:      newQueue[replica.InspectTask](),
		jobs:      newQueue[func(context.Context)](),
		gates:     gates{news: make(chan struct{}, 1)},
		points:    pointMakers{of: map[unit.Name]*pointMaker{}},
		jobsDone:  make(chan struct{}),
		loopDone:  make(chan struct{}),
		sessions:  map[signature.NodeID]*peerSession{},
		pace:      newPacer(rereadRate),
		scrub:     scrub{pacer: rate.NewLimiter(rate.Inf, scrubBurst)},
	}
	t.tellings.paths, t.tellings.others = make(chan waiting, tellQueue), make(chan waiting, tellQueue)
	t.bursts.news = make(chan struct{}, 1)
	t.splits.judges, t.splits.parties = make(chan struct{}, maxJudges), make(chan struct{}, maxParties)
	t.gone, t.disconnected = map[signature.NodeID]time.Time{}, map[signature.NodeID]time.Time{}
	t.blockedUnits, t.ranAt = map[unit.Name]bool{}, map[unit.Name]time.Time{}
	t.cfg.Store(c)
	t.root = newRootGuard(c.Path, inspect.RootConfig{SELinux: c.SELinux})
	return t
}

func (t *tree) unitOf(p signature.Path) (string, bool) {
	u, ok := t.cfg.Load().Units.Of(p)
	return string(u), ok
}

func (t *tree) ignored(p signature.Path, folder bool) bool {
	return t.cfg.Load().Rules.Ignored(p, folder)
}

// openIndex opens what is remembered of the tree. The actor goes on only if it can
// be proven that this is the index it wrote last; otherwise it is a new one, so that
// no dot is used twice (I11).
func (t *tree) openIndex() error {
	boot, err := clock.BootID()
	if err != nil {
		return err
	}
	dir := t.node.stateDir("trees", t.name)
	// The marker is in the index, and the mount in the index's proof: look at the
	// root first, whatever it is.
	t.root.recall(t, dir, func() { t.jobs.push(t.recountKept) })
	at := t.root.peek()
	mount := at.mount
	if t.proof = newWitness(t.node.config().RunDir, t.name); t.proof != nil {
		mount = witnessed
	}
	t.store, err = index.Open(dir, index.Proof{BootID: boot, Mount: mount})
	if err != nil {
		return err
	}
	continuous := t.store.Found().Continuous
	if continuous && t.proof != nil {
		if continuous, err = t.proof.proves(t.store.Meta().Actor, t.store.Generation()); err != nil {
			return err
		}
	}
	found, meta := t.store.Found(), t.store.Meta()
	t.startClock(meta.Ran)
	if found.State == index.Damaged {
		t.log.Error("index was damaged and is begun anew from what is on disk; nothing is deleted by it. Look after the disk (dmesg, smartctl), then remove the file set aside",
			"err", found.Reason, "aside", found.Aside)
	}
	if found.Upgraded != "" {
		t.log.Info("index of an earlier program rebuilt", "format", found.Upgraded)
	}
	drift, older := t.drifted(found, meta, at)
	t.root.expect(meta.TreeID, filepath.Join(dir, index.FileName))
	t.actor = meta.Actor
	disowned := t.node.takeDisowned(t.name, t.actor)
	continuous = continuous && !older
	if disowned != nil || !continuous || t.actor.Node != t.node.id {
		t.actor = signature.Actor{Node: t.node.id, Incarnation: t.incarnation(found.State == index.Fresh)}
		// A seq that names nothing: the others hear of this actor before it changes anything, and
		// can tell what its first change was made from.
		meta.Reserved = 1
		meta.Known = meta.Known.Clone()
		meta.Known[t.actor] = 1
	}
	t.sure = 0
	for _, k := range meta.Peers {
		t.sure = max(t.sure, k[t.actor])
	}
	var ledger []signature.JournalEntry
	t.store.Journal(func(e signature.JournalEntry) bool {
		ledger = append(ledger, e)
		return true
	})
	if t.past, err = past.Open(dir); err != nil {
		t.log.Warn("what paths were is not remembered; a conflict is decided by the newest version alone", "err", err)
	}
	t.core = replica.New(replica.Config{
		Self: t.actor, ReceiveOnly: t.cfg.Load().ReceiveOnly, Delay: time.Duration(t.cfg.Load().Delay),
		Ignored: t.ignored, Unit: t.unitOf, Brake: brakeRule(t.cfg.Load()), Leased: t.cfg.Load().Lease,
	}, t.store, replica.Start{Seq: meta.Reserved, Known: meta.Known, Pruned: meta.Pruned, Members: t.members(meta.Peers), Others: t.others(), Removed: t.left(), Journal: ledger, Units: meta.Units,
		Unscanned: found.State != index.Continued || meta.Unscanned || len(meta.Join) > 0, Mismatch: drift, Join: t.joins(found, meta, at.unmarked, older), Batch: t.fetches.latest(), Disowned: disowned, Brake: t.brakeState(meta.Brake), History: t.past,
		Points: t.readPoints(found.State == index.Continued && !drift.Is && drift.Old == 0)})
	t.log.Info("index", "state", found.State.String(), "continued", continuous, "actor", t.actor.String(), "paths", t.store.Len())
	return t.store.Err()
}

// run runs the tree until ctx ends. The index is closed in order.
func (t *tree) run(ctx context.Context) (err error) {
	defer func() { err = errors.Join(err, t.past.Close()) }()
	if err := t.openIndex(); err != nil {
		err = fmt.Errorf("tree %s: %w", t.name, err)
		if t.store != nil { // its lock would keep the next run out
			err = errors.Join(err, t.store.Close(), t.proof.close())
		}
		return err
	}
	t.opened.Store(true)
	defer func() { err = errors.Join(err, t.store.Close(), t.proof.close()) }()
	if err := t.root.check(); errors.Is(err, errAdrift) {
		return err // it has come only now
	} else if err != nil {
		t.log.Warn("stopped: nothing is replicated until the root is back", "err", err)
	} else {
		t.endSwaps(ctx) // before anything is looked at
	}
	g, ctx := errgroup.WithContext(ctx)
	t.resumePoints(ctx)
	g.Go(func() error { return t.root.run(ctx) })
	t.startScanner(ctx, g)
	g.Go(func() error { return t.doJobs(ctx) })
	g.Go(func() error { return t.tendGates(ctx) })
	g.Go(func() error { return t.runCourses(ctx) })
	t.startNotifier(ctx, g)
	g.Go(func() error { return t.scrubAll(ctx) })
	g.Go(func() error { return t.remember(ctx) })
	g.Go(func() error { return t.loop(ctx) })
	err = g.Wait()
	return errors.Join(err, t.background.Wait())
}

// loop is the goroutine that owns core and store.
func (t *tree) loop(ctx context.Context) error {
	defer close(t.loopDone)
	timer := time.NewTimer(0)
	defer timer.Stop()
	epoch := 0
	_, changed, reason := t.root.state()
	// Peers that were there before this run are told that the tree begins; of later
	// ones the router tells.
	for _, id := range t.node.partners() {
		t.inbound(ctx, inbound{from: id, up: true})
	}
	for {
		var ev replica.Event
		select {
		case <-ctx.Done():
			return t.last()
		case ev = <-t.events:
		case <-t.frames.ready():
			in, ok := t.frames.pop()
			if !ok {
				continue
			}
			if ev = t.inbound(ctx, in); t.over {
				return errAnew
			} else if ev == nil {
				continue
			}
		case f := <-t.calls:
			f()
			continue
		case <-changed:
			var now int
			var was = reason
			now, changed, reason = t.root.state()
			switch {
			case errors.Is(reason, errAdrift):
				return reason
			case reason != nil:
				t.log.Warn("stopped: nothing is replicated until the root is back", "err", reason)
				continue
			case was != nil && epoch > 0:
				t.log.Info("resumed: the root is back")
			}
			if now == epoch {
				continue
			}
			epoch = now
			continue // the monitor is armed anew and asks for a scan
		case <-timer.C:
			ev = replica.Tick{}
		}
		wake, err := t.step(ctx, ev)
		if err != nil {
			return err
		}
		if t.over {
			return errAnew
		}
		now := clock.Now()
		for _, ev := range slices.Concat(t.confirmed(now), t.listen(now)) {
			if wake, err = t.step(ctx, ev); err != nil {
				return err
			}
		}
		t.raise(now)
		t.tellLost(now)
		for id, s := range t.sessions {
			t.flush(id, s)
		}
		timer.Reset(t.nap(clock.Now(), wake))
	}
}

// nap is how long nothing need be done unless something happens. wake is the core's.
func (t *tree) nap(now, wake time.Time) time.Duration {
	d := min(clock.OnBeat(time.Minute), t.lostDue(now))
	if t.ready.Load() {
		d = min(d, time.Duration(t.cfg.Load().ScanInterval)-now.Sub(t.lastScan))
	}
	if !t.overlay.IsZero() {
		d = min(d, lazyWrite-now.Sub(t.overlay))
	}
	for _, s := range t.sessions {
		if s.held != nil || len(s.outbox.frames) > 0 {
			d = min(d, time.Second)
		}
	}
	if !wake.IsZero() {
		d = min(d, wake.Sub(now))
	}
	if left, due := t.watermarkDue(now); due {
		d = min(d, left)
	}
	if !t.hearing.next.IsZero() {
		d = min(d, t.hearing.next.Sub(now))
	}
	return max(0, d)
}

// finishWait bounds how long the end waits for an apply that is under way.
const finishWait = 3 * time.Second

// last takes in what an apply that was under way has done, and writes what still waits.
// Were that left to the ledger, then what a user changes while we are away would not be
// told from a change of what stood there before the apply: it would replace nothing, and
// what it replaced might win over it.
func (t *tree) last() error {
	late := time.NewTimer(finishWait)
	defer late.Stop()
	done := false
	for waiting := true; waiting; {
		select {
		case ev := <-t.events:
			t.wasApplied(ev)
		case f := <-t.calls:
			f()
		case <-t.jobsDone:
			waiting, done = false, true
		case <-late.C:
			waiting = false
		}
	}
	for {
		select {
		case ev := <-t.events:
			t.wasApplied(ev)
			continue
		default:
		}
		if err := t.commit(); err != nil || !done {
			return err
		}
		return t.raiseLast(t.kept.count())
	}
}

// wasApplied takes in an event at the end: nothing new is begun any more.
func (t *tree) wasApplied(ev replica.Event) {
	_, applied := ev.(replica.Applied)
	_, swapped := ev.(replica.Swapped)
	if applied || swapped {
		t.store.ClearJournal(t.core.Step(clock.Now(), ev).Cleared)
	}
}

// Bounds of what one commit makes durable together, where events come faster than the
// disk: as many events, and for as long.
const (
	groupEvents = 16
	groupFor    = 50 * time.Millisecond
)

// step takes in an event, and those that wait behind it while something must be made
// durable anyway: one commit serves them all, and nothing of them is told or done before.
func (t *tree) step(ctx context.Context, ev replica.Event) (time.Time, error) {
	var group []replica.Effects
	must := false
	began := clock.Now()
	for {
		now := clock.Now()
		fx := t.decide(now, ev)
		must = must || fx.Save
		if fx.Heads { // the latest says it all
			for i := range group {
				group[i].Heads = false
			}
		}
		group = append(group, fx)
		if must && len(group) < groupEvents && now.Sub(began) < groupFor {
			select {
			case ev = <-t.events:
				continue
			default:
			}
		}
		if err := t.save(ctx, now, must); err != nil {
			return time.Time{}, err
		}
		for _, fx := range group {
			t.perform(ctx, fx)
		}
		return fx.Wake, nil
	}
}

// decide asks the core, and puts what its effects must find in the ledger.
func (t *tree) decide(now time.Time, ev replica.Event) replica.Effects {
	if t.ready.Load() && t.lastScan.IsZero() {
		t.lastScan = now // the first one has just ended
	}
	if _, ok := ev.(replica.Tick); ok && t.ready.Load() && now.Sub(t.lastScan) > time.Duration(t.cfg.Load().ScanInterval) {
		t.lastScan = now
		ev = replica.Hinted{Paths: []signature.Path{""}, Deep: true}
	}
	if s, ok := ev.(submitted); ok {
		ev = s.Event
		defer func() { s.known <- t.core.Known().Clone() }()
	}
	fx := t.core.Step(now, ev)
	t.setBacklog(t.core.Backlog())
	if len(fx.Journal) > 0 {
		t.store.PutJournal(fx.Journal)
	}
	if len(fx.Cleared) > 0 {
		t.store.ClearJournal(fx.Cleared)
	}
	return fx
}

// ranStep is how exactly it is remembered for how long a tree has run.
const ranStep = 10 * time.Second

// commit makes durable what the core wrote.
func (t *tree) commit() error {
	if err := t.savePoints(); err != nil {
		return err
	}
	meta := t.store.Meta()
	meta.Actor, meta.Reserved, meta.Known = t.actor, t.core.Seq(), t.core.Known()
	meta.Pruned, meta.Peers, meta.Join = t.core.Pruned(), t.core.Members(), t.core.Joining()
	meta.TreeID, _ = t.root.marker()
	meta.Brake = t.brakeMeta(t.core.Brake(), meta.Brake)
	meta.Units = t.core.Units()
	meta.Ran = t.ran().Truncate(ranStep)
	meta.Watermark, meta.Mismatch, meta.Unscanned = t.watermark(), t.core.Mismatch(), t.core.Unscanned()
	before := t.store.Generation()
	if err := t.store.Commit(meta); err != nil || t.proof == nil || t.store.Generation() == before {
		return err
	}
	if err := t.proof.note(t.actor, t.store.Generation()); err != nil {
		t.log.Warn("the next start begins a new incarnation", "err", err)
	}
	return nil
}

// members leaves out whom an operator has removed while this tree did not run, and this
// node itself: what it has landed it knows first hand.
func (t *tree) members(all map[signature.NodeID]signature.VersionVector) map[signature.NodeID]signature.VersionVector {
	here := map[signature.NodeID]bool{}
	for _, n := range t.node.nodes.List() {
		here[n.ID] = !n.Removed && n.ID != t.node.id
	}
	maps.DeleteFunc(all, func(id signature.NodeID, _ signature.VersionVector) bool { return !here[id] })
	return all
}

// others names the nodes that this one has ever met.
func (t *tree) others() (ids []signature.NodeID) {
	for _, n := range t.node.nodes.List() {
		if n.ID != t.node.id {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// left names the nodes that an operator has removed.
func (t *tree) left() (ids []signature.NodeID) {
	for _, n := range t.node.nodes.List() {
		if n.Removed {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// fetches are the batches that this node has asked for and that are under way.
type fetches struct {
	mu   sync.Mutex
	run  map[uint64]*receiving
	last uint64 // the latest batch
}

func (t *tree) head() message.Head {
	return message.Head{Tree: t.name, Known: t.core.Known(), Applied: t.core.Applied(), Digest: t.core.Digest(), ReceiveOnly: t.cfg.Load().ReceiveOnly,
		Braked: uint64(t.core.Braked().Paths)}
}

// startScanner starts the scanner's goroutines in g.
func (t *tree) startScanner(ctx context.Context, g *errgroup.Group) {
	g.Go(func() error { return t.watch(ctx) })
	g.Go(func() error { return t.lookAll(ctx) })
	g.Go(func() error { return t.lookLarge(ctx, t.big) })
	g.Go(func() error { return t.lookLarge(ctx, t.huge) })
	g.Go(func() error { return t.scanAll(ctx) })
}

// startNotifier starts the notifier's goroutines in g.
func (t *tree) startNotifier(ctx context.Context, g *errgroup.Group) {
	g.Go(func() error { return t.tellAll(ctx, t.tellings.paths) })
	g.Go(func() error { return t.tellAll(ctx, t.tellings.others) })
	g.Go(func() error { return t.tellApplied(ctx) })
}
