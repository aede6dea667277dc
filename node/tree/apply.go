package tree

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/clsync/clsync/node/keep"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// apply carries out a batch on the live tree and delivers replica.Applied. It runs in the job goroutine.
func (t *Tree) apply(ctx context.Context, tasks []replica.ApplyTask) {
	tasks, refused := t.Units.Admit(ctx, tasks)
	if len(tasks) == 0 {
		t.Deliver(replica.Applied{Results: refused})
		return
	}
	batch := make([]disk.Apply, 0, len(tasks))
	for _, a := range tasks {
		d := disk.Apply{Path: a.Path, Target: a.Target, Expect: a.Expect, Stat: a.Stat}
		switch a.Source {
		case replica.FromStaging:
			d.Content.Batch, d.Content.Staged, d.Content.Stat = root.BatchName(a.Staged.Batch), string(a.Staged.Path), a.From
		case replica.FromMove:
			d.Content.MoveFrom, d.Content.Stat = a.Name, a.From
			d.Content.Sig = a.FromSig
		case replica.FromCopy:
			d.Content.CopyFrom = a.Name
		case replica.FromLink:
			d.Content.LinkTo, d.Content.Stat = a.Name, a.From
			d.Content.Sig = a.FromSig
		}
		if a.Keep != nil {
			d.Keep = keep.CaseName(*a.Keep)
			d.Note = t.Kept.Note(*a.Keep)
			switch a.KeepFor {
			case replica.ForEmptied:
				d.Keep, d.Note.Why = keep.EmptiedCase, "an empty file has taken its place"
			case replica.ForOwnRot:
				d.Note.Why = "corrupted by the disk, and repaired"
			case replica.ForPeersRot:
				d.Note.Why = "replaced by another content of the same size and mtime, which may have rotted on " + t.Node.PeerName(a.Version.Dot.Actor.Node)
			}
		}
		batch = append(batch, d)
	}
	results := make([]replica.ApplyResult, len(tasks))
	ok := t.Root.With(ctx, func(r *inspect.Root) {
		d, err := t.Root.Open(r)
		if err != nil {
			for i, a := range tasks {
				results[i] = replica.ApplyResult{Task: a, Outcome: replica.Blocked, Err: err}
			}
			return
		}
		defer d.Close()
		defer t.Scanner.CTimes.BeginApply(r, tasks)()
		batch, at := t.withRoom(ctx, r, tasks, batch, results)
		done := t.Exchange.BeginApply(batch)
		applied, err := d.Apply(ctx, batch, disk.SyncAuto)
		done(applied)
		if err != nil && t.applyErrors.isNew(clock.Now(), err) {
			t.Log.Error("apply", "err", err)
		}
		for j, res := range applied {
			i := at[j]
			results[i] = replica.ApplyResult{Task: tasks[i], Outcome: outcome(res), Found: res.Found, Touched: res.Touched, Kept: res.Kept != "", XattrsDropped: res.XattrsDropped != nil, Err: res.Err}
			results[i].Found.Path = tasks[i].Path
			if res.Kept != "" {
				t.Kept.Add(res.Kept, tasks[i].Expect.Hash)
			}
			if res.Resting {
				t.Kept.Resting.Add(1)
				if results[i].KeptLater = res.Outcome == disk.Blocked; results[i].KeptLater {
					t.Kept.NoteFailure()
				}
			}
			if err != nil && res.Outcome == disk.Done {
				// Applied, but maybe not durable, so the path is inspected again.
				results[i].Outcome, results[i].Touched, results[i].Err = replica.Blocked, true, err
			}
			if res.Outcome == disk.Blocked {
				t.Log.Debug("not applied", "path", tasks[i].Path.Quote(), "err", res.Err)
			}
		}
	})
	fail.Point(fail.Applied)
	if ok {
		t.Deliver(replica.Applied{Results: append(results, refused...)})
	}
}

// repeatErrorAfter is how often one cause is logged. A full disk fails every batch.
const repeatErrorAfter = 10 * time.Second

// recentErrors has the time at which each cause was last logged. Errors without an errno count as one cause.
type recentErrors map[syscall.Errno]time.Time

// isNew tells whether err should be logged, and if so records it.
func (r recentErrors) isNew(now time.Time, err error) bool {
	var cause syscall.Errno
	errors.As(err, &cause)
	if at, ok := r[cause]; ok && now.Sub(at).Abs() < repeatErrorAfter {
		return false
	}
	r[cause] = now
	return true
}

func outcome(res disk.Applied) replica.Outcome {
	switch res.Outcome {
	case disk.Done:
		return replica.Done
	case disk.Changed:
		return replica.Changed
	case disk.Busy:
		return replica.Busy
	case disk.NoParent:
		return replica.NoParent
	case disk.NotEmpty:
		return replica.NotEmpty
	case disk.InUse:
		return replica.InUse
	case disk.NoExchange:
		return replica.NoExchange
	}
	if errors.Is(res.Err, disk.ErrContent) || errors.Is(res.Err, disk.ErrSource) {
		return replica.NoSource
	}
	return replica.Blocked
}

// withRoom fails the copies that do not fit on the disk. It returns the rest of the batch, and the
// index in tasks of each.
func (t *Tree) withRoom(ctx context.Context, r *inspect.Root, tasks []replica.ApplyTask, batch []disk.Apply, results []replica.ApplyResult) (left []disk.Apply, at []int) {
	room, reflinks, err := t.Root.Room(r, false)
	at = make([]int, 0, len(batch))
	for i := range tasks {
		a := &tasks[i]
		var size int64
		if a.Source == replica.FromCopy && !reflinks {
			size = disk.CopySize(ctx, r, a.Name, a.Target.Size)
		}
		if a.Source == replica.FromCopy && (err != nil || !reflinks && root.Space(size) > room) {
			why := err
			if why == nil {
				why = t.Root.NoRoom(size, room)
			}
			results[i] = replica.ApplyResult{Task: *a, Outcome: replica.Blocked, Err: why}
			continue
		}
		room -= root.Space(size)
		at = append(at, i)
	}
	if len(at) == len(batch) {
		return batch, at
	}
	for _, i := range at {
		left = append(left, batch[i])
	}
	return left, at
}
