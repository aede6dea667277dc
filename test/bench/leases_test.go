package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/node/control"
)

// manyLeases has one of three nodes claim many units, and measures what holding them costs.
func manyLeases(b *testing.B, on string, table *report) {
	const units, rest = 500, 20 * time.Second
	d := newDaemons(b, on, options{nodes: 3, top: "voters = [\"a\", \"b\", \"c\"]\n", tree: "unit = \"*\"\nlease = true\n"})
	x, y := d.trees()
	for i := range units {
		must(b, os.Mkdir(fmt.Sprintf("%s/c%d", x, i), 0o755))
	}
	same(b, d, time.Now()) // which waits until the voters vote
	d.rest()
	what := fmt.Sprintf("%d leases: ", units)

	begin := time.Now()
	var claims errgroup.Group
	claims.SetLimit(32)
	for i := range units {
		claims.Go(func() error {
			_, err := d.nodes[0].client.ClaimUnit(b.Context(), "data", fmt.Sprint("c", i), control.ClaimAsk{})
			return err
		})
	}
	must(b, claims.Wait())
	table.ours(what+"claimed", "s", seconds(time.Since(begin)), "")

	d.rest()
	before := used(b)
	time.Sleep(rest) // the time that is measured
	table.ours(what+"CPU of three nodes at rest", "% of a core", 100*(used(b)-before).Seconds()/rest.Seconds(), "")

	const waiting = 50
	standby, stop := context.WithCancel(b.Context())
	var commands sync.WaitGroup
	for i := range waiting {
		commands.Go(func() {
			out, _ := exec.CommandContext(standby, program(b), "units", "claim", fmt.Sprint("c", i), "--wait", "24h", "--config", d.nodes[1].dir+"/clsync.toml").CombinedOutput()
			if standby.Err() == nil {
				b.Errorf("a claim has not waited: %s", out)
			}
		})
	}
	time.Sleep(rest / 4) // for their start; nothing is judged by this
	before = used(b)
	time.Sleep(rest) // the time that is measured
	table.ours(what+fmt.Sprintf("the same while another node waits for %d, with its commands", waiting), "% of a core", 100*(used(b)-before).Seconds()/rest.Seconds(), "")
	stop()
	commands.Wait()

	var took []time.Duration
	for i := range sized().others {
		time.Sleep(100 * time.Millisecond) // or the changes would be gathered as a stream
		name, begin := fmt.Sprint("/c0/empty", i), time.Now()
		must(b, os.WriteFile(x+name, nil, 0o644))
		took = append(took, until(b, begin, name, func() bool { return !gone(y + name) }))
	}
	table.took(what+"an empty file", d.name(), took)
}

// idleUnits measures what running units cost in which nothing changes. Each holds its lease, and makes points as by default.
func idleUnits(b *testing.B, on string, table *report) {
	const units, interval = 20, 30 * time.Second
	hooks := unitHooks(b, on)
	d := newDaemons(b, on, options{top: "voters = [\"a\", \"b\"]\n", tree: fmt.Sprintf("unit = \"*\"\nlease = true\nhooks = %q\n", hooks)})
	x, _ := d.trees()
	begin, what := time.Now(), fmt.Sprintf("%d units of %d files: ", units, sized().files)
	for i := range units {
		fill(b, fmt.Sprintf("%s/c%d", x, i), sized().files)
	}
	table.ours(what+"made while the new voters do not vote yet", "s", seconds(same(b, d, begin)), "")
	d.rest()
	for i := range units {
		_, err := d.nodes[0].client.ClaimUnit(b.Context(), "data", fmt.Sprint("c", i), control.ClaimAsk{})
		must(b, errors.Join(err, os.WriteFile(fmt.Sprintf("%s/c%d/on", x, i), nil, 0o644)))
	}
	awaitFollowed(b, d, units)
	time.Sleep(interval + interval/2) // past the second points, which read the new files again; nothing is judged by this
	before := used(b)
	time.Sleep(2 * interval) // the time that is measured: two points of each unit
	table.ours(what+"CPU of both nodes while they run idle", "% of a core", 100*(used(b)-before).Seconds()/(2*interval).Seconds(), "")
}
