package replica

import (
	"fmt"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A BrakeRule says how many deletions of others this disk follows without asking.
type BrakeRule struct {
	Percent int // of the tree's entries; from 100 on, or 0, there is no brake
	Paths   int // and so many paths besides
}

func (r BrakeRule) off() bool { return r.Percent <= 0 || r.Percent >= 100 }

// broken tells whether losing that many of so many entries is too much.
func (r BrakeRule) broken(loss, entries int) bool {
	return !r.off() && loss > r.Paths && loss*100 > entries*r.Percent
}

// near tells whether the loss may become too much if more of the same is on its way:
// from a quarter of either on.
func (r BrakeRule) near(loss, entries int) bool {
	return !r.off() && entries > r.Paths && loss*4 > r.Paths && loss*400 > entries*r.Percent
}

// A BrakeState is what of the brake outlives the process.
type BrakeState struct {
	Since    time.Time               // when it was pulled; zero: it is not
	Released signature.VersionVector // deletions that a person has let go
	Pulled   Pulled                  // nothing, if that was lost
}

// Pulled is what the tree was when its brake was pulled.
type Pulled struct {
	Entries int // with those that it had just lost
	Gone    int // that it had just lost
}

// A brake watches what deletions of others would leave of the tree. What counts is
// the whole tree: entries that have gone by deletions of others within brakeWindow,
// and all that are listed to go, however many cuts they came in. A name whose content
// comes, or has just come, under another name is renamed and does not count. While the
// brake is pulled, every deletion that counts is known and not held; all else goes on.
//
// Deletions that stay below the rule in every window are followed as they come. Those
// that come near it rest until no more arrive, so that a whole tree's deletion, which
// comes bit by bit, is seen as one before the most of it has landed.
type brake struct {
	*Core
	rule     BrakeRule
	state    BrakeState
	stopping bool                    // in this step: pulled, or resting
	braked   map[signature.Path]bool // what is held, to be tried again when it is let go
	freed    bool                    // some of that may land after all: it is a rename

	entries int // entries on this disk
	tally   map[contentKey]tally
	excess  int // deletions pending that are not renames, of all contents
	grown   bool
	calm    time.Time // when excess last grew
	flood   time.Time // when it came near

	// level falls with each entry that is lost and rises with each that comes; high
	// are its greatest values of late.
	level  int
	high   [brakeSlots]int
	rolled time.Time

	// made are names that were made here of late, in this brakeWindow and the last, each
	// with the slot: no level has counted them, so none lacks them that is older.
	made  [2]map[signature.Path]int
	slots int // that have gone by

	// lost are names that went by deletions of others, in this brakeMemory and the last, or
	// since shortly before the brake was pulled: a person may want them back. Those whose
	// content stood under a newer name have the time: they may have been renamed.
	deleted [2]map[signature.Path]time.Time
	forgot  bool      // it was pulled in an earlier life: lost has not all of them
	most    int       // that were to go at once since the brake was pulled
	left    int       // that are to go now,
	less    time.Time // and when some of them came back

	// came are names that have come, and still stand, in this brakeMemory and the
	// last; spent says how many of them have explained a name of theirs that went.
	came    [2]map[signature.Path]contentKey
	spent   map[contentKey]int
	renewed time.Time
}

const (
	brakeWindow = 60 * time.Second // within which deletions that landed count
	brakeSlots  = 12
	brakeMemory = 5 * time.Minute // for which a name that came is remembered
	maxCame     = 1 << 17         // names remembered of each kind; what comes above counts as no rename, or as old
	brakeCalm   = 2 * time.Second
	brakeRest   = 5 * time.Second // at most so long deletions near the rule rest
)

func newBrake(c *Core, s BrakeState) *brake {
	return &brake{
		Core:   c,
		rule:   c.cfg.Brake,
		state:  BrakeState{s.Since, s.Released.Clone(), s.Pulled},
		braked: map[signature.Path]bool{},
		tally:  map[contentKey]tally{},
		forgot: !s.Since.IsZero(),
		spent:  map[contentKey]int{},
	}
}

func (b *brake) pulled() bool { return !b.state.Since.IsZero() }

// holds tells whether a pending deletion must wait.
func (b *brake) stops(d *pendingPath) bool {
	return b.stopping && d != nil && d.doomed && b.tally[d.key].excess() > 0
}

// planBrake decides whether deletions are held back in this step.
func (b *brake) plan(now time.Time, fx *Effects, wake *wakeup) {
	b.roll(now)
	held := b.stopping
	defer func() {
		if b.freed || held && !b.stopping {
			for p := range b.braked {
				b.pending.requeue(p)
			}
			clear(b.braked)
		}
		b.freed = false
	}()
	if b.grown {
		b.calm, b.grown = now, false
	}
	loss, entries := b.drop()+b.excess, b.entries+b.drop()
	switch {
	case b.pulled() && (b.excess == 0 || b.rule.off()):
		b.state.Since, b.state.Pulled = time.Time{}, Pulled{}
		fx.Save, b.headsDue = true, true
		fx.Notices = append(fx.Notices, Notice{Kind: NoticeBrake, Text: "let go: no deletion is held back any more"})
	case b.pulled() && b.cameBack(now, wake):
		fx.Notices = append(fx.Notices, Notice{Kind: NoticeBrake, Text: fmt.Sprintf(
			"let go: most of what was deleted elsewhere is back; %d deletions are followed", b.excess)})
		b.release(fx)
	case !b.pulled() && b.excess > 0 && b.rule.broken(loss, entries):
		b.state.Since, b.state.Pulled = now, Pulled{Entries: entries, Gone: b.drop()}
		b.most, b.left, b.forgot = 0, 0, false
		fx.Save, b.headsDue = true, true
		fx.Notices = append(fx.Notices, Notice{Kind: NoticeBrake, Text: fmt.Sprintf(
			"pulled: deletions made elsewhere would take %d of %d paths; %d of them are held back", loss, entries, b.excess)})
	}
	b.stopping = b.pulled()
	if b.stopping || b.excess == 0 || !b.rule.near(loss, entries) {
		b.flood = time.Time{}
		return
	}
	if b.flood.IsZero() {
		b.flood = now
	}
	due := b.calm.Add(brakeCalm)
	if last := b.flood.Add(brakeRest); last.Before(due) {
		due = last
	}
	if due.After(now) && !b.flood.After(now) {
		b.stopping = true
		wake.by(due)
	}
}

// cameBack tells whether so much of what was to go has come back that the rest is within
// the rule, reckoned by the tree as it was when the brake was pulled. What is being made
// anew is waited for: its old state stands until then.
func (b *brake) cameBack(now time.Time, wake *wakeup) bool {
	was := b.state.Pulled
	left := was.Gone + b.excess
	if left < b.left {
		b.less = now
	}
	b.left, b.most = left, max(b.most, left)
	if left == b.most || was.Entries == 0 || b.rule.broken(left, was.Entries) {
		return false
	}
	if due := b.less.Add(brakeCalm); due.After(now) && !b.less.After(now) {
		wake.by(due)
		return false
	}
	return true
}

// release lets go what is held back, and what of it is still to land. What is deleted
// elsewhere from now on counts anew.
func (b *brake) release(fx *Effects) {
	if !b.pulled() {
		return
	}
	b.state.Since, b.state.Pulled = time.Time{}, Pulled{}
	if b.state.Released == nil {
		b.state.Released = signature.VersionVector{}
	}
	b.state.Released.Join(b.known)
	for p, d := range b.pending.all {
		if d.doomed && d.dot.IsZero() {
			r := b.get(p)
			r.Applied = releasedDeletion
			b.ix.Put(r)
		}
	}
	b.high = [brakeSlots]int{}
	for i := range b.high {
		b.high[i] = b.level
	}
	b.pending.reviewAll()
	fx.Save, b.headsDue = true, true
}

// letGo is held where nothing is listed any more and a person has let go what is shown:
// an absence of no version. A deletion whose tombstone was dropped elsewhere has no dot by
// which it could be told from one that comes later.
var releasedDeletion = signature.Applied{Version: signature.Version{Sig: signature.Signature{Type: signature.Absent}}, Form: signature.Plain}

// released tells whether a person has let the deletion of what is shown go, which d has
// made.
func (b *brake) released(r signature.Record, d signature.Dot) bool {
	if d.IsZero() {
		return r.Applied == releasedDeletion
	}
	return b.state.Released.Covers(d)
}

// undo makes again what is to be deleted and held back, as it is here: as a change of
// this node that replaces the deletions. What has several versions is left alone.
func (b *brake) undo(now time.Time, fx *Effects) {
	if !b.recorder.mayAuthor() {
		return
	}
	paths, _ := b.BrakedPaths(len(b.pending.all))
	for _, p := range paths {
		r := b.get(p)
		if len(distinct(r.Versions)) > 1 || b.applier.active[p] {
			continue
		}
		b.seq++
		v := signature.Version{Dot: signature.Dot{Actor: b.cfg.Self, Seq: b.seq}, Sig: b.recorder.currentSig(r), Stamp: now.UnixNano()}
		if len(r.Versions) > 0 { // otherwise its tombstone was dropped elsewhere
			v.Stamp = max(v.Stamp, r.Versions[0].Stamp+1)
		}
		b.known[b.cfg.Self] = b.seq
		b.units.noteDivergence(p, b.seq)
		r.Versions, r.Applied = []signature.Version{v}, signature.Applied{Version: v, Form: signature.Plain}
		b.put(r)
		b.count.VersionsMade++
	}
	b.headsDue, fx.Save = true, true
}

// Brake is what of the brake must be durable. The caller must not change it.
func (c *Core) Brake() BrakeState { return c.brake.state }

// Braked is what the brake holds back.
type Braked struct {
	Since   time.Time // zero: it is not pulled
	Paths   int       // deletions held back
	Entries int       // that the tree has here
}

// Braked says what the brake holds back.
func (c *Core) Braked() Braked {
	if !c.brake.pulled() {
		return Braked{}
	}
	return Braked{c.brake.state.Since, c.brake.excess, c.brake.entries}
}

// BrakedPaths lists deletions that are held back by path, at most max, and counts all
// of them by the node that made them.
func (c *Core) BrakedPaths(max int) (paths []signature.Path, by map[signature.NodeID]int) {
	by = map[signature.NodeID]int{}
	if !c.brake.pulled() {
		return nil, by
	}
	for p, d := range c.pending.all {
		if c.brake.stops(d) {
			paths = append(paths, p)
			if !d.dot.IsZero() {
				by[d.dot.Actor.Node]++
			}
		}
	}
	slices.Sort(paths)
	return paths[:min(len(paths), max)], by
}

// RecentlyDeleted lists what went by deletions of others shortly before the brake was pulled, and
// since; nil if that is not known any more.
func (c *Core) RecentlyDeleted() map[signature.Path]bool {
	if c.brake.forgot {
		return nil
	}
	all := map[signature.Path]bool{}
	for _, lost := range c.brake.deleted {
		for p, renamed := range lost {
			if renamed.IsZero() || c.brake.state.Since.Sub(renamed) < brakeWindow { // one too many is better than one too few
				all[p] = true
			}
		}
	}
	return all
}
