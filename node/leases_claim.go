package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// asked is what a claimant gives its word for.
type asked struct {
	alone   bool // no majority is needed
	stopped bool // nothing runs in the unit, whatever its program says
	// frozen: what stands still here goes on. Nothing may land before that.
	frozen bool
	heir   signature.NodeID // of frozen: the node that it was handed to
	// undone, of frozen: what the node that it was handed to made of it before it said that it
	// did not take it over. That has lost.
	undone signature.VersionVector
	from   signature.NodeID // that hands it over to this one
}

// claimed is what a claim came to.
type claimed struct {
	lease.Result
	start *control.StartingPoint // nil: it goes on from all that was written
}

// errGoneOn says that what stands still has gone on elsewhere.
var errGoneOn = errors.New("the unit has gone on elsewhere while it stood frozen here")

// claim claims a unit for this node. nil: it is held here, all that others know of it and
// can give is on this disk, and nothing is being applied into it any more. alone is the
// operator's word that no majority is needed.
func (l *leases) claim(ctx context.Context, t *tree, u unit.Name, how asked) (claimed, error) {
	if !t.cfg.Load().Lease {
		return claimed{}, l.unleased(t)
	}
	key := t.leaseKey(u)
	if err := l.settleBefore(ctx, t, key, how.stopped || how.frozen); err != nil {
		return claimed{}, err
	}
	var e *entry // nil: it was held before
	first := false
	granted, err := l.ask(ctx, key, func(h *lease.Holder) (lease.Effects, bool) {
		if s := l.unit(key); !s.saved {
			if e = s.entering; e == nil {
				e, first = &entry{asked: how, shut: how.frozen, done: make(chan struct{})}, true
				s.entering = e
			}
		}
		fx := h.Claim(clock.SinceBoot(), how.alone)
		if e == nil && fx.Result != nil && fx.Result.OK {
			l.unit(key).turn++
		}
		return fx, true
	})
	r := claimed{Result: granted}
	if err == nil && !r.OK {
		err = l.refused(t, u, granted)
	}
	switch {
	case e == nil && err == nil:
		return r, t.drained(ctx)
	case first:
		err = l.enter(ctx, t, key, e, err)
		return claimed{granted, e.start}, err
	case err != nil:
		return r, err
	}
	select {
	case <-e.done:
		return claimed{granted, e.start}, e.err
	case <-ctx.Done():
		return r, context.Cause(ctx)
	}
}

func (l *leases) unleased(t *tree) error {
	return fmt.Errorf("%w: tree %s has no leases: set lease = true in its configuration, and voters, on all nodes", control.ErrRefused, t.name)
}

// inherit claims a unit that another node hands over to this one. It is kept for it, and not
// every voter need have heard that yet.
func (l *leases) inherit(ctx context.Context, t *tree, u unit.Name, from signature.NodeID) error {
	turn, err := l.turn(ctx, t.leaseKey(u))
	if err != nil {
		return err
	}
	for end := clock.SinceBoot() + askRound; ; {
		_, err := l.claim(ctx, t, u, asked{from: from})
		if err == nil {
			return nil
		}
		if !errors.Is(err, control.ErrRefused) || clock.SinceBoot() > end {
			_, rerr := l.release(ctx, t.name, u, signature.NodeID{}, turn) // who hands it over claims it back
			return errors.Join(err, rerr)
		}
		if !wait(ctx, learnEvery) {
			return context.Cause(ctx)
		}
	}
}

// settleBefore ends what is left of an earlier term of this node in a unit: one that it lost
// and could not end, or that an earlier run of the daemon had.
func (l *leases) settleBefore(ctx context.Context, t *tree, u lease.Unit, stopped bool) error {
	left, turn := false, uint64(0)
	if err := l.call(ctx, func(context.Context) {
		s := l.unit(u)
		left = s.saved && (s.holder == nil || s.holder.Phase() == lease.Idle) && !s.losing
		turn = s.turn
	}); err != nil || !left {
		return err
	}
	name := unit.Name(u.Name)
	if !stopped {
		runs, err := t.runs(ctx, name)
		if err != nil {
			return fmt.Errorf("%w: %w", control.ErrRefused, err)
		}
		if runs {
			return fmt.Errorf("%w: %s runs here since before its lease was lost, or the daemon was started anew", control.ErrRefused, name.Quote())
		}
	}
	return l.letGo(ctx, t, name, turn)
}

// ask has a holder begin to claim a unit, if begin does, and waits for what comes of it.
func (l *leases) ask(ctx context.Context, u lease.Unit, begin func(*lease.Holder) (fx lease.Effects, begun bool)) (lease.Result, error) {
	ended := make(chan lease.Result, 1)
	if err := l.call(context.WithoutCancel(ctx), func(run context.Context) { // begin must be known to have run, or not
		if l.unit(u).losing || l.unit(u).leaving {
			ended <- lease.Result{}
			return
		}
		h := l.holder(u)
		fx, begun := begin(h)
		if !begun {
			ended <- lease.Result{}
			return
		}
		l.unit(u).claims = append(l.unit(u).claims, ended)
		l.perform(run, u, h, fx)
	}); err != nil {
		return lease.Result{}, err
	}
	select {
	case r := <-ended:
		return r, nil
	case <-ctx.Done():
		return lease.Result{}, context.Cause(ctx)
	}
}

// holder is run by the goroutine that owns the leases.
func (l *leases) holder(u lease.Unit) *lease.Holder {
	h := l.unit(u).holder
	if h == nil {
		c := lease.Config{Self: l.node.id, Name: l.node.name, Members: l.members, TTL: l.ttl}
		if t, ok := l.node.config().Tree(u.Tree); ok {
			c.Alone = t.Alone == config.AloneClaim
		}
		h = lease.NewHolder(c, u)
		l.unit(u).holder = h
	}
	return h
}

// drained waits until no apply is under way that began before the gate was shut.
func (t *tree) drained(ctx context.Context) error {
	err := t.job(ctx, func(context.Context) error { return nil })
	if errors.Is(err, errTreeEnded) {
		return nil
	}
	return err
}

// refused says why a claim came to nothing, and what can be done.
func (l *leases) refused(t *tree, u unit.Name, r lease.Result) error {
	others := false
	for _, a := range r.Refused {
		others = others || a.Why == lease.Held
	}
	need := lease.Majority(len(l.members))
	err := fmt.Errorf("%w: %s of tree %s is not held here: %s", control.ErrRefused, u.Quote(), t.name, l.lacks(r))
	if others || len(r.Silent) == 0 || len(l.members)-len(r.Silent) >= need {
		return err
	}
	off := "is off for certain, or what it runs"
	if len(r.Silent) > 1 {
		off = "are off for certain, or what they run"
	}
	err = fmt.Errorf("%w. Only if %s %s is wanted twice: clsync units claim %s --alone", err, strings.Join(r.Silent, " and "), off, u.ShellWord())
	if len(l.members) == 2 {
		err = fmt.Errorf("%w; alone = \"claim\" does so by itself; a third voter, also one without trees (observer = true), makes both unnecessary", err)
	}
	return err
}

// lacks says what a claim takes, and why it did not have that.
func (l *leases) lacks(r lease.Result) string {
	var why, changing []string
	for _, m := range slices.Sorted(maps.Keys(r.Refused)) {
		a := r.Refused[m]
		switch a.Why {
		case lease.Held:
			why = append(why, fmt.Sprintf("%s has granted it to %s, epoch %d, for %s more at the most unless it is renewed", m, l.node.knownName(a.Holder), a.Epoch, seconds(a.Left)))
		case lease.NoMemory:
			why = append(why, fmt.Sprintf("%s is new, or has lost its disk: it votes %s after its start, once it has learned from a majority of the others", m, l.ttl))
		case lease.OtherList:
			why = append(why, m+" counts other voters: make voters = [...] the same on all nodes")
		case lease.Changing:
			changing = append(changing, m)
		case lease.TooLong:
			why = append(why, m+" has a shorter lease_ttl: make it the same on all nodes")
		case lease.NoVote:
			why = append(why, m+" does not vote: its configuration does not name it in voters")
		case lease.Full:
			why = append(why, fmt.Sprintf("%s remembers %d units and takes no more", m, lease.MaxGrants))
		case lease.Older:
			why = append(why, fmt.Sprintf("another claim, with epoch %d, was faster at %s: try again", a.Epoch, m))
		}
	}
	if len(changing) > 0 {
		why = append(why, fmt.Sprintf("there is a new list of voters on %s: nothing is granted to another node until %s after a majority of the old list has it too", strings.Join(changing, " and "), l.ttl))
	}
	if len(r.Silent) > 0 {
		why = append(why, "no answer from "+strings.Join(r.Silent, ", "))
	}
	return fmt.Sprintf("it takes %d of the %d voters (%s); %s", lease.Majority(len(l.members)), len(l.members), strings.Join(l.members, ", "),
		cmp.Or(strings.Join(why, "; "), "what ran in it is being stopped: its lease was lost"))
}

func seconds(d time.Duration) string { return d.Round(100 * time.Millisecond).String() }

// turn changes whenever a unit is claimed here or let go.
func (l *leases) turn(ctx context.Context, u lease.Unit) (turn uint64, err error) {
	if len(l.members) == 0 {
		return 0, nil
	}
	err = l.call(ctx, func(context.Context) {
		if s := l.units[u]; s != nil {
			turn = s.turn
		}
	})
	return turn, err
}

// release lets a unit go that this node holds, and tells whether it did. What was changed
// in its term must have been looked at. Where there is an heir, nobody else gets it first.
// turn is from when it was seen that nothing runs there: whoever has claimed it since, and
// was told that it is held, goes on holding it.
func (l *leases) release(ctx context.Context, tree string, u unit.Name, heir signature.NodeID, turn uint64) (held bool, err error) {
	if len(l.members) == 0 {
		return false, nil
	}
	key := lease.Unit{Tree: tree, Name: string(u)}
	over := false
	// First the term ends here: what is changed later is not of it.
	if err := l.call(ctx, func(run context.Context) {
		if over = l.unit(key).turn != turn; !over {
			l.unit(key).leaving = true
			l.publish(run)
		}
	}); err != nil || over {
		return false, err
	}
	if t := l.node.tree(tree); t != nil && t.opened.Load() {
		err = t.endTerm(ctx, u)
	}
	return held, errors.Join(err, l.call(context.WithoutCancel(ctx), func(run context.Context) {
		if l.unit(key).turn != turn { // somebody else has let it go
			return
		}
		l.unit(key).leaving = false
		if err == nil {
			held = l.yield(run, key, heir)
		} else {
			l.publish(run)
		}
	}))
}

// yield is run by the goroutine that owns the leases.
func (l *leases) yield(ctx context.Context, key lease.Unit, heir signature.NodeID) bool {
	s, h := l.unit(key), l.holder(key)
	noted := s.saved
	s.saved, s.term = false, heldNote{}
	s.turn++
	held := h.Phase() >= lease.Holding
	now := clock.SinceBoot()
	fx := h.Yield(now, heir)
	if g, left, ok := l.voter.Grant(now, key); ok && left > 0 && g.Kept && g.Holder == l.node.id {
		more := h.Decline(now, g.Epoch)
		fx.Asks = append(fx.Asks, more.Asks...)
	}
	fx.Save = fx.Save || noted
	l.perform(ctx, key, h, fx)
	return held || noted
}

// holds tells whether this node holds a unit now.
func (l *leases) holds(ctx context.Context, tree string, u unit.Name) (holds bool, err error) {
	if len(l.members) == 0 {
		return false, nil
	}
	err = l.call(ctx, func(context.Context) {
		h := l.unit(lease.Unit{Tree: tree, Name: string(u)}).holder
		holds = h != nil && h.Holds(clock.SinceBoot()) && h.Phase() == lease.Holding
	})
	return holds, err
}

// status says who holds a unit, as far as this node knows.
func (l *leases) status(ctx context.Context, tree string, u unit.Name) (s *control.Lease, err error) {
	if len(l.members) == 0 {
		return nil, nil
	}
	key := lease.Unit{Tree: tree, Name: string(u)}
	err = l.call(ctx, func(context.Context) {
		now := clock.SinceBoot()
		s = &control.Lease{}
		if h := l.unit(key).holder; h != nil && h.Holds(now) {
			epoch, _ := h.Note()
			s.Here, s.Holder, s.Epoch, s.Alone = true, l.node.name, epoch, h.Lone()
			s.Losing = h.Phase() == lease.Losing
			if !s.Alone {
				s.Seconds = h.Left(now).Seconds()
			}
			if r, ok := h.Rival(); ok {
				s.Rival, s.RivalEpoch = l.node.knownName(r.Holder), r.Epoch
			}
			return
		}
		if g, left, ok := l.voter.Grant(now, key); ok {
			s.Epoch = g.Epoch
			if left > 0 && g.Holder != l.node.id {
				s.Holder, s.Seconds = l.node.knownName(g.Holder), left.Seconds()
			}
		}
	})
	return s, err
}

// ClaimUnit makes this node the holder of a unit.
func (n *Node) ClaimUnit(ctx context.Context, tree, name string, a control.ClaimAsk) (control.Claimed, error) {
	u := unit.Name(name)
	t, err := n.treeOfUnit(ctx, tree, u)
	if err != nil {
		return control.Claimed{}, err
	}
	if err := t.beingReplaced(u); err != nil {
		return control.Claimed{DryRun: a.DryRun}, err
	}
	return t.claimUnit(ctx, u, a)
}

// claimUnit carries out "clsync units claim".
func (t *tree) claimUnit(ctx context.Context, u unit.Name, a control.ClaimAsk) (control.Claimed, error) {
	var err error
	var r claimed
	if t.node.drained() && !t.leaseHeld(u) {
		err = refusedAs(t.errDrained())
	} else if a.DryRun {
		r.Result, err = t.node.leases.wouldHold(ctx, t, u, a.Alone)
	} else if err = t.letNewestFirst(ctx, u, a.Alone); err == nil {
		r, err = t.node.leases.claim(ctx, t, u, asked{alone: a.Alone, stopped: a.Stopped})
	}
	if err != nil {
		return control.Claimed{DryRun: a.DryRun}, err
	}
	c := control.Claimed{Tree: t.name, Unit: string(u), DryRun: a.DryRun, Epoch: r.Epoch, Alone: r.Alone, Point: r.start, Absent: []control.Absence{}}
	err = t.call(ctx, func() {
		part := t.core.Progress(u.Folder(), nil)
		c.Pending, c.PendingBytes = int64(part.Pending), part.PendingBytes
		c.Absent = t.absent()
	})
	return c, err
}

// absent lists the nodes that have the tree and are not connected. It is run by the tree's
// goroutine.
func (t *tree) absent() []control.Absence {
	all, peers := []control.Absence{}, t.peers()
	for id := range t.core.Members() {
		if peers[id].Open {
			continue
		}
		a := control.Absence{Node: t.node.knownName(id)}
		if at := peers[id].Disconnected; !at.IsZero() {
			a.Since = &at
		}
		all = append(all, a)
	}
	slices.SortFunc(all, func(a, b control.Absence) int { return strings.Compare(a.Node, b.Node) })
	return all
}

// contested tells whether another node holds a unit too that is held here.
func (l *leases) contested(ctx context.Context, u lease.Unit) (rival bool, err error) {
	err = l.call(ctx, func(context.Context) {
		if h := l.unit(u).holder; h != nil {
			_, rival = h.Rival()
		}
	})
	return rival, err
}

// wouldHold says whether a claim would be granted to this node, and asks for nothing.
func (l *leases) wouldHold(ctx context.Context, t *tree, u unit.Name, alone bool) (r lease.Result, err error) {
	if !t.cfg.Load().Lease {
		return r, l.unleased(t)
	}
	key := t.leaseKey(u)
	p, err := l.query(ctx, key, alone)
	if err != nil {
		return r, err
	}
	r = l.outcome(t, p, alone)
	if held, err := l.holds(ctx, t.name, u); err != nil || held || r.OK {
		return r, err
	}
	return r, l.refused(t, u, r)
}

// outcome is what a claim in a tree would have come to.
func (l *leases) outcome(t *tree, p *poll, alone bool) lease.Result {
	r := p.result(l.members)
	if !r.OK && len(r.Refused) == 0 && p.answers[l.node.name].Yes { // see Holder.maySolo
		r.OK = alone || t.cfg.Load().Alone == config.AloneClaim
		r.Alone = r.OK
	}
	return r
}

// mayInherit tells whether this node would be granted a unit that another one lets go for it.
// Found out by a claim, that would take the time in which the unit stands frozen there.
func (l *leases) mayInherit(ctx context.Context, t *tree, u unit.Name, from signature.NodeID) error {
	if !t.cfg.Load().Lease {
		return nil
	}
	p, err := l.query(ctx, t.leaseKey(u), false)
	if err != nil {
		return err
	}
	p.freed(from)
	if r := l.outcome(t, p, false); !r.OK {
		return fmt.Errorf("%s would not be granted the lease of %s yet, so nothing was touched: %s", l.node.name, u.Quote(), l.lacks(r))
	}
	return nil
}

// YieldUnit lets a unit go that this node holds. stopped is the asker's word that what
// ran in it has ended.
func (n *Node) YieldUnit(ctx context.Context, tree, name string, a control.YieldAsk) (control.Yielded, error) {
	u := unit.Name(name)
	y := control.Yielded{Unit: name, DryRun: a.DryRun}
	t, err := n.treeOfUnit(ctx, tree, u)
	if err != nil {
		return y, err
	}
	y.Tree = t.name
	if err := t.beingReplaced(u); err != nil {
		return y, err
	}
	return t.yieldUnit(ctx, u, a)
}

// yieldUnit carries out "clsync units yield": it records the last changes, waits until a peer has
// applied them, and releases the lease.
func (t *tree) yieldUnit(ctx context.Context, u unit.Name, a control.YieldAsk) (control.Yielded, error) {
	y := control.Yielded{Tree: t.name, Unit: string(u), DryRun: a.DryRun}
	key := t.leaseKey(u)
	turn, err := t.node.leases.turn(ctx, key)
	if err != nil {
		return y, err
	}
	if !a.Stopped {
		runs, err := t.runs(ctx, u)
		if err != nil {
			return y, fmt.Errorf("%w: %w; if it has ended for certain: clsync units yield %s --stopped", control.ErrRefused, err, u.ShellWord())
		}
		if runs {
			return y, fmt.Errorf("%w: %s runs here: end it first, or hand it over", control.ErrRefused, u.Quote())
		}
	}
	if y.Held = t.node.leases.authority(key).Held; a.DryRun {
		return y, nil
	}
	if y.Held {
		k, err := t.pointMaker(u).last(ctx)
		rival := false // it takes nothing from here while it holds the unit too
		if err == nil {
			rival, err = t.node.leases.contested(ctx, key)
		}
		if err == nil && !rival {
			y.Landed, err = t.landedElsewhere(ctx, u, k)
		}
		if err != nil {
			return y, err
		}
	}
	if y.Held, err = t.node.leases.release(ctx, t.name, u, signature.NodeID{}, turn); err == nil && y.Held {
		t.noteMove(u, "stopped and let go")
		t.log.Info("lease is let go", "unit", signature.Quote(string(u)), "landed", y.Landed)
	} else if err == nil && t.node.leases.authority(key).Held {
		err = fmt.Errorf("%w: %s was claimed here again meanwhile, and stays held", control.ErrRefused, u.Quote())
	}
	return y, err
}

// claimFrozen claims back a unit that is frozen here after a failed handover to heir. undone
// covers what heir changed before it gave up.
func (t *tree) claimFrozen(ctx context.Context, u unit.Name, heir signature.NodeID, undone signature.VersionVector) (lease.Result, error) {
	r, err := t.node.leases.claim(ctx, t, u, asked{frozen: true, heir: heir, undone: undone})
	return r.Result, err
}
