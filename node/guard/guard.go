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
	lookMost = 5 * time.Second // between two looks at what the daemon wrote
	lookSoon = time.Second     // while something runs that should not
	least    = 2 * time.Second // for a program, also where the lease has ended
)

// reserve is how long before the end of its lease a unit is ended. A daemon that is well begins before that,
// at a fifth of the term for the last of its programs.
func reserve(ttl time.Duration) time.Duration { return ttl * 3 / 20 }

// A Guard ends what runs without a lease.
type Guard struct {
	runDir string
	log    *slog.Logger
	over   map[string]End // what is known not to run any more, by unit
}

// New makes the guard of the daemon that has that run folder.
func New(runDir string, log *slog.Logger) *Guard {
	return &Guard{runDir: runDir, log: log, over: map[string]End{}}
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
			timer.Reset(g.look(ctx))
		}
	}
}

// look ends what must be ended now, and returns in how long to look again.
func (g *Guard) look(ctx context.Context) time.Duration {
	ttl, ends, err := Read(g.runDir)
	if err != nil {
		g.log.Error("it is not known when leases end, and nothing is guarded: is this the run_dir of the daemon, and does it run as root?", "path", g.runDir, "err", err)
		return lookMost
	}
	late, again := due(ends, g.over, ttl, clock.SinceBoot())
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, e := range late {
		all.Go(func() {
			err := g.end(ctx, e)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				g.over[e.key()] = e
				return
			}
			g.log.Error("what runs in a unit has no lease and cannot be ended: END IT BY HAND, another node may run it too",
				"tree", e.Tree, "unit", signature.Quote(string(e.Unit)), "err", err)
			again = lookSoon
		})
	}
	all.Wait()
	return again
}

func (e End) key() string { return e.Tree + "\x00" + string(e.Unit) }

// due returns the leases at whose end nothing may run any more, and of which no daemon takes
// care, and in how long to look again.
func due(ends []End, over map[string]End, ttl, now time.Duration) (late []End, again time.Duration) {
	again = lookMost
	if ttl > 0 {
		again = min(again, ttl/3)
	}
	for _, e := range ends {
		if was, ok := over[e.key()]; e.Alone || ok && was.At == e.At {
			continue
		}
		if left := e.Left(now) - reserve(ttl); left > 0 {
			again = min(again, left)
		} else {
			late = append(late, e)
		}
	}
	return late, again
}

// end ends what runs in a unit, if anything does.
func (g *Guard) end(ctx context.Context, e End) error {
	left := max(e.Left(clock.SinceBoot()), least)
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
