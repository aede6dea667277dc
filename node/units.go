package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/hook"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// Names of the programs in a tree's folder of hooks.
const (
	hookRunning = hook.Running
	hookFreeze  = "freeze" // make it stand still, its files included
	hookThaw    = "thaw"   // let it go on
	hookStart   = "start"  // start it, and return once it runs
	hookStop    = hook.Stop
)

// gateFresh is how old an answer of the running program may be when something is to be
// applied into its unit. WINDOW: what is started by itself, without a claim, within that time
// before a batch is applied, or while it is, has that applied into it. gateAgain is how often one that ran is asked about.
const (
	gateFresh = 250 * time.Millisecond
	gateAgain = 2 * time.Second
)

// runsHere is why most units are closed.
const runsHere = "runs here"

// gates say into which units nothing may be applied, because what is in them runs here.
type gates struct {
	telling sync.Mutex    // held until the core has been told, so that it hears the latest last
	news    chan struct{} // capacity 1: a gate was shut or opened
	mu      sync.Mutex
	asked   map[unit.Name]gate
}

type gate struct {
	at    time.Time
	since time.Time // of why
	why   string    // empty: open
	lease bool      // because of what node/lease says, which may change at any time
}

// hooked tells whether a tree has a program of that name.
func (t *tree) hooked(name string) bool { return hook.Has(t.cfg.Load().Hooks, name) }

func (t *tree) factsOf(u unit.Name, peer string) hook.Unit {
	return hook.Unit{Node: t.node.name, Tree: t.name, Root: t.cfg.Load().Path, Unit: string(u), Peer: peer}
}

// runHook runs a program of the tree about a unit. Its exit status is in the answer.
func (t *tree) runHook(ctx context.Context, name string, u unit.Name, peer string) (hook.Answer, error) {
	return t.runProgram(ctx, name, t.factsOf(u, peer), time.Duration(t.cfg.Load().HookTimeout))
}

func (t *tree) runProgram(ctx context.Context, name string, f hook.Unit, timeout time.Duration) (hook.Answer, error) {
	a, err := f.Run(ctx, t.cfg.Load().Hooks, name, timeout)
	t.log.Debug("hook", "hook", name, "unit", signature.Quote(f.Unit), "code", a.Code, "took", a.Took, "err", err)
	return a, err
}

// mustHook runs a program of which any exit status but 0 is a failure.
func (t *tree) mustHook(ctx context.Context, name string, u unit.Name, peer string) error {
	return t.within(ctx, name, t.factsOf(u, peer), time.Duration(t.cfg.Load().HookTimeout))
}

// within is mustHook with facts and a timeout of its own.
func (t *tree) within(ctx context.Context, name string, f hook.Unit, timeout time.Duration) error {
	if err := hook.Done(t.runProgram(ctx, name, f, timeout)); err != nil {
		return fmt.Errorf("hook %s of %s on %s: %w", name, signature.Quote(f.Unit), t.node.name, err)
	}
	return nil
}

// runs asks the running program whether what is in the unit runs here. Without such a
// program nothing is known to run. An error means that it is not known.
func (t *tree) runs(ctx context.Context, u unit.Name) (bool, error) {
	if !t.hooked(hookRunning) {
		return false, nil
	}
	runs, _, err := t.askRunning(ctx, u)
	return runs, err
}

// stopUnit runs the hook stop, and returns once the unit no longer runs.
func (t *tree) stopUnit(ctx context.Context, u unit.Name) error {
	if err := t.mustHook(ctx, hookStop, u, ""); err != nil {
		return err
	}
	return t.awaitExit(ctx, u)
}

func (t *tree) awaitExit(ctx context.Context, u unit.Name) error {
	if err := hook.AwaitExit(ctx, func() (bool, error) { return t.runs(ctx, u) }); err != nil {
		return fmt.Errorf("hook %s of %s returned, and %w", hookStop, u.Quote(), err)
	}
	return nil
}

// askRunning runs that program, and also returns what it has printed.
func (t *tree) askRunning(ctx context.Context, u unit.Name) (runs bool, says []byte, err error) {
	a, err := t.runHook(ctx, hookRunning, u, "")
	if runs, err = hook.Yes(a, err); err != nil {
		return false, nil, fmt.Errorf("hook %s of %s on %s: %w", hookRunning, u.Quote(), t.node.name, err)
	}
	if runs {
		t.ranMu.Lock()
		t.ranAt[u] = clock.Now()
		t.ranMu.Unlock()
	}
	return runs, a.Output, nil
}

// closed says why nothing may be applied into a unit now; empty: it may. What is not
// known is taken for running.
func (t *tree) closed(ctx context.Context, u unit.Name, fresh time.Duration) string {
	if why := t.node.leases.closed(t.cfg.Load(), string(u)); why != "" {
		t.setGate(ctx, u, gate{at: clock.Now(), why: why, lease: true})
		return why
	}
	if t.node.leases.stands(t.name, string(u)) {
		t.setGate(ctx, u, gate{})
		return ""
	}
	t.gates.mu.Lock()
	g, ok := t.gates.asked[u]
	t.gates.mu.Unlock()
	if ok && !g.lease && time.Since(g.at) < fresh {
		return g.why
	}
	runs, err := t.runs(ctx, u)
	g = gate{at: clock.Now()}
	switch {
	case err != nil:
		g.why = "not known whether it runs here: " + err.Error()
	case runs:
		g.why = runsHere
	}
	t.setGate(ctx, u, g)
	return g.why
}

// setGate notes what is known of a unit's gate, and tells the core if that is news.
func (t *tree) setGate(ctx context.Context, u unit.Name, g gate) {
	t.gates.telling.Lock()
	defer t.gates.telling.Unlock()
	t.gates.mu.Lock()
	if t.gates.asked == nil {
		t.gates.asked = map[unit.Name]gate{}
	}
	was := t.gates.asked[u]
	if g.since = g.at; g.why == was.why {
		g.since = was.since
	}
	t.gates.asked[u] = g
	shut := map[string]string{}
	for u, g := range t.gates.asked {
		if g.why != "" {
			shut[string(u)] = g.why
		}
	}
	t.gates.mu.Unlock()
	if was.why != g.why {
		wake(t.gates.news)
		t.post(ctx, replica.BlockUnits{Reasons: shut})
	}
}

// shutNow is closed, without taking an old answer for a no: what ran may have ended.
func (t *tree) shutNow(ctx context.Context, u unit.Name) string {
	if t.closed(ctx, u, gateFresh) == "" {
		return ""
	}
	return t.closed(ctx, u, 0)
}

// admit returns the tasks of a batch that lie in no closed unit. The others are answered
// at once, and the core hears which units are closed.
func (t *tree) admit(ctx context.Context, tasks []replica.ApplyTask) (open []replica.ApplyTask, refused []replica.ApplyResult) {
	c := t.cfg.Load()
	if c.Units.None() {
		return tasks, nil
	}
	gated := c.Lease || c.Minority == config.MinorityHold || t.hooked(hookRunning)
	whys := map[unit.Name]string{}
	closed := func(p signature.Path) string {
		u, ok := c.Units.Of(p)
		if !ok {
			return ""
		}
		why, asked := whys[u]
		if !asked {
			if gated {
				why = t.closed(ctx, u, gateFresh)
			}
			if why == "" {
				if err := t.beforeApply(ctx, u); err != nil {
					why = err.Error()
					t.setGate(ctx, u, gate{at: clock.Now(), why: why})
				}
			}
			whys[u] = why
		}
		return why
	}
	for _, a := range tasks {
		why := closed(a.Path)
		if why == "" && a.Source == replica.FromMove {
			why = closed(a.Name) // it would be taken from there
		}
		if why != "" {
			refused = append(refused, replica.ApplyResult{Task: a, Outcome: replica.UnitBlocked, Err: errors.New(why)})
		} else {
			open = append(open, a)
		}
	}
	return open, refused
}

// tendGates asks again about the units that were closed: nothing else would open them.
func (t *tree) tendGates(ctx context.Context) error {
	var again <-chan time.Time // none: all are open, and nothing need be asked
	for {
		if again == nil && len(t.shutGates()) > 0 {
			again = time.After(gateAgain)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-t.gates.news:
			continue
		case <-again:
			again = nil
		}
		for u, was := range t.shutGates() {
			if t.closed(ctx, u, 0) == "" && (was == runsHere || was == heldHere) {
				t.log.Info("unit is open again", "unit", u.Quote())
			}
		}
	}
}

// shutGates returns the units that are closed, and why.
func (t *tree) shutGates() map[unit.Name]string {
	t.gates.mu.Lock()
	defer t.gates.mu.Unlock()
	shut := map[unit.Name]string{}
	for u, g := range t.gates.asked {
		if g.why != "" {
			shut[u] = g.why
		}
	}
	return shut
}

// unleased lists the units that run here though another node may hold them, or run them as
// well. What a handover has frozen is none.
func (t *tree) unleased() []control.PathNote {
	t.handing.mu.Lock()
	defer t.handing.mu.Unlock()
	return t.unleasedBut(func(u unit.Name) bool { return t.handing.runs[u] != nil && t.handing.runs[u].Running })
}

// unleasedBut lists the units that run here without their lease, except the busy ones.
func (t *tree) unleasedBut(busy func(unit.Name) bool) (all []control.PathNote) {
	if !t.cfg.Load().Lease {
		return nil
	}
	t.gates.mu.Lock()
	defer t.gates.mu.Unlock()
	for u, g := range t.gates.asked {
		if g.why == runsHere && !busy(u) {
			all = append(all, control.PathNote{Path: string(u), Reason: "its lease is not held here", Since: g.since})
		}
	}
	slices.SortFunc(all, func(a, b control.PathNote) int { return strings.Compare(a.Path, b.Path) })
	return all[:min(len(all), maxStuck)]
}

// unitNames lists the units of the tree: those with a folder, and those that are
// remembered. It is run by the tree's goroutine.
func (t *tree) unitNames() []unit.Name {
	p := t.cfg.Load().Units
	if p.Names(unit.Whole) {
		return []unit.Name{unit.Whole}
	}
	found := map[unit.Name]bool{}
	var down func(dir signature.Path, depth int)
	down = func(dir signature.Path, depth int) {
		t.store.Children(dir, func(r signature.Record) bool {
			if !r.OnDisk.Exists() && (len(r.Versions) == 0 || !r.Versions[0].Sig.Exists()) {
				return true
			}
			if u, ok := p.Of(r.Path); ok {
				found[u] = true
			} else if depth < p.Depth() {
				down(r.Path, depth+1)
			}
			return true
		})
	}
	if !p.None() {
		down("", 1)
	}
	return slices.Sorted(maps.Keys(found))
}

// until waits until what is asked of the tree, in its own goroutine, is so. while is asked
// again and again; its text says what is waited for.
func (t *tree) until(ctx context.Context, waits func() string) error {
	var last string
	for rest := 2 * time.Millisecond; ; rest = min(rest*9/8, 50*time.Millisecond) {
		var now string // a call that was given up may still write to it
		if err := t.call(ctx, func() { now = waits() }); err != nil {
			if last != "" {
				err = fmt.Errorf("%w; still waiting: %s", err, last)
			}
			return err
		}
		if last = now; last == "" {
			return nil
		}
		if !wait(ctx, rest) {
			return fmt.Errorf("%w; still waiting: %s", context.Cause(ctx), last)
		}
	}
}

// landedAll waits until this disk shows all that k covers of a unit.
func (t *tree) landedAll(ctx context.Context, u unit.Name, k signature.VersionVector) error {
	if why := t.shutNow(ctx, u); why != "" {
		return fmt.Errorf("%s is closed on %s: %s", u.Quote(), t.node.name, why)
	}
	return t.until(ctx, func() string {
		if !t.core.Known().CoversAll(k) {
			return "records on their way to " + t.node.name
		}
		part := t.core.Progress(u.Folder(), k)
		if part.Behind == 0 {
			return ""
		}
		waits := fmt.Sprintf("%d paths to land on %s", part.Behind, t.node.name)
		for _, s := range part.Stuck {
			return fmt.Sprintf("%s, such as %s: %s", waits, s.Path.Quote(), s.Why)
		}
		return waits
	})
}

// hotLooks is how many paths may be left to be looked at where a unit goes on changing:
// there it is never none.
const hotLooks = 100

// settle waits until everything that happened in a unit before the call is in the index,
// if quiet says that nothing happens there any more, and otherwise until little is left.
// It returns what this node then knows.
func (t *tree) settle(ctx context.Context, u unit.Name, quiet bool) (signature.VersionVector, error) {
	if t.cfg.Load().Lease {
		// After a restart the core asks for its term only once it has found a change, which then
		// waits and is no look any more: it would become a version when the term has ended.
		t.tellAuthority(ctx, string(u))
	}
	if quiet {
		t.post(ctx, replica.Quiesce{Folder: u.Folder(), On: true})
		defer t.deliver(replica.Quiesce{Folder: u.Folder()})
	}
	// A walk also finds what no event tells of: stores to shared maps.
	t.post(ctx, replica.Hinted{Paths: []signature.Path{u.Folder()}, Deep: true})
	var k signature.VersionVector
	err := t.until(ctx, func() string {
		part := t.core.Progress(u.Folder(), nil)
		if len(t.events) > 0 || part.Scans > 0 || part.Uninspected > hotLooks || quiet && part.Uninspected > 0 {
			return fmt.Sprintf("%d looks and %d scans on %s", part.Uninspected, part.Scans, t.node.name)
		}
		k = t.core.Known().Clone()
		return ""
	})
	if err != nil {
		return nil, err
	}
	return k, nil
}

// runsElsewhere refuses what can only be done where a unit runs, and says where that is.
func (t *tree) runsElsewhere(ctx context.Context, u unit.Name, verb string) error {
	id, err := t.runner(ctx, u)
	if err != nil {
		return err
	}
	if !id.IsZero() {
		return fmt.Errorf("%s does not run on %s, but on %s. There: clsync units %s", u.Quote(), t.node.name, t.node.peerName(id), verb)
	}
	return fmt.Errorf("%s runs neither on %s nor on a node that is connected. Start it where it is to run", u.Quote(), t.node.name)
}

// runner returns a peer that says that it runs a unit; zero: none does.
func (t *tree) runner(ctx context.Context, u unit.Name) (signature.NodeID, error) {
	peers, err := t.openPeers(ctx)
	for _, id := range peers {
		if _, err := t.request(ctx, id, message.Ask{Verb: message.Runs, Unit: string(u), Patience: askRound}); err == nil {
			return id, nil
		}
	}
	return signature.NodeID{}, err
}

// settlePatience is how long a handover waits for the end of a split.
const settlePatience = 30 * time.Second

// settled waits for the end of a unit's split, if that needs nobody's help: a node that has just
// come back finds there what it had changed last. It returns only ctx's errors.
func (t *tree) settled(ctx context.Context, u unit.Name) error {
	wait, cancel := context.WithTimeout(ctx, settlePatience)
	defer cancel()
	err := t.until(wait, func() string {
		if t.core.Settles(string(u)) {
			return t.core.SplitBlocks(string(u))
		}
		return ""
	})
	if wait.Err() != nil && ctx.Err() == nil {
		return nil
	}
	return err
}

var errRunsHere = errors.New("runs already")

// mayTake tells whether this node could take a unit over: errRunsHere if it has it.
func (t *tree) mayTake(ctx context.Context, u unit.Name) error {
	if t.node.drained() {
		return t.errDrained()
	}
	for _, h := range []string{hookStart, hookRunning} {
		if !t.hooked(h) {
			return fmt.Errorf("%s has no hook %q for tree %s: put one into the folder that hooks = in its configuration names", t.node.name, h, t.name)
		}
		if err := hook.Check(filepath.Join(t.cfg.Load().Hooks, h)); err != nil {
			return err
		}
	}
	switch runs, err := t.runs(ctx, u); {
	case err != nil:
		return err
	case runs:
		return fmt.Errorf("%s %w on %s", u.Quote(), errRunsHere, t.node.name)
	}
	var held string
	if err := t.call(ctx, func() { held = t.core.SplitBlocks(string(u)) }); err != nil {
		return err
	}
	if held != "" {
		return fmt.Errorf("nothing is applied into %s on %s: %s", u.Quote(), t.node.name, held)
	}
	if t.cfg.Load().ReceiveOnly {
		return fmt.Errorf("tree %s is receive_only on %s: what would run there could send no change", t.name, t.node.name)
	}
	return nil
}

// startUnit starts what is in a unit and makes sure that it runs.
func (t *tree) startUnit(ctx context.Context, u unit.Name, from signature.NodeID) error {
	leased, key := t.cfg.Load().Lease, t.leaseKey(u)
	turn, err := t.node.leases.turn(ctx, key)
	if err != nil {
		return err
	}
	if err := t.mayTake(ctx, u); err != nil {
		if leased && errors.Is(err, errRunsHere) {
			// A service that waited for the unit here may have claimed it as its heir and
			// started it: then it is taken over. It claims first: asked in this order, no
			// moment between the two is taken for a failure.
			held, herr := t.node.leases.holds(ctx, t.name, u)
			if held {
				return nil
			}
			err = errors.Join(err, herr)
		}
		if leased { // it is kept for this node
			_, rerr := t.node.leases.release(ctx, t.name, u, signature.NodeID{}, turn)
			err = errors.Join(err, rerr)
		}
		return err
	}
	if leased {
		if err := t.node.leases.inherit(ctx, t, u, from); err != nil {
			return err
		}
		if turn, err = t.node.leases.turn(ctx, key); err != nil {
			return err
		}
	}
	// Nothing may be applied from here on, whatever an earlier answer said.
	t.setGate(ctx, u, gate{at: clock.Now(), why: "being started here"})
	err = t.mustHook(ctx, hookStart, u, "")
	if err == nil {
		var runs bool
		if runs, err = t.runs(ctx, u); err == nil && !runs {
			err = fmt.Errorf("hook %s of %s on %s: it returned, and nothing runs", hookStart, u.Quote(), t.node.name)
		}
	}
	if err == nil {
		return nil
	}
	if t.hooked(hookStop) {
		err = errors.Join(err, t.stopUnit(ctx, u))
	}
	if leased {
		if runs, rerr := t.runs(ctx, u); rerr == nil && !runs { // else it is held until it does not
			rerr = t.node.leases.letGo(ctx, t, u, turn)
			err = errors.Join(err, rerr)
		}
	}
	return err
}

// lastRan returns when the hook running last said that a unit runs here; zero: never.
func (t *tree) lastRan(u unit.Name) time.Time {
	t.ranMu.Lock()
	defer t.ranMu.Unlock()
	return t.ranAt[u]
}
