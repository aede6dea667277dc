package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// A simNode is a core with a shell that does what the daemon does: it inspects, scans, applies,
// stores and fetches, each in its own time.
type simNode struct {
	s      *sim
	id     int
	node   signature.NodeID
	clock  clock
	actor  signature.Actor
	ix     *tracedIndex
	core   *replica.Core
	disk   *fakeDisk
	store  map[string]bool // the conflict store: contents
	staged map[replica.Staged]string
	moment map[signature.Path]string // snapshots of what did not come to rest

	down        bool
	starts      int
	wake        time.Time
	inbox       []replica.Event
	inspections [][]replica.InspectTask
	jobs        []func(*rand.Rand)    // one after the other
	building    *replica.SwapTask     // beside the jobs
	applying    [][]replica.ApplyTask // the batches whose results the core has not got
	scans       []scan                // the usual one, and then an express scan for each unit
	hints       []signature.Path
	deaf        bool // hints are lost
	serve       []serveJob
	slow        bool // its pushes make no progress

	spentStaged map[replica.Staged]bool // staged contents that an apply has put in place

	patterns    patterns
	receiveOnly bool
	strays      bool // users change its tree, or did, although it was receive-only

	unserved bool // every content that it is asked for fails

	disconnects int // sessions that have ended

	blocked   map[signature.Path]bool // can be neither applied nor read
	open      []*inode                // by a user who writes
	saving    []saving
	changed   map[signature.Path]dated
	inspected map[signature.Path]inspectedState
	died      int64 // when the daemon last ended
	ownCTimes replica.OwnCTimes
	pool      []resting
	outage    outage
	hadEIO    bool // there has been an outage
	full      bool
	wasFull   bool                      // now or earlier
	applied   map[signature.Path]uint64 // the inode of the last apply
	hadRot    bool                      // a file has rotted here, so a point may have needed a peer after all
	lost      bool                      // the machine went down, not the daemon alone
	forgoes   signature.Path            // whose missing content a person has just given up
	vague     bool                      // it has gone on with an index that did not tell of its disk
	passed    bool                      // tombstones that it has not applied may be pruned
	following bool                      // the disk has followed a rename, and the core has not been told
	backup    image                     // of the machine, from an earlier moment
	told      int64                     // when the tree was last told how far its index has got
	fetches   map[uint64]replica.FetchTask
	past      replica.MemoryHistory // what the core remembers of replaced versions; may be lost

	edits    map[signature.Path]int      // by users
	ousted   map[signature.Path][]string // contents they have replaced, of which no version was made yet
	recorded map[signature.Path]int      // versions, as far as saved
	unsaved  []signature.Path
	made     []change // versions not yet saved
	dying    bool     // dies at the next point at which it may

	heard       [maxNodes]time.Time
	unreachable []signature.NodeID

	points []replica.PointRecord     // durable
	synced map[replica.Staged]string // what a crash leaves in staging

	tenants []*tenant // by unit
	courses []*course
}

type serveJob struct {
	to      int
	session int
	got     []string // read and to be sealed
	task    replica.FetchTask
	stats   []signature.Stat
	here    []bool
	copies  map[int]string // of items, made when the want came
}

// A scan is what is left of one, and the event with which it ends.
type scan struct {
	steps []scanStep
	done  replica.ScanDone
}

// A scanStep is a folder to be read, or one that was, to be handed on.
type scanStep struct {
	folder  signature.Path
	entries []replica.Entry
	read    bool
}

// A tracedIndex remembers the records that a step wrote, and what they were before.
type tracedIndex struct {
	*index.Memory
	puts    map[signature.Path][]signature.Record
	unsaved map[signature.Path]bool // written since the last commit
}

func (ix *tracedIndex) Put(r signature.Record) {
	if ix.puts[r.Path] == nil {
		old, _ := ix.Get(r.Path)
		ix.puts[r.Path] = append(ix.puts[r.Path], old)
	}
	ix.puts[r.Path] = append(ix.puts[r.Path], r)
	ix.unsaved[r.Path] = true
	ix.Memory.Put(r)
}

func (s *sim) newNode(id int) *simNode {
	n := &simNode{
		s: s, id: id, node: signature.NodeID{byte(id + 1)}, ix: &tracedIndex{Memory: index.NewMemory(), puts: map[signature.Path][]signature.Record{}, unsaved: map[signature.Path]bool{}}, store: map[string]bool{},
		past: replica.MemoryHistory{}, changed: map[signature.Path]dated{}, edits: map[signature.Path]int{}, ousted: map[signature.Path][]string{}, recorded: map[signature.Path]int{}, blocked: map[signature.Path]bool{},
		spentStaged: map[replica.Staged]bool{}, applied: map[signature.Path]uint64{},
	}
	n.disk = newDisk(n)
	for _, u := range s.units {
		t := &tenant{simNode: n, unit: u}
		n.tenants, u.tenants = append(n.tenants, t), append(u.tenants, t)
	}
	n.actor = signature.Actor{Node: n.node, Incarnation: 1}
	return n
}

func (n *simNode) time() time.Time { return moment(n.clock.wall(n.s.now), n.s.now.Sub(epoch)) }

// historyStarts is after how many starts a node has lost what it remembers of replaced versions.
const historyStarts = 4

// start starts the daemon from what is durable.
func (n *simNode) start() {
	n.down, n.starts = false, n.starts+1
	n.inbox, n.inspections, n.jobs, n.building, n.hints, n.serve = nil, nil, nil, nil, nil, nil
	n.scans = make([]scan, 1+len(n.tenants))
	n.applying = nil
	n.fetches, n.staged, n.unsaved = map[uint64]replica.FetchTask{}, map[replica.Staged]string{}, nil
	n.recoverStaged()
	n.moment, n.inspected, n.ownCTimes = map[signature.Path]string{}, map[signature.Path]inspectedState{}, replica.OwnCTimes{}
	n.ix.Discard()
	meta := n.ix.Meta()
	if _, brings := n.actor.Began(); brings && meta.Actor == (signature.Actor{}) {
		meta.Unscanned = true // only a newcomer begins with files
	}
	if meta.Actor != n.actor {
		meta.Reserved, meta.Known = 1, meta.Known.Clone() // as node/tree/open.go
		meta.Known[n.actor] = 1
	}
	var journal []signature.JournalEntry
	n.ix.Journal(func(e signature.JournalEntry) bool {
		journal = append(journal, signature.JournalEntry{Path: e.Path, Version: e.Version, Form: e.Form, Target: e.Target, KeepsNothing: e.KeepsNothing})
		return true
	})
	for _, id := range n.out() {
		delete(meta.Peers, id)
	}
	if n.starts%historyStarts == 0 {
		n.past = replica.MemoryHistory{}
	}
	absent := n.starts > 1 && n.time().Sub(time.Unix(0, n.died)).Abs() >= lossBound
	n.core = replica.New(replica.Config{Self: n.actor, ReceiveOnly: n.receiveOnly, Ignored: n.rules(), Delay: n.s.delay, Eager: n.s.eager, Unit: n.s.unitOf(), Leased: n.s.leases.is && !n.receiveOnly,
		Window: n.s.tight, Crowd: 2 * n.s.tight, Vanished: n.s.tight, Backlog: n.s.tight, Flood: n.s.tight, SlowCopy: int64(n.s.tight), SmallFile: int64(n.s.tight),
		InterimAfter: n.s.interimAfter()}, n.ix, replica.Start{Seq: meta.Reserved, Known: meta.Known, Pruned: meta.Pruned,
		Members: meta.Peers, Others: n.others(), Removed: n.out(), Journal: journal, Unscanned: meta.Unscanned || len(meta.Join) > 0, Mismatch: signature.Mismatch(meta.Mismatch), Join: meta.Join, Units: unitsOf(meta), Rename: signature.DecodeRename(meta.Extra), Points: n.points, History: n.past, Absent: absent})
	n.inbox = append(n.inbox, replica.Hinted{Paths: []signature.Path{""}, Deep: true})
	n.unreachable, n.heard = nil, [maxNodes]time.Time{}
	for o := range n.s.nodes {
		n.heard[o] = n.s.now
	}
	for _, t := range n.tenants {
		t.decides, t.diverging = nil, nil
		t.noteAbsence(absent && !meta.Unscanned && len(meta.Join) == 0 && !meta.Mismatch.Is)
		t.resumeLease()
	}
	if n.core.OpenRename() != nil {
		n.resumeRename()
	}
}

// others are all other nodes: each has met them.
func (n *simNode) others() (ids []signature.NodeID) {
	for _, o := range n.s.nodes {
		if o.node != n.node && !slices.Contains(ids, o.node) {
			ids = append(ids, o.node)
		}
	}
	return ids
}

var errFull = error(syscall.ENOSPC)

func (n *simNode) crash() {
	n.s.say("n%d crash", n.id)
	if n.disk.lazy && !n.lost && n.s.rng.IntN(2) == 0 {
		n.losePower(n.s.rng)
	}
	n.down, n.wake, n.dying = true, time.Time{}, false
	n.died = n.time().UnixNano()
	n.raise()
	n.ix.Discard()
	clear(n.ix.unsaved)
	for _, p := range n.unsaved {
		n.recorded[p]--
	}
	for _, c := range slices.Backward(n.made) {
		n.ousted[c.path] = append(c.ousted, n.ousted[c.path]...)
	}
	n.unsaved, n.made = nil, nil
	n.abandon()
	for o := range n.s.nodes {
		if o != n.id {
			n.s.disconnect(n.id, o)
		}
	}
}

// step hands one event to the core and carries out what it asks for.
func (n *simNode) step(ev replica.Event, rng *rand.Rand) {
	before, was := signature.Dot{Actor: n.actor, Seq: n.core.Seq()}, n.unitRecords()
	renamed := n.core.OpenRename() != nil
	clear(n.ix.puts)
	n.heardOf(ev)
	if _, ok := ev.(replica.Applied); ok {
		n.applying = n.applying[1:]
	}
	if n.s.trace != nil {
		n.s.say("n%d < %s", n.id, show(ev))
	}
	fx := n.core.Step(n.time(), ev)
	if n.s.trace != nil {
		n.s.say("n%d > %s", n.id, show(fx))
	}
	is := n.unitRecords()
	var enacted []*simUnit
	for i, t := range n.tenants {
		if t.startsBranch(was[i], is[i]) {
			enacted = append(enacted, t.unit)
		}
	}
	n.restored(ev, fx.Cleared)
	n.spent(before, renamed, enacted)
	n.noteOpened()
	n.judgeEffects(fx)
	for i, t := range n.tenants {
		t.followUnit(was[i], is[i])
	}
	for _, e := range fx.Journal {
		if without.journal {
			break
		}
		n.ix.PutJournal([]signature.JournalEntry{{Path: e.Path, Version: e.Version, Form: e.Form, Target: e.Target, KeepsNothing: e.KeepsNothing}})
	}
	n.ix.ClearJournal(fx.Cleared)
	n.unseen(ev, fx.Cleared)
	n.points = n.core.Points() // they are written before the index
	if n.dying && rng.IntN(3) == 0 {
		n.crash()
		return
	}
	if fx.Save || rng.IntN(8) == 0 {
		n.commit()
	}
	n.wake = fx.Wake
	for _, t := range n.tenants {
		t.followTerm(ev)
		t.judgePoint(fx)
	}
	if n.perform(fx, rng); !n.down && n.core.OpenRename() != nil {
		n.completeRename(rng)
	}
}

func (n *simNode) commit() {
	meta := n.ix.Meta()
	meta.Actor, meta.Reserved, meta.Known = n.actor, n.core.Seq(), n.core.Known()
	meta.Pruned, meta.Peers, meta.Join = n.core.Pruned(), n.core.Members(), n.core.Joining()
	meta.Mismatch, meta.Unscanned = signature.Mismatch(n.core.Mismatch()), n.core.Unscanned()
	meta.Units, meta.Extra = nil, signature.EncodeRename(n.core.OpenRename())
	for _, u := range n.core.Units() {
		meta.Units = append(meta.Units, signature.UnitRecord(u))
	}
	if err := n.ix.Commit(meta); err != nil {
		n.s.fail("commit: %v", err)
	}
	for _, t := range n.tenants {
		t.unit.diverged, t.diverging = append(t.unit.diverged, t.diverging...), nil
	}
	n.unsaved = nil
	n.s.saved(n)
}

// spent checks the versions that a step made, perhaps several of one path: each must come from
// something that a user did here. The versions in units of which the step started a branch are
// exempt. If it completed a rename, their dots are from before.
func (n *simNode) spent(before signature.Dot, renamed bool, enacted []*simUnit) {
	ours := func(d signature.Dot) bool {
		o, opened := n.s.opened[d]
		return d.Actor == before.Actor && d.Seq > before.Seq || renamed && opened && (o.by == n || d.Actor.Node == n.node)
	}
	for _, p := range slices.Sorted(maps.Keys(n.ix.puts)) {
		if slices.Contains(enacted, n.s.unitAt(p)) {
			continue
		}
		puts := n.ix.puts[p]
		for i, r := range puts[1:] {
			for _, v := range r.Versions {
				if _, had := puts[i].Find(v.Dot); !had && ours(v.Dot) {
					n.spentOne(p, v, puts[i], r)
				}
			}
		}
	}
}

func (n *simNode) spentOne(p signature.Path, v signature.Version, was, r signature.Record) {
	if n.receiveOnly {
		n.s.fail("authored: node %d is receive-only, and made %s of %s", n.id, showVersion(v), p)
	}
	if p == n.forgoes {
		n.forgoes = ""
		return
	}
	if v.Case != (signature.Case{}) && v.Case != signature.Preexisting {
		n.s.verdicts++
		if !refusesCopy(v, was) {
			n.judgeVerdict(p, v, was)
		}
		for _, w := range was.Versions {
			if w.Sig.SameContent(v.Sig) {
				n.s.origin[v.Dot] = n.s.of(w.Dot)
				break
			}
			n.s.overruled[n.s.of(w.Dot)] = true
		}
		for _, w := range was.Versions {
			if w.Stamp < v.Stamp {
				n.s.outdone[n.s.of(w.Dot)] = n.s.of(v.Dot)
			}
		}
		return
	}
	delete(n.s.origin, v.Dot) // of a verdict that a crash has undone
	ousted := n.takeOusted(p, v.Sig)
	if was.Applied.Form == signature.Nothing && n.vague {
		ousted = nil // nobody can know any more what that was
		cut := func(w signature.Version) bool {
			return w.Sig.SameContent(v.Sig) && w.Stamp < w.Sig.MTime && w.Stamp < v.Stamp
		}
		at := n.disk.names[p]
		if at != nil && n.s.said(cut) {
			n.s.confirmed(n, at) // nor that its time lay ahead of its author's clock: it may win over what has replaced it
		}
		if at != nil && n.unaware(pair{p, at.content}, was.Versions) {
			n.s.puts[pair{p, at.content}]++
		}
	}
	n.made = append(n.made, change{p, v.Dot, n.s.of(was.Applied.Version.Dot), ousted})
	n.diverge(p, v)
	n.judgeStamp(p, v, was)
	n.judgeDate(p, v, was)
	n.judgeSaved(p, v, was)
	n.judgeMetadata(p, v, was, r)
	if n.core.Counters().Echoes > 0 {
		n.s.fail("echo: node %d counts one by itself: %s of %s", n.id, showVersion(v), showRecord(was))
	}
	n.recorded[p]++
	if n.s.madeAnew(was, r) {
		n.edits[p]++
	}
	n.unsaved = append(n.unsaved, p)
	if n.recorded[p] > n.edits[p] {
		n.s.fail("echo: node %d made version %v of %s, which nobody touched; held %v", n.id, v.Dot, p, was.Applied.Version.Dot)
	}
}

// perform carries out effects. A node that dies does so between any two of them.
func (n *simNode) perform(fx replica.Effects, rng *rand.Rand) {
	for _, x := range fx.Notices {
		if x.Kind == replica.NoticeAlarm {
			n.s.fail("alarm at node %d: %s: %s", n.id, x.Path, x.Text)
		}
	}
	die := func() bool {
		if n.dying && rng.IntN(4) == 0 {
			n.crash()
		}
		return n.down
	}
	for _, id := range fx.Acks {
		n.s.send(n.id, n.peer(id), message{kind: ackMessage})
	}
	for _, id := range fx.Refusals {
		n.s.send(n.id, n.peer(id), message{kind: refusalMessage})
	}
	if die() {
		return
	}
	for _, c := range fx.Changesets {
		n.s.send(n.id, n.peer(c.To), message{kind: changesetMessage, changeset: c.Changeset})
	}
	for _, r := range fx.Renames {
		n.s.send(n.id, n.peer(r.To), message{kind: renameMessage, rename: r})
	}
	if die() {
		return
	}
	if fx.Heads {
		for o := range n.s.nodes {
			if o != n.id {
				n.s.send(n.id, o, n.head(false))
			}
		}
	}
	for _, id := range fx.AskRelay {
		n.s.send(n.id, n.peer(id), message{kind: relayMessage})
	}
	for _, m := range fx.Sums {
		n.s.send(n.id, n.peer(m.To), message{kind: sumsMessage, sums: m.Sums})
	}
	for _, m := range fx.Differ {
		n.s.send(n.id, n.peer(m.To), message{kind: differMessage, differ: replica.Differ{From: n.node, Leaves: m.Leaves, Empty: m.Empty}})
	}
	if len(fx.Apply) > 0 {
		n.jobs = append(n.jobs, func(rng *rand.Rand) { n.apply(fx.Apply, rng) })
	}
	for _, d := range fx.Decide {
		t := n.tenantOf(d.Unit)
		t.decides = append(t.decides, d)
	}
	for _, unit := range fx.FindAuthority {
		n.tenantOf(unit).findAuthority()
	}
	for _, t := range fx.Swap {
		n.building = &t
	}
	n.performPoints(fx)
	for _, t := range fx.Store {
		n.jobs = append(n.jobs, func(rng *rand.Rand) { n.storeTask(t, rng) })
	}
	if die() {
		return
	}
	for _, f := range fx.Fetch {
		n.fetches[f.Batch] = f
		if f.From.IsZero() {
			n.jobs = append(n.jobs, func(*rand.Rand) { n.copyBeside(f) })
		} else if !n.s.send(n.id, n.peer(f.From), message{kind: wantMessage, want: f}) {
			n.fetched(f, nil)
		}
	}
	for _, b := range fx.Release {
		n.jobs = append(n.jobs, func(*rand.Rand) {
			for st := range n.staged {
				if st.Batch == b {
					delete(n.staged, st)
				}
			}
		})
	}
	if len(fx.Inspect) > 0 {
		n.inspections = append(n.inspections, fx.Inspect)
	}
	n.beginScan(0, fx.Scans)
	if len(fx.ExpressScans) > 0 {
		n.beginScan(1+slices.Index(n.s.units, n.s.unitAt(fx.ExpressScans[0])), fx.ExpressScans)
	}
}

func (n *simNode) head(begin bool) message {
	m := message{kind: headMessage, begin: begin, known: n.core.Known().Clone(), applied: n.core.Applied(), digest: n.core.Digest()}
	n.judgeApplied(m.applied)
	return m
}

// next takes an event out of the inbox: the oldest, or the oldest of its kind, since
// each kind comes from a goroutine of its own.
func (n *simNode) next(rng *rand.Rand) replica.Event {
	i := 0
	if n.s.faults != 0 {
		k := source(n.inbox[rng.IntN(len(n.inbox))])
		i = slices.IndexFunc(n.inbox, func(ev replica.Event) bool { return source(ev) == k })
	}
	ev := n.inbox[i]
	n.inbox = slices.Delete(n.inbox, i, i+1)
	return ev
}

// source names the goroutine that an event comes from.
func source(ev replica.Event) string {
	if _, ok := ev.(replica.ScanDone); ok {
		ev = replica.Scanned{}
	}
	return fmt.Sprintf("%T", ev)
}
