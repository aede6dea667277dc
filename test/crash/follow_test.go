package crash

import (
	"fmt"
	"os"
	"testing"

	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/test/cluster"
)

// TestTwoBatches_I10 ends b while it applies one batch and has the next in its journal. A folder is renamed
// that has more files than a batch takes. While b is down, a file is edited that it had not moved yet.
func TestTwoBatches_I10(t *testing.T) {
	t.Parallel()
	for i, at := range []fail.ID{fail.Applied, fail.FolderTimes, fail.RunEnded} {
		for j, how := range ways {
			if !long && (i != j || i > 1) {
				continue
			}
			t.Run(at.String()+" "+how, func(t *testing.T) {
				t.Parallel()
				twoBatches(t, at, how)
			})
		}
	}
}

func twoBatches(t *testing.T, at fail.ID, how string) {
	const files = 2800
	w := newWorld(t, cluster.XFS, cluster.Options{FailPoints: true, StateOnDisk: true})
	c, a, b := w.c, w.a, w.b
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	name := func(i int) string { return fmt.Sprintf("%04d", i) }
	must(os.Mkdir(a.Path("old"), 0o755))
	for i := range files {
		must(os.WriteFile(a.Path("old", name(i)), []byte(name(i)), 0o644))
	}
	c.WaitIdentical(convergeIn)
	b.Stop()
	must(os.Rename(a.Path("old"), a.Path("new")))
	c.Until("a has noted the rename", convergeIn, func() string {
		if s := a.TreeStatus(); s.Queue > 0 || len(s.Peers) != 1 || s.Peers[0].Records < 2*files {
			return fmt.Sprintf("queue %d, peers %+v", s.Queue, s.Peers)
		}
		return ""
	})
	w.what = w.arm(at, 1, how)
	b.Launch()
	if !b.Ended(convergeIn) {
		t.Fatalf("never came to %s", at)
	}
	if how != "kill" {
		b.Repower()
	}
	const edit = "edited while b was down"
	last := b.Path("old", name(files-1))
	if _, err := os.Stat(last); err != nil {
		t.Fatalf("the first batch has taken all files: %v", err)
	}
	must(os.WriteFile(last, []byte(edit), 0o644))
	w.kept = append(w.kept, []byte(edit))

	b.Env = nil
	b.Start()
	c.WaitConnected(connectIn)
	c.WaitIdentical(convergeIn)
	w.checkKept()
	for i := range files {
		if got, err := os.ReadFile(a.Path("new", name(i))); err != nil || string(got) != name(i) {
			t.Fatalf("new/%s has %q: %v", name(i), got, err)
		}
	}
	if left, _ := os.ReadDir(a.Path("old")); len(left) > 1 { // the edit may win against its deletion
		t.Errorf("%d old names are back", len(left))
	}
	if n := b.TreeStatus().Counters; n["versions_made"]-n["folder_versions_made"] > 2 { // the edit, and the verdict on it
		t.Errorf("b has taken its own work for changes: %v", n)
	}
}
