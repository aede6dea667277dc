package tree

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
)

const (
	// deletionsTimeout is longer than a deletion waits for a rename, so that an author with a backlog sends some of it meanwhile.
	deletionsTimeout = time.Minute
	monitorLag       = 500 * time.Millisecond // longer than the monitor gathers events
	stoppedTimeout   = 20 * time.Second       // longer than a tree is stopped that has only lost its marker
)

// undoBrake restores on all nodes what pulled the brake. It first waits for the deletions that are still on their way. After
// the undo they would be counted anew, and pass unless they were too many by themselves.
func (t *Tree) undoBrake(ctx context.Context) (control.Brake, error) {
	if t.Config().ReceiveOnly {
		return control.Brake{}, fmt.Errorf("%w: tree %s is receive-only here, and sends nothing; run this on another node that holds them back. "+
			"If none does, remove receive_only here, restart clsync and run this again", control.ErrRefused, t.Name)
	}
	if _, err := t.undoableBrake(ctx); err != nil {
		return control.Brake{}, err
	}
	unheard, err := t.awaitAuthors(ctx)
	if err != nil {
		return control.Brake{}, err
	}
	b, err := t.undoableBrake(ctx)
	if err != nil {
		return b, err
	}
	b.Unheard = unheard
	return b, t.RunJob(ctx, t.undoDeletions)
}

func (t *Tree) undoableBrake(ctx context.Context) (control.Brake, error) {
	b, err := t.ownBrake(ctx)
	if _, _, reason := t.Root.State(); err == nil && reason != nil {
		return control.Brake{}, fmt.Errorf("%w: tree %s is stopped: %w; run this again once it goes on", control.ErrRefused, t.Name, reason)
	}
	return b, err
}

// awaitAuthors waits until this node has all deletions of the nodes that made the braked ones. It returns
// those that may have more. They do not stop the undo, since a node may be gone for good.
func (t *Tree) awaitAuthors(ctx context.Context) (unheard []control.Unheard, err error) {
	var authors map[signature.NodeID]int
	if err := t.Call(ctx, func() { _, authors = t.core.BrakedPaths(0) }); err != nil {
		return nil, err
	}
	for id := range authors {
		if id == t.node.ID() {
			continue // it made them before it lost its index
		}
		if err := t.awaitDeletions(ctx, id); ctx.Err() != nil {
			return nil, context.Cause(ctx)
		} else if err != nil {
			t.Log.Warn("further deletions of a node would not be undone", "peer", t.node.KnownName(id), "err", err)
			unheard = append(unheard, control.Unheard{Node: t.node.KnownName(id), Reason: err.Error()})
		}
	}
	slices.SortFunc(unheard, func(a, b control.Unheard) int { return cmp.Compare(a.Node, b.Node) })
	return unheard, nil
}

// awaitDeletions waits until a peer has recorded its deletions, and they are merged here. It goes on while more than
// the brake's number of paths arrive in each round.
func (t *Tree) awaitDeletions(ctx context.Context, from signature.NodeID) (why error) {
	for before := -1; ; {
		var braked int
		if err := t.Call(ctx, func() { braked = t.core.Braked().Paths }); err != nil {
			return err
		}
		if why != nil && braked-before <= t.Config().BrakePaths {
			return why
		}
		if before, why = braked, t.askForDeletions(ctx, from); why == nil {
			return nil
		}
	}
}

func (t *Tree) askForDeletions(ctx context.Context, from signature.NodeID) error {
	r, err := t.Request(ctx, from, message.Ask{Verb: message.Deletions, Unit: ".", Timeout: deletionsTimeout})
	if err != nil {
		return err
	}
	known, err := message.DecodeKnown(r.Body)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, deletionsTimeout)
	defer cancel()
	return t.Until(ctx, func() string {
		if !t.core.Known().CoversAll(known) {
			return "its records are on their way"
		}
		return ""
	})
}

// answerDeletions returns the known vector once all that was deleted here before the question is recorded.
func (t *Tree) answerDeletions(ctx context.Context) ([]byte, error) {
	asked := clock.Now()
	if !shell.Sleep(ctx, monitorLag) {
		return nil, context.Cause(ctx)
	}
	var known signature.VersionVector // nil if the tree stays stopped
	err := t.Until(ctx, func() string {
		switch _, _, stopped := t.Root.State(); {
		case stopped != nil && clock.Now().Sub(asked) > stoppedTimeout:
		case stopped != nil || len(t.events) > 0 || t.core.MayHaveDeletions():
			return "changes that are not recorded yet"
		default:
			known = t.core.Known().Clone()
		}
		return ""
	})
	if err != nil {
		return nil, fmt.Errorf("it is busy: %w", err)
	}
	if known == nil {
		return nil, errors.New("its tree is stopped")
	}
	return message.EncodeKnown(known), nil
}

// undoDeletions is a job. The brake ends last, since the spared deletions expire without it. So an undo that fails or
// is interrupted can be repeated.
func (t *Tree) undoDeletions(ctx context.Context) error {
	if _, err := t.Submit(ctx, replica.PinBrake{}); err != nil {
		return err
	}
	var pulled bool
	var deleted map[signature.Path]bool
	if err := t.Call(ctx, func() { pulled, deleted = t.core.Braked().Paths > 0, t.core.RecentlyDeleted() }); err != nil {
		return err
	}
	if !pulled {
		return fmt.Errorf("%w: the brake of tree %s has ended meanwhile; the log says why", control.ErrNotFound, t.Name)
	}
	back, err := t.Kept.Undelete(ctx, deleted)
	defer t.hintRestored(ctx, back)
	if ctx.Err() != nil {
		return fmt.Errorf("%w: the tree is being stopped; the brake stays: run this again afterwards", control.ErrRefused)
	}
	if err != nil {
		t.Log.Warn("not all deletions are taken back; the brake stays", "paths", len(back), "err", err)
		return fmt.Errorf("%w: %w; the brake stays: mend that and run this again, or first remove %s to give up what is left there",
			control.ErrRefused, err, filepath.Join(t.Config().Path, disk.SparedFolder))
	}
	t.Log.Info("deletions taken back", "paths", len(back))
	if err := t.Commit(ctx, replica.Undo{}); err != nil {
		return err
	}
	var left int
	if err := t.Call(ctx, func() { left = t.core.NotUndone() }); err != nil || left == 0 {
		return err
	}
	return fmt.Errorf("%w: %d deletions are still held back, because their conflicts are not decided or this node is joining; "+
		"clsync status tells what it waits for: run this again afterwards", control.ErrRefused, left)
}

// hintsAtOnce bounds the paths of one hint.
const hintsAtOnce = 4096

// hintRestored has the paths replicated like a user's edit. The monitor ignores our own process.
func (t *Tree) hintRestored(ctx context.Context, paths []signature.Path) {
	slices.Sort(paths) // folders first
	for some := range slices.Chunk(paths, hintsAtOnce) {
		t.Post(ctx, replica.Hinted{Paths: some})
	}
}
