package tree

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/scan"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/fail"
)

// loop owns the core and the index. It turns frames, results of features and the timer into steps.
func (t *Tree) loop(ctx context.Context) (err error) {
	defer close(t.loopDone)
	defer t.survivePanicOfFailedIndex(&err)
	if t.core.OpenRename() != nil {
		if _, err := t.completeRename(ctx, true); err != nil {
			return err
		}
	}
	// A raised watermark hides a rollback from the next start, so what this start has found is saved first.
	if err := t.save(ctx, clock.Now(), true); err != nil {
		return err
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	epoch := 0
	_, changed, reason := t.Root.State()
	for {
		var ev replica.Event
		select {
		case <-ctx.Done():
			return t.finish()
		case ev = <-t.events:
		case <-t.frames.Ready():
			in, ok := t.frames.pop()
			if !ok {
				continue
			}
			if ev = t.handleInbound(ctx, in); t.disowned {
				return errDisowned
			} else if ev == nil {
				continue
			}
		case f := <-t.calls:
			f()
			continue
		case <-changed:
			var now int
			var was = reason
			now, changed, reason = t.Root.State()
			switch {
			case errors.Is(reason, root.ErrMismatch):
				return reason
			case reason != nil:
				t.Log.Warn("stopped: nothing is replicated until the root is back", "err", reason)
				continue
			case was != nil && epoch > 0:
				t.Log.Info("resumed: the root is back")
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
		if t.disowned {
			return errDisowned
		}
		now := clock.Now()
		for _, ev := range slices.Concat(t.confirmed(now), t.checkReachability(now)) {
			if wake, err = t.step(ctx, ev); err != nil {
				return err
			}
		}
		t.Root.RaiseWatermark(now)
		t.notifyDisconnected(now)
		if !now.Before(t.deferred.due) {
			t.sendDeferredHead()
		}
		for id, s := range t.sessions {
			t.flush(id, s)
		}
		t.idle()
		timer.Reset(t.idleTime(clock.Now(), wake))
	}
}

// survivePanicOfFailedIndex is deferred. An index that fails in a step has no records for the rest of it,
// which breaks the core's invariants. That ends this tree like any failure of its index, not the daemon.
func (t *Tree) survivePanicOfFailedIndex(err *error) {
	if t.index.Err() != nil && recover() != nil {
		*err = t.index.Err()
	}
}

// idleTime returns how long the loop may sleep. wake is when the core wants its next tick.
func (t *Tree) idleTime(now, wake time.Time) time.Duration {
	d := min(clock.OnBeat(time.Minute), t.disconnectedDue(now))
	if t.Scanned.Load() {
		d = min(d, time.Duration(t.Config().ScanInterval)-now.Sub(t.lastScan))
	}
	if !t.lazySince.IsZero() {
		d = min(d, t.lazyWrite()-now.Sub(t.lazySince))
	}
	for _, s := range t.sessions {
		if s.unconfirmed != nil || len(s.outbox.frames) > 0 {
			d = min(d, time.Second)
		}
	}
	if t.deferred.head != nil {
		d = min(d, t.deferred.due.Sub(now))
	}
	if !wake.IsZero() {
		d = min(d, wake.Sub(now))
	}
	if left, due := t.Root.WatermarkDue(now); due {
		d = min(d, left)
	}
	if !t.reach.next.IsZero() {
		d = min(d, t.reach.next.Sub(now))
	}
	return max(0, d)
}

// finishWait bounds how long a shutdown waits for an apply in progress.
const finishWait = 3 * time.Second

// finish hands the results of the last applies to the core at shutdown, and commits. The journal alone
// is not enough: an edit made while the daemon is down could not be told from an edit of the state
// before the apply. It would not supersede the applied version, and might lose against it.
func (t *Tree) finish() error {
	late := time.NewTimer(finishWait)
	defer late.Stop()
	done := false
	for waiting := true; waiting; {
		select {
		case ev := <-t.events:
			t.stepIfApplied(ev)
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
			t.stepIfApplied(ev)
			continue
		default:
		}
		if err := t.commit(); err != nil || !done {
			return err
		}
		return t.Root.RaiseFinalWatermark(t.Kept.Count())
	}
}

// stepIfApplied steps the core with the result of an apply or swap, but starts no new work.
func (t *Tree) stepIfApplied(ev replica.Event) {
	_, applied := ev.(replica.Applied)
	_, swapped := ev.(replica.Swapped)
	if applied || swapped {
		t.index.ClearJournal(t.core.Step(clock.Now(), ev).Cleared)
	}
}

// When events come faster than commits, one commit covers up to this many, gathered for this long.
const (
	groupEvents = 16
	groupFor    = 50 * time.Millisecond
)

// stageWait is how long a commit waits for offered contents to be staged.
const stageWait = 5 * time.Millisecond

// step passes an event to the core, commits if the core demands it, and only then performs the
// effects. So a change is durable before any peer hears of it, and a journal entry before its apply.
// If a commit is needed, queued events share it. step returns when the core wants its next tick.
func (t *Tree) step(ctx context.Context, ev replica.Event) (time.Time, error) {
	var group []replica.Effects
	var commands []command
	must := false
	began := clock.Now()
	for {
		now := clock.Now()
		if c, ok := ev.(command); ok {
			ev, must, commands = c.Event, true, append(commands, c)
		}
		fx := t.decide(now, ev)
		must = must || fx.Save
		if fx.Heads { // only the latest head is sent
			for i := range group {
				group[i].Heads = false
			}
		}
		staging := must && t.stageOffered(ctx, &fx)
		group = append(group, fx)
		if must && t.core.OpenRename() == nil && len(group) < groupEvents && now.Sub(began) < groupFor {
			if ev = t.nextEvent(staging); ev != nil {
				continue
			}
		}
		if err := t.save(ctx, now, must); err != nil {
			return time.Time{}, err
		}
		for _, fx := range group {
			t.perform(ctx, fx)
		}
		for _, c := range commands {
			close(c.done)
		}
		if t.core.OpenRename() != nil {
			fail.Point(fail.RenameOpened)
			return t.completeRename(ctx, false)
		}
		return fx.Wake, nil
	}
}

// stageOffered begins the fetches that need no peer, and takes them out of fx. They write only into
// staging, so they need no commit, and a small changeset can share one with the journal of its apply.
func (t *Tree) stageOffered(ctx context.Context, fx *replica.Effects) (begun bool) {
	fx.Fetch = slices.DeleteFunc(fx.Fetch, func(f replica.FetchTask) bool {
		offered := t.Exchange.IsOffered(f)
		if offered {
			t.Exchange.Fetch(ctx, f)
			begun = true
		}
		return offered
	})
	return begun
}

// nextEvent returns a queued event, or nil. If one is expected, it waits a little.
func (t *Tree) nextEvent(expected bool) replica.Event {
	if len(t.events) > 0 { // nobody else receives
		return <-t.events
	}
	if expected {
		select {
		case ev := <-t.events:
			return ev
		case <-time.After(stageWait):
		}
	}
	return nil
}

// decide steps the core and updates the journal. It turns a tick into a scan when one is due. Before the
// first step on a new root it gives the index that root's device and inode numbers.
func (t *Tree) decide(now time.Time, ev replica.Event) replica.Effects {
	if _, ok := ev.(replica.Tick); ok && t.Scanned.Load() && now.Sub(t.lastScan) > time.Duration(t.Config().ScanInterval) {
		t.lastScan = now
		ev = replica.Hinted{Paths: []signature.Path{""}, Deep: true}
	}
	if s, ok := ev.(submitted); ok {
		ev = s.Event
		defer func() { s.known <- t.core.Known().Clone() }()
	}
	if s, ok := ev.(scan.WithContents); ok {
		ev = s.Inspected
		t.Exchange.NoteContents(s.Contents)
	}
	if s, ok := ev.(replica.Inspected); ok {
		t.Checker.RecogniseRot(s.Results)
	}
	t.logWritebackErrors(now, ev)
	if n := t.Root.Renumbering(); n.Len() > 0 {
		t.Log.Info("device or inode numbers have changed, as after a reboot or a move of the tree; the index is updated", "count", n.Len())
		t.noteBusy(now, t.index.Len())
		t.core.Renumber(n)
	}
	t.noteBusy(now, t.core.Work(ev))
	fx := t.core.Step(now, ev)
	switch ev.(type) {
	case replica.PeerUp, replica.PeerDown:
		t.Splits.PeersChanged()
	}
	// The first scan ends when the core has what it found. Before that, status would show a tree with nothing to do.
	if done, ok := ev.(replica.ScanDone); ok && done.Path == "" && !done.MissedRoot() && !t.Scanned.Swap(true) {
		t.lastScan = now
	}
	t.Scanner.SetBacklog(t.core.Backlog())
	if len(fx.Journal) > 0 {
		t.index.PutJournal(fx.Journal)
	}
	if len(fx.Cleared) > 0 {
		t.index.ClearJournal(fx.Cleared)
	}
	return fx
}
