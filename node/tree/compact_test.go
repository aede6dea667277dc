package tree

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/shell/shelltest"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// The test's goroutine is the loop.
func TestIndexIsCompactedWhenCalm_I12(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := index.Open(t.TempDir(), index.Proof{BootID: "boot", Mount: 1})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		tree := Tree{Tree: new(shelltest.Loop).Tree(new(config.Tree)), index: store, calls: make(chan func()), wasteful: make(chan struct{}, 1), loopDone: make(chan struct{})}
		version := signature.Version{Dot: signature.Dot{Seq: 1}, Sig: signature.Signature{Type: signature.Folder}}
		for _, versions := range [][]signature.Version{{version}, nil} {
			for i := range 10_000 {
				store.Put(signature.Record{Path: signature.Path(fmt.Sprintf("%0250d", i)), Versions: versions})
			}
			if err := store.Commit(index.Meta{}); err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		tree.Go(func() error { return tree.runCompactions(ctx) })
		for round := range 6 {
			tree.noteWaste()
			tree.serveCalls(ctx, calmFor/2-time.Millisecond)
			for i := range calmOperations {
				store.Get(signature.Path(fmt.Sprint(round, i)))
			}
		}
		if !store.Wasteful() {
			t.Error("compacted in the middle of much work")
		}
		if tree.serveCalls(ctx, 3*calmFor); store.Wasteful() || store.Err() != nil {
			t.Errorf("not compacted: %v", store.Err())
		}
		cancel()
		close(tree.loopDone)
		if err := tree.background.Wait(); err != nil {
			t.Error(err)
		}
	})
}
