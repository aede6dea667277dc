package e2e

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
	"github.com/clsync/clsync/test/load"
)

// In the simulation only the holder of a unit writes in it. Here all nodes do, while the lease moves and daemons restart.
func TestRandomWritesBesideTheHolder_I1_I2(t *testing.T) {
	if os.Getenv("CLSYNC_SOAK") == "" {
		t.Skip("takes minutes: make soak runs it, with CLSYNC_SOAK=1")
	}
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			l := newLeased(t, 3, 0, []string{"", `point_interval = "0s"`}[seed%2])
			w := strayWriter{t: t, rnd: rand.New(rand.NewPCG(seed, 0)), history: &load.History{}}
			yield := func(n *cluster.Node) {
				must(t, os.RemoveAll(l.note(n, "runs")))
				out, err := n.Clsync("units", "yield", "c1")
				t.Logf("%s yields: %s, %v", n.Name, out, err)
			}
			for range 50 {
				switch n, x := l.Nodes[w.rnd.IntN(3)], w.rnd.IntN(20); {
				case x < 11:
					w.change(n)
				case !n.Running():
					n.Start()
				case x < 15:
					out, err := n.Clsync("units", "claim", "c1")
					if t.Logf("%s claims: %s, %v", n.Name, out, err); err == nil {
						must(t, os.WriteFile(l.note(n, "runs"), nil, 0o600))
					}
				case x < 17:
					yield(n)
				case x < 19:
					n.Stop()
				default:
					n.Kill9()
				}
				time.Sleep(time.Duration(w.rnd.IntN(600)) * time.Millisecond) // varies what the next step meets; no result depends on it
			}
			for _, n := range l.Nodes {
				if !n.Running() {
					n.Start()
				}
			}
			for _, n := range l.Nodes {
				yield(n)
			}
			l.WaitIdentical(3 * wait)
			if lost, err := load.Lost(w.history, l.Trees(), l.Stores()); err != nil || len(lost) > 0 {
				t.Errorf("lost: %q, %v", lost, err)
			}
		})
	}
}

// A strayWriter changes a few paths of c1, which all nodes share.
type strayWriter struct {
	t       *testing.T
	rnd     *rand.Rand
	history *load.History
	count   int
}

// change removes a path or puts a new file there, with the folders that it needs. The daemon works on the same paths,
// so any step may fail.
func (w *strayWriter) change(n *cluster.Node) {
	path := n.Path("c1")
	for depth := w.rnd.IntN(3); ; depth-- {
		if path = filepath.Join(path, []string{"a", "b", "c"}[w.rnd.IntN(3)]); depth == 0 {
			break
		}
		if fi, err := os.Lstat(path); err != nil || !fi.IsDir() {
			w.remove(n, path)
			w.t.Logf("mkdir %s: %v", path, os.Mkdir(path, 0o755))
		}
	}
	if w.remove(n, path); w.rnd.IntN(4) == 0 {
		return
	}
	content := fmt.Appendln(nil, "content", w.count)
	fresh := filepath.Join(n.Beside(), "fresh")
	must(w.t, os.WriteFile(fresh, content, 0o644))
	err := os.Link(fresh, path) // which overwrites nothing
	if w.t.Logf("write %s: %v", path, err); err == nil {
		w.history.Add(load.Write{Node: n.Name, Path: path, Sum: compare.SumOf(content)})
	}
	must(w.t, os.Remove(fresh))
}

// remove moves a path out of the tree, and so knows exactly which contents it has replaced.
func (w *strayWriter) remove(n *cluster.Node, path string) {
	w.count++
	must(w.t, os.MkdirAll(n.Beside(), 0o755))
	aside := filepath.Join(n.Beside(), fmt.Sprint("removed", w.count))
	err := os.Rename(path, aside)
	if w.t.Logf("remove %s: %v", path, err); err != nil {
		return
	}
	must(w.t, filepath.WalkDir(aside, func(p string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			w.history.Add(load.Write{Node: n.Name, Path: path, Replaces: []compare.Sum{compare.SumOf([]byte(read(w.t, p)))}})
		}
		return err
	}))
}
