package splitbrain

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/hook"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/verdict"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

// A decision is the result of one try to decide a case.
type decision struct {
	winner signature.NodeID // zero: the unit stays blocked
	why    string
	again  time.Duration // retry after this long; 0: do not
	sooner bool          // or as soon as a peer comes or goes
}

// A splitCase is what is to be decided, as the core knows it.
type splitCase struct {
	unit  unit.Name
	id    signature.Case
	sides []replica.SplitSide

	peersChanged <-chan struct{}
}

// retry is the result of a try that other peers may let succeed.
func retry(why string) decision { return decision{why: why, again: decideAgain, sooner: true} }

// PeersChanged ends the pauses of the tries that wait for a peer. It runs in the loop.
func (sb *Resolver) PeersChanged() {
	if sb.peersChanged != nil {
		close(sb.peersChanged)
		sb.peersChanged = nil
	}
}

// BeginDecide decides a split in the background. It cancels an earlier try for the same unit, which
// knew less. It runs in the loop.
func (sb *Resolver) BeginDecide(ctx context.Context, task replica.DecideTask) {
	if sb.deciding == nil {
		sb.deciding = map[string]context.CancelFunc{}
	}
	if end := sb.deciding[task.Unit]; end != nil {
		end()
	}
	ctx, end := context.WithCancel(ctx)
	sb.deciding[task.Unit] = end
	sb.tree.Go(func() error {
		defer end()
		sb.decideSplit(ctx, task)
		return nil
	})
}

// decideSplit posts a decision to the core, and retries until that is final or another node has decided.
func (sb *Resolver) decideSplit(ctx context.Context, task replica.DecideTask) {
	run := rand.Uint64()
	for {
		c, ours, err := sb.openCase(ctx, task)
		if err != nil || len(c.sides) == 0 {
			return // the tree ends, or it is decided
		}
		j := retry("") // if not ours: a lower node is back and decides, unless it disconnects again
		if ours {
			var ran bool
			if j, ran = sb.decideCase(ctx, task, c, run); ctx.Err() != nil {
				return
			}
			if ran {
				run = rand.Uint64()
			}
		}
		// If it is not ours any more, that also takes back the reason for which the last try had to wait.
		sb.tree.Post(ctx, replica.Decided{Unit: task.Unit, Case: task.Case, Winner: j.winner, Why: j.why})
		if j.again == 0 {
			return
		}
		if !j.sooner {
			c.peersChanged = nil
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(j.again):
		case <-c.peersChanged:
		}
	}
}

// openCase returns what is to be decided, and whether it is this node that decides. A case
// that has been decided, or is another one by now, has no sides.
func (sb *Resolver) openCase(ctx context.Context, task replica.DecideTask) (c splitCase, ours bool, err error) {
	c = splitCase{unit: unit.Name(task.Unit), id: task.Case}
	err = sb.tree.Call(ctx, func() {
		if sb.peersChanged == nil {
			sb.peersChanged = make(chan struct{})
		}
		c.peersChanged = sb.peersChanged
		core := sb.tree.Core()
		if r := core.UnitState(task.Unit); r.Split.Round > r.Verdict.Round && core.SplitCase(task.Unit) == task.Case {
			c.sides, ours = sidesOf(core.SplitSides(task.Unit), r.Divergences), core.Decides(task.Unit)
		}
	})
	return c, ours, err
}

// decideCase collects the facts from all parties and asks the tree's policy. ran reports whether it
// got that far.
func (sb *Resolver) decideCase(ctx context.Context, task replica.DecideTask, c splitCase, run uint64) (j decision, ran bool) {
	asked, err := sb.askSides(ctx, c, run)
	if err == nil {
		err = sb.checkSessions(ctx, c.unit)
	}
	if err != nil {
		return retry(err.Error()), false
	}
	sb.awaitRecords(ctx, c.unit, asked)
	var f verdict.Facts
	var a verdict.Answer
	err = shell.WithSlot(ctx, sb.programSlots, func() error {
		// While we waited, more changes may have arrived, or a lower node may have connected. Then that node decides.
		now, ours, err := sb.openCase(ctx, task)
		if err != nil || !ours || len(now.sides) == 0 {
			return errors.Join(errNotOurs, err)
		}
		c = now
		if f, err = sb.splitFacts(ctx, c, asked); err != nil {
			return err
		}
		a = sb.askPolicy(ctx, sb.tree.Config(), f)
		return ctx.Err()
	})
	if err != nil {
		return retry(err.Error()), false
	}
	return sb.carryOut(ctx, c, f, a), true
}

var errNotOurs = errors.New("left to another node, or decided")

// carryOut stores the case and turns the policy's answer into a decision.
func (sb *Resolver) carryOut(ctx context.Context, c splitCase, f verdict.Facts, a verdict.Answer) decision {
	sb.recordCase(f, sb.tree.Config().SplitPolicy, a)
	switch a.Outcome {
	case verdict.Defer:
		return decision{why: fmt.Sprintf("the program is asked again in %s: %s", a.Defer, a.Reason), again: a.Defer}
	case verdict.Hold:
		return decision{why: a.Reason}
	}
	if a.Outcome == verdict.KeepBoth {
		if err := sb.pinAll(ctx, c); err != nil {
			return retry(err.Error())
		}
	}
	i := slices.IndexFunc(f.Sides, func(s verdict.Side) bool { return s.Name == a.Winner })
	return decision{winner: c.sides[i].Node, why: a.Reason}
}

// pinAll has all parties pin the case. This must precede the verdict, since a party that is
// disconnected at that moment would never learn of the pin.
func (sb *Resolver) pinAll(ctx context.Context, c splitCase) error {
	for _, side := range c.sides {
		for _, id := range side.Nodes {
			if id == sb.tree.Node.ID() {
				if err := sb.kept.Pin(c.id); err != nil {
					return err
				}
				continue
			}
			err := shell.WithSlot(ctx, sb.askSlots, func() error {
				_, err := sb.tree.AskYes(ctx, id, message.Ask{Verb: message.Pin, Unit: string(c.unit), Timeout: askTimeout, Body: c.id[:]})
				return err
			})
			if err != nil {
				return fmt.Errorf("waits for %s to note that its variant is kept for good: %w", sb.tree.Node.KnownName(id), err)
			}
		}
	}
	return nil
}

// askPolicy runs the tree's built-in policy or its program, and logs the answer.
func (sb *Resolver) askPolicy(ctx context.Context, cfg *config.Tree, f verdict.Facts) verdict.Answer {
	log := sb.tree.Log.With("unit", signature.Quote(string(f.Unit)), "case", f.Case, "class", f.Class, "policy", cfg.SplitPolicy)
	if cfg.SplitPolicy.Rule != verdict.Program {
		a := verdict.Decide(cfg.SplitPolicy, f)
		log.Warn("split brain", "outcome", a.Outcome, "winner", a.Winner, "why", a.Reason)
		return a
	}
	j := hook.Judge{Program: cfg.SplitPolicy.Program, Timeout: time.Duration(cfg.HookTimeout), Cage: &hook.Cage{Helper: []string{shell.Program, "cage"}, ReadOnly: readOnlyDirs(sb.tree.Node.Config()), Hidden: []string{sb.tree.Node.Config().RunDir}}}
	var err error
	if cfg.SplitUser != "" {
		if j.User, err = hook.LookupUser(cfg.SplitUser); err != nil {
			err = fmt.Errorf("split_brain_user: %w", err)
		}
	}
	a := verdict.Answer{}
	if err == nil {
		a, err = j.Decide(ctx, f)
	}
	if err != nil {
		a = verdict.Answer{Reason: err.Error()}
		log.Error("split brain: the program gave no answer; the unit is held until somebody says whose variant stays (clsync units resolve)", "attempt", f.Attempt, "err", err)
		return a
	}
	log.Warn("split brain", "outcome", a.Outcome, "winner", a.Winner, "why", a.Reason, "attempt", f.Attempt)
	return a
}

// readOnlyDirs returns the folders that the deciding program must not change.
func readOnlyDirs(c *config.Config) (dirs []string) {
	for _, dir := range append([]string{c.StateDir}, treePaths(c)...) {
		if _, err := os.Stat(dir); err == nil { // a tree's disk may be unmounted
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

func treePaths(c *config.Config) (paths []string) {
	for _, t := range c.Trees {
		paths = append(paths, t.Path)
	}
	return paths
}
