package e2e

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

var (
	operatorFrom  = flag.Uint64("operator.from", 0, "the first seed of TestRandomOperator")
	operatorSeeds = flag.Uint64("operator.seeds", 16, "how many seeds it tries")
	operatorSteps = flag.Int("operator.steps", 0, "each seed repeats only so many kinds of steps: some faults need the same one many times in a row")
)

// An operator gives one command right after the other, and servers fail in between. Each start of the unit must find
// exactly its latest state, or after a death one that it has had since the last checkpoint.
func TestRandomOperator_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperator(t, seed)
		o.play(o.commonSteps())
	})
}

// The network fails every few seconds. No claim may go on without the changes of the former holder.
func TestRandomOutages_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperator(t, seed)
		o.play([]func(){o.outage})
	})
}

func (o *operator) commonSteps() []func() {
	return []func(){o.handOver, o.move, o.editAndMove, o.checkpoint, o.snapshot, o.rollBack, o.restart, o.standbyAway, o.reboot, o.death, o.rollingFailure, o.standbyCutOff, o.holderCutOff, o.outage}
}

func eachOperatorSeed(t *testing.T, test func(t *testing.T, seed uint64)) {
	if os.Getenv("CLSYNC_SOAK") == "" {
		t.Skip("takes minutes: make soak runs it, with CLSYNC_SOAK=1")
	}
	t.Parallel()
	for seed := *operatorFrom; seed < *operatorFrom+*operatorSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			test(t, seed)
		})
	}
}

// A former holder returns with changes of its own, and a command follows at once. So does one after the holder's restart.
func TestCommandsMeetReturningNodes_I9(t *testing.T) {
	t.Parallel()
	o := newOperator(t, 0)
	o.snapshot()
	o.states = append(o.states, o.transact(o.holder))
	o.death()
	o.checkpoint()
	o.down(o.holder)
	o.up(o.holder)
	o.rollBack()
	o.checkpoint()
}

const (
	operatorTTL   = 6 * time.Second
	withoutPoints = `point_interval = "0s"`
	withoutLeases = "lease = false"
)

type operator struct {
	*workload
	servers   []*cluster.Node
	holder    *cluster.Node  // or the last one
	states    []compare.Tree // of the unit, since all servers were known to have one
	loose     []compare.Kind // what the copies need not have in common
	neighbour *operator      // of a second unit, if there is one
	snapshots []takenSnapshot
	taken     int       // snapshots, also those that are gone
	restarted time.Time // a daemon, or when a voter may have last missed a move
	noPoints  bool      // a copy may show no moment of the unit
	noLeases  bool
}

type takenSnapshot struct {
	name  string
	on    *cluster.Node
	state compare.Tree
}

func newOperator(t *testing.T, seed uint64) *operator {
	return newOperatorOf(t, seed, cluster.Options{Nodes: 3, Observers: int(seed % 2)}, "")
}

func newOperatorOf(t *testing.T, seed uint64, options cluster.Options, tree string) *operator {
	options.Monitor, options.Config = cluster.Backends[seed/2%2], fmt.Sprintf("lease_ttl = %q\n", operatorTTL)
	if !strings.Contains(tree, withoutPoints) {
		tree += fmt.Sprintf("\npoint_interval = %q", []string{"500ms", "30s"}[seed/4%2])
	}
	if !strings.Contains(tree, withoutLeases) {
		tree += "\nlease = true"
	}
	l := newLeasedOf(t, options, []string{"a", "b", "c", "d", "e"}[:options.Nodes], tree)
	o := &operator{workload: newWorkload(l, rand.New(rand.NewPCG(seed, 0))), servers: l.Nodes[:options.Nodes-options.Observers]}
	o.noPoints, o.noLeases = strings.Contains(tree, withoutPoints), strings.Contains(tree, withoutLeases)
	t.Cleanup(o.logStatus)
	l.begin(o.servers...)
	l.vote()
	o.states = []compare.Tree{o.scan(l.Nodes[0])}
	o.start(l.Nodes[0])
	o.checkpoint()
	return o
}

func (o *operator) logStatus() {
	for _, n := range o.servers {
		if o.t.Failed() && n.Running() {
			out, err := n.Clsync("status")
			o.log(n, out, err)
			out, err = n.Clsync("verify")
			o.log(n, out, err)
		}
	}
}

// play takes 20 of the steps at random, with some work before each.
func (o *operator) play(steps []func()) {
	if *operatorSteps > 0 {
		o.rnd.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
		steps = steps[:min(len(steps), *operatorSteps)]
	}
	for range 20 {
		o.work()
		pick(o.rnd, steps)()
	}
	o.stop()
	o.WaitIdenticalBut(wait, o.loose...)
	o.expectLatest(o.holder)
}

func (o *operator) standby() *cluster.Node {
	return pick(o.rnd, slices.DeleteFunc(slices.Clone(o.servers), func(n *cluster.Node) bool { return n == o.holder }))
}

func (o *operator) latest() compare.Tree { return o.states[len(o.states)-1] }

func (o *operator) diff(a, b compare.Tree) []compare.Difference {
	return compare.Without(compare.Diff(a, b), o.loose...)
}

func (o *operator) expectLatest(n *cluster.Node) {
	o.t.Helper()
	if ds := o.diff(o.latest(), o.scan(n)); len(ds) > 0 {
		o.t.Fatalf("%s does not have the latest state: %v", n.Name, ds)
	}
}

// run gives a command that must succeed.
func (o *operator) run(n *cluster.Node, verb string, args ...string) string {
	o.t.Helper()
	o.log(n, verb, o.name, args)
	out, err := n.Clsync(append([]string{"units", verb, o.name}, args...)...)
	o.log(n, out)
	must(o.t, err)
	return out
}

// pause varies what the next step meets. No result depends on it.
func (o *operator) pause() {
	time.Sleep(pick(o.rnd, []time.Duration{0, 0, 10, 100, 700}) * time.Millisecond)
}

func (o *operator) work() {
	for range o.rnd.IntN(4) {
		o.states = append(o.states, o.transact(o.holder))
		o.pause()
	}
}

func (o *operator) take(n *cluster.Node, flags ...string) (c control.Claimed) {
	if !o.noLeases {
		must(o.t, json.Unmarshal([]byte(o.run(n, "claim", append(flags, "--wait", "60s", "--json")...)), &c))
	}
	o.log(n, "unit started")
	must(o.t, os.WriteFile(o.note(n, "runs"), nil, 0o600))
	o.holder = n
	return c
}

func (o *operator) start(n *cluster.Node) {
	o.t.Helper()
	if o.noLeases { // no claim waits for the last changes
		o.WaitIdenticalBut(wait, o.loose...)
	}
	o.take(n)
	o.expectLatest(n)
}

func (o *operator) stop() {
	o.end(o.holder)
	if !o.noLeases {
		o.run(o.holder, "yield")
	}
}

func (o *operator) handOver() {
	to := o.standby()
	o.run(o.holder, "handover", to.Name)
	o.holder = to
	o.expectLatest(to)
}

func (o *operator) move() {
	o.stop()
	o.pause()
	o.start(pick(o.rnd, o.servers))
}

func (o *operator) editAndMove() {
	o.stop()
	o.work()
	next := pick(o.rnd, o.servers)
	if next == o.holder { // as points.md asks: if it died at once, no other node could tell that it lacks the end of the edit
		o.awaitLatest()
	}
	o.start(next)
}

// awaitLatest waits until all servers have the latest state.
func (o *operator) awaitLatest() {
	for _, n := range o.servers {
		o.Until(n.Name+" has the latest state", wait, func() string {
			got, err := compare.Scan(n.Path(o.name), compare.Contents)
			if ds := o.diff(o.latest(), got); err != nil || len(ds) > 0 {
				return fmt.Sprint(ds, err)
			}
			return ""
		})
	}
}

func (o *operator) checkpoint() {
	o.run(o.holder, "checkpoint")
	o.states = []compare.Tree{o.latest()}
	for _, n := range o.servers {
		o.expectLatest(n)
	}
}

func (o *operator) snapshot() {
	o.taken++
	s := takenSnapshot{fmt.Sprint("s", o.taken), o.holder, o.latest()}
	o.run(s.on, "snapshot", s.name)
	o.snapshots = append(o.snapshots, s)
}

func (o *operator) rollBack() {
	if len(o.snapshots) == 0 {
		o.snapshot()
		o.work()
	}
	s := pick(o.rnd, o.snapshots)
	o.run(s.on, "rollback", s.name)
	o.holder, o.states = s.on, append(o.states, s.state)
	o.expectLatest(s.on)
}

func (o *operator) down(n *cluster.Node) {
	if o.rnd.IntN(2) == 0 {
		o.log(n, "daemon stopped")
		n.Stop()
	} else {
		o.log(n, "daemon killed")
		n.Kill9()
	}
}

func (o *operator) up(n *cluster.Node) {
	o.log(n, "daemon started")
	n.Start()
	o.WaitConnected(wait)
	if o.restarted = time.Now(); o.neighbour != nil {
		o.neighbour.restarted = o.restarted
	}
}

func (o *operator) restart() {
	n := pick(o.rnd, o.Nodes)
	o.down(n)
	o.up(n)
}

func (o *operator) standbyAway() {
	n := o.standby()
	o.down(n)
	o.work()
	o.up(n)
}

// crash ends the holder's daemon and workload. Its last changes are not recorded.
func (o *operator) crash() *cluster.Node {
	o.log(o.holder, "crash")
	o.holder.Kill9()
	o.end(o.holder)
	o.work()
	return o.holder
}

func (o *operator) reboot() {
	o.up(o.crash())
	o.start(pick(o.rnd, o.servers))
}

func (o *operator) death() {
	dead := o.crash()
	o.takeOver()
	o.up(dead)
}

// rollingFailure cuts the third voter off as soon as a former holder is back. That one must vote for the new holder.
func (o *operator) rollingFailure() {
	dead := o.crash()
	o.takeOver()
	o.up(dead)
	o.cutOff(o.Nodes[slices.IndexFunc(o.Nodes, func(n *cluster.Node) bool { return n != dead && n != o.holder })])
	time.Sleep(operatorTTL) // a lease that is not renewed ends within that
	if o.noted(o.holder, "runs").IsZero() {
		o.t.Fatalf("%s has stopped the unit, although %s is back", o.holder.Name, dead.Name)
	}
	o.heal()
}

// cutOff cuts the links of a node.
func (o *operator) cutOff(n *cluster.Node) {
	o.log(n, "cut off")
	var others []int
	for i, other := range o.Nodes {
		if other != n {
			others = append(others, i)
		}
	}
	o.Partition([]int{slices.Index(o.Nodes, n)}, others)
}

func (o *operator) heal() {
	o.log(o.holder, "links are back")
	o.Heal()
	o.WaitConnected(wait)
}

// awaitVoters waits until a voter that has missed a move renews the lease again.
func (o *operator) awaitVoters() {
	time.Sleep(time.Until(o.restarted.Add(operatorTTL + operatorTTL/6))) // its last grant has run out by then
}

func (o *operator) standbyCutOff() {
	o.awaitVoters()
	n := o.standby()
	o.cutOff(n)
	o.work()
	if o.rnd.IntN(2) == 0 {
		o.WaitLost(wait, o.holder, n)
		o.work()
	}
	o.heal()
	// A session may outlast a short cut, and still end while TCP waits to send again. A question returns once that is settled.
	_, _ = o.holder.Clsync("verify", "data", "no such path")
	o.WaitConnected(wait)
}

func (o *operator) holderCutOff() {
	o.cutOff(o.holder)
	o.work()
	o.takeOver()
	o.heal()
}

// outage cuts all links until the holder has ended the unit. Nothing may be lost by that.
func (o *operator) outage() {
	o.log(o.holder, "all links are cut")
	o.Partition([]int{0}, []int{1}, []int{2})
	o.work()
	o.Until("c1 has ended", wait, func() string {
		if !o.noted(o.holder, "runs").IsZero() {
			return "not yet"
		}
		return ""
	})
	o.heal()
	o.start(pick(o.rnd, o.servers))
	o.WaitConnected(wait) // a session may end after the links are back, while TCP still waits to send again
}

// takeOver starts the unit on a standby, without its holder.
func (o *operator) takeOver(flags ...string) {
	root, err := os.Open(o.holder.Tree())
	must(o.t, err)
	must(o.t, errors.Join(unix.Syncfs(int(root.Fd())), root.Close())) // a later claim may start from that disk, also after a power cut
	n := o.standby()
	if n.Program == "" { // the first release has no such flag
		flags = append(flags, "--outdated") // it may not have followed since its own death
	}
	if o.noLeases { // no claim waits for a point that is landing
		o.run(n, "hold")
	}
	o.expectKnown(o.take(n, flags...))
	if o.noLeases {
		o.run(n, "unhold")
	}
	o.work()
	if o.noLeases {
		time.Sleep(100 * time.Millisecond) // file times are coarse, and the newest change wins
		o.noticeStart()
	}
}

// expectKnown checks the state from which the holder starts after a death.
func (o *operator) expectKnown(c control.Claimed) {
	o.t.Helper()
	got := o.scan(o.holder)
	known := slices.ContainsFunc(o.states, func(s compare.Tree) bool { return len(o.diff(s, got)) == 0 })
	if !known && !o.noPoints && (c.Point == nil || c.Point.Consistent) {
		for i, s := range o.states {
			o.t.Log(i, o.diff(s, got))
		}
		o.t.Fatalf("%s starts from a state that the unit never had, or from one before the last checkpoint", o.holder.Name)
	}
	o.states = append(o.states, got)
}
