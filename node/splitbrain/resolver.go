// Package splitbrain resolves a unit that two sides changed while they were apart. The core detects
// the split. The deciding node gathers the facts (facts.go) from all parties (party.go) and asks the
// policy (decide.go). The losers then swap their variant for the winner's (swap.go).
package splitbrain

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/failover"
	"github.com/clsync/clsync/node/failover/handover"
	"github.com/clsync/clsync/node/keep"
	"github.com/clsync/clsync/node/notify"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
)

// A Resolver decides the splits of one tree and carries out their verdicts.
type Resolver struct {
	tree     *shell.Tree
	root     *root.Disk
	kept     *keep.Store
	notifier *notify.Notifier
	units    *failover.Units
	ops      *handover.Operations

	programSlots, askSlots chan struct{}
	ending                 sync.Map   // units that have lost and are being stopped
	recording              sync.Mutex // or one recordCase would drop the files of another

	// Owned by the loop.
	deciding     map[string]context.CancelFunc // by unit
	askedAsParty map[unit.Name]caseRuns
	peersChanged chan struct{} // closed at the next change; nil while nobody waits
}

// New returns the Resolver of a tree.
func New(t *shell.Tree, dk *root.Disk, kept *keep.Store, nt *notify.Notifier, us *failover.Units, ops *handover.Operations) *Resolver {
	return &Resolver{
		tree: t, root: dk, kept: kept, notifier: nt, units: us, ops: ops,
		programSlots: make(chan struct{}, maxPrograms), askSlots: make(chan struct{}, maxParties),
	}
}

// decideAgain is the longest pause after a party could not be asked. askTimeout bounds each answer.
const (
	decideAgain    = 5 * time.Second
	askTimeout     = time.Minute
	recordsTimeout = 30 * time.Second
	maxPrograms    = 4                // programs that run for a tree at a time
	maxParties     = 2                // parties asked at a time; a peer limits concurrent questions
	clockAsks      = 3                // the quickest answer counts
	noticeLag      = 10 * time.Second // a connection may have broken this long before that was noticed
)

// WhyBlocked says why a split or an operator's hold blocks a unit. If another node decides, it names
// that node, which alone knows what the decision waits for. It runs in the loop.
func (sb *Resolver) WhyBlocked(name string) string {
	why := sb.tree.Core().SplitBlocks(name)
	split, undecided := sb.tree.Core().SplitWaits(name)
	if by := sb.tree.Core().Decider(name); undecided && why == split && !by.IsZero() && by != sb.tree.Node.ID() {
		why += fmt.Sprintf("; %[1]s decides. What it waits for is said there: clsync units show %[2]s", sb.tree.Node.KnownName(by), signature.ShellWord(name))
	}
	return why
}

// UnitSide describes a side of a split for status.
func (sb *Resolver) UnitSide(s replica.SplitSide) control.UnitSide {
	out := control.UnitSide{Node: sb.tree.Node.KnownName(s.Node), Changes: int64(len(s.Changes))}
	for _, ch := range s.Changes {
		if at := time.Unix(0, ch.Version.Stamp); at.After(out.Latest) {
			out.Latest = at
		}
	}
	return out
}

// Resolve decides a split as an operator says. If none is open, it restores the variant with
// which winner lost the last one.
func (sb *Resolver) Resolve(ctx context.Context, u unit.Name, winner string, dry bool) error {
	var id signature.NodeID
	for _, known := range sb.tree.Node.Registry().List() {
		if known.Name == winner && !known.Removed {
			id = known.ID
		}
	}
	if id.IsZero() {
		return fmt.Errorf("%w: no node %q; see: clsync nodes list", control.ErrNotFound, winner)
	}
	var sides []replica.SplitSide
	var kase signature.Case
	var open, joins bool
	if err := sb.tree.Call(ctx, func() {
		core := sb.tree.Core()
		sides, kase, open, joins = core.SplitSides(string(u)), core.SplitCase(string(u)), core.Undecided(string(u)), len(core.Joining()) > 0
	}); err != nil {
		return err
	}
	switch {
	case !open:
		return shell.Refused(sb.ops.ReviveOn(ctx, id, u, dry))
	case sb.tree.Config().ReceiveOnly:
		return fmt.Errorf("%w: tree %s is receive-only here, and decides nothing; run this on another node", control.ErrRefused, sb.tree.Name)
	case joins:
		return fmt.Errorf("%w: tree %s is still joining here, and decides nothing yet; run this on another node, or see: clsync status", control.ErrRefused, sb.tree.Name)
	}
	party := map[string]bool{}
	for _, s := range sides {
		for _, p := range s.Nodes {
			party[sb.tree.Node.KnownName(p)] = true
		}
	}
	if len(party) > 0 && !party[winner] {
		return fmt.Errorf("%w: %s has changed nothing in %s; it is between %s", control.ErrRefused, winner, u.Quote(),
			strings.Join(slices.SortedFunc(maps.Keys(party), cmp.Compare[string]), ", "))
	}
	if dry {
		return nil
	}
	if err := sb.tree.Commit(ctx, replica.Decided{Unit: string(u), Case: kase, Winner: id, Why: "an operator's word"}); err != nil {
		return err
	}
	var verdict signature.Verdict
	if err := sb.tree.Call(ctx, func() { verdict = sb.tree.Core().UnitState(string(u)).Verdict }); err != nil {
		return err
	}
	if verdict.Case != kase || verdict.Winner != id {
		return fmt.Errorf("%w: the split brain of %s has changed or was decided meanwhile; see: clsync units show %s",
			control.ErrRefused, u.Quote(), signature.ShellWord(string(u)))
	}
	sb.tree.Log.Warn("split brain decided by an operator", "unit", u.Quote(), "winner", winner)
	return nil
}
