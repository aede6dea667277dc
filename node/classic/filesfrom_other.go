//go:build !linux

package classic

import "context"

// probeFilesFrom returns false: on these systems rsync may be another implementation.
func probeFilesFrom(context.Context, string) bool { return false }
