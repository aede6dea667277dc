package classic

import (
	"context"

	"github.com/clsync/clsync/transfer/rsync"
)

// takesLists tells whether program is an rsync that follows no foreign link on its
// way to a path that it is told of.
func takesLists(ctx context.Context, program string) bool {
	v, err := rsync.Probe(ctx, program)
	return err == nil && v.Confines()
}
