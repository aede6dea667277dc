package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A contentKey is what stays the same when a path is renamed. It is short, since very many are remembered.
type contentKey struct {
	typ signature.Type
	sum [15]byte // of a file's content or a symlink's target
}

func contentOf(s signature.Signature) contentKey {
	if s.Type == signature.Symlink {
		s.Hash = signature.HashOf([]byte(s.Target))
	}
	return contentKey{s.Type, [15]byte(s.Hash.Sum[:])}
}

// A tally counts the names of one content: pending deletions, pending arrivals, and recent arrivals
// that have not explained a deletion yet.
type tally struct{ doomed, coming, came int32 }

func (t tally) excess() int { return int(max(0, t.doomed-t.coming-t.came)) }

func (b *brake) updateTally(k contentKey, change func(*tally)) {
	t := b.tally[k]
	was := t.excess()
	change(&t)
	if t == (tally{}) {
		delete(b.tally, k)
	} else {
		b.tally[k] = t
	}
	b.excess += t.excess() - was
	b.news.grown = b.news.grown || t.excess() > was
	b.news.freed = b.news.freed || was > 0 && t.excess() == 0 && t.doomed > 0
}

// A stake is what the brake counts for a pending path. Zero is nothing.
type stake struct {
	key    contentKey // the content that is deleted or arrives
	doomed bool       // a deletion that was not released
	comes  bool       // a new name, or a new content
}

// stakeOf works out what applying the target would mean for the brake.
func (c *Core) stakeOf(r signature.Record, t target) stake {
	switch {
	case t.Sig.Exists() && contentOf(t.Sig) != contentOf(r.OnDisk):
		return stake{key: contentOf(t.Sig), comes: true}
	case !t.Sig.Exists() && r.OnDisk.Exists() && !c.brake.released(r, t.Version.Dot) && !c.units.awaitsSwap(r.Path):
		return stake{key: contentOf(r.OnDisk), doomed: true}
	}
	return stake{}
}

// countPending adds (+1) or removes (-1) a pending path.
func (b *brake) countPending(p signature.Path, d stake, by int32) {
	switch {
	case d.doomed:
		b.withdraw(p)
		b.updateTally(d.key, func(t *tally) { t.doomed += by })
	case d.comes:
		b.updateTally(d.key, func(t *tally) { t.coming += by })
	}
}

// changing is called before a record changes. A braked path may go all the same: a user deletes it here, or its
// batch was under way when the brake was pulled. That does not shrink the loss.
func (b *brake) changing(old, now signature.Record) {
	if old.OnDisk.Exists() && !now.OnDisk.Exists() && b.holds(old) {
		b.state.Pulled.Gone++
	}
}

// changed follows a change of what a record says of the disk.
func (b *brake) changed(old, now signature.Record) {
	if old.OnDisk.Exists() {
		b.entries--
		if !now.OnDisk.Exists() {
			delete(b.made[0], now.Path)
			delete(b.made[1], now.Path)
		}
	}
	if now.OnDisk.Exists() {
		b.entries++
	}
	if k := contentOf(now.OnDisk); k != contentOf(old.OnDisk) && b.came[0][now.Path] != k && b.came[1][now.Path] != k {
		b.withdraw(now.Path)
	}
}

// withdraw forgets the arrival of p, because p is deleted or has another content.
func (b *brake) withdraw(p signature.Path) {
	for _, came := range b.came {
		if k, ok := came[p]; ok {
			delete(came, p)
			b.forgetName(k)
		}
	}
}

func (b *brake) forgetName(k contentKey) {
	switch n := b.spent[k]; n {
	case 0:
		b.updateTally(k, func(t *tally) { t.came-- })
	case 1:
		delete(b.spent, k)
	default:
		b.spent[k] = n - 1
	}
}

// countApplied counts a path that an apply has created or removed.
func (b *brake) countApplied(t ApplyTask, released bool) {
	switch {
	case !t.Expect.Exists() && t.Target.Exists():
		b.level++
		b.high[0] = max(b.high[0], b.level)
		for _, deleted := range b.deleted {
			if renamed, ok := deleted[t.Path]; ok {
				delete(deleted, t.Path)
				if b.pulled() && renamed.IsZero() {
					b.state.Pulled.Gone = max(0, b.state.Pulled.Gone-1)
				}
			}
		}
		if len(b.came[0]) < maxCame {
			b.withdraw(t.Path)
			if b.came[0] == nil {
				b.came[0] = map[signature.Path]contentKey{}
			}
			k := contentOf(t.Target)
			b.came[0][t.Path] = k
			b.updateTally(k, func(t *tally) { t.came++ })
		}
	case t.Expect.Exists() && !t.Target.Exists():
		b.level--
		since := b.age(t.Path)
		var renamed time.Time
		if b.cameFirst(contentOf(t.Expect)) || released {
			since, renamed = 0, b.rolled                          // no loss: as if it had never existed
			if d := b.pending.all[t.Path]; d != nil && d.doomed { // or it would count, now that its new name is used up
				b.countPending(t.Path, d.stake, -1)
				d.stake = stake{}
			}
		}
		if !released {
			b.rememberDeleted(t.Path, renamed)
		}
		for i := since; i < brakeSlots; i++ {
			b.high[i]--
		}
	}
}

// countCreated notes that p was created here. A spool that is filled here and emptied elsewhere is no loss.
func (b *brake) countCreated(now time.Time, p signature.Path) {
	b.roll(now)
	if b.made[0] == nil {
		b.made[0] = map[signature.Path]int{}
	}
	if len(b.made[0]) < maxCame {
		b.made[0][p] = b.slots
	}
}

// age returns how many slots ago p was created here, or the whole window.
func (b *brake) age(p signature.Path) int {
	for _, made := range b.made {
		if slot, ok := made[p]; ok {
			return min(b.slots-slot, brakeSlots)
		}
	}
	return brakeSlots
}

// cameFirst reports whether a deleted content had arrived under another name before, and uses up
// that arrival.
func (b *brake) cameFirst(k contentKey) bool {
	if b.tally[k].came == 0 {
		return false
	}
	b.updateTally(k, func(t *tally) { t.came-- })
	b.spent[k]++
	return true
}

// roll lets time pass: what is older than the window or the memory is forgotten.
func (b *brake) roll(now time.Time) {
	const slot = brakeWindow / brakeSlots
	if b.rolled.IsZero() || now.Before(b.rolled) {
		b.rolled = now
	}
	for n := 0; now.Sub(b.rolled) >= slot; n++ {
		if n == brakeSlots {
			b.rolled = now
			break
		}
		b.rolled = b.rolled.Add(slot)
		was := b.windowLoss()
		copy(b.high[1:], b.high[:])
		b.high[0] = b.level
		b.decline.roll(b.rule, b.entries, b.excess, was, b.windowLoss())
		if b.slots++; b.slots%brakeSlots == 0 {
			b.made[0], b.made[1] = nil, b.made[0]
		}
	}
	if b.renewed.IsZero() || now.Before(b.renewed) {
		b.renewed = now
	}
	if now.Sub(b.renewed) >= brakeMemory {
		b.renewed = now
		for _, k := range b.came[1] {
			b.forgetName(k)
		}
		b.came[0], b.came[1] = nil, b.came[0]
		if !b.MayUndo() {
			b.deleted[0], b.deleted[1] = nil, b.deleted[0]
			b.incomplete[0], b.incomplete[1] = false, b.incomplete[0]
		}
	}
}

// windowLoss is how many entries the tree has lost within the window.
func (b *brake) windowLoss() int { return slices.Max(b.high[:]) - b.level }

// recentLoss is the same within the window or the decline.
func (b *brake) recentLoss() int { return b.decline.loss(b.entries, b.windowLoss()) }
