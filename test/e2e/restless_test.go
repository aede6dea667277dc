package e2e

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
	"github.com/clsync/clsync/test/load"
)

// TestNeverAtRest_I4_I12 appends to a log every 200 µs, so that it never lies still
// for as long as reading it takes. b shows beginnings of it, one after the other,
// and in the end all of it.
func TestNeverAtRest_I4_I12(t *testing.T) {
	t.Parallel()
	tests := map[string]cluster.Options{
		"its beginning":    {FS: cluster.Tmpfs},
		"a clone":          {FS: cluster.XFS},
		"put off as large": {FS: cluster.XFS, TreeConfig: `big_size = "10MiB"` + "\n" + `big_delay = "2s"` + "\n"},
	}
	for what, options := range tests {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			c := connected(t, options)
			a, b := c.Nodes[0], c.Nodes[1]
			log, err := os.OpenFile(a.Path("log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o640)
			must(t, err)
			defer log.Close()
			const before = 12 << 20
			begun, enough := make(chan struct{}), make(chan struct{})
			began := time.Now()
			var g errgroup.Group
			g.Go(func() error {
				tick := time.NewTicker(time.Millisecond)
				defer tick.Stop()
				// The file is there and written to before it can be read once.
				if _, err := log.WriteString(strings.Repeat("so much was there before the first line\n", before/40)); err != nil {
					return err
				}
				close(begun)
				for i := 0; ; i++ {
					select {
					case <-enough:
						return nil
					case <-tick.C:
					}
					if _, err := fmt.Fprintf(log, "line %d\n", i); err != nil {
						return err
					}
				}
			})
			<-begun
			states, last := 0, int64(0)
			for states < 2 && time.Since(began) < longWait {
				time.Sleep(50 * time.Millisecond) // the pace of the reader
				st, err := os.Stat(b.Path("log"))
				if os.IsNotExist(err) || err == nil && st.Size() == last {
					continue
				}
				must(t, err)
				shown, err := os.ReadFile(b.Path("log"))
				must(t, err)
				had, err := os.ReadFile(a.Path("log"))
				must(t, err)
				if !bytes.HasPrefix(had, shown) {
					t.Fatalf("b shows %d bytes that a never had", len(shown))
				}
				if int64(len(shown)) < last {
					t.Errorf("b shows %d bytes after %d", len(shown), last)
				}
				states, last = states+1, int64(len(shown))
				t.Logf("state %d after %v", states, time.Since(began))
			}
			close(enough)
			must(t, g.Wait())
			if states == 0 {
				t.Errorf("b shows nothing of it within %v, as long as it is written to", longWait)
			}
			t.Log("the same after ", c.WaitIdentical(wait))
			c.AssertNoStaging()
			for _, n := range c.Nodes {
				if kept, err := os.ReadDir(n.Store()); err != nil || len(kept) != 0 {
					t.Errorf("%s has kept %v, %v", n.Name, kept, err)
				}
			}
		})
	}
}

// TestEditOfNeverAtRest_I2 replaces on b what a never stops to write: a's program
// keeps its file, and both states are kept.
func TestEditOfNeverAtRest_I2(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	var wrote strings.Builder
	wrote.WriteString(strings.Repeat("so much was there before the first line\n", 1<<20))
	must(t, put(a, "log", wrote.String()))
	c.WaitIdentical(wait)
	log, err := os.OpenFile(a.Path("log"), os.O_WRONLY|os.O_APPEND, 0)
	must(t, err)
	defer log.Close()
	before, err := log.Stat()
	must(t, err)
	stop := make(chan struct{})
	var g errgroup.Group
	g.Go(func() error {
		tick := time.NewTicker(200 * time.Microsecond)
		defer tick.Stop()
		for i := 0; ; i++ {
			select {
			case <-stop:
				return nil
			case <-tick.C:
			}
			line := fmt.Sprintf("line %d\n", i)
			wrote.WriteString(line)
			if _, err := log.WriteString(line); err != nil {
				return err
			}
		}
	})
	longer := func(what string) {
		t.Helper()
		c.Until(what, longWait, func() string { // a snapshot may wait a minute for its fetch before the next is taken
			st, err := os.Stat(b.Path("log"))
			switch {
			case err != nil:
				return err.Error()
			case st.Size() <= before.Size():
				return fmt.Sprintf("b shows %d bytes", st.Size())
			}
			return ""
		})
	}
	longer("a moment on b")
	const edit = "b's own\n"
	must(t, put(b, "log", edit))
	longer("a later moment on b")
	close(stop)
	must(t, g.Wait())
	c.WaitIdentical(wait)
	after, err := os.Stat(a.Path("log"))
	must(t, err)
	if !os.SameFile(before, after) || read(t, a.Path("log")) != wrote.String() {
		t.Errorf("a shows %d bytes in inode %d; %d bytes were written to inode %d", after.Size(), inode(after), wrote.Len(), inode(before))
	}
	var h load.History
	h.Add(load.Write{Node: "b", Path: "log", Sum: compare.SumOf([]byte(edit))})
	nothingLost(t, c, &h)
	c.AssertNoStaging()
}

// TestChangesUnderEveryFetch_I12: files that lie still for long enough to be looked at, and
// never for as long as it takes to fetch them. b shows moments of them all the same, of the
// one that grows and of the one that is written over; then all.
func TestChangesUnderEveryFetch_I12(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{FS: cluster.Ext4})
	a, b := c.Nodes[0], c.Nodes[1]
	grows, err := os.Create(a.Path("grows"))
	must(t, err)
	defer grows.Close()
	over, err := os.Create(a.Path("over"))
	must(t, err)
	defer over.Close()
	stop := make(chan struct{})
	var g errgroup.Group
	g.Go(func() error {
		tick := time.NewTicker(2 * time.Millisecond)
		defer tick.Stop()
		for i := 0; ; i++ {
			select {
			case <-stop:
				return nil
			case <-tick.C:
			}
			if _, err := fmt.Fprintf(grows, "line %d\n", i); err != nil {
				return err
			}
			if _, err := over.WriteAt(fmt.Appendf(nil, "%09d\n", i), 0); err != nil {
				return err
			}
		}
	})
	for _, name := range []string{"grows", "over"} {
		last := ""
		for i := range 3 { // it goes on, and not once by luck
			took := c.Until(fmt.Sprintf("%s is shown on b for time %d", name, i+1), longWait, func() string {
				now, err := os.ReadFile(b.Path(name))
				if err != nil || len(now) == 0 || string(now) == last {
					return fmt.Sprintf("%d bytes, %v", len(now), err)
				}
				last = string(now)
				return ""
			})
			t.Logf("%s: %d bytes after %v", name, len(last), took)
		}
	}
	close(stop)
	must(t, g.Wait())
	c.WaitIdentical(wait)
	c.AssertNoStaging()
}
