package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// What a node's shell does on its disk: inspections, scans, applies and the conflict store.

// inspectStep inspects what was asked for, perhaps only half of it.
func (n *simNode) inspectStep(rng *rand.Rand) {
	tasks := n.inspections[0]
	n.inspections = n.inspections[1:]
	ev := replica.Inspected{}
	for _, t := range tasks {
		result := replica.InspectResult{Task: t, Found: n.disk.inspect(t.Path, t.OnDisk, t.Stat)}
		result.Changed = n.dates(result.Found)
		n.inspected[t.Path] = inspectedState{n.latest(t.Path), n.writes(n.disk.names[t.Path]) && !t.Quiet}
		switch {
		case t.Rewritten(result.Found.Sig) && n.writes(n.disk.names[t.Path]):
			result.Found, result.Later, result.Truncated = signature.Inspection{Path: t.Path}, t.RewriteRest(), true
		case n.blocked[t.Path]:
			result.Found = signature.Inspection{Path: t.Path, Err: fmt.Errorf("not now")}
		case n.fails(inspectCall, t.Path):
			result.Found = signature.Inspection{Path: t.Path, Err: syscall.EIO}
		case t.Changing > 0 && result.Found.Sig.Type == signature.File && result.Found.Stat.Links == 1 && rng.IntN(2) == 0 && !n.brought(result.Found.Stat) && !n.disk.names[t.Path].rotten:
			n.moment[t.Path] = n.disk.names[t.Path].content
			result.Found.Stat.CTime, result.Found.Stat.Inspected = 0, 0
		case rng.IntN(50) == 0 && !n.hasOutage():
			result.Found, result.Later = signature.Inspection{Path: t.Path}, 30*time.Millisecond
		default:
			delete(n.moment, t.Path)
		}
		ev.Results = append(ev.Results, result)
		if rng.IntN(60) == 0 && !n.s.still && !n.s.asTold {
			n.s.use(n, rng) // in the middle of a batch
		}
	}
	n.disk.harden(ev.Results)
	n.inbox = append(n.inbox, ev)
}

func (sc scan) running() bool { return len(sc.steps) > 0 }

func (n *simNode) beginScan(queue int, from []signature.Path) {
	sc := &n.scans[queue]
	if len(from) == 0 {
		return
	}
	if sc.running() {
		n.s.fail("node %d: two scans of one queue at a time", n.id)
	}
	if sc.done = (replica.ScanDone{Path: from[0], Express: queue > 0}); from[0] != "" {
		n.inbox = append(n.inbox, replica.Hinted{Paths: from})
	}
	for _, p := range slices.Backward(from) {
		sc.steps = append(sc.steps, scanStep{folder: p})
	}
}

// scanOne reads a folder, or hands on what was read; a folder is handed on after
// those in it.
func (n *simNode) scanOne(sc *scan) {
	at := sc.steps[len(sc.steps)-1]
	if at.read {
		sc.steps = sc.steps[:len(sc.steps)-1]
		n.inbox = append(n.inbox, replica.Scanned{Folder: at.folder, Entries: at.entries})
	} else {
		sc.steps[len(sc.steps)-1].read = true
		switch {
		case !n.disk.folder(at.folder), at.folder == "" && n.failScan(sc, listCall, ""):
			sc.steps = sc.steps[:len(sc.steps)-1]
		case n.failScan(sc, listCall, at.folder): // it is handed on without entries
		default:
			var inner []scanStep
			for _, p := range n.disk.children(at.folder) {
				if n.ignores(p) || n.failScan(sc, statCall, p) {
					continue
				}
				m := n.disk.names[p]
				sc.steps[len(sc.steps)-1].entries = append(sc.steps[len(sc.steps)-1].entries, replica.Entry{Path: p, Stat: n.disk.stat(m)})
				if m.kind == signature.Folder {
					inner = append(inner, scanStep{folder: p})
				}
			}
			slices.Reverse(inner)
			sc.steps = append(sc.steps, inner...)
		}
	}
	if len(sc.steps) == 0 {
		n.inbox = append(n.inbox, sc.done)
	}
}

func (n *simNode) apply(tasks []replica.ApplyTask, rng *rand.Rand) {
	tasks, refused := n.admit(tasks)
	r := &fakeRun{
		d: n.disk, stop: -1, full: n.full, spent: n.spentStaged, ignores: n.ignores, inodes: n.applied,
		staged:  func(st replica.Staged) (string, bool) { c, ok := n.staged[st]; return c, ok },
		written: n.written,
		used:    func(st replica.Staged) { delete(n.staged, st); n.spentStaged[st] = true },
		keep:    func(_ signature.Path, c string) { n.store[c] = true },
		rests:   func(p signature.Path, at *inode) bool { return n.rests(p, at, rng) },
		refuse: func(p signature.Path) (replica.Outcome, bool) {
			switch {
			case n.blocked[p], n.fails(applyCall, p):
				return replica.Blocked, true
			case n.disk.names[p] != nil && (slices.Contains(n.open, n.disk.names[p]) || n.writes(n.disk.names[p])):
				return replica.Busy, true
			case !n.s.calm && rng.IntN(30) == 0:
				return replica.Busy, true
			}
			return replica.Done, false
		},
		between: func() {
			if n.s.faults != 0 && len(n.inspections) > 0 && rng.IntN(4) == 0 {
				n.inspectStep(rng)
			}
			if !n.s.calm && !n.lost && rng.IntN(40) == 0 {
				n.s.use(n, rng)
			}
		},
	}
	n.lost = n.dying && n.s.has(power) && rng.IntN(2) == 0
	if !n.disk.lazy {
		n.disk.sync()
	}
	if n.lost || n.dying && rng.IntN(2) == 0 {
		r.stop, r.half = rng.IntN(len(tasks)+1), rng.IntN(2) == 0
	}
	over, emptied := n.ownCTimes.Begin(tasks, n.disk.ctime), n.emptied(tasks)
	relinked := n.relink(tasks)
	results, whole := r.run(tasks)
	over()
	relinked()
	for i, res := range results {
		if res.Outcome == replica.Blocked && n.full && !n.blocked[res.Task.Path] {
			results[i].Err = errFull
		}
		if res.Outcome == replica.Blocked && n.fails(applyCall, res.Task.Path) {
			results[i].Err = syscall.EIO
		}
		if n.fails(confirmCall, res.Task.Path) {
			results[i].Found = signature.Inspection{Path: res.Task.Path, Err: syscall.EIO}
		}
	}
	for i := range results { // some results are unknown, as when a user changes the ctime during the inspection
		if found := &results[i].Found; n.s.has(writers) && found.Sig.Exists() && (found.Stat.Ino+uint64(len(n.hints)))%4 == 0 {
			found.Sig = signature.Signature{MTime: found.Sig.MTime}
			n.disk.endRot()
		}
	}
	for i, t := range tasks { // the monitor sees what we do, too; nothing where nothing was
		if i < len(results) && results[i].Outcome == replica.Done || n.disk.names[t.Path] != nil {
			n.hints = append(n.hints, t.Path)
		}
		if up, ok := t.Path.Parent(); ok && n.disk.names[up] != nil {
			n.hints = append(n.hints, up)
		}
	}
	if n.s.trace != nil {
		n.s.say("n%d applied %v\n%s", n.id, whole, n.disk)
	}
	if !whole {
		if n.lost {
			n.losePower(rng)
		}
		n.crash()
		return
	}
	n.judgeEmptied(emptied, results)
	n.disk.hardenApplied(results)
	if n.s.has(fullDisks) && !n.s.calm && (len(n.hints)+len(tasks))%4 == 0 { // the end of the run fails
		n.disk.endRot()
		for i := range results {
			if results[i].Outcome == replica.Done {
				results[i].Outcome, results[i].Touched = replica.Blocked, true
			}
		}
	}
	n.inbox = append(n.inbox, replica.Applied{Results: append(results, refused...)})
}

func (n *simNode) storeTask(t replica.StoreTask, rng *rand.Rand) {
	c, ok := t.Version.Sig.Target, true
	if t.Version.Sig.Type == signature.File {
		c, ok = n.staged[t.Staged]
	}
	if at := n.disk.names[t.Path]; t.Live && at != nil {
		c, ok = at.content, hashOf(at.content) == t.Version.Sig.Hash
	}
	if n.full || !n.s.calm && rng.IntN(10) == 0 {
		ok = false
	}
	if t.Asks() {
		for k := range n.store {
			if hashOf(k) == t.Version.Sig.Hash {
				c, ok = k, true
			}
		}
	}
	if ok {
		n.store[c] = true
	}
	n.inbox = append(n.inbox, replica.Stored{Results: []replica.StoreResult{{Task: t, OK: ok}}})
}
