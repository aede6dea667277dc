package keep

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell/shelltest"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

func TestOtherJobsPassTheExpiryOfDeletions_I12(t *testing.T) {
	defer func(was time.Duration) { expireFor = was }(expireFor)
	expireFor = 0
	loop := &shelltest.Loop{Replica: replica.New(replica.Config{}, index.NewMemory(), replica.Start{})}
	tree := loop.Tree(&config.Tree{Path: t.TempDir()})
	dk := root.New(tree, nil)
	dk.LoadMemory(t.TempDir(), func() {})
	if err := dk.Check(); err != nil {
		t.Fatal(err)
	}
	deleted := filepath.Join(tree.Config().Path, signature.Private, "deleted")
	for _, when := range []int64{1, 2, 3, time.Now().UnixNano()} {
		if err := os.MkdirAll(fmt.Sprintf("%s/%019d.0.0.run", deleted, when), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	want := func(runs, jobs int) {
		t.Helper()
		if left, err := os.ReadDir(deleted); len(left) != runs || len(loop.Jobs) != jobs {
			t.Fatalf("%d runs after %d jobs were queued, not %d and %d: %v", len(left), len(loop.Jobs), runs, jobs, err)
		}
	}
	st := New(tree, dk)
	for range 2 { // the second sweep leaves it to the queued job
		if !st.ExpireSpared(t.Context()) {
			t.Error("none is said to be left")
		}
		want(3, 1)
	}
	loop.Jobs[0](t.Context())
	want(2, 2)
	loop.Jobs[1](t.Context())
	want(1, 2)
}
