// Package shelltest has stand-ins for the daemon and the loop, for the tests of features.
// Methods that no test needs are missing, and panic.
package shelltest

import (
	"context"
	"log/slog"
	"sync"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
)

// A Node is a node named "a".
type Node struct {
	shell.Node
	StateDir string
}

func (Node) Name() string             { return "a" }
func (n Node) Config() *config.Config { return &config.Config{StateDir: n.StateDir} }

// A Loop collects events and jobs, and runs calls in the caller's goroutine. Without Replica it has ended.
type Loop struct {
	shell.Loop
	Replica *replica.Core
	Events  []replica.Event
	Jobs    []func(context.Context)
	Hurried int
	mu      sync.Mutex // for adding to Events
}

// Tree returns a tree that has this loop and logs nothing.
func (l *Loop) Tree(c *config.Tree) *shell.Tree {
	return shell.NewTree(l, Node{}, c, slog.New(slog.DiscardHandler))
}

func (l *Loop) Core() *replica.Core                      { return l.Replica }
func (l *Loop) Peers() map[signature.NodeID]shell.Peer   { return nil }
func (l *Loop) Post(_ context.Context, ev replica.Event) { l.Deliver(ev) }
func (l *Loop) QueueJob(f func(context.Context))         { l.Jobs = append(l.Jobs, f) }
func (l *Loop) HurryMonitor()                            { l.Hurried++ }

func (l *Loop) Deliver(ev replica.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.Events = append(l.Events, ev)
}

func (l *Loop) Call(_ context.Context, f func()) error {
	if l.Replica == nil {
		return shell.ErrTreeEnded
	}
	f()
	return nil
}

func (l *Loop) Submit(ctx context.Context, ev replica.Event) (signature.VersionVector, error) {
	l.Deliver(ev)
	return nil, l.Call(ctx, func() {})
}
