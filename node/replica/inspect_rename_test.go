package replica

import (
	"fmt"
	"testing"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// If more files are renamed than fit into a batch, each move goes with its own deletion. Otherwise
// an inspection would take our move for a user's deletion.
func TestLargeRename_I2(t *testing.T) {
	store, err := index.Open(t.TempDir(), index.Proof{BootID: "boot", Mount: 1}) // that finds contents among many
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	const n = applyBatch + 1000
	is := map[signature.Path]signature.Version{}
	for i := range uint64(n) {
		from, to := signature.Path(fmt.Sprintf("z%05d", i)), signature.Path(fmt.Sprintf("a%05d", i))
		v := othersVersion(i+1, file(string(from), 0o644))
		store.Put(signature.Record{Path: from, Versions: []signature.Version{v}, Applied: signature.Applied{Version: v, Form: signature.Plain},
			OnDisk: v.Sig, Stat: signature.Stat{Ino: i + 10, Links: 1}})
		is[to] = othersVersion(n+i+1, v.Sig)
		is[from] = othersVersion(2*n+i+1, signature.Signature{Type: signature.Absent})
	}
	c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}}, store, Start{Known: signature.VersionVector{other: n}})
	c.Step(epoch, PeerUp{ID: other.Node})
	fx := c.Step(epoch, changesetOf(3*n, is))
	deletes, moves := map[signature.Path]bool{}, 0
	for _, task := range fx.Apply {
		deletes[task.Path] = !task.Target.Exists()
	}
	for _, task := range fx.Apply {
		if task.Source == FromMove {
			moves++
			if !deletes[task.Name] {
				t.Fatalf("%s is moved to %s without its own delete in a batch of %d", task.Name, task.Path, len(fx.Apply))
			}
		}
	}
	if moves != applyBatch {
		t.Errorf("%d are moved, not %d", moves, applyBatch)
	}
}
