package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

type stagedContent struct {
	Staged
	hash   signature.Hash
	size   int64
	stat   signature.Stat // zero once an apply may have changed its metadata
	target *fetchedTarget
	since  time.Time
}

// stage notes a verified content in staging. Its batch may be from before the restart.
func (fe *fetcher) stage(s stagedContent) {
	fe.staged[s.Path], fe.stagedFor[s.hash] = s, s.Path
	fe.batchUse[s.Batch]++
	fe.lastBatch = max(fe.lastBatch, s.Batch)
}

// isStaged reports whether a pending path's content is in staging.
func (fe *fetcher) isStaged(p signature.Path, d *pendingPath) bool {
	s, ok := fe.staged[p]
	return ok && s.hash == d.hash
}

// turnWait is how long a staged content counts as waiting for its turn. After that its path may be stuck.
const turnWait = 10 * time.Second

// isComing reports whether a content is being fetched, or is staged and about to be applied.
func (fe *fetcher) isComing(now time.Time, h signature.Hash) bool {
	if _, running := fe.byHash[h]; running {
		return true
	}
	p, staged := fe.stagedFor[h]
	if !staged || len(fe.applier.active) == 0 {
		return false
	}
	return fe.applier.active[p] || fe.pending.ready[p] && now.Sub(fe.staged[p].since) < turnWait
}

// dropStaged forgets a staged content.
func (fe *fetcher) dropStaged(p signature.Path) {
	if s, ok := fe.staged[p]; ok {
		delete(fe.staged, p)
		if fe.stagedFor[s.hash] == p {
			delete(fe.stagedFor, s.hash)
		}
		fe.batchUse[s.Batch]--
		fe.pending.requeue(p)
	}
}

// tried notes that an apply has failed, which may have left a staged file with other metadata. An interim version has one try.
func (fe *fetcher) tried(p signature.Path) {
	if d := fe.pending.all[p]; d != nil {
		d.interim = nil
	}
	if s, ok := fe.staged[p]; ok {
		s.stat = signature.Stat{}
		fe.staged[p] = s
	}
}

// releasable drops staged contents that were superseded, and returns the batches of which nothing
// is needed any more.
func (fe *fetcher) releasable(fx *Effects, wake *wakeup) []uint64 {
	if len(fe.applier.active) > 0 {
		return nil // a batch under way may be using them
	}
	if fe.mayPass(&fe.sweep, len(fe.staged)+len(fe.bases), wake) {
		fe.dropSuperseded(fx, wake)
	}
	var done []uint64
	for b, n := range fe.batchUse {
		if n == 0 {
			done = append(done, b)
			delete(fe.batchUse, b)
		}
	}
	slices.Sort(done)
	fx.Discard = slices.DeleteFunc(fx.Discard, func(s Staged) bool { return fe.batchUse[s.Batch] == 0 }) // it goes with its batch
	return done
}

// isAwaited reports whether a conflict, an apply or a swap can use a staged content.
func (fe *fetcher) isAwaited(s stagedContent) bool {
	k, d := fe.conflicts.open[s.Path], fe.pending.all[s.Path]
	return k != nil && k.fetch.Hash == s.hash || d != nil && d.hash == s.hash || fe.isInterim(s) || fe.applier.inSwap[s.Path] || fe.units.usableInSwap(s.Path, s.target)
}

// Awaits reports whether an item of a running fetch would be used if it were staged now.
func (c *Core) Awaits(now time.Time, batch uint64, it FetchItem) bool {
	f := c.fetcher.batches[batch]
	return f != nil && c.fetcher.isAwaited(stagedContent{Staged: Staged{batch, it.Path}, hash: it.Hash, target: f.targets[it.Path], since: now})
}

// dropSuperseded forgets the staged contents that nothing waits for, unless they are of use as bases.
func (fe *fetcher) dropSuperseded(fx *Effects, wake *wakeup) {
	var superseded []signature.Path
	for p, s := range fe.staged {
		if !fe.isAwaited(s) {
			superseded = append(superseded, p)
		}
	}
	slices.Sort(superseded)
	for _, p := range superseded {
		fe.supersede(fe.staged[p], fx)
	}
	for p, b := range fe.bases {
		if fe.isCandidate(b) {
			wake.by(b.since.Add(candidateTime))
		} else if !fe.isUseful(b) {
			fe.dropBasis(p, fx)
		}
	}
	slices.SortStableFunc(fx.Discard, func(a, b Staged) int { return cmp.Compare(a.Path, b.Path) })
}
