package failover

import (
	"context"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature/clock"
)

// A leaseView is what other goroutines may read of a unit's lease.
type leaseView struct {
	held    bool            // here, or before a restart and not released since
	term    savedTerm       // if held
	ended   bool            // if held: as in unitLease
	live    bool            // if held: the lease runs now
	twice   bool            // another node holds it too
	blocked string          // why nothing may be applied into the unit; empty: it may
	stopped bool            // being entered, and the claimant vouches that nothing runs yet
	polled  polledAuthority // what the voters last said, if not held
}

// publish derives a unit's view from its state, and tells its tree of a new term.
func (l *Leases) publish(ctx context.Context, u lease.Unit) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.unit(u)
	was, h, pending := l.views[u], s.holder, s.entering
	v := leaseView{polled: was.polled, stopped: pending != nil && pending.options.stopped && !pending.blocked}
	if h != nil && h.Holds(clock.SinceBoot()) {
		_, v.twice = h.Rival()
	}
	if s.saved && !s.leaving && pending == nil {
		v.held, v.term, v.ended = true, l.termOf(u, s.term), s.ended
		v.live = h != nil && h.Holds(clock.SinceBoot())
		v.polled = polledAuthority{} // nobody polls any more, so "held by another" would outlast this term
		if !was.held || was.term != v.term || v.live && !was.live {
			l.postOwnAuthority(ctx, u)
		}
	}
	switch holding := h != nil && h.Phase() >= lease.Holding; {
	case h != nil && s.losing:
		v.blocked = "its lease is lost, and what runs in it is being stopped here"
	case holding && (pending == nil || pending.blocked):
		v.blocked = heldHere
	case !holding && s.saved && s.ended:
		v.blocked = heldEnded
	case !holding && s.saved:
		v.blocked = heldBefore
	}
	l.views[u] = v
}

// termOf returns the term under which the core records a unit's changes. If two nodes may hold the
// unit at once (alone = "claim"), an epoch counts only if a majority granted it.
func (l *Leases) termOf(u lease.Unit, term savedTerm) savedTerm {
	if t, ok := l.node.Config().Tree(u.Tree); ok && term.alone && t.Alone == config.AloneClaim {
		return savedTerm{alone: true}
	}
	return term
}

const (
	heldHere   = "its lease is held here" // peers depend on these words; see isHeldThere
	heldBefore = "its lease was held here, and what ran in it may still run"
	heldEnded  = "its lease was held here, and its last changes are not recorded yet"
)

// whyBlocked says why nothing may be applied into a unit, as far as leases and majorities go.
func (l *Leases) whyBlocked(t *config.Tree, unit string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if why := l.views[lease.Unit{Tree: t.Name, Name: unit}].blocked; why != "" {
		return why
	}
	if l.isolated && t.Minority == config.MinorityHold {
		return `this side has no majority of the voters, and minority = "hold"`
	}
	return ""
}

// heldIn returns the units of a tree that are held here.
func (l *Leases) heldIn(tree string) (names []unit.Name) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for u, v := range l.views {
		if u.Tree == tree && v.held {
			names = append(names, unit.Name(u.Name))
		}
	}
	return names
}

// vouchedStopped reports whether a pending claim vouches that the workload does not run yet, whatever
// the hook running says.
func (l *Leases) vouchedStopped(tree, unit string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.views[lease.Unit{Tree: tree, Name: unit}].stopped
}
