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
	// Status returns the node's state. The caller derives the problems from it with Status.Judge.
	Status(ctx context.Context) (Status, error)
	// Health returns nil as long as the node's loops answer. The watchdog asks it.
	Health(ctx context.Context) error
	// Nodes returns all nodes ever admitted and not removed, this one first.
	Nodes(ctx context.Context) ([]Node, error)
	// RemoveNode takes a node out of the cluster for good. name is its name or a prefix of its key. A
	// node named by its key may have been removed already.
	RemoveNode(ctx context.Context, name string) error
	// Conflicts returns what the conflict stores keep under IDs that begin with prefix, newest first; of all
	// trees if tree is empty.
	Conflicts(ctx context.Context, tree, prefix string) ([]Conflict, error)
	// RestoreConflict puts a kept state back as a user's edit: at its own path if
	// to is empty, else at the path to of the same tree.
	RestoreConflict(ctx context.Context, tree, id, to string) error
	// DropConflict removes a kept state for good. One that an undecided conflict still
	// needs is refused.
	DropConflict(ctx context.Context, tree, id string) error
	// Brakes returns the deletions braked here and on the connected nodes; of all trees if tree is empty.
	Brakes(ctx context.Context, tree string) ([]Brake, error)
	// ReleaseBrake applies the deletions braked here in a tree or, with undo, restores the paths on
	// all nodes. It returns what was braked.
	ReleaseBrake(ctx context.Context, tree string, undo bool) (Brake, error)
	// Units returns the units of a tree, or of all, with what is going on in each. A name in only leaves out all others.
	Units(ctx context.Context, tree, only string) ([]Unit, error)
	// LastRun returns the latest handover or checkpoint of a unit; nil: there was none.
	LastRun(ctx context.Context, tree, unit string) (*UnitRun, error)
	// HandOver begins to move a running unit to another node, and continues if the caller disconnects;
	// Units reports the progress. Here and below, an empty tree means the tree that has the unit, and
	// a dry run only checks that the operation could begin.
	HandOver(ctx context.Context, tree, unit, node string, dry bool) error
	// Checkpoint begins to freeze a unit for as long as it takes to have one consistent
	// state of it on all peers.
	Checkpoint(ctx context.Context, tree, unit string, dry bool) error
	// ClaimUnit makes this node the holder of a unit. When it returns, every change to the unit that
	// peers can supply has been applied, and no further change is applied into it.
	ClaimUnit(ctx context.Context, tree, unit string, a ClaimAsk) (Claimed, error)
	// AwaitVacancy waits while this node knows that another holds a unit, and reports whether it had to.
	AwaitVacancy(ctx context.Context, tree, unit string) (waited bool, err error)
	// YieldUnit releases this node's lease of a unit, if it holds one. It is refused while the unit runs here.
	YieldUnit(ctx context.Context, tree, unit string, a YieldAsk) (Yielded, error)
	// HoldUnit keeps anything from being applied into a unit on this node, until it is
	// called with on false.
	HoldUnit(ctx context.Context, tree, unit string, on bool) error
	// ResolveUnit decides a split unit: the variant of the node winner becomes the unit everywhere.
	ResolveUnit(ctx context.Context, tree, unit, winner string, dry bool) error
	// UnitHistory returns when and why a unit has moved.
	UnitHistory(ctx context.Context, tree, unit string) (History, error)
	// SnapshotUnit begins to save a unit's state under a name; RollBackUnit begins to restore it.
	// LastRun reports the progress.
	SnapshotUnit(ctx context.Context, tree, unit, name string, dry bool) error
	RollBackUnit(ctx context.Context, tree, unit, name string, dry bool) error
	// Drain makes this node refuse units, or accept them again. It moves no unit.
	Drain(ctx context.Context, on bool) (Drain, error)
	// RecallUnit has a unit handed over to this node, and names the node where it ran.
	RecallUnit(ctx context.Context, tree, unit string) (from string, err error)
	// JoinAlone lets a tree that has lost its index go on before it has heard from all nodes.
	JoinAlone(ctx context.Context, tree string) error
	// AcceptFolder resumes a tree that stopped because its root folder has no marker. The folder's
	// content counts as correct: paths absent from it are deleted.
	AcceptFolder(ctx context.Context, tree string) error
	// Resync compares a tree, or all if tree is empty, with all peers and its disk. It
	// returns the names of the trees.
	Resync(ctx context.Context, tree string) ([]string, error)
	// Verify compares a tree, or the subtree at path, on all nodes that have it; deep also reads the
	// contents again. Unlike the other methods it blocks until it is done or ctx ends. progress is
	// never called concurrently.
	Verify(ctx context.Context, tree, path string, deep bool, progress func(VerifyProgress)) (Verification, error)
	// Repair fetches the recorded content of a file that the disk has corrupted, and keeps the corrupt
	// one. It returns once reading the file again has confirmed the corruption.
	Repair(ctx context.Context, tree, path string) error
	// Missing returns the paths at and beneath path (empty: the whole tree) that wait for a content
	// which no connected node has. It gives up the contents that accept selects.
	Missing(ctx context.Context, tree, path string, accept Acceptance) (Missing, error)
	// Reload applies the options that config.Diff calls live, and reads the key file again.
	Reload(ctx context.Context, c *config.Config) error
}

// Errors with which an Engine rejects a request.
var (
	ErrNotFound = errors.New("not found")          // no such node, tree or conflict
	ErrRefused  = errors.New("cannot do this now") // the request is valid but cannot be carried out now
	ErrDenied   = errors.New("permission denied")  // the caller lacks the right
)
