//go:build !linux

package classic

import (
	"context"
	"errors"
	"log/slog"
)

// nodes are for Linux only.
type nodes struct{}

func newNodes(*Config, *pair, *slog.Logger, string) (*nodes, error) {
	return nil, errors.New("two instances in opposite directions need the two-way replication of the node, which this system does not have: stop one of them")
}

func (*nodes) run(context.Context) error { return nil }

func (*nodes) halted(context.Context) string { return "" }

func (*nodes) resync(context.Context) {}

// openAside does nothing: this system has no two-way replication.
func openAside(string) (string, error) { return "", nil }
