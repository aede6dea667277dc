package bench

import (
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/node/control"
)

// replacedUnit measures small changes in one unit while another is replaced: after a split, and by a rollback.
func replacedUnit(b *testing.B, on string, table *report) {
	d := newDaemons(b, on, options{tree: "unit = \"*\"\n"})
	x, y := d.trees()
	files := 2 * sized().files
	fill(b, x+"/large/files", files)
	must(b, os.Mkdir(x+"/small", 0o755))
	image, err := os.Create(x + "/large/image")
	must(b, err)
	_, err = io.CopyN(image, rand.NewChaCha8([32]byte{1}), 2*sized().big)
	must(b, err)
	must(b, image.Close())
	same(b, d, time.Now())
	d.rest()

	n, what := 0, fmt.Sprintf("a unit of %d files and %d MiB ", files, 2*sized().big>>20)
	slowestUntil := func(done func() bool) (slowest time.Duration) {
		for began := time.Now(); !done(); {
			if time.Since(began) > patience(b) {
				b.Fatal("the large unit does not get done")
			}
			time.Sleep(100 * time.Millisecond) // or the changes would be gathered as a stream
			n++
			name, begin := fmt.Sprint("/small/f", n), time.Now()
			must(b, os.WriteFile(y+name, []byte(name), 0o644))
			slowest = max(slowest, until(b, begin, name, func() bool { return has(x+name, name) }))
		}
		return slowest
	}

	d.editAlone(d.nodes[0], x+"/large/edited", "loses")
	d.editAlone(d.nodes[1], y+"/large/edited", "wins")
	for _, n := range d.nodes {
		d.launch(n)
	}
	until(b, time.Now(), "the verdict", func() bool { return d.logged(d.nodes[0], "is being made ready") > 0 })
	begin := time.Now()
	slowest := slowestUntil(func() bool { return d.logged(d.nodes[0], "unit goes on") > 0 })
	table.ours(what+"loses a split: it is free after", "s", seconds(time.Since(begin)), "")
	table.ours(what+"loses a split: slowest small change", "s", seconds(slowest), "")

	client, last := d.nodes[0].client, &control.UnitRun{}
	ended := func() bool {
		last, err = client.LastRun(b.Context(), "data", "large")
		if must(b, err); last.Error != "" {
			b.Fatal(last.Error)
		}
		return !last.Running
	}
	must(b, client.SnapshotUnit(b.Context(), "data", "large", "before", false))
	slowestUntil(ended)
	must(b, os.Remove(x+"/large/edited"))
	d.rest()
	must(b, client.RollBackUnit(b.Context(), "data", "large", "before", false))
	slowest = slowestUntil(ended)
	table.ours(what+"is rolled back", "s", last.Seconds, "")
	table.ours(what+"is rolled back: it stands still", "s", last.Phases[len(last.Phases)-1].Seconds, "")
	table.ours(what+"is rolled back: slowest small change", "s", seconds(slowest), "")
	same(b, d, time.Now())
}

// logged counts how often a node's log has a text.
func (d *daemons) logged(n *daemon, text string) int {
	log, err := os.ReadFile(filepath.Join(n.dir, "log"))
	must(d.b, err)
	return strings.Count(string(log), text)
}

// editAlone writes a file on a node that has lost the others. All nodes are stopped afterwards.
func (d *daemons) editAlone(n *daemon, file, text string) {
	losses := func() int { return d.logged(n, "msg=lost ") }
	d.stop()
	before := losses()
	d.launch(n)
	until(d.b, time.Now(), "the loss", func() bool { return losses() > before })
	must(d.b, os.WriteFile(file, []byte(text), 0o644))
	until(d.b, time.Now(), "the edit", func() bool {
		s, err := n.status()
		return err == nil && s.Trees[0].Counters.VersionsMade > 0 && s.Trees[0].Queue == 0
	})
	d.stop()
}
