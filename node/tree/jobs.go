package tree

import (
	"context"
	"time"

	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature/clock"
)

// sweepEvery is how often what rests in the grace pool is tried to be let go, and
// sweepRest how soon it is seen that there is anything.
const (
	sweepEvery = 2 * time.Second
	sweepRest  = 20 * time.Second
)

// doJobs does the work on the disk that must be done one after the other.
func (t *Tree) doJobs(ctx context.Context) error {
	defer close(t.jobsDone)
	t.recoverDisk(ctx)
	retain := time.NewTimer(t.Kept.Retain(ctx))
	defer retain.Stop()
	for swept := clock.Now(); ; {
		every := sweepRest
		if t.Kept.Resting.Load() > 0 || len(t.Scanner.Snapshots.Paths()) > 0 {
			every = sweepEvery
		}
		sweep := time.NewTimer(clock.OnBeat(time.Until(swept.Add(every))))
		select {
		case <-ctx.Done():
			return nil
		case <-t.jobs.Ready():
			if f, ok := t.jobs.Pop(); ok {
				f(ctx)
			}
		case <-retain.C:
			retain.Reset(t.Kept.Retain(ctx))
		case <-sweep.C:
			if t.Kept.Resting.Load() > 0 {
				t.Kept.SweepGrace(ctx)
			}
			t.Scanner.SweepSnapshots(ctx)
			t.Kept.SummarizeLostMetadata()
			swept = clock.Now()
		}
		sweep.Stop()
	}
}

// recoverDisk clears what an earlier life has left, and brings to an end what a crash has
// interrupted, before anything new is begun.
func (t *Tree) recoverDisk(ctx context.Context) {
	t.Root.ClearStaging(ctx, t.Units.Points.Staged)
	t.Root.FinishSwaps(ctx)
	t.Kept.SweepGrace(ctx)
	if t.Kept.Resting.Load() > 0 {
		// What a crash has left a moment ago must have come to where it belongs, before
		// it is asked what the conflict store has.
		shell.Sleep(ctx, sweepEvery)
		t.Kept.SweepGrace(ctx)
	}
	t.Kept.ReadCatalog(ctx)
}
