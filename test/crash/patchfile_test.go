package crash

import (
	"testing"

	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/test/cluster"
)

// TestPatchFile_I10 ends b while it sends or receives a change that is too large to travel inline.
// XFS patches a clone, and ext4 a copy.
func TestPatchFile_I10(t *testing.T) {
	t.Parallel()
	for i, fs := range []cluster.FS{cluster.Ext4, cluster.XFS} {
		t.Run(string(fs), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, fs, cluster.Options{FailPoints: true, StateOnDisk: true, TreeConfig: "inline_max = \"1MiB\"\n"})
			w.hands[1].synced = true
			for j, id := range []fail.ID{fail.PatchWritten, fail.PatchReceived, fail.PatchStaged} {
				for k, how := range ways {
					if long || (i+j)%len(ways) == k {
						w.crashInPatch(id, how)
					}
				}
			}
		})
	}
}

func (w *world) crashInPatch(id fail.ID, how string) {
	w.t.Helper()
	writer := 0
	if id == fail.PatchWritten {
		writer = 1
	}
	w.b.Kill9()
	w.what = w.arm(id, 1, how)
	w.b.Start()
	w.c.WaitConnected(connectIn)
	// The writer must have hashed the old content since its start.
	h := w.hands[writer]
	h.replace(w.what, 6<<20)
	w.c.WaitIdentical(convergeIn)
	h.acknowledged()
	h.patch(w.what, 2<<20)
	w.fallen(how)
	w.checkDisk()
	w.converges()
}
