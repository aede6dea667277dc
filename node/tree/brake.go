package tree

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/google/renameio/v2"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature/index"
)

// maxBraked bounds the braked paths that are listed by name.
const maxBraked = 100

func BrakeRule(c *config.Tree) replica.BrakeRule {
	return replica.BrakeRule{Percent: c.BrakePercent, Paths: c.BrakePaths}
}

// brakePulled is brake.json: the state of the tree when the core pulled the brake. If the file is
// lost, the brake releases itself only once all deleted paths are back.
type brakePulled struct {
	Since int64 `json:"since"` // must match the index, or the file is stale
	replica.Pulled
}

func (t *Tree) brakeFile() string {
	return filepath.Join(t.StatePath(), "brake.json")
}

func (t *Tree) brakeState(b index.Brake) replica.BrakeState {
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
		t.Log.Warn("brake lets go only once all is back that was deleted", "err", err)
	} else if p.Since == b.Since {
		s.Pulled = p.Pulled
	}
	return s
}

// brakeMeta returns the brake's state for a commit. While the brake is pulled, it keeps brake.json up to date.
func (t *Tree) brakeMeta(s replica.BrakeState) index.Brake {
	b := index.Brake{Released: s.Released}
	if !s.Since.IsZero() {
		b.Since = s.Since.UnixNano()
	}
	if now := (brakePulled{b.Since, s.Pulled}); b.Since != 0 && now != t.brakeSaved {
		t.brakeSaved = now
		text, err := json.Marshal(now)
		if err == nil {
			err = renameio.WriteFile(t.brakeFile(), text, 0o600)
		}
		if err != nil {
			t.dropBrakeFile(err)
		}
	}
	return b
}

// dropBrakeFile removes a file that could not be replaced, since its count may be too low.
func (t *Tree) dropBrakeFile(why error) {
	if err := os.Remove(t.brakeFile()); err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Log.Error("after a restart the brake may let go too soon; mend the disk and remove this file first", "file", t.brakeFile(), "err", errors.Join(why, err))
		return
	}
	t.Log.Warn("after a restart the brake will let go only once all is back that was deleted", "err", why)
}

// Brakes lists the braked deletions here and on the connected peers. It runs in the loop.
func (t *Tree) Brakes() (all []control.Brake) {
	if b := t.core.Braked(); b.Paths > 0 {
		own := control.Brake{Tree: t.Name, Node: t.node.Name(), Self: true, Since: &b.Since, Paths: int64(b.Paths), Entries: int64(b.Entries)}
		paths, by := t.core.BrakedPaths(maxBraked)
		for id, n := range by {
			own.By = append(own.By, control.BrakedBy{Node: t.node.PeerName(id), Paths: int64(n)})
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
			all = append(all, control.Brake{Tree: t.Name, Node: t.node.PeerName(id), Paths: int64(s.braked)})
		}
	}
	return all
}

// ReleaseBrake applies the braked deletions or, with undo, restores the paths on all nodes.
func (t *Tree) ReleaseBrake(ctx context.Context, undo bool) (control.Brake, error) {
	if undo {
		return t.undoBrake(ctx)
	}
	b, err := t.ownBrake(ctx)
	if err != nil {
		return b, err
	}
	err = t.Commit(ctx, replica.Release{})
	t.QueueJob(t.Kept.ForgetSpared) // also after an error: the commit may wait for just that room
	return b, err
}

// ownBrake returns what is held back on this node, or an error if nothing is.
func (t *Tree) ownBrake(ctx context.Context) (control.Brake, error) {
	var brakes []control.Brake
	if err := t.CallIfOpened(ctx, func() { brakes = t.Brakes() }); err != nil {
		return control.Brake{}, err
	}
	i := slices.IndexFunc(brakes, func(b control.Brake) bool { return b.Self })
	if i < 0 {
		return control.Brake{}, fmt.Errorf("%w: nothing is held back in tree %s on this node", control.ErrNotFound, t.Name)
	}
	brakes[i].Applied = t.Kept.CountSpared(ctx)
	return brakes[i], nil
}
