// Package failover decides which node may run a unit, and blocks applies into a unit that runs here.
// The daemon has one Leases, and each tree one Units.
//
// The peers record their changes (flush.go), the lease is claimed (claim.go),
// the unit catches up (catchup.go), and a term begins. The term ends by
// a yield (yield.go) or because the lease cannot be renewed (expire.go). It outlives a restart of the
// daemon (restart.go), and the loss of the disk (stopped.go).
package failover

import (
	"context"
	"slices"
	"sync"

	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/notify"
	"github.com/clsync/clsync/node/point"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/workload"
)

// Units connects one tree to the node's leases and to the workloads in its units.
type Units struct {
	Leases   *Leases
	Hooks    *workload.Hooks
	Points   *point.Points
	tree     *shell.Tree
	root     *root.Disk
	notifier *notify.Notifier

	blocks    blocks
	authors   authorities
	flushes   flushes
	outdated  outdatedUnits
	losses    map[unit.Name]int // see NoteLoss; the loop owns it
	historyMu sync.Mutex        // locked while a unit's history is written

	startingMu sync.Mutex
	starting   map[unit.Name]int // see NoteStart
}

// NewUnits returns the Units of a tree.
func NewUnits(t *shell.Tree, dk *root.Disk, l *Leases, nt *notify.Notifier) *Units {
	us := &Units{Leases: l, Hooks: workload.New(t), tree: t, root: dk, notifier: nt, starting: map[unit.Name]int{}, blocks: blocks{changed: make(chan struct{}, 1)}}
	us.flushes.results = map[uint64]chan error{}
	us.outdated.refused = map[unit.Name]newerCopy{}
	us.losses = map[unit.Name]int{}
	us.Points = point.New(t, dk, us.Hooks, us)
	return us
}

// Names returns the units of the index, of the disk and those held here, in order. The index lacks one until a scan has
// reached it, and a new index until the other nodes are heard.
func (us *Units) Names(ctx context.Context) ([]unit.Name, error) {
	found := us.root.UnitFolders(ctx)
	known, err := us.knownNames(ctx)
	if err != nil {
		return nil, err
	}
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(known, found)))), nil
}

// knownNames is Names without reading the tree's disk.
func (us *Units) knownNames(ctx context.Context) ([]unit.Name, error) {
	var indexed []unit.Name
	if err := us.tree.Call(ctx, func() {
		indexed = us.tree.UnitNames()
		for _, name := range us.tree.Core().HeldOrSplit() { // a command must be able to end that
			indexed = append(indexed, unit.Name(name))
		}
	}); err != nil {
		return nil, err
	}
	held := slices.DeleteFunc(us.Leases.heldIn(us.tree.Name), func(u unit.Name) bool { return !us.tree.Config().Units.Names(u) })
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(indexed, held)))), nil
}

func (us *Units) leaseKey(u unit.Name) lease.Unit {
	return lease.Unit{Tree: us.tree.Name, Name: string(u)}
}

// LeaseHeld reports whether this node has a term of the unit that it has not ended.
func (us *Units) LeaseHeld(u unit.Name) bool { return us.Leases.authority(us.leaseKey(u)).Held }
