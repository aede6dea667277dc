package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/rules"
	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// The simulation has neither ignore patterns nor receive-only nodes. Here they come and go while users work.
func TestRandomTreeSettings_I1_I4(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		options := cluster.Options{Nodes: 2 + int(seed%2), TreeConfig: "brake_percent = 100\n"}
		r := &recovery{Cluster: connected(t, options), t: t, rnd: rand.New(rand.NewPCG(seed, 0))}
		r.plain = seed/2%2 == 0 // a change through an ignored link would wait for the scan
		r.work(r.Nodes[0], 40)
		r.expect()
		for range 4 {
			order := r.rnd.Perm(len(r.Nodes))
			pick(r.rnd, []func(n, other *cluster.Node){r.backupNode, r.ignoreOnOne})(r.Nodes[order[0]], r.Nodes[order[1]])
			r.expect()
		}
		if r.plain {
			r.ignoreOnAll()
		}
	})
}

// set adds a line to a node's tree, by a restart or a reload, until undo is called.
func (r *recovery) set(n *cluster.Node, line string, restart bool) (undo func()) {
	file := filepath.Join(n.Dir, "clsync.toml")
	was := read(r.t, file)
	use := func(text string) {
		r.log(n, "CONFIGURE", strings.TrimSpace(strings.TrimPrefix(text, was)), restart)
		if !restart {
			reload(r.t, r.Cluster, n, "clsync.toml", func(string) string { return text })
			return
		}
		n.Stop()
		write(r.t, file, text)
		n.Start()
	}
	use(was + line)
	return func() { use(was) }
}

func (r *recovery) pattern() (line string, compiled *rules.Rules) {
	pattern := pick(r.rnd, []string{"q", "/p", "/*/*", "[rs]"})
	compiled, err := rules.Compile([]string{pattern}, nil)
	must(r.t, err)
	return fmt.Sprintf("ignore = [%q]\n", pattern), compiled
}

func (r *recovery) ignoreOnOne(n, other *cluster.Node) {
	line, _ := r.pattern()
	undo := r.set(n, line, r.rnd.IntN(3) == 0)
	r.work(other, 20)
	r.WaitConnected(wait)
	r.WaitAtRest(wait)
	undo()
}

// ignoreOnAll expects what is not ignored to be as the users have left it. Ignored names change the times of their folders.
func (r *recovery) ignoreOnAll() {
	line, compiled := r.pattern()
	replicated := func(all compare.Tree) compare.Tree {
		maps.DeleteFunc(all, func(p string, e *compare.Entry) bool {
			if e.Type == unix.S_IFDIR {
				e.MTime = 0
			}
			return compiled.Ignored(signature.Path(p), e.Type == unix.S_IFDIR)
		})
		return all
	}
	for _, n := range r.Nodes {
		r.set(n, line, r.rnd.IntN(5) == 0)
	}
	r.WaitConnected(wait)
	r.WaitAtRest(wait)
	for range 5 {
		if r.work(pick(r.rnd, r.Nodes), 20); r.rnd.IntN(3) == 0 {
			r.kill(pick(r.rnd, r.Nodes))
		}
		r.WaitConnected(wait)
		r.WaitAtRest(wait)
		for _, n := range r.Nodes {
			if ds := compare.Diff(replicated(r.want), replicated(r.scan(n))); len(ds) > 0 {
				r.t.Fatalf("the users' tree, and that of %s: %v", n.Name, ds)
			}
		}
	}
}

// backupNode has users work on a receive-only node too, which is then promoted.
func (r *recovery) backupNode(n, other *cluster.Node) {
	promote := r.set(n, receiveOnly, true)
	for range 3 {
		stopped := r.rnd.IntN(4) == 0
		if stopped {
			n.Stop()
		}
		before := sums(r.t, n.Tree())
		r.work(n, 8)
		own := sums(r.t, n.Tree())
		if r.rnd.IntN(2) == 0 {
			r.WaitAtRest(wait)
		}
		if r.work(other, 20); stopped {
			n.Start()
		} else if r.rnd.IntN(3) == 0 {
			r.kill(pick(r.rnd, []*cluster.Node{n, other}))
		}
		r.WaitConnected(wait)
		r.WaitAtRest(wait)
		if ds := compare.Diff(r.want, r.scan(other)); len(ds) > 0 {
			r.t.Fatalf("the users' tree, and that of the source: %v", ds)
		}
		r.expectReported(n)
		left := sums(r.t, n.Tree(), n.Store())
		for sum, p := range own {
			if before[sum] == "" && left[sum] == "" {
				r.t.Fatalf("the backup node has lost its own %s", p)
			}
		}
	}
	promote()
	r.WaitConnected(wait)
	r.WaitAtRest(wait)
	r.WaitDecided(wait)
	r.remember(n) // the nodes need only agree
}

// sums has a path for each content beneath these folders, except the empty one.
func sums(t *testing.T, folders ...string) map[compare.Sum]string {
	all := map[compare.Sum]string{}
	for _, folder := range folders {
		tree, err := compare.Scan(folder, compare.Contents)
		if !errors.Is(err, fs.ErrNotExist) {
			must(t, err)
		}
		for p, e := range tree {
			if e.Size > 0 {
				all[e.Sum] = p
			}
		}
	}
	return all
}

// expectReported expects a backup node to name each path in which it differs from the users' tree.
func (r *recovery) expectReported(n *cluster.Node) {
	local := n.TreeStatus().LocalPaths
	for _, d := range compare.Without(compare.Diff(r.want, r.scan(n)), compare.Links) {
		if !slices.ContainsFunc(local, func(b cluster.Block) bool { return b.Path == d.Path }) {
			r.t.Fatalf("the users' tree, and that of the backup node: %v; it reports %v", d, local)
		}
	}
}
