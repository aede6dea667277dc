package guard

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/clsync/clsync/node/hook"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

const (
	maxInterval    = 5 * time.Second // longest time between two checks of the lease ends
	retryInterval  = time.Second     // between attempts to stop a unit
	minHookTimeout = 2 * time.Second // a hook gets this long even if the lease has ended
)

// stopMargin is how long before the end of a lease the guard stops the unit. A healthy daemon acts
// earlier: it starts its last hook when a fifth of the term is left.
func stopMargin(ttl time.Duration) time.Duration { return ttl * 3 / 20 }

// A Guard stops units whose leases are not renewed.
type Guard struct {
	runDir  string
	log     *slog.Logger
	stopped map[string]End // by unit: the lease for which it is known to have stopped
}

// New makes the guard of the daemon that has that run folder.
func New(runDir string, log *slog.Logger) *Guard {
	return &Guard{runDir: runDir, log: log, stopped: map[string]End{}}
}

// Run guards until ctx ends.
func (g *Guard) Run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			timer.Reset(g.stopExpiring(ctx))
		}
	}
}

// stopExpiring stops the units whose leases are about to end, and returns the time until the next check.
func (g *Guard) stopExpiring(ctx context.Context) time.Duration {
	ttl, ends, err := Read(g.runDir)
	if err != nil {
		g.log.Error("it is not known when leases end, and nothing is guarded: is this the run_dir of the daemon, and does it run as root?", "path", g.runDir, "err", err)
		return maxInterval
	}
	late, again := due(ends, g.stopped, ttl, clock.SinceBoot())
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, e := range late {
		all.Go(func() {
			err := g.stopUnit(ctx, e)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				g.stopped[e.key()] = e
				return
			}
			g.log.Error("what runs in a unit has no lease and cannot be ended: END IT BY HAND, another node may run it too",
				"tree", e.Tree, "unit", signature.Quote(string(e.Unit)), "err", err)
			again = retryInterval
		})
	}
	all.Wait()
	return again
}

func (e End) key() string { return e.Tree + "\x00" + string(e.Unit) }

// due returns the leases that end within stopMargin and whose units may still run, and the time until
// the next check.
func due(ends []End, over map[string]End, ttl, now time.Duration) (late []End, again time.Duration) {
	again = maxInterval
	if ttl > 0 {
		again = min(again, ttl/3)
	}
	for _, e := range ends {
		if was, ok := over[e.key()]; e.Alone || ok && was.At == e.At {
			continue
		}
		if left := e.Left(now) - stopMargin(ttl); left > 0 {
			again = min(again, left)
		} else {
			late = append(late, e)
		}
	}
	return late, again
}

// stopUnit runs the hook Stop unless the hook Running says that the unit does not run, and waits until
// the unit has exited.
func (g *Guard) stopUnit(ctx context.Context, e End) error {
	left := max(e.Left(clock.SinceBoot()), minHookTimeout)
	u := hook.Unit{Node: e.Node, Tree: e.Tree, Root: e.Root, Unit: string(e.Unit), Epoch: e.Epoch, Seconds: left.Seconds()}
	asked := hook.Has(e.Hooks, hook.Running)
	runs := func() (bool, error) { return hook.Yes(u.Run(ctx, e.Hooks, hook.Running, left)) }
	if asked {
		if yes, err := runs(); err == nil && !yes {
			return nil
		}
	}
	g.log.Warn("a lease is not renewed: the daemon was stopped, was killed, or is stuck; what runs is being ended",
		"tree", e.Tree, "unit", signature.Quote(string(e.Unit)), "epoch", e.Epoch, "left", left)
	if !hook.Has(e.Hooks, hook.Stop) {
		return fmt.Errorf("there is no hook %q for tree %s", hook.Stop, e.Tree)
	}
	if err := hook.Done(u.Run(ctx, e.Hooks, hook.Stop, left)); err != nil {
		return fmt.Errorf("hook %s: %w", hook.Stop, err)
	}
	if !asked {
		return nil
	}
	if err := hook.AwaitExit(ctx, runs); err != nil {
		return fmt.Errorf("after the hook %s: %w", hook.Stop, err)
	}
	return nil
}
