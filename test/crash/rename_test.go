package crash

import (
	"fmt"
	"testing"

	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/test/cluster"
)

// TestRename_I5_I10 ends b in the middle of a folder's rename, its own or a's. A file that is then deleted under
// its new name stays deleted.
func TestRename_I5_I10(t *testing.T) {
	t.Parallel()
	for i, fs := range []cluster.FS{cluster.Ext4, cluster.XFS} {
		t.Run(string(fs), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, fs, cluster.Options{FailPoints: true, StateOnDisk: true})
			w.hands[1].synced = true
			for j, at := range []struct {
				id     fail.ID
				author int
			}{{fail.RenameOpened, 1}, {fail.RenameOpened, 0}, {fail.FolderRenamed, 0}} {
				for k, how := range ways {
					if long || (i+j)%len(ways) == k {
						w.crashInRename(at.id, how, w.hands[at.author])
					}
				}
			}
		})
	}
}

func (w *world) crashInRename(id fail.ID, how string, h *hand) {
	w.t.Helper()
	to := w.dieInRename(id, how, h)
	w.checkDisk()
	h.err = nil // b may have taken its disk down before the rename was synced
	h.remove(to + "/sub/0")
	h.write(to+"/sub/1", 2000)
	w.converges()
}

// dieInRename returns the folder's new name.
func (w *world) dieInRename(id fail.ID, how string, h *hand) string {
	w.t.Helper()
	w.round++
	from, to := fmt.Sprint("from", w.round), fmt.Sprint("to", w.round)
	w.b.Kill9()
	w.what = w.arm(id, 1, how) + " by " + h.seed
	w.b.Start()
	w.c.WaitConnected(connectIn)
	h.mkdir(from)
	h.mkdir(from + "/sub")
	for i := range 5 {
		h.replace(fmt.Sprint(from, "/sub/", i), 1000)
	}
	w.c.WaitIdentical(convergeIn)
	w.c.WaitAtRest(convergeIn)
	h.acknowledged()
	h.rename(from, to)
	w.fallen(how)
	return to
}

// TestRenameWaitsForItsDisk_I5_I6 starts b without the disk that alone can tell whether the folder was renamed.
func TestRenameWaitsForItsDisk_I5_I6(t *testing.T) {
	t.Parallel()
	w := newWorld(t, cluster.Ext4, cluster.Options{FailPoints: true})
	to := w.dieInRename(fail.FolderRenamed, "kill", w.hands[0])
	w.hands[0].remove(to + "/sub/0")
	w.b.Unmount()
	w.b.Env = nil
	w.b.Start()
	w.c.Until("b says that it is stopped", convergeIn, func() string {
		if s, _ := w.b.TryStatus(); s.State != "stopped" {
			return "it is " + s.State
		}
		return ""
	})
	w.b.Mount()
	w.c.WaitIdentical(convergeIn)
	if made := w.b.TreeStatus().Counters["versions_made"]; made > 0 || look(w.a.Path(to, "sub", "0")) != (state{}) {
		t.Errorf("b has made %d versions, or the deleted file is back", made)
	}
}
