package tree

import (
	"log/slog"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/shell/shelltest"
)

// After a restart the brake has its latest count of lost paths, or none. With an older one it would let go too soon.
func TestBrakeRestartsWithNoOldCount_I6(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	tree := Tree{Tree: shell.NewTree(nil, shelltest.Node{StateDir: t.TempDir()}, &config.Tree{Name: "data"}, slog.New(slog.DiscardHandler))}
	must(os.MkdirAll(tree.StatePath(), 0o700))
	s := replica.BrakeState{Since: time.Unix(1, 0), Pulled: replica.Pulled{Entries: 5000}}
	for range 2 {
		s.Pulled.Gone += 1000
		if got := tree.brakeState(tree.brakeMeta(s)).Pulled; got != s.Pulled {
			t.Errorf("saved %+v, read %+v", s.Pulled, got)
		}
	}

	s.Pulled.Gone += 1000
	var limit unix.Rlimit
	must(unix.Getrlimit(unix.RLIMIT_NOFILE, &limit))
	must(unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Max: limit.Max})) // so that not even root can write a file
	meta := tree.brakeMeta(s)
	must(unix.Setrlimit(unix.RLIMIT_NOFILE, &limit))
	if got := tree.brakeState(meta); got.Pulled != (replica.Pulled{}) || !got.Since.Equal(s.Since) {
		t.Errorf("could not save %+v, read %+v", s.Pulled, got)
	}
}
