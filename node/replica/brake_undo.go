package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// An operator may undo what pulled the brake. The core restores the braked paths, and lists those that had gone before.

// pin forgets what cameBack compares with, so that only an operator lets the braked deletions through.
func (b *brake) pin(fx *Effects) { b.state.Pulled, fx.Save = Pulled{}, true }

// undo records each braked path as it is here, in a version that replaces its deletion. It has to leave out
// paths in conflict, and all while this node joins.
func (b *brake) undo(now time.Time, fx *Effects) {
	paths, _ := b.BrakedPaths(len(b.pending.all) + b.pending.shelf.count)
	b.notUndone = 0
	for _, p := range paths {
		r := b.get(p)
		if !b.recorder.mayAuthor() || len(distinct(r.Versions)) > 1 || b.applier.reserved(p) {
			b.notUndone++
			continue
		}
		v := signature.Version{Sig: b.recorder.currentSig(r), Stamp: now.UnixNano()}
		if len(r.Versions) > 0 { // otherwise its tombstone was pruned elsewhere
			v.Stamp = max(v.Stamp, r.Versions[0].Stamp+1)
		}
		b.override(r, v, nil, true, fx)
	}
	b.headsDue, fx.Save = true, true
}

// NotUndone counts the braked deletions that the last Undo had to leave out.
func (c *Core) NotUndone() int { return c.brake.notUndone }

func (b *brake) rememberDeleted(p signature.Path, renamed time.Time) {
	switch {
	case b.deleted[0] == nil:
		b.deleted[0] = map[signature.Path]time.Time{p: renamed}
	case len(b.deleted[0]) < maxCame:
		b.deleted[0][p] = renamed
	default:
		b.incomplete[0] = true
	}
}

// RecentlyDeleted lists what peers' deletions removed since shortly before the brake was pulled. It
// is nil if a restart has lost that, or there was too much to remember.
func (c *Core) RecentlyDeleted() map[signature.Path]bool {
	if slices.Contains(c.brake.incomplete[:], true) {
		return nil
	}
	all := map[signature.Path]bool{}
	for _, deleted := range c.brake.deleted {
		for p, renamed := range deleted {
			if renamed.IsZero() || c.brake.state.Since.Sub(renamed) < brakeWindow { // one too many is better than one too few
				// With its folders: any new folder makes a deleted one pass for renamed.
				for ; !all[p] && c.brake.wasDeleted(p); p, _ = p.Parent() {
					all[p] = true
				}
			}
		}
	}
	return all
}

func (b *brake) wasDeleted(p signature.Path) bool {
	_, lately := b.deleted[0][p]
	_, before := b.deleted[1][p]
	return lately || before
}
