package node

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
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/verdict"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

// judgeAgain is how long a decision rests for which a party could not be asked;
// judgePatience how long each may take to answer.
const (
	judgeAgain    = 5 * time.Second
	judgePatience = time.Minute
	maxJudges     = 4                // programs that run for a tree at a time
	maxParties    = 2                // parties that are asked at a time: a peer takes maxAsked questions
	clockAsks     = 3                // the quickest answer counts
	noticeLag     = 10 * time.Second // before a lost connection is noticed, changes were made
)

// splits are what is under way about split units. The tree's goroutine owns what is no channel.
type splits struct {
	deciding map[string]context.CancelFunc // by unit
	judges   chan struct{}                 // a place for each program that decides
	parties  chan struct{}                 // and for each party that is asked
	sided    map[unit.Name]caseRuns        // for which this node was asked as a party
}

// A judgement is what came of a case.
type judgement struct {
	winner signature.NodeID // zero: held
	why    string
	again  time.Duration // ask again after that long; 0: not by itself
}

// A splitCase is what is to be decided, as the core knows it.
type splitCase struct {
	unit  unit.Name
	id    signature.Case
	sides []replica.SplitSide
}

// beginDecide has a split decided in the background. One about the same unit that is under
// way knew less, and ends. It is run by the tree's goroutine.
func (t *tree) beginDecide(ctx context.Context, task replica.DecideTask) {
	if t.splits.deciding == nil {
		t.splits.deciding = map[string]context.CancelFunc{}
	}
	if end := t.splits.deciding[task.Unit]; end != nil {
		end()
	}
	ctx, end := context.WithCancel(ctx)
	t.splits.deciding[task.Unit] = end
	t.background.Go(func() error {
		defer end()
		t.decideSplit(ctx, task)
		return nil
	})
}

// decideSplit has a split decided, and tells the core: again and again, until that is done or
// somebody else has done it.
func (t *tree) decideSplit(ctx context.Context, task replica.DecideTask) {
	run := rand.Uint64()
	for {
		c, ours, err := t.openCase(ctx, task)
		if err != nil || len(c.sides) == 0 {
			return // the tree ends, or it is decided
		}
		j := judgement{again: judgeAgain} // a lower node has come back: unless it goes again, it decides
		if ours {
			var ran bool
			if j, ran = t.judgeCase(ctx, task, c, run); ctx.Err() != nil {
				return
			}
			if ran {
				run = rand.Uint64()
			}
			t.post(ctx, replica.Decided{Unit: task.Unit, Case: task.Case, Winner: j.winner, Why: j.why})
		}
		if j.again == 0 {
			return
		}
		if !wait(ctx, j.again) {
			return
		}
	}
}

// openCase returns what is to be decided, and whether it is this node that decides. A case
// that has been decided, or is another one by now, has no sides.
func (t *tree) openCase(ctx context.Context, task replica.DecideTask) (c splitCase, ours bool, err error) {
	c = splitCase{unit: unit.Name(task.Unit), id: task.Case}
	err = t.call(ctx, func() {
		for _, r := range t.core.Units() {
			if r.Name == task.Unit && r.Split.Round > r.Verdict.Round && t.core.SplitCase(task.Unit) == task.Case {
				c.sides, ours = sidesOf(t.core.SplitSides(task.Unit), r.Divergences), t.core.Decides(task.Unit)
			}
		}
	})
	return c, ours, err
}

// judgeCase decides by the tree's policy, and tells whether that was asked. It asks every
// party what only that knows.
func (t *tree) judgeCase(ctx context.Context, task replica.DecideTask, c splitCase, run uint64) (j judgement, ran bool) {
	again := func(err error) (judgement, bool) { return judgement{why: err.Error(), again: judgeAgain}, false }
	asked, err := t.askSides(ctx, c, run)
	if err != nil {
		return again(err)
	}
	f, err := t.splitFacts(ctx, c, asked)
	if err != nil {
		return again(err)
	}
	cfg := t.cfg.Load()
	var a verdict.Answer
	err = hold(ctx, t.splits.judges, func() error {
		// One that goes before us may have come while we asked and waited: it decides.
		if now, ours, err := t.openCase(ctx, task); err != nil || !ours || len(now.sides) == 0 {
			return errors.Join(errNotOurs, err)
		}
		a = t.askPolicy(ctx, cfg, f)
		return ctx.Err()
	})
	if errors.Is(err, errNotOurs) {
		return again(err)
	}
	if err != nil {
		return judgement{}, false // the tree ends, or more is known by now
	}
	return t.carryOut(ctx, c, f, a), true
}

var errNotOurs = errors.New("left to another node, or decided")

// carryOut says what is to be done by a policy's answer.
func (t *tree) carryOut(ctx context.Context, c splitCase, f verdict.Facts, a verdict.Answer) judgement {
	t.recordCase(f, t.cfg.Load().SplitPolicy, a)
	switch a.Outcome {
	case verdict.Defer:
		return judgement{why: fmt.Sprintf("the program is asked again in %s: %s", a.Defer, a.Reason), again: a.Defer}
	case verdict.Hold:
		return judgement{why: a.Reason}
	}
	if a.Outcome == verdict.KeepBoth {
		if err := t.pinAll(ctx, c); err != nil {
			return judgement{why: err.Error(), again: judgeAgain}
		}
	}
	i := slices.IndexFunc(f.Sides, func(s verdict.Side) bool { return s.Name == a.Winner })
	return judgement{winner: c.sides[i].Node, why: a.Reason}
}

// pinAll has all parties keep for good what they displace. It comes before the verdict:
// nothing else would tell who was away when it was made.
func (t *tree) pinAll(ctx context.Context, c splitCase) error {
	for _, side := range c.sides {
		for _, id := range side.Nodes {
			if id == t.node.id {
				if err := t.pin(c.id); err != nil {
					return err
				}
				continue
			}
			err := hold(ctx, t.splits.parties, func() error {
				r, err := t.askPeer(ctx, id, message.Ask{Verb: message.Pin, Unit: string(c.unit), Patience: judgePatience, Body: c.id[:]})
				if err == nil && !r.Yes {
					err = errors.New(r.Text)
				}
				return err
			})
			if err != nil {
				return fmt.Errorf("waits for %s to note that its variant is kept for good: %w", t.node.knownName(id), err)
			}
		}
	}
	return nil
}

// askPolicy answers by the tree's policy, and says so in the log.
func (t *tree) askPolicy(ctx context.Context, cfg *config.Tree, f verdict.Facts) verdict.Answer {
	log := t.log.With("unit", signature.Quote(string(f.Unit)), "case", f.Case, "class", f.Class, "policy", cfg.SplitPolicy)
	if cfg.SplitPolicy.Rule != verdict.Program {
		a := verdict.Decide(cfg.SplitPolicy, f)
		log.Warn("split brain", "outcome", a.Outcome, "winner", a.Winner, "why", a.Reason)
		return a
	}
	j := hook.Judge{Program: cfg.SplitPolicy.Program, Timeout: time.Duration(cfg.HookTimeout), Cage: &hook.Cage{Helper: t.node.helper("cage"), ReadOnly: guarded(t.node.config()), Hidden: []string{t.node.config().RunDir}}}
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

// guarded are the folders in which a program that decides can change nothing.
func guarded(c *config.Config) (dirs []string) {
	for _, dir := range append([]string{c.StateDir}, treePaths(c)...) {
		if _, err := os.Stat(dir); err == nil { // of a tree whose disk is not there, nothing is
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
