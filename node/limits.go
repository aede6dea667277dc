package node

import (
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// tryDisk says once for each root what its file system cannot do, or this process may not:
// else people would find it out path by path.
func (t *tree) tryDisk(r *inspect.Root) {
	d, err := r.OpenPrivate()
	if err != nil {
		return // whoever needs it says so
	}
	defer d.Close()
	limits, err := disk.Limits(d)
	if err != nil {
		t.log.Debug("the file system was not tried", "err", err)
	}
	for _, l := range limits {
		t.log.Warn("limited", "why", l)
	}
}
