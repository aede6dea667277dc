package failover

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/shell/shelltest"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// A steppedLoop lets a test step the core while a feature polls it.
type steppedLoop struct {
	*shelltest.Loop
	mu sync.Mutex
}

func (l *steppedLoop) Call(ctx context.Context, f func()) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.Loop.Call(ctx, f)
}

func (l *steppedLoop) Step(ev replica.Event) replica.Effects {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.Replica.Step(time.Now(), ev)
}

// A single path may be a deleted folder or a large file. Left to the freeze, it would cost the workload as much as a backlog.
func TestRunningUnitAwaitsItsEarlierChangesOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core := replica.New(replica.Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}}, index.NewMemory(), replica.Start{Known: signature.VersionVector{}})
		loop := &steppedLoop{Loop: &shelltest.Loop{Replica: core}}
		tree := shell.NewTree(loop, shelltest.Node{}, &config.Tree{}, slog.New(slog.DiscardHandler))
		change := func(p signature.Path) []replica.InspectTask {
			return loop.Step(replica.Hinted{Paths: []signature.Path{p}, Now: true}).Inspect
		}
		earlier := change("earlier")
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		done := make(chan error, 1)
		go func() {
			_, err := (&Units{tree: tree}).RecordChanges(ctx, unit.Whole, false)
			done <- err
		}()
		synctest.Sleep(time.Minute)
		if len(done) > 0 {
			t.Fatalf("it has ended before the inspection: %v", <-done)
		}
		change("later")
		var found replica.Inspected
		for _, task := range earlier {
			found.Results = append(found.Results, replica.InspectResult{Task: task, Found: signature.Inspection{Path: task.Path, Sig: signature.Signature{Type: signature.Absent}}})
		}
		loop.Step(found)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
