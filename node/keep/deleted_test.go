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

// withSpared returns a Store that has three runs of spared deletions from long ago and a new one, and a check of what is left.
func withSpared(t *testing.T, loop *shelltest.Loop) (st *Store, want func(runs, jobs int)) {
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
	return New(tree, dk), func(runs, jobs int) {
		t.Helper()
		if left, err := os.ReadDir(deleted); len(left) != runs || len(loop.Jobs) != jobs {
			t.Fatalf("%d runs after %d jobs were queued, not %d and %d: %v", len(left), len(loop.Jobs), runs, jobs, err)
		}
	}
}

func TestDeletionsAreSparedWhileTheTreeShrinks_I6(t *testing.T) {
	core := replica.New(replica.Config{Brake: replica.BrakeRule{Percent: 50, Paths: 10}}, index.NewMemory(), replica.Start{})
	st, want := withSpared(t, &shelltest.Loop{Replica: core})
	now, peer, seq := time.Unix(1e9, 0), signature.Actor{Node: signature.NodeID{9}, Incarnation: 1}, uint64(0)
	core.Step(now, replica.PeerUp{ID: peer.Node})
	apply := func(n int, sig signature.Signature) {
		now, seq = now.Add(time.Second), seq+1
		v := signature.Version{Dot: signature.Dot{Actor: peer, Seq: seq}, Stamp: int64(seq), Sig: sig}
		cs := signature.Changeset{Known: signature.VersionVector{peer: seq}}
		cs.Add(signature.PathVersions{Path: signature.Path(fmt.Sprint(n)), Versions: []signature.Version{v}})
		var done replica.Applied
		for _, task := range core.Step(now, replica.ChangesetIn{From: peer.Node, Changeset: cs}).Apply {
			done.Results = append(done.Results, replica.ApplyResult{Task: task, Found: signature.Inspection{Path: task.Path, Sig: sig}})
		}
		core.Step(now, done)
	}
	for n := range 1000 {
		apply(n, signature.Signature{Type: signature.Symlink, Target: fmt.Sprint(n)})
	}
	for n := range 100 {
		apply(n, signature.Signature{Type: signature.Absent})
	}
	st.ExpireSpared(t.Context())
	want(4, 0)
	defer func(was time.Duration) { expireFor = was }(expireFor)
	expireFor = time.Hour
	core.Step(now.Add(time.Minute), replica.Tick{})
	st.ExpireSpared(t.Context())
	want(1, 0)
}

func TestOtherJobsPassTheExpiryOfDeletions_I12(t *testing.T) {
	defer func(was time.Duration) { expireFor = was }(expireFor)
	expireFor = 0
	loop := &shelltest.Loop{Replica: replica.New(replica.Config{}, index.NewMemory(), replica.Start{})}
	st, want := withSpared(t, loop)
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
