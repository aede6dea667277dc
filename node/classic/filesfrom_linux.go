package classic

import (
	"context"

	"github.com/clsync/clsync/transfer/rsync"
)

// probeFilesFrom tells whether program is an rsync that follows no symlink out of the source on its
// way to a named path.
func probeFilesFrom(ctx context.Context, program string) bool {
	v, err := rsync.Probe(ctx, program)
	return err == nil && v.Confines()
}
