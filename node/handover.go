package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/google/renameio/v2"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// handing is what is under way with the units of a tree: one handover or checkpoint at
// a time, and how the latest of each unit went.
type handing struct {
	mu   sync.Mutex
	busy bool
	runs map[unit.Name]*control.UnitRun
}

// Bounds of a handover's phases beside hook_timeout and freeze_max.
const (
	hotPatience   = 30 * time.Minute // for the first pass, while the unit still runs
	startPatience = 10 * time.Minute // for the peer to start it: its own hook_timeout counts first
	askAgain      = 2 * time.Second
)

// stages of a handover that a crash must not forget.
const (
	stageFrozen = "frozen" // it stands still here, and nobody else was told to start it
	stageHanded = "handed" // the peer was told to start it
)

// phases in which a unit stands still until others have answered.
const (
	phaseAsk  = "ask again"
	phaseBack = "claim back"
)

// A handoverNote stands on disk from before a unit is frozen until it is let go or has
// been handed over.
type handoverNote struct {
	Unit  unit.Name `json:"unit"`
	Peer  string    `json:"peer"` // its node ID
	Stage string    `json:"stage"`
}

// frozen lists the units that stand still here for as long as others do not answer.
func (t *tree) frozen() (all []control.PathNote) {
	t.handing.mu.Lock()
	defer t.handing.mu.Unlock()
	for u, r := range t.handing.runs {
		if !r.Running || len(r.Phases) == 0 {
			continue
		}
		switch r.Phases[len(r.Phases)-1].Name {
		case phaseAsk:
			all = append(all, control.PathNote{Path: string(u), Reason: r.Peer + " does not say whether it has started it. " + t.letGoOn(u)})
		case phaseBack:
			all = append(all, control.PathNote{Path: string(u), Reason: r.Peer + " did not take it over, and its lease is not held here again yet. " + t.letGoOn(u)})
		}
	}
	return all
}

// letGoOn says how a person lets a unit go on for which others do not answer.
func (t *tree) letGoOn(u unit.Name) string {
	by := "do what the hook thaw does (of LXC: lxc-unfreeze -n " + u.Quote() + ")"
	if t.cfg.Load().Lease { // once that is held, it is thawed
		by = fmt.Sprintf("clsync units claim %s --tree %s --alone --wait 1m", u.ShellWord(), t.name)
	}
	return "If it runs nowhere else for certain: " + by
}

func (t *tree) notePath() string { return t.node.stateDir("trees", t.name, "handover.json") }

func (t *tree) writeNote(n handoverNote) error {
	b, err := json.Marshal(n)
	if err != nil {
		return err
	}
	// renameio syncs the file; the folder's entry may be lost with the machine, and then
	// what was frozen is gone as well.
	if err := renameio.WriteFile(t.notePath(), b, 0o600); err != nil {
		return fmt.Errorf("note the handover: %w", err)
	}
	return nil
}

func (t *tree) dropNote() {
	if err := os.Remove(t.notePath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.log.Error("note of a handover cannot be removed; the next start will take the unit for frozen", "err", err)
	}
}

// A course is one handover or checkpoint that is under way.
type course struct {
	t    *tree
	unit unit.Name
	peer signature.NodeID // of a handover
	run  *control.UnitRun
}

// beginCourse takes the tree's only place for a handover or checkpoint.
func (t *tree) beginCourse(verb string, u unit.Name, peer string) (*course, error) {
	if !t.cfg.Load().Units.Names(u) {
		return nil, fmt.Errorf("%w: tree %s has no unit %s (unit = %q)", control.ErrNotFound, t.name, u.Quote(), t.cfg.Load().Unit)
	}
	t.handing.mu.Lock()
	defer t.handing.mu.Unlock()
	if t.handing.busy {
		return nil, fmt.Errorf("%w: a handover, checkpoint, snapshot or rollback of tree %s is under way; see: clsync units list", control.ErrRefused, t.name)
	}
	if t.handing.runs == nil {
		t.handing.runs = map[unit.Name]*control.UnitRun{}
	}
	run := &control.UnitRun{Verb: verb, Tree: t.name, Unit: string(u), Peer: peer, Began: clock.Now(), Running: true}
	t.handing.busy, t.handing.runs[u] = true, run
	return &course{t: t, unit: u, run: run}, nil
}

// phase runs one phase and notes how long it took.
func (c *course) phase(name string, f func() error) error {
	began := clock.Now()
	c.note(func(r *control.UnitRun) { r.Phases = append(r.Phases, control.Phase{Name: name}) })
	err := f()
	c.note(func(r *control.UnitRun) {
		p := &r.Phases[len(r.Phases)-1]
		p.Seconds, p.Done = time.Since(began).Seconds(), true
		if err != nil {
			p.Error = err.Error()
		}
	})
	return err
}

func (c *course) note(f func(*control.UnitRun)) {
	c.t.handing.mu.Lock()
	defer c.t.handing.mu.Unlock()
	f(c.run)
}

func (c *course) end(err error) {
	c.note(func(r *control.UnitRun) {
		r.Running, r.Seconds = false, time.Since(r.Began).Seconds()
		if err != nil {
			r.Error = err.Error()
		}
		c.t.handing.busy = false
	})
	if err != nil {
		c.t.log.Error(c.run.Verb+" failed", "unit", c.unit.Quote(), "peer", c.run.Peer, "err", err)
		return
	}
	c.t.log.Info(c.run.Verb+" done", "unit", c.unit.Quote(), "peer", c.run.Peer, "took", time.Since(c.run.Began))
}

// handOver moves what runs in a unit to another node: a hot pass while it runs, freeze,
// the last changes, start there, stop here. Until the peer has been told to start it,
// any failure lets it go on here.
func (c *course) handOver(ctx context.Context) (err error) {
	t := c.t
	if err := c.phase("check", func() error { return c.check(ctx) }); err != nil {
		return err
	}
	if err := c.phase("hot pass", func() error { return c.hotPass(ctx, c.peer) }); err != nil {
		return err
	}
	still := func(ctx context.Context) error {
		if err := c.phase("delta", func() error {
			return c.pass(ctx, []signature.NodeID{c.peer}, time.Duration(t.cfg.Load().FreezeMax), true)
		}); err != nil {
			return err
		}
		return t.writeNote(handoverNote{c.unit, c.peer.String(), stageHanded})
	}
	if err := c.frozen(ctx, still); err != nil {
		return err
	}
	// From here on it may run there. Only an answer tells.
	var started error
	var undone signature.VersionVector
	if err := c.phase("start", func() error {
		// The peer claims the lease before it starts the workload.
		if started = t.letGoFor(ctx, c.unit, c.peer); started != nil {
			return started
		}
		r, err := t.askPeer(ctx, c.peer, message.Ask{Verb: message.Start, Unit: string(c.unit), Patience: startPatience})
		if err == nil && !r.Yes {
			started = errors.New(r.Text)
			if len(r.Body) > 0 { // a peer that could not begin says nothing
				var err error
				undone, err = message.DecodeKnown(r.Body)
				started = errors.Join(started, err)
			}
			return started
		}
		return err
	}); err != nil {
		if started == nil { // not known: ask until it is
			if started, err = c.resolve(ctx); err != nil {
				return err
			}
		}
		if started != nil {
			return c.wentOn(fmt.Errorf("%s did not take over: %w", t.node.knownName(c.peer), started), c.back(ctx, undone))
		}
	}
	return c.phase("stop", func() error { return c.stop(ctx) })
}

// check is mayHand. A peer that has just come back is ready only after a point, which no other
// goroutine makes now.
func (c *course) check(ctx context.Context) error {
	checked, m := make(chan error, 1), c.t.pointMaker(c.unit)
	go func() { checked <- c.mayHand(ctx) }()
	for rest := askRest; ; {
		select {
		case err := <-checked:
			return err
		case <-time.After(rest):
		}
		if !m.isActive() || c.t.node.isFirstRelease(c.peer) {
			continue
		}
		if r, err := c.t.askPoint(ctx, c.peer, c.unit, message.PointOnDisk, nil); err == nil && r.Waits != "" {
			m.makeNow(ctx)
			rest = askAgain
		}
	}
}

// mayHand makes sure that all is there that a handover needs, on both nodes.
func (c *course) mayHand(ctx context.Context) error {
	t := c.t
	for _, h := range []string{hookFreeze, hookThaw, hookStop, hookRunning} {
		if !t.hooked(h) {
			return noHook(h, t.name)
		}
	}
	runs, err := t.runs(ctx, c.unit)
	if err == nil && runs && t.cfg.Load().Lease {
		var holds bool
		if holds, err = t.node.leases.holds(ctx, t.name, c.unit); err == nil && !holds {
			err = fmt.Errorf("the lease of %s is not held on %s: clsync units claim %s", c.unit.Quote(), t.node.name, c.unit.ShellWord())
		}
	}
	if err == nil && !runs {
		err = t.runsElsewhere(ctx, c.unit, "handover "+c.unit.ShellWord()+" NODE")
	}
	if err != nil {
		return err
	}
	_, err = t.request(ctx, c.peer, message.Ask{Verb: message.Ready, Unit: string(c.unit), Patience: time.Minute})
	return err
}

// hotPass brings the peers near, while the unit runs. What is written is given to the disk,
// too: the freeze hook does so again, and has little left to do.
func (c *course) hotPass(ctx context.Context, peers ...signature.NodeID) (err error) {
	if err = c.pass(ctx, peers, hotPatience, false); err != nil {
		return err
	}
	return c.t.syncDisk(ctx)
}

// pass waits until all that has changed in the unit stands on the disks of these peers. While
// the unit runs, staging is enough where it lands by points.
func (c *course) pass(ctx context.Context, peers []signature.NodeID, bound time.Duration, quiet bool) error {
	t := c.t
	ctx, cancel := context.WithTimeoutCause(ctx, bound, fmt.Errorf("not done within %s", bound))
	defer cancel()
	m, at := t.pointMaker(c.unit), clock.Now()
	var k signature.VersionVector
	var err error
	if quiet {
		k, err = m.listFrozen(ctx, at)
	} else {
		if m.isActive() {
			_, err = m.readAhead(ctx)
		}
		if err == nil {
			k, err = t.settle(ctx, c.unit, false)
		}
	}
	if err != nil {
		return err
	}
	answers := make(chan error, len(peers))
	for _, id := range peers {
		go func() {
			if !quiet && m.isActive() && !t.node.isFirstRelease(id) {
				answers <- t.awaitStep(ctx, id, c.unit, message.PointStaged, k)
				return
			}
			_, err := t.request(ctx, id, message.Ask{Verb: message.Applied, Unit: string(c.unit), Patience: bound, Known: k})
			answers <- err
		}()
	}
	for range peers {
		err = errors.Join(err, <-answers)
	}
	if err == nil && quiet {
		m.noteSafe(at)
	}
	return err
}

// frozen freezes the unit and runs f. If that fails, or takes longer than freeze_max, the
// unit is let go on; otherwise it stays frozen.
func (c *course) frozen(ctx context.Context, f func(context.Context) error) error {
	t := c.t
	if err := t.writeNote(handoverNote{c.unit, c.peer.String(), stageFrozen}); err != nil {
		return err
	}
	// From when the program begins the unit may stand still.
	bound := time.Duration(t.cfg.Load().FreezeMax)
	limited, cancel := context.WithTimeoutCause(ctx, bound, fmt.Errorf("frozen for more than freeze_max, %s", bound))
	defer cancel()
	err := c.phase("freeze", func() error {
		err := t.mustHook(limited, hookFreeze, c.unit, t.node.knownName(c.peer))
		if err != nil && limited.Err() != nil {
			err = fmt.Errorf("%w: %w", context.Cause(limited), err)
		}
		return err
	})
	if err == nil {
		err = f(limited)
	}
	if err != nil {
		return c.wentOn(err, c.phase("thaw", func() error { return c.thaw(ctx) }))
	}
	return nil
}

// wentOn says what became of a unit after a failure: it goes on here, if nothing was the matter
// with that either.
func (c *course) wentOn(failed, back error) error {
	if back != nil {
		return errors.Join(failed, back)
	}
	return fmt.Errorf("%w. %s goes on on %s", failed, c.unit.Quote(), c.t.node.name)
}

// back lets the unit go on where it was, once its lease is held here again. Where it has gone
// on elsewhere meanwhile, what stands frozen here is ended. undone is what the peer made of it
// before it said that it did not take it over.
func (c *course) back(ctx context.Context, undone signature.VersionVector) error {
	if c.t.cfg.Load().Lease {
		taken := false
		if err := c.phase(phaseBack, func() (err error) {
			taken, err = c.claimBack(ctx, undone)
			return err
		}); taken {
			return errors.Join(err, c.phase("stop", func() error { return c.stop(ctx) }))
		} else if err != nil { // the daemon ends; the next one goes on
			return fmt.Errorf("%w; %s STANDS FROZEN on %s until its lease is held there again", err, c.unit.Quote(), c.t.node.name)
		}
	}
	return c.phase("thaw", func() error { return c.thaw(ctx) })
}

// claimBack claims the unit again until that is done, or it runs elsewhere, or did.
// Without a majority it waits for one: it may neither go on here nor is it known to run
// anywhere.
func (c *course) claimBack(ctx context.Context, undone signature.VersionVector) (taken bool, err error) {
	for {
		r, err := c.t.claimFrozen(ctx, c.unit, c.peer, undone)
		if err == nil || ctx.Err() != nil {
			return false, err
		}
		if errors.Is(err, errGoneOn) {
			return true, err
		}
		for _, a := range r.Refused {
			if a.Why != lease.Held || a.Holder == c.t.node.id {
				continue
			}
			if a.Holder != c.peer || c.runsThere(ctx) {
				return true, err
			}
		}
		c.t.log.Warn("a unit that was not taken over stands frozen until its lease is held here again", "unit", c.unit.Quote(), "err", err)
		if !wait(ctx, learnEvery) {
			return false, context.Cause(ctx)
		}
	}
}

// runsThere tells whether the peer says that it runs the unit: it may have started it after it
// was last asked.
func (c *course) runsThere(ctx context.Context) bool {
	r, err := c.t.askPeer(ctx, c.peer, message.Ask{Verb: message.Runs, Unit: string(c.unit), Patience: askRound})
	return err == nil && r.Yes
}

// thaw lets the unit go on, also when what was done has been given up.
func (c *course) thaw(ctx context.Context) error {
	err := c.t.mustHook(context.WithoutCancel(ctx), hookThaw, c.unit, "")
	if err != nil {
		return fmt.Errorf("%w; %s STANDS FROZEN on %s. Mend what the hook says; then, there: systemctl restart clsync, which lets it go", err, c.unit.Quote(), c.t.node.name)
	}
	c.t.dropNote()
	return nil
}

// stop ends what was handed over and still stands frozen here.
func (c *course) stop(ctx context.Context) error {
	err := c.t.mustHook(context.WithoutCancel(ctx), hookStop, c.unit, "")
	if err != nil {
		return fmt.Errorf("%w; %s runs on %s and STANDS FROZEN on %s, where it must not go on. Mend what the hook says; then, there: systemctl restart clsync, which ends it", err, c.unit.Quote(), c.t.node.knownName(c.peer), c.t.node.name)
	}
	c.t.dropNote()
	c.t.noteMove(c.unit, "handed over to %s", c.t.node.knownName(c.peer))
	return ended(ctx, c.t.pointMaker(c.unit).stopped(ctx))
}

// resolve asks the peer whether it runs the unit until it says so, or until its lease has
// run out: then a majority gives it back. The first result is nil if it does, and otherwise
// why not; the second is set if nobody could be asked. The unit stays frozen meanwhile: two
// that run are worse than none.
func (c *course) resolve(ctx context.Context) (notStarted, err error) {
	t := c.t
	t.log.Error("not known whether the peer has started the unit; it stays frozen here until the peer says", "unit", c.unit.Quote(), "peer", t.node.knownName(c.peer))
	err = c.phase(phaseAsk, func() error {
		for {
			r, err := t.askPeer(ctx, c.peer, message.Ask{Verb: message.Runs, Unit: string(c.unit), Patience: time.Minute})
			if err == nil && (r.Yes || r.Text == errStandsStill.Error()) {
				if !r.Yes {
					notStarted = errStandsStill
				}
				return nil
			}
			if err != nil && t.cfg.Load().Lease {
				_, err := t.claimFrozen(ctx, c.unit, c.peer, nil)
				if err == nil || errors.Is(err, errGoneOn) {
					notStarted = errors.New("it does not answer, and holds the lease no more")
					return nil
				}
				t.log.Debug("what stands frozen is not claimed back yet", "unit", c.unit.Quote(), "err", err)
			}
			if !wait(ctx, askAgain) {
				return fmt.Errorf("%s stands frozen here until clsync runs again: systemctl start clsync. Whether it runs on %s is not known", c.unit.Quote(), t.node.knownName(c.peer))
			}
		}
	})
	return notStarted, err
}

// runCourses runs handovers and checkpoints, one after the other, after what the last
// run of the daemon has left of one.
func (t *tree) runCourses(ctx context.Context) error {
	t.resumeHandover(ctx)
	for {
		select {
		case <-ctx.Done():
			return nil
		case f := <-t.courses:
			f(ctx)
		}
	}
}

// resumeHandover ends what a handover left that this daemon's end cut short.
func (t *tree) resumeHandover(ctx context.Context) {
	b, err := os.ReadFile(t.notePath())
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var n handoverNote
	var peer signature.NodeID
	if err == nil {
		err = json.Unmarshal(b, &n)
	}
	if err == nil {
		peer, err = signature.ParseNodeID(n.Peer)
	}
	if err != nil {
		t.log.Error("note of a handover cannot be read; a unit may stand frozen: let it go as the hook thaw does (of LXC: lxc-unfreeze -n UNIT) if it runs nowhere else, and remove the note", "path", t.notePath(), "err", err)
		return
	}
	verb, to := "handover", t.node.knownName(peer)
	if peer.IsZero() {
		verb, to = "checkpoint", ""
	}
	c, err := t.beginCourse(verb, n.Unit, to)
	if err != nil {
		t.log.Error("what stood frozen cannot be resumed", "verb", verb, "unit", n.Unit.Quote(), "err", err)
		return
	}
	c.peer = peer
	defer t.pointMaker(c.unit).pause(ctx)()
	if n.Stage == stageHanded {
		var notStarted error
		if notStarted, err = c.resolve(ctx); err == nil && notStarted == nil {
			c.end(c.phase("stop", func() error { return c.stop(ctx) }))
			return
		}
	}
	if err == nil {
		err = c.back(ctx, nil)
	}
	if err == nil {
		err = fmt.Errorf("clsync ended in the middle of it; %s has gone on on %s since", n.Unit.Quote(), t.node.name)
	}
	c.end(err)
}

// mayCheckpoint makes sure that all is there that a checkpoint needs, and returns who would
// keep it.
func (t *tree) mayCheckpoint(ctx context.Context, u unit.Name) ([]signature.NodeID, error) {
	for _, h := range []string{hookFreeze, hookThaw} {
		if !t.hooked(h) {
			return nil, noHook(h, t.name)
		}
	}
	if t.hooked(hookRunning) {
		if runs, err := t.runs(ctx, u); err != nil || !runs {
			return nil, errors.Join(err, t.runsElsewhere(ctx, u, "checkpoint "+u.ShellWord()))
		}
	}
	peers, err := t.openPeers(ctx)
	if err == nil && len(peers) == 0 {
		err = errors.New("no peer is connected: there is nobody to keep a checkpoint")
	}
	return peers, err
}

func noHook(hook, tree string) error {
	return fmt.Errorf("there is no hook %q for tree %s: put one into the folder that hooks = in the configuration names", hook, tree)
}

// checkpoint makes one consistent state of a unit on all peers that are there.
func (c *course) checkpoint(ctx context.Context) error {
	t := c.t
	peers, err := t.mayCheckpoint(ctx, c.unit)
	if err != nil {
		return err
	}
	if err := c.phase("hot pass", func() error { return c.hotPass(ctx, peers...) }); err != nil {
		return err
	}
	bound := time.Duration(t.cfg.Load().FreezeMax)
	if err := c.frozen(ctx, func(ctx context.Context) error {
		return c.phase("delta", func() error { return c.pass(ctx, peers, bound, true) })
	}); err != nil {
		return err
	}
	return c.phase("thaw", func() error { return c.thaw(ctx) })
}
