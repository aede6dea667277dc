package node

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/google/renameio/v2"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// maxBraked bounds the paths that are named of what the brake holds back.
const maxBraked = 100

func brakeRule(c *config.Tree) replica.BrakeRule {
	return replica.BrakeRule{Percent: c.BrakePercent, Paths: c.BrakePaths}
}

// brakePulled is the file beside the index with what the tree was when its brake was pulled.
// If it is lost, the brake lets go only once all is back.
type brakePulled struct {
	Since int64 `json:"since"` // tells whether it is of this brake
	replica.Pulled
}

func (t *tree) brakeFile() string {
	return filepath.Join(t.node.stateDir("trees", t.name), "brake.json")
}

func (t *tree) brakeState(b index.Brake) replica.BrakeState {
	s := replica.BrakeState{Released: b.Released}
	if b.Since == 0 {
		return s
	}
	s.Since = time.Unix(0, b.Since)
	var p brakePulled
	text, err := os.ReadFile(t.brakeFile())
	if err == nil {
		err = json.Unmarshal(text, &p)
	}
	if err != nil {
		t.log.Warn("brake lets go only once all is back that was deleted", "err", err)
	} else if p.Since == b.Since {
		s.Pulled = p.Pulled
	}
	return s
}

// brakeMeta is run with each commit; was is what the index has.
func (t *tree) brakeMeta(s replica.BrakeState, was index.Brake) index.Brake {
	b := index.Brake{Released: s.Released}
	if !s.Since.IsZero() {
		b.Since = s.Since.UnixNano()
	}
	if b.Since != 0 && b.Since != was.Since {
		text, err := json.Marshal(brakePulled{b.Since, s.Pulled})
		if err == nil {
			err = renameio.WriteFile(t.brakeFile(), text, 0o600)
		}
		if err != nil {
			t.log.Warn("after a restart the brake will let go only once all is back that was deleted", "err", err)
		}
	}
	return b
}

// Brakes returns what is held back here and on the connected nodes.
func (n *Node) Brakes(ctx context.Context, tree string) ([]control.Brake, error) {
	var all []control.Brake
	found := tree == ""
	for _, t := range n.running() {
		if tree != "" && t.name != tree {
			continue
		}
		found = true
		var held []control.Brake
		if err := t.ask(ctx, func() { held = t.brakes() }); err != nil {
			return nil, err
		}
		all = append(all, held...)
	}
	if !found {
		return nil, errNoTree(tree)
	}
	for i := range all {
		if t := n.tree(all[i].Tree); all[i].Self && t != nil {
			all[i].Gone = t.sparedNow(ctx)
		}
	}
	slices.SortFunc(all, func(a, b control.Brake) int {
		return cmp.Or(cmp.Compare(a.Tree, b.Tree), cmp.Compare(a.Node, b.Node))
	})
	return all, nil
}

// ask runs f in the goroutine of a tree that has opened its index.
func (t *tree) ask(ctx context.Context, f func()) error {
	if !t.opened.Load() {
		return fmt.Errorf("%w: tree %s is starting", control.ErrRefused, t.name)
	}
	return t.call(ctx, f)
}

// brakes is run by the tree's goroutine.
func (t *tree) brakes() (all []control.Brake) {
	if b := t.core.Braked(); b.Paths > 0 {
		own := control.Brake{Tree: t.name, Node: t.node.name, Self: true, Since: &b.Since, Paths: int64(b.Paths), Entries: int64(b.Entries)}
		paths, by := t.core.BrakedPaths(maxBraked)
		for id, n := range by {
			own.By = append(own.By, control.BrakedBy{Node: t.node.peerName(id), Paths: int64(n)})
		}
		slices.SortFunc(own.By, func(a, b control.BrakedBy) int {
			return cmp.Or(cmp.Compare(b.Paths, a.Paths), cmp.Compare(a.Node, b.Node))
		})
		for _, p := range paths {
			own.Sample = append(own.Sample, control.BrakePath{Path: string(p)})
		}
		all = append(all, own)
	}
	for id, s := range t.sessions {
		if s.braked > 0 {
			all = append(all, control.Brake{Tree: t.name, Node: t.node.peerName(id), Paths: int64(s.braked)})
		}
	}
	return all
}

// ReleaseBrake lets go what is held back here in a tree, or has it made again on all
// nodes.
func (n *Node) ReleaseBrake(ctx context.Context, tree string, undo bool) (control.Brake, error) {
	t := n.tree(tree)
	if t == nil {
		return control.Brake{}, errNoTree(tree)
	}
	return t.releaseBrake(ctx, undo)
}

// releaseBrake applies the braked deletions or, with undo, restores the paths on all nodes.
func (t *tree) releaseBrake(ctx context.Context, undo bool) (control.Brake, error) {
	if undo && t.cfg.Load().ReceiveOnly {
		return control.Brake{}, fmt.Errorf("%w: tree %s is receive-only here, and sends nothing; run this on another node", control.ErrRefused, t.name)
	}
	var held []control.Brake
	var lost map[signature.Path]bool
	if err := t.ask(ctx, func() { held, lost = t.brakes(), t.core.RecentlyDeleted() }); err != nil {
		return control.Brake{}, err
	}
	i := slices.IndexFunc(held, func(b control.Brake) bool { return b.Self })
	if i < 0 {
		return control.Brake{}, fmt.Errorf("%w: nothing is held back in tree %s on this node", control.ErrNotFound, t.name)
	}
	held[i].Gone = t.sparedNow(ctx)
	if undo {
		t.post(ctx, replica.Undo{})
		t.jobs.push(func(ctx context.Context) { t.undelete(ctx, lost) })
	} else {
		t.post(ctx, replica.Release{})
		t.jobs.push(t.forgetSpared)
	}
	return held[i], ctx.Err()
}
