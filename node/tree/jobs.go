package tree

import (
	"context"
	"time"

	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature/clock"
)

// The grace pool, the file snapshots and the partial files are swept every sweepEvery, or every sweepRest while they are
// empty. Spared deletions expire with a sweep.
const (
	sweepEvery = 2 * time.Second
	sweepRest  = 20 * time.Second
)

// doJobs is the job goroutine: it changes the disk, one job at a time, and cleans up in between.
func (t *Tree) doJobs(ctx context.Context) error {
	defer close(t.jobsDone)
	t.recoverDisk(ctx)
	spared := t.Kept.ExpireSpared(ctx) // there may be spared deletions; otherwise a sweep does not touch the disk for them
	for swept := clock.Now(); ; {
		every := sweepRest
		if t.Kept.Resting.Load() > 0 || len(t.Scanner.Snapshots.Paths()) > 0 || t.Exchange.HasPartials() {
			every = sweepEvery
		}
		sweep := time.NewTimer(clock.OnBeat(time.Until(swept.Add(every))))
		select {
		case <-ctx.Done():
			return nil
		case <-t.jobs.Ready():
			if f, ok := t.jobs.Pop(); ok {
				f(ctx)
				spared = true
			}
		case <-sweep.C:
			if t.Kept.NeedsSweep() {
				t.Kept.SweepGrace(ctx)
				spared = true
			}
			spared = spared && t.Kept.ExpireSpared(ctx)
			t.Scanner.SweepSnapshots(ctx)
			t.Exchange.SweepPartials(ctx)
			t.Kept.SummarizeLostMetadata()
			swept = clock.Now()
		}
		sweep.Stop()
	}
}

// recoverDisk clears staging and the grace pool after a restart, before the first job.
func (t *Tree) recoverDisk(ctx context.Context) {
	t.Root.ClearStaging(ctx, t.Units.Points.Staged, t.Exchange.AddPartial, t.Exchange.NoteLeftover)
	t.Kept.SweepGrace(ctx)
	if t.Kept.NeedsSweep() {
		// Files that a recent crash left in the grace pool may belong in the conflict store. They must be
		// there before the core asks what it has.
		shell.Sleep(ctx, sweepEvery)
		t.Kept.SweepGrace(ctx)
	}
	t.Kept.ReadCatalog(ctx)
}
