package replica

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A BrakeRule says how many deletions of others this disk follows without asking.
type BrakeRule struct {
	Percent int // of the tree's entries; from 100 on, or 0, there is no brake
	Paths   int // and more than this many paths
}

func (r BrakeRule) off() bool { return r.Percent <= 0 || r.Percent >= 100 }

// broken reports whether losing that many of so many entries is too much.
func (r BrakeRule) broken(loss, entries int) bool {
	return !r.off() && loss > r.Paths && loss*100 > entries*r.Percent
}

// near reports whether the loss has reached a quarter of both limits.
func (r BrakeRule) near(loss, entries int) bool {
	return !r.off() && entries > r.Paths && loss*4 > r.Paths && loss*400 > entries*r.Percent
}

// A BrakeState is the durable part of the brake.
type BrakeState struct {
	Since    time.Time               // when it was pulled; zero: it is not
	Released signature.VersionVector // deletions that were released
	Pulled   Pulled                  // zero if unknown, or once an undo has begun
}

// Pulled is what the tree was when its brake was pulled.
type Pulled struct {
	Entries int // including Gone
	Gone    int // entries that had just been deleted, or that counted and have gone since
}

// The brake stops peers' deletions that would remove too much of the tree (I6). It counts those
// applied within brakeWindow or a decline, and all pending ones, over any number of changesets. A name whose
// content arrives, or has just arrived, under another name was renamed and does not count. While
// the brake is pulled, the deletions that count stay pending and everything else goes on.
//
// Deletions that come near the limit wait until no more arrive. So the deletion of a whole tree,
// which arrives piece by piece, is recognised before most of it is applied.
type brake struct {
	*Core
	rule     BrakeRule
	state    BrakeState
	stopping bool                    // in this step: pulled, or waiting near the limit
	braked   map[signature.Path]bool // requeued when the brake lets go
	news     brakeNews

	entries        int // on this disk
	tally          map[contentKey]tally
	excess         int       // pending deletions that are no renames
	lastGrew       time.Time // when excess last grew
	nearLimitSince time.Time // when the loss came near the limit
	waitingSince   time.Time // when deletions began to wait for more
	surged         time.Time // when they last got many more
	leftThen       int       // the entries that they would have left then

	// level falls with each applied deletion and rises with each applied creation. high has its
	// maximum in each slot of the window, the latest first.
	level   int
	high    [brakeSlots]int
	rolled  time.Time
	decline decline

	// made has the slots in which names were created here, in this brakeWindow and the last. No
	// level counted them, so deleting them is no loss against older slots.
	made  [2]map[signature.Path]int
	slots int // that have gone by

	// deleted has the names that peers deleted in this brakeMemory and the last, or since shortly
	// before a decline or the brake: an operator may want them back. A name that may have been
	// renamed has the time of that.
	deleted     [2]map[signature.Path]time.Time
	incomplete  [2]bool   // that map of deleted may lack names: it was full, or the daemon has restarted
	peakLoss    int       // the greatest loss since the brake was pulled
	currentLoss int       // the loss now
	lastShrank  time.Time // when it last shrank

	notUndone int // see NotUndone
	// came has the names that arrived in this brakeMemory and the last, and still exist. spent
	// counts those that have explained a deletion as a rename.
	came    [2]map[signature.Path]contentKey
	spent   map[contentKey]int
	renewed time.Time
}

// brakeNews is what has happened to the tally since the brake last decided.
type brakeNews struct {
	grown bool // there are further deletions that are no renames
	freed bool // a braked deletion has turned out to be a rename
}

const (
	brakeWindow = 60 * time.Second // how long an applied deletion counts
	brakeSlots  = 12
	brakeMemory = 5 * time.Minute // how long an arrival is remembered
	maxCame     = 1 << 17         // names per map; further ones count as not renamed, or as old
	brakeCalm   = 2 * time.Second
	brakePause  = 300 * time.Millisecond // longer than a sender gathers a stream of changes
	brakeRest   = 5 * time.Second        // the longest that deletions near the limit wait while few more arrive
)

func newBrake(c *Core, s BrakeState) *brake {
	return &brake{
		Core:       c,
		rule:       c.cfg.Brake,
		state:      BrakeState{s.Since, s.Released.Clone(), s.Pulled},
		braked:     map[signature.Path]bool{},
		tally:      map[contentKey]tally{},
		incomplete: [2]bool{len(c.known) > 0},
		spent:      map[contentKey]int{},
	}
}

func (b *brake) pulled() bool { return !b.state.Since.IsZero() }

// stops reports whether a pending deletion must wait.
func (b *brake) stops(d stake) bool {
	return b.stopping && d.doomed && b.tally[d.key].excess() > 0
}

// holds reports whether the deletion of r waits for an operator, on the shelf or not.
func (b *brake) holds(r signature.Record) bool {
	if d := b.pending.all[r.Path]; d != nil {
		return b.pulled() && b.stops(d.stake)
	}
	return b.pulled() && b.stops(b.pending.shelf.stakeOf(r))
}

// park sets a deletion aside until the brake lets go.
func (b *brake) park(p signature.Path) {
	b.pending.park(p)
	b.braked[p] = true
}

// plan decides whether deletions are braked in this step.
func (b *brake) plan(now time.Time, fx *Effects, wake *wakeup) {
	b.roll(now)
	if b.news.grown {
		b.lastGrew = now
	}
	loss, entries := b.recentLoss()+b.excess, b.entries+b.recentLoss()
	wasStopping := b.stopping
	b.pullOrRelease(now, loss, entries, fx, wake)
	b.stopping = b.waitsForMore(now, loss, entries, wake) || b.pulled()
	if b.news.freed || wasStopping && !b.stopping {
		for p := range b.braked {
			b.pending.requeue(p)
		}
		clear(b.braked)
		b.pending.shelf.queues[toDelete].drain(b.pending.shelf.queues[atBrake])
	}
	b.news = brakeNews{}
}

func (b *brake) pullOrRelease(now time.Time, loss, entries int, fx *Effects, wake *wakeup) {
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
		b.state.Since, b.state.Pulled = now, Pulled{Entries: entries, Gone: b.recentLoss()}
		b.peakLoss, b.currentLoss = 0, 0
		fx.Save, b.headsDue = true, true
		fx.Notices = append(fx.Notices, Notice{Kind: NoticeBrake, Text: fmt.Sprintf(
			"pulled: deletions made elsewhere would take %d of %d paths; %d of them are held back", loss, entries, b.excess)})
	}
}

// waitsForMore reports whether deletions near the limit wait to see if more arrive. The longer they
// have been arriving, the longer the pause that counts as their end. Without a pause they wait for brakeRest, and on
// while the tree that they would leave shrinks fast. That ends after brakeWindow, since all other deletions wait with them.
func (b *brake) waitsForMore(now time.Time, loss, entries int, wake *wakeup) bool {
	near := !b.pulled() && b.rule.near(loss, entries)
	if !near {
		b.nearLimitSince = time.Time{}
	} else if b.nearLimitSince.IsZero() {
		b.nearLimitSince = now
	}
	if !near || b.excess == 0 {
		b.waitingSince = time.Time{}
		return false
	}
	if left := b.entries - b.excess; b.waitingSince.IsZero() || b.leftThen-left > b.rule.Paths {
		b.waitingSince, b.surged, b.leftThen = cmp.Or(b.waitingSince, now), now, left
	}
	arriving := min(brakeCalm, max(0, b.lastGrew.Sub(b.nearLimitSince)))
	due := b.lastGrew.Add(min(brakeCalm, brakePause+2*arriving))
	inBatches := b.excess > b.cfg.Vanished/2 // their sender needs seconds for each, so no shorter pause is their end
	if last := b.surged.Add(brakeRest); last.Before(due) || inBatches {
		due = last
	}
	if last := b.waitingSince.Add(brakeWindow); last.Before(due) {
		due = last
	}
	if due.After(now) && !b.waitingSince.After(now) {
		wake.by(due)
		return true
	}
	return false
}

// cameBack reports whether so many deleted paths were recreated that the rest is within the rule,
// measured against the tree when the brake was pulled. While paths are still being recreated it
// waits, and their old state stays.
func (b *brake) cameBack(now time.Time, wake *wakeup) bool {
	was := b.state.Pulled
	left := was.Gone + b.excess
	if left < b.currentLoss {
		b.lastShrank = now
	}
	b.currentLoss, b.peakLoss = left, max(b.peakLoss, left)
	if left == b.peakLoss || was.Entries == 0 || b.rule.broken(left, was.Entries) {
		return false
	}
	if due := b.lastShrank.Add(brakeCalm); due.After(now) && !b.lastShrank.After(now) {
		wake.by(due)
		return false
	}
	return true
}

// release lets all known deletions through. Later ones count from zero.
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
			b.write(r)
		}
	}
	for i := range b.high {
		b.high[i] = b.level
	}
	b.decline.earlier = 0
	b.pending.reviewAll()
	b.releaseShelved()
	fx.Save, b.headsDue = true, true
}

// releaseShelved stops counting the deletions on the shelf. That does not know their contents, so those in memory are counted anew.
func (b *brake) releaseShelved() {
	if len(b.pending.shelf.doomed) == 0 {
		return
	}
	clear(b.pending.shelf.doomed)
	for k := range b.tally {
		b.updateTally(k, func(t *tally) { t.doomed = 0 })
	}
	for p, d := range b.pending.all {
		if d.doomed {
			b.countPending(p, d.stake, 1)
		}
	}
	b.news.freed = true
}

// releasedDeletion as Record.Applied says that the path's deletion was released. It is for
// deletions whose tombstone was pruned elsewhere, which have no dot to tell them from later ones.
var releasedDeletion = signature.Applied{Version: signature.Version{Sig: signature.Signature{Type: signature.Absent}}, Form: signature.Plain}

// released reports whether the deletion of r by the change d was released. One that no peer has made needs no release,
// and must not get releasedDeletion: the file would no longer go into the conflict store.
func (b *brake) released(r signature.Record, d signature.Dot) bool {
	if d.IsZero() {
		return r.Applied == releasedDeletion || r.Applied == unversioned
	}
	return b.state.Released.Covers(d)
}

// Brake returns what must be saved for Start.Brake. The caller must not change it.
func (c *Core) Brake() BrakeState { return c.brake.state }

// Braked summarises the braked deletions.
type Braked struct {
	Since   time.Time // zero: it is not pulled
	Paths   int       // braked deletions
	Entries int       // that the tree has here
}

// Braked returns the summary, which is zero unless the brake is pulled.
func (c *Core) Braked() Braked {
	if !c.brake.pulled() {
		return Braked{}
	}
	return Braked{c.brake.state.Since, c.brake.excess, c.brake.entries}
}

// BrakedPaths lists at most max braked deletions in order, and counts all by their author.
func (c *Core) BrakedPaths(max int) (paths []signature.Path, by map[signature.NodeID]int) {
	by = map[signature.NodeID]int{}
	if !c.brake.pulled() {
		return nil, by
	}
	for p, d := range c.pending.all {
		if c.brake.stops(d.stake) {
			paths = append(paths, p)
			if !d.dot.IsZero() {
				by[d.dot.Actor.Node]++
			}
		}
	}
	if shelf, left := &c.pending.shelf, max; len(shelf.doomed) > 0 {
		shelf.doomed.countBy(by) // with the old names of renamed files, until refill has passed them
		c.ix.Tombstones("", func(p signature.Path) bool {
			if c.brake.stops(shelf.stakeOf(c.get(p))) {
				paths, left = append(paths, p), left-1
			}
			return left > 0
		})
	}
	slices.Sort(paths)
	return paths[:min(len(paths), max)], by
}
