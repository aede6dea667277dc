// Package workload starts, stops, freezes and queries a unit's workload through the tree's hooks. The
// workload is whatever runs in the unit, such as a container.
package workload

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/clsync/clsync/node/hook"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// Hooks controls the workloads of one tree. It is safe for concurrent use.
type Hooks struct {
	tree *shell.Tree

	mu    sync.Mutex
	ranAt map[unit.Name]time.Time
}

// New returns the Hooks of a tree.
func New(t *shell.Tree) *Hooks { return &Hooks{tree: t, ranAt: map[unit.Name]time.Time{}} }

// Names of the programs in a tree's folder of hooks.
const (
	Running = hook.Running
	Freeze  = "freeze" // suspend the workload, so that its files do not change
	Thaw    = "thaw"   // resume it
	Start   = "start"  // start it, and return once it runs
	Stop    = hook.Stop
)

// Names of the programs about leases and majorities in a tree's folder of hooks.
const (
	LeaseLost  = "lease-lost"     // shut the workload down cleanly before the lease expires
	QuorumLost = "on-quorum-lost" // this side has no majority of the voters any more
)

// Names lists them all.
var Names = []string{Running, Freeze, Thaw, Start, Stop, LeaseLost, QuorumLost}

// MissingHook returns the error for a required hook that a tree lacks.
func MissingHook(hook, tree string) error {
	return fmt.Errorf("there is no hook %q for tree %s: put one into the folder that hooks = in the configuration names", hook, tree)
}

// Has reports whether the tree has a hook of that name.
func (h *Hooks) Has(name string) bool { return h.tree.HasHook(name) }

// Facts returns the input of a hook about a unit.
func (h *Hooks) Facts(u unit.Name, peer string) hook.Unit {
	return hook.Unit{Node: h.tree.Node.Name(), Tree: h.tree.Name, Root: h.tree.Config().Path, Unit: string(u), Peer: peer}
}

// runHook runs a hook for a unit. The answer has its exit status.
func (h *Hooks) runHook(ctx context.Context, name string, u unit.Name, peer string) (hook.Answer, error) {
	return h.runProgram(ctx, name, h.Facts(u, peer), time.Duration(h.tree.Config().HookTimeout))
}

func (h *Hooks) runProgram(ctx context.Context, name string, f hook.Unit, timeout time.Duration) (hook.Answer, error) {
	a, err := f.Run(ctx, h.tree.Config().Hooks, name, timeout)
	h.tree.Log.Debug("hook", "hook", name, "unit", signature.Quote(f.Unit), "code", a.Code, "took", a.Took, "err", err)
	return a, err
}

// Run runs a hook for a unit, and fails on any exit status but 0.
func (h *Hooks) Run(ctx context.Context, name string, u unit.Name, peer string) error {
	return h.RunWith(ctx, name, h.Facts(u, peer), time.Duration(h.tree.Config().HookTimeout))
}

// RunWith is Run with the given facts and timeout.
func (h *Hooks) RunWith(ctx context.Context, name string, f hook.Unit, timeout time.Duration) error {
	if err := hook.Done(h.runProgram(ctx, name, f, timeout)); err != nil {
		return fmt.Errorf("hook %s of %s on %s: %w", name, signature.Quote(f.Unit), h.tree.Node.Name(), err)
	}
	return nil
}

// IsRunning asks the hook running whether a unit's workload runs here. Without that hook the answer is
// no. An error means that it is unknown.
func (h *Hooks) IsRunning(ctx context.Context, u unit.Name) (bool, error) {
	if !h.tree.HasHook(Running) {
		return false, nil
	}
	runs, _, err := h.AskRunning(ctx, u)
	return runs, err
}

// StopUnit runs the hook stop, and returns once the unit no longer runs.
func (h *Hooks) StopUnit(ctx context.Context, u unit.Name) error {
	if err := h.Run(ctx, Stop, u, ""); err != nil {
		return err
	}
	return h.AwaitExit(ctx, u)
}

// AwaitExit waits, after the hook stop, until the workload no longer runs.
func (h *Hooks) AwaitExit(ctx context.Context, u unit.Name) error {
	if err := hook.AwaitExit(ctx, func() (bool, error) { return h.IsRunning(ctx, u) }); err != nil {
		return fmt.Errorf("hook %s of %s returned, and %w", Stop, u.Quote(), err)
	}
	return nil
}

// AskRunning runs the hook running, and also reports whether it says that the workload is frozen.
func (h *Hooks) AskRunning(ctx context.Context, u unit.Name) (runs, frozen bool, err error) {
	a, err := h.runHook(ctx, Running, u, "")
	if runs, err = hook.Yes(a, err); err != nil {
		return false, false, fmt.Errorf("hook %s of %s on %s: %w", Running, u.Quote(), h.tree.Node.Name(), err)
	}
	if runs {
		h.mu.Lock()
		h.ranAt[u] = clock.Now()
		h.mu.Unlock()
	}
	return runs, bytes.EqualFold(bytes.TrimSpace(a.Output), []byte("frozen")), nil
}

// LastRan returns when the hook running last said that a unit runs here; zero: never.
func (h *Hooks) LastRan(u unit.Name) time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ranAt[u]
}
