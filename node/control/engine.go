package control

import (
	"context"
	"errors"

	"github.com/clsync/clsync/node/config"
)

// An Engine is the running node as seen from outside. Its methods may be called
// from many goroutines at once and return soon, also when the node is stuck. Names
// and paths in what it returns are raw bytes: this package escapes them.
type Engine interface {
	// Status says what is going on. Judge is run on what it returns.
	Status(ctx context.Context) (Status, error)
	// Health returns nil as long as the node's loops answer. The watchdog asks it.
	Health(ctx context.Context) error
	// Nodes returns all nodes ever admitted and not removed, this one first.
	Nodes(ctx context.Context) ([]Node, error)
	// RemoveNode takes a node out of the cluster for good: that of this name, or whose key
	// begins so. One that is named by its key may have been removed before.
	RemoveNode(ctx context.Context, name string) error
	// Conflicts returns what the conflict stores keep, newest first; of all trees
	// if tree is empty.
	Conflicts(ctx context.Context, tree string) ([]Conflict, error)
	// RestoreConflict puts a kept state back as a user's edit: at its own path if
	// to is empty, else at the path to of the same tree.
	RestoreConflict(ctx context.Context, tree, id, to string) error
	// DropConflict removes a kept state for good. One that an undecided conflict still
	// needs is refused.
	DropConflict(ctx context.Context, tree, id string) error
	// Brakes returns what is held back here and, as they say, on the connected nodes; of
	// all trees if tree is empty.
	Brakes(ctx context.Context, tree string) ([]Brake, error)
	// ReleaseBrake lets go what is held back here in a tree, or, with undo, has it made
	// again on all nodes. It returns what was held back.
	ReleaseBrake(ctx context.Context, tree string, undo bool) (Brake, error)
	// Units returns the units of a tree, or of all, with what is going on in each.
	Units(ctx context.Context, tree string) ([]Unit, error)
	// LastRun returns the latest handover or checkpoint of a unit; nil: there was none.
	LastRun(ctx context.Context, tree, unit string) (*UnitRun, error)
	// HandOver begins to move what runs in a unit to another node; Units tells how it
	// goes. It goes on when the asker does not. An empty tree is the one that has the unit.
	// A dry run of these only says what would keep it from beginning.
	HandOver(ctx context.Context, tree, unit, node string, dry bool) error
	// Checkpoint begins to freeze a unit for as long as it takes to have one consistent
	// state of it on all peers.
	Checkpoint(ctx context.Context, tree, unit string, dry bool) error
	// ClaimUnit makes this node the holder of a unit. Once it has returned, all that others
	// know of the unit and can give is here, and nothing is applied into it any more.
	ClaimUnit(ctx context.Context, tree, unit string, a ClaimAsk) (Claimed, error)
	// YieldUnit lets a unit go that this node holds; it is done if it holds none. It is
	// refused while the unit runs here.
	YieldUnit(ctx context.Context, tree, unit string, a YieldAsk) (Yielded, error)
	// HoldUnit keeps anything from being applied into a unit on this node, until it is
	// called with on false.
	HoldUnit(ctx context.Context, tree, unit string, on bool) error
	// ResolveUnit decides a unit that two sides have changed apart: the variant of the
	// node winner becomes the unit everywhere. With dry it only says whether that could be.
	ResolveUnit(ctx context.Context, tree, unit, winner string, dry bool) error
	// UnitHistory returns when and why a unit has moved.
	UnitHistory(ctx context.Context, tree, unit string) (History, error)
	// SnapshotUnit begins to keep one moment of a unit under a name, and RollBackUnit to make
	// that the unit again. LastRun tells how it goes.
	SnapshotUnit(ctx context.Context, tree, unit, name string, dry bool) error
	RollBackUnit(ctx context.Context, tree, unit, name string, dry bool) error
	// Drain has this node take no more units, or take them again. It moves nothing.
	Drain(ctx context.Context, on bool) (Drain, error)
	// RecallUnit has a unit handed over to this node, and names the node where it ran.
	RecallUnit(ctx context.Context, tree, unit string) (from string, err error)
	// JoinAlone lets a tree that has lost its index go on though not all were heard.
	JoinAlone(ctx context.Context, tree string) error
	// AcceptFolder lets a tree go on that is stopped since the folder at its path has no
	// marker: what stands there is right, and what is missing there is deleted.
	AcceptFolder(ctx context.Context, tree string) error
	// Resync compares a tree, or all if tree is empty, with all peers and its disk. It
	// returns the names of the trees.
	Resync(ctx context.Context, tree string) ([]string, error)
	// Verify compares a tree, or a path in it and all beneath, on all nodes that have it;
	// deep also reads the contents again. Unlike the others it returns when it is done,
	// however long that takes, and ends early with ctx. progress is called one at a time.
	Verify(ctx context.Context, tree, path string, deep bool, progress func(VerifyProgress)) (Verification, error)
	// Repair lets a file whose content its disk has changed by itself have the recorded
	// one again, from a node that has it; what stands there is kept. It returns once it is
	// known that this is so, which is when the file was read again.
	Repair(ctx context.Context, tree, path string) error
	// Missing returns the paths at and beneath one, or in all of the tree if that is empty,
	// that wait for a content which no connected node has, and lets the tree go on without
	// those that accept names.
	Missing(ctx context.Context, tree, path string, accept Acceptance) (Missing, error)
	// Reload takes over what config.Diff calls live, and the key file's contents.
	Reload(ctx context.Context, c *config.Config) error
}

// Errors that an Engine returns for what the asker got wrong.
var (
	ErrNotFound = errors.New("not found")         // no such node, tree or conflict
	ErrRefused  = errors.New("refused as it is")  // asked for rightly, and cannot be done now
	ErrDenied   = errors.New("permission denied") // the asker may not
)
