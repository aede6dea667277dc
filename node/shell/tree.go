// Package shell is the seam between a tree and its features (scan, keep, exchange, failover and so
// on). Together they are the shell around the pure core. A feature owns its state, and reaches the
// loop and the daemon only through the interfaces here, so node/tree imports the features and never
// the reverse.
package shell

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/hook"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/transfer/message"
)

// A Loop is a tree's event loop as its features see it. One goroutine, "the loop", owns the
// replica core and the index. A second one, "the job goroutine", changes the disk, one job at a time.
type Loop interface {
	// Call runs f in the loop and waits for it. If ctx ends first, f may still be running.
	Call(ctx context.Context, f func()) error
	// Post queues an event for the core, unless ctx or the loop ends first.
	Post(ctx context.Context, ev replica.Event)
	// Deliver is Post for an event that must arrive as long as the loop runs.
	Deliver(ev replica.Event)
	// Submit delivers an event and returns the known vector after the core has handled it.
	Submit(ctx context.Context, ev replica.Event) (signature.VersionVector, error)
	// Commit delivers an operator's command. It returns once the step is durable and its effects have begun, so that
	// no crash takes back what the operator was told. It fails while the index cannot be written, but ev stays queued.
	Commit(ctx context.Context, ev replica.Event) error
	// Ask sends a question to a peer and waits for the reply.
	Ask(ctx context.Context, to signature.NodeID, q message.Ask) (message.Reply, error)

	// QueueJob hands f to the job goroutine. RunJob also waits for it.
	QueueJob(f func(context.Context))
	RunJob(ctx context.Context, f func(context.Context) error) error
	// Go starts a goroutine for which the tree waits when it ends.
	Go(f func() error)
	// Done is closed when the loop has ended.
	Done() <-chan struct{}

	// HurryMonitor has the monitor read its events now; see Tree.AwaitMonitor.
	HurryMonitor()
	// WhyStalled says why the loop waits for a disk and takes no events, or "".
	WhyStalled() string

	// These may be used only in the loop.
	Core() *replica.Core
	Index() *index.Store
	Peers() map[signature.NodeID]Peer
}

// A Tree is what every feature gets of the tree that it serves.
type Tree struct {
	Loop
	Node Node
	Name string
	Log  *slog.Logger

	Opened  atomic.Bool // the index is open and the core exists
	Scanned atomic.Bool // the first scan is done

	turns  peerTurns
	config atomic.Pointer[config.Tree]
}

// NewTree returns the features' view of a tree.
func NewTree(loop Loop, n Node, c *config.Tree, log *slog.Logger) *Tree {
	t := &Tree{Loop: loop, Node: n, Name: c.Name, Log: log.With("tree", c.Name)}
	t.SetConfig(c)
	return t
}

// Config returns the tree's configuration. A reload may replace it at any time.
func (t *Tree) Config() *config.Tree { return t.config.Load() }

// SetConfig replaces the configuration.
func (t *Tree) SetConfig(c *config.Tree) { t.config.Store(c) }

var ErrTreeEnded = errors.New("the tree has ended")

// UnitOf returns the unit in which a path lies.
func (t *Tree) UnitOf(p signature.Path) (string, bool) {
	u, ok := t.Config().Units.Of(p)
	return string(u), ok
}

// Ignored reports whether the rules exclude a path from replication.
func (t *Tree) Ignored(p signature.Path, folder bool) bool {
	return t.Config().Rules.Ignored(p, folder)
}

// HasHook reports whether a tree has a program of that name.
func (t *Tree) HasHook(name string) bool { return hook.Has(t.Config().Hooks, name) }

// CallIfOpened is Call, but refuses while the tree is still opening its index.
func (t *Tree) CallIfOpened(ctx context.Context, f func()) error {
	if !t.Opened.Load() {
		return fmt.Errorf("%w: tree %s is starting", control.ErrRefused, t.Name)
	}
	return t.Call(ctx, f)
}

// Until polls waits in the loop until it returns "". Any other text says what is still awaited, and
// goes into the error if ctx ends.
func (t *Tree) Until(ctx context.Context, waits func() string) error {
	var last string
	for rest := 2 * time.Millisecond; ; rest = min(rest*9/8, 50*time.Millisecond) {
		var now string // a call that was given up may still write to it
		if err := t.Call(ctx, func() { now = waits() }); err != nil {
			if last != "" {
				err = fmt.Errorf("%w; still waiting: %s", err, last)
			}
			return err
		}
		if last = now; last == "" {
			return nil
		}
		if !Sleep(ctx, rest) {
			return fmt.Errorf("%w; still waiting: %s", context.Cause(ctx), last)
		}
	}
}

// WhileRunning returns a context that also ends with the tree.
func (t *Tree) WhileRunning(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	gone := make(chan struct{})
	go func() {
		defer close(gone)
		select {
		case <-t.Done():
			cancel(fmt.Errorf("tree %s has ended", t.Name))
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil); <-gone }
}

// UnitNames lists the units that the index has on disk or as a live version. It runs in the loop.
func (t *Tree) UnitNames() []unit.Name {
	p := t.Config().Units
	if p.Names(unit.Whole) {
		return []unit.Name{unit.Whole}
	}
	found := map[unit.Name]bool{}
	var down func(dir signature.Path)
	down = func(dir signature.Path) {
		t.Index().Children(dir, func(r signature.Record) bool {
			if !r.OnDisk.Exists() && (len(r.Versions) == 0 || !r.Versions[0].Sig.Exists()) {
				return true
			}
			if u, ok := p.Of(r.Path); ok {
				found[u] = true
			} else if p.LeadsToUnits(r.Path) {
				down(r.Path)
			}
			return true
		})
	}
	if !p.None() {
		down("")
	}
	return slices.Sorted(maps.Keys(found))
}
