package crash

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// TestSwap_I9_I10 ends b before and after the exchange of a unit's folder for the variant
// of a, in every way. Whatever it finds then, the unit is one variant in every path, and in
// the end it is a's, and b's is kept whole.
func TestSwap_I9_I10(t *testing.T) {
	t.Parallel()
	for i, at := range []string{fail.JournalWritten.String(), fail.SwapReady.String(), fail.SwapDone.String(), fail.Applied.String()} {
		for j, how := range ways {
			if !long && (i+j)%2 == 1 {
				continue
			}
			t.Run(at+" "+how, func(t *testing.T) {
				t.Parallel()
				swap(t, "*", at, how)
			})
		}
	}
}

// TestSwapRoot_I9_I10 does that where the tree is one unit, in whose root one name after the
// other takes its place: what is found may be some of both, and is one variant once the
// daemon runs again.
func TestSwapRoot_I9_I10(t *testing.T) {
	t.Parallel()
	for i, at := range []string{fail.SwapReady.String(), fail.SwapPlace.String(), fail.SwapDone.String()} {
		for j, how := range ways {
			if !long && i != j%3 {
				continue
			}
			t.Run(at+" "+how, func(t *testing.T) {
				t.Parallel()
				swap(t, ".", at, how)
			})
		}
	}
}

func swap(t *testing.T, unit, at, how string) {
	c := cluster.New(t, cluster.Options{Nodes: 2, FS: cluster.XFS, DiskSize: 320 << 20, FailPoints: true, StateOnDisk: true,
		TreeConfig: "unit = \"" + unit + "\"\non_split_brain = \"prefer:a\"\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	c.WaitConnected(connectIn)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(os.MkdirAll(a.Path("c1", "sub"), 0o755))
	for i := range 10 {
		must(os.WriteFile(a.Path("c1", "sub", fmt.Sprint(i)), []byte(fmt.Sprint("common ", i)), 0o644))
	}
	c.WaitIdentical(convergeIn)
	c.Partition([]int{0}, []int{1})
	for n, other := range map[*cluster.Node]string{a: "b", b: "a"} {
		c.Until(n.Name+" has lost the other", convergeIn, func() string {
			if !strings.Contains(n.Log(), "msg=lost tree=data peers="+other) {
				return "not noticed"
			}
			return ""
		})
	}
	for n, from := range map[*cluster.Node]int{a: 0, b: 3} {
		for i := from; i < from+5; i++ {
			must(os.WriteFile(n.Path("c1", "sub", fmt.Sprint(i)), []byte(fmt.Sprint(n.Name, " has changed ", i)), 0o644))
		}
		must(os.WriteFile(n.Path("c1", "of-"+n.Name), []byte(n.Name), 0o644))
	}
	in := "c1"
	if unit == "." {
		in = ""
		must(os.WriteFile(a.Path("top"), []byte("a"), 0o644))
		must(os.WriteFile(b.Path("top"), []byte("b"), 0o600))
	}
	wins, loses := variant(t, a.Path(in)), variant(t, b.Path(in))
	c.Until("b has noted its changes", convergeIn, func() string {
		if s := b.TreeStatus(); s.Queue > 0 || s.Counters["versions_made"] < 6 {
			return fmt.Sprintf("%d versions, queue %d", s.Counters["versions_made"], s.Queue)
		}
		return ""
	})
	b.Kill9()
	b.Env = []string{"CLSYNC_FAIL=" + at + ":1:" + how, "CLSYNC_FAIL_DISK=" + b.Dir + "/fs"}
	b.Launch()
	c.Heal()
	if !b.Ended(convergeIn) {
		t.Fatalf("never came to %s", at)
	}
	if how != "kill" {
		b.Repower()
	}
	if is := variant(t, b.Path(in)); unit == "*" && !slices.Equal(is, wins) && !slices.Equal(is, loses) {
		t.Errorf("killed at %s, the unit is neither variant: %q\na's is %q\nb's is %q", at, is, wins, loses)
	}
	b.Env = nil
	b.Start()
	c.Until("the unit is a's", convergeIn, func() string {
		if is := variant(t, b.Path(in)); !slices.Equal(is, wins) {
			return fmt.Sprintf("%q", is)
		}
		return ""
	})
	c.WaitIdentical(convergeIn)
	kept, err := filepath.Glob(filepath.Join(b.Store(), "unit-*", "*", "content"))
	must(err)
	if len(kept) != 1 || !slices.Equal(variant(t, kept[0]), loses) {
		t.Errorf("b keeps %q, and had %q", kept, loses)
	}
}

// variant is all that a folder shows: paths, kinds, contents and facts.
func variant(t *testing.T, dir string) (all []string) {
	t.Helper()
	tree, err := compare.Scan(dir, compare.Contents)
	if err != nil {
		return []string{err.Error()}
	}
	for p, e := range tree {
		all = append(all, fmt.Sprintf("%s %+v", p, stateOf(e)))
	}
	slices.Sort(all)
	return all
}
