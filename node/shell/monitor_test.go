package shell_test

import (
	"testing"
	"testing/synctest"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell/shelltest"
	"github.com/clsync/clsync/signature/index"
)

// The wait is shorter than the pause of a monitor whose tree has long been at rest.
func TestAwaitMonitorHurriesItFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		loop := &shelltest.Loop{Replica: replica.New(replica.Config{}, index.NewMemory(), replica.Start{})}
		done := make(chan error)
		go func() { done <- loop.Tree(&config.Tree{}).AwaitMonitor(t.Context()) }()
		if synctest.Wait(); loop.Hurried != 1 {
			t.Errorf("hurried %d times before the wait, want once", loop.Hurried)
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
