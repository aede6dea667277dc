package node

import (
	"context"
	"fmt"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/transfer/message"
)

// perform carries out effects from top to bottom. What must be durable is.
func (t *tree) perform(ctx context.Context, fx replica.Effects) {
	switch {
	case len(fx.Apply)+len(fx.Swap) > 0:
		fail.Point(fail.JournalWritten)
	case len(fx.Acks) > 0:
		fail.Point(fail.ChangesetMerged)
	}
	for _, u := range fx.FindAuthority {
		t.findAuthority(ctx, u)
	}
	for _, n := range fx.Notices {
		if t.notice(n); n.Kind == replica.NoticeUnit {
			t.endLoser(ctx, unitAt(n.Path))
		}
	}
	for _, a := range fx.Accepted {
		a.Asker.(chan int) <- a.Made // which has room for it
	}
	for _, id := range fx.Acks {
		t.ack(id)
		fail.Point(fail.ChangesetAcked)
	}
	for _, c := range fx.Changesets {
		fail.Point(fail.ChangesetSend)
		t.sendCut(ctx, c)
	}
	if fx.Heads {
		fail.Point(fail.HeadsDue)
		t.sendHeads()
	}
	for _, s := range fx.Sums {
		t.sendTo(s.To, message.TypeSums, message.Sums{Tree: t.name, Sums: s.Sums}.Encode())
	}
	for _, d := range fx.Differ {
		t.sendTo(d.To, message.TypeDiffer, message.Differ{Tree: t.name, Leaves: d.Leaves, Empty: d.Empty}.Encode())
	}
	if len(fx.Apply) > 0 {
		t.jobs.push(func(ctx context.Context) { t.apply(ctx, fx.Apply) })
	}
	for _, d := range fx.Decide {
		t.beginDecide(ctx, d)
	}
	for _, s := range fx.Swap {
		t.jobs.push(func(ctx context.Context) { t.swap(ctx, s) })
	}
	for _, s := range fx.Store {
		t.jobs.push(func(ctx context.Context) { t.keep(ctx, s) })
	}
	for _, u := range fx.Sync {
		t.jobs.push(func(ctx context.Context) { t.syncStaged(ctx, u) })
	}
	for _, s := range fx.Salvage {
		t.jobs.push(func(ctx context.Context) { t.salvage(ctx, s) })
	}
	if len(fx.Discard) > 0 {
		t.jobs.push(func(ctx context.Context) { t.discard(ctx, fx.Discard) })
	}
	for _, f := range fx.Fetch {
		t.fetch(ctx, f)
	}
	for _, b := range fx.Release {
		t.jobs.push(func(ctx context.Context) { t.release(ctx, batchName(b)) })
	}
	if len(fx.Inspect) > 0 {
		t.queueInspect(fx.Inspect)
	}
	for _, p := range fx.Scans {
		t.queueScan(ctx, p)
	}
}

// save commits at once if it must, or when lazy writes have waited long enough. An
// index that cannot be written stops the tree, which says so, until it can.
func (t *tree) save(ctx context.Context, now time.Time, must bool) error {
	if !must {
		switch {
		case !t.store.Waiting():
			t.overlay = time.Time{}
		case t.overlay.IsZero():
			t.overlay = now
		}
		if t.overlay.IsZero() || now.Sub(t.overlay) < lazyWrite {
			return t.store.Err()
		}
	}
	t.overlay = time.Time{}
	for wait := 100 * time.Millisecond; ; wait = min(2*wait, 5*time.Second) {
		err := t.commit()
		if err == nil {
			if t.problem.Swap(nil) != nil {
				t.log.Info("index can be written again")
			}
			t.compact(now)
			return t.store.Err()
		}
		if t.store.Err() != nil {
			return t.store.Err()
		}
		why := "index cannot be written: " + err.Error()
		if t.problem.Swap(&why) == nil {
			t.log.Error("stopped: index cannot be written; make room or mend the disk, it goes on by itself", "err", err)
		}
		// Status must be answered while nothing else is.
		deadline := time.NewTimer(wait)
		for waiting := true; waiting; {
			select {
			case <-deadline.C:
				waiting = false
			case f := <-t.calls:
				f()
			case <-ctx.Done():
				deadline.Stop()
				return err
			}
		}
	}
}

// compactEvery and compactAgain are how often an index is asked whether it is mostly
// free, and after which a compaction that failed is tried again.
const (
	compactEvery = time.Minute
	compactAgain = time.Hour
)

// compact makes the index smaller after a mass delete: bbolt never does, and writes down
// all that is free with each commit.
func (t *tree) compact(now time.Time) {
	if now.Before(t.compacts) && t.compacts.Sub(now) <= compactAgain {
		return
	}
	t.compacts = now.Add(compactEvery)
	if !t.store.Wasteful() {
		return
	}
	began := clock.Now()
	if err := t.store.Compact(); err != nil {
		t.compacts = now.Add(compactAgain)
		t.log.Warn("index stays larger than it must be; tried again later", "err", err)
		return
	}
	t.log.Info("index compacted", "took", time.Since(began))
}

// doJobs does the work on the disk that must be done one after the other.
func (t *tree) doJobs(ctx context.Context) error {
	defer close(t.jobsDone)
	t.tidy(ctx)
	retain := time.NewTimer(t.retain(ctx))
	defer retain.Stop()
	for swept := clock.Now(); ; {
		every := sweepRest
		if t.resting.Load() > 0 || len(t.snapshots.paths()) > 0 {
			every = sweepEvery
		}
		sweep := time.NewTimer(clock.OnBeat(time.Until(swept.Add(every))))
		select {
		case <-ctx.Done():
			return nil
		case <-t.jobs.ready():
			if f, ok := t.jobs.pop(); ok {
				f(ctx)
			}
		case <-retain.C:
			retain.Reset(t.retain(ctx))
		case <-sweep.C:
			if t.resting.Load() > 0 {
				t.sweep(ctx)
			}
			t.sweepSnapshots(ctx)
			t.sumLost()
			swept = clock.Now()
		}
		sweep.Stop()
	}
}

func (t *tree) notice(n replica.Notice) {
	if n.Own {
		t.disowns()
	}
	args := []any{"path", n.Path.Quote(), "what", n.Text}
	switch {
	case n.Kind == replica.NoticeConflict:
		t.log.Info("conflict", args...)
		t.tellPath(tellConflict, n)
	case n.Kind == replica.NoticeVerdict:
		t.log.Warn("conflict decided", args...)
		if n.Peer.IsZero() { // of a unit: it is told of once the unit goes on
			t.tellPath(tellResolved, n)
		}
	case n.Kind == replica.NoticeMetadata:
		t.jobs.push(func(ctx context.Context) { t.losesFacts(ctx, n) })
	case n.Kind == replica.NoticeUnit && n.Text != "goes on":
		t.log.Warn("unit held", "unit", unitAt(n.Path).Quote(), "why", n.Text)
		t.tellUnit(unitAt(n.Path), true, n.Text)
	case n.Kind == replica.NoticeUnit:
		t.log.Info("unit goes on", "unit", unitAt(n.Path).Quote())
		t.tellUnit(unitAt(n.Path), false, n.Text)
	case n.Kind == replica.NoticePoint:
		t.log.Warn("the copy is not consistent; changes land file by file until a point is complete", "unit", unitAt(n.Path).Quote(), "why", n.Text)
	case n.Kind == replica.NoticeBrake:
		t.log.Warn("brake", "what", n.Text)
	case n.Kind == replica.NoticeTooManyUnits:
		t.log.Warn("units", "what", n.Text)
	case n.Peer.IsZero():
		t.log.Error("alarm", args...)
	case n.Path == "":
		t.node.distrust(n.Peer, fmt.Errorf("tree %s: %s", t.name, n.Text))
	default:
		t.node.distrust(n.Peer, fmt.Errorf("tree %s: %s: %s", t.name, n.Path.Quote(), n.Text))
	}
}

// tellPath tells a hook of what a notice says of a path.
func (t *tree) tellPath(hook string, n replica.Notice) {
	u, _ := t.cfg.Load().Units.Of(n.Path)
	t.tell(occasion{hook: hook, unit: u, path: n.Path, what: n.Text})
}

// unitAt names the unit with that folder.
func unitAt(folder signature.Path) unit.Name {
	if folder == "" {
		return unit.Whole
	}
	return unit.Name(folder)
}

// tellUnit tells that a unit has come to be held, or goes on; not that it is held for
// another reason by now.
func (t *tree) tellUnit(u unit.Name, held bool, what string) {
	if t.blockedUnits[u] == held {
		return
	}
	o := occasion{hook: tellHeld, unit: u, what: what}
	if held {
		t.blockedUnits[u] = true
	} else {
		delete(t.blockedUnits, u)
		o.hook = tellResolved
	}
	t.tell(o)
}

// queueScan has p and all beneath it scanned.
func (t *tree) queueScan(ctx context.Context, p signature.Path) {
	select {
	case t.scans <- p:
	case <-ctx.Done():
	}
}
