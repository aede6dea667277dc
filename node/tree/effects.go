package tree

import (
	"context"
	"fmt"

	"github.com/clsync/clsync/node/notify"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/transfer/message"
)

// perform carries out the core's effects, in this order. step has committed what they depend on.
func (t *Tree) perform(ctx context.Context, fx replica.Effects) {
	switch {
	case len(fx.Apply)+len(fx.Swap) > 0:
		fail.Point(fail.JournalWritten)
	case len(fx.Acks) > 0:
		fail.Point(fail.ChangesetMerged)
	}
	for _, u := range fx.FindAuthority {
		t.Units.FindAuthority(ctx, u)
	}
	for _, u := range fx.FindPoint {
		t.Go(func() error { t.Units.Points.Find(ctx, unit.Name(u)); return nil })
	}
	for _, n := range fx.Notices {
		if t.notice(n); n.Kind == replica.NoticeUnit {
			t.Splits.EndLoser(ctx, unitAt(n.Path))
		}
	}
	for _, found := range fx.Rotten {
		if r, ok := t.index.Get(found.Path); ok {
			t.QueueJob(func(context.Context) { t.Checker.NoteCorrupted(r, found.Sig.Hash) })
		}
	}
	for _, a := range fx.Accepted {
		a.Asker.(chan replica.Accepted) <- a // capacity 1
	}
	for _, id := range fx.Acks {
		t.ack(id)
		fail.Point(fail.ChangesetAcked)
	}
	for _, id := range fx.Refusals {
		t.refuseRename(id)
	}
	for _, c := range fx.Changesets {
		fail.Point(fail.ChangesetSend)
		t.sendChangeset(ctx, c)
	}
	for _, r := range fx.Renames {
		t.sendRename(r)
	}
	if fx.Heads {
		fail.Point(fail.HeadsDue)
		t.sendHeads()
	}
	for _, id := range fx.AskRelay {
		t.sendTo(id, message.TypeRelay, message.Relay{Tree: t.Name}.Encode())
	}
	for _, s := range fx.Sums {
		t.sendTo(s.To, message.TypeSums, message.Sums{Tree: t.Name, Sums: s.Sums}.Encode())
	}
	for _, d := range fx.Differ {
		t.sendTo(d.To, message.TypeDiffer, message.Differ{Tree: t.Name, Leaves: d.Leaves, Empty: d.Empty}.Encode())
	}
	if len(fx.Apply) > 0 {
		t.Exchange.NoteApply(fx.Apply)
		t.QueueJob(func(ctx context.Context) { t.apply(ctx, fx.Apply) })
	}
	for _, d := range fx.Decide {
		t.Splits.BeginDecide(ctx, d)
	}
	for _, s := range fx.Swap {
		t.Splits.BeginSwap(ctx, s)
	}
	if tasks := fx.Store; len(tasks) > 0 {
		t.QueueJob(func(ctx context.Context) { t.Kept.Keep(ctx, tasks) })
	}
	for _, u := range fx.Sync {
		contents := t.core.StagedIn(u)
		t.QueueJob(func(ctx context.Context) { t.Root.SyncStaged(ctx, u, contents) })
	}
	for _, s := range fx.Salvage {
		t.QueueJob(func(ctx context.Context) { t.Kept.Salvage(ctx, s) })
	}
	if len(fx.Discard) > 0 {
		t.QueueJob(func(ctx context.Context) { t.Root.Discard(ctx, fx.Discard) })
	}
	for _, f := range fx.Fetch {
		t.Exchange.Fetch(ctx, f)
	}
	for _, b := range fx.Release {
		t.QueueJob(func(ctx context.Context) { t.Root.RemoveBatch(ctx, root.BatchName(b)) })
	}
	if len(fx.Inspect) > 0 {
		t.Scanner.QueueInspect(fx.Inspect)
	}
	if len(fx.Scans) > 0 {
		t.Scanner.QueueScan(ctx, fx.Scans)
	}
	if len(fx.ExpressScans) > 0 {
		t.Scanner.QueueExpressScan(ctx, fx.ExpressScans)
	}
}

// notice logs a notice of the core, and passes it on to the hooks.
func (t *Tree) notice(n replica.Notice) {
	if n.Own {
		t.disownActor()
	}
	args := []any{"path", n.Path.Quote(), "what", n.Text}
	switch {
	case n.Kind == replica.NoticeConflict:
		t.Log.Info("conflict", args...)
		t.Notifier.NotifyPath(notify.OnConflict, n)
	case n.Kind == replica.NoticeVerdict:
		t.Log.Warn("conflict decided", args...)
		if n.Peer.IsZero() { // a unit's verdict is notified when the unit is unblocked
			t.Notifier.NotifyPath(notify.OnResolved, n)
		}
	case n.Kind == replica.NoticeMetadata:
		t.QueueJob(func(ctx context.Context) { t.Kept.KeepLostMetadata(ctx, n) })
	case n.Kind == replica.NoticeUnit && n.Text != "goes on":
		t.Log.Warn("unit held", "unit", unitAt(n.Path).Quote(), "why", n.Text)
		t.Notifier.NotifyBlocked(unitAt(n.Path), true, n.Text)
	case n.Kind == replica.NoticeUnit:
		t.Log.Info("unit goes on", "unit", unitAt(n.Path).Quote())
		t.Notifier.NotifyBlocked(unitAt(n.Path), false, n.Text)
	case n.Kind == replica.NoticePoint:
		t.Log.Warn("the copy is not consistent; changes land file by file until a point is complete", "unit", unitAt(n.Path).Quote(), "why", n.Text)
	case n.Kind == replica.NoticeCutShort:
		t.Log.Error("the disk has lost the end of a file; it is fetched from a node that has it. Look after the disk and the storage beneath it (dmesg, lvs)", args...)
	case n.Kind == replica.NoticeBrake:
		t.Log.Warn("brake", "what", n.Text)
	case n.Kind == replica.NoticeTooManyUnits:
		t.Log.Warn("units", "what", n.Text)
	case n.Peer.IsZero():
		t.Log.Error("alarm", args...)
	case n.Path == "":
		t.node.Distrust(n.Peer, fmt.Errorf("tree %s: %s", t.Name, n.Text))
	default:
		t.node.Distrust(n.Peer, fmt.Errorf("tree %s: %s: %s", t.Name, n.Path.Quote(), n.Text))
	}
}

// unitAt names the unit with that folder.
func unitAt(folder signature.Path) unit.Name {
	if folder == "" {
		return unit.Whole
	}
	return unit.Name(folder)
}
