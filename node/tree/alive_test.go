package tree

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

func TestLongStepIsNoHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := index.Open(t.TempDir(), index.Proof{BootID: "boot", Mount: 1})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		tree := Tree{index: store} // no loop takes its calls
		tree.lastStatus.Store(&control.Tree{State: control.Running})
		want := func(when string, alive bool) {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			s := tree.Status(ctx, control.Tree{})
			if err := tree.Alive(ctx); (err == nil) != alive || (s.State == control.Running && s.Queue > 0) != alive {
				t.Errorf("%s: %v; it is %s with a queue of %d", when, err, s.State, s.Queue)
			}
		}
		want("its disk hangs", false)

		done := make(chan struct{})
		go func() {
			defer close(done)
			for i := range (longestStep + time.Minute) / time.Second {
				store.Get(signature.Path(fmt.Sprint(i)))
				time.Sleep(time.Second) // on the test's own clock
			}
		}()
		want("it works", true)
		time.Sleep(longestStep)
		want("it runs in a circle", false)
		tree.idle()
		want("it works on its next step", true)
		<-done
	})
}
