//go:build !linux

package hook

import (
	"context"
	"os/exec"
)

// command prepares a program. There are no cages here.
func command(ctx context.Context, c Call) (*exec.Cmd, error) { return uncaged(ctx, c), nil }
