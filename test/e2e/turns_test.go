package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

// In turns, one node's user links, renames and rewrites a few names without pause. The other node has
// nothing to add: it makes no version, and no node keeps a conflict. It is played in the soak.
func TestOneWriterAtATime_I1_I3(t *testing.T) {
	if os.Getenv("CLSYNC_SOAK") == "" {
		t.Skip("needs CLSYNC_SOAK=1")
	}
	backends(t, func(t *testing.T, monitor string) {
		c := connected(t, cluster.Options{Nodes: 2, Monitor: monitor})
		rnd := rand.New(rand.NewPCG(20, 27))
		for turn := range 20 {
			writer, idle := c.Nodes[turn/5%2], c.Nodes[1-turn/5%2]
			before, written := idle.TreeStatus().Counters["versions_made"], writer.TreeStatus().Counters["versions_made"]
			for range 300 {
				for range rnd.IntN(20) {
					_ = tangle(rnd, writer) // most names are taken, or lead nowhere
				}
				time.Sleep(time.Duration(rnd.IntN(5)) * time.Millisecond)
			}
			c.WaitIdentical(longWait)
			c.WaitQuiet(longWait)
			if writer.TreeStatus().Counters["versions_made"] == written {
				t.Fatalf("turn %d: %s changed nothing", turn, writer.Name)
			}
			if made := idle.TreeStatus().Counters["versions_made"] - before; made != 0 {
				t.Fatalf("turn %d: %s made %d versions while only %s wrote", turn, idle.Name, made, writer.Name)
			}
		}
		for _, store := range c.Stores() {
			kept, err := filepath.Glob(store + "/*/*")
			must(t, err)
			for _, entry := range kept {
				if filepath.Base(filepath.Dir(entry)) != "emptied" { // a new file is empty for a moment
					t.Errorf("kept: %s", read(t, entry+"/meta.json"))
				}
			}
		}
	})
}

// tangle makes one change among so few names and contents that they meet all the time.
func tangle(rnd *rand.Rand, n *cluster.Node) error {
	pick := func(from string) string { return string(from[rnd.IntN(len(from))]) }
	folder := func() string { return n.Path([]string{pick("ABC"), pick("ABC")}[:1+rnd.IntN(2)]...) }
	file := func() string { return filepath.Join([]string{n.Tree(), folder()}[rnd.IntN(2)], pick("abcdef")) }
	switch op, p := rnd.IntN(40), file(); {
	case op < 6:
		if err := os.WriteFile(p+"~", []byte(pick("12345")), 0o644); err != nil {
			return err
		}
		return os.Rename(p+"~", p)
	case op < 10:
		return os.WriteFile(p, fmt.Append(nil, rnd.Uint64()), 0o644)
	case op < 19:
		return os.Link(file(), p)
	case op < 23:
		return os.Rename(file(), p)
	case op < 25:
		return os.Rename(folder(), folder())
	case op < 28:
		return os.Chmod(p, 0o600|os.FileMode(rnd.IntN(0o100)))
	case op < 31:
		return os.Chtimes(p, time.Time{}, time.Now())
	case op < 36:
		return os.Remove(p)
	case op < 39:
		return os.MkdirAll(folder(), 0o755)
	}
	return os.RemoveAll(folder())
}
