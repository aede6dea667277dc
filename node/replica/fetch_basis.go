package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A staged content may be superseded before it is applied: it waits for a point, or its link is slow. If it were dropped,
// each version would bring again all that the live file lacks, and a slow node would never catch up (I12). So it stays as the
// basis of the next fetch. It is never applied itself, and what is made from it is verified like any content.

// A StagedBasis is a content in staging from which another can be made. It may go at any time.
type StagedBasis struct {
	Staged
	Hash  signature.Hash
	Size  int64
	since time.Time // when it was superseded
}

// supersede turns a staged content into the basis of its path.
func (fe *fetcher) supersede(s stagedContent, fx *Effects) {
	fe.dropStaged(s.Path)
	fe.dropBasis(s.Path, fx)
	fe.bases[s.Path], fe.basisFor[s.hash] = &StagedBasis{s.Staged, s.hash, s.size, fe.now}, s.Path
	fe.batchUse[s.Batch]++
}

func (fe *fetcher) dropBasis(p signature.Path, fx *Effects) {
	b := fe.bases[p]
	if b == nil {
		return
	}
	delete(fe.bases, p)
	if fe.basisFor[b.Hash] == p {
		delete(fe.basisFor, b.Hash)
	}
	fe.batchUse[b.Batch]--
	fx.Discard = append(fx.Discard, b.Staged)
}

// chooseBasis returns the staged basis for an item, or nil if the live file is likely to be better. One that
// is the very content goes first: its file was renamed.
func (fe *fetcher) chooseBasis(it FetchItem, fx *Effects) *StagedBasis {
	for _, p := range [...]signature.Path{it.Path, fe.stagedFor[it.Hash]} {
		if s, ok := fe.staged[p]; ok && !fe.applier.active[p] && !fe.isAwaited(s) {
			fe.supersede(s, fx)
		}
	}
	if p, ok := fe.basisFor[it.Hash]; ok {
		return fe.bases[p]
	}
	if p, ok := fe.stagedFor[it.Hash]; ok && fe.points.stages(p) { // it was copied, or the old name's deletion is still to come
		return &StagedBasis{Staged: fe.staged[p].Staged, Hash: it.Hash, Size: it.Size}
	}
	// A short one may be of a file that was being written anew.
	if b := fe.bases[it.Path]; b != nil && isWorthBasis(b.Size, it.Size) && b.Size >= min(it.Size, fe.get(it.Path).OnDisk.Size)/2 {
		return b
	}
	return nil
}

// isUseful reports whether a fetch may still be made from a basis.
func (fe *fetcher) isUseful(b *StagedBasis) bool {
	lacks := func(p signature.Path) bool {
		d := fe.pending.all[p]
		return d != nil && d.content && !fe.hasContent(p, d)
	}
	if fe.basisFor[b.Hash] == b.Path {
		for p := range fe.pending.wanted[b.Hash].all {
			if lacks(p) {
				return true
			}
		}
	}
	return lacks(b.Path)
}

// candidateTime is how long a basis may take room only because a similar file may be wanted.
const candidateTime = time.Minute

// isCandidate reports whether a large file of a running unit may just have been changed and renamed, like a download that
// ends or a log that is rotated. Its path then gets nothing or something much shorter, often before the new name is known.
func (fe *fetcher) isCandidate(b *StagedBasis) bool {
	if b.Size < largeFile || fe.now.Sub(b.since) >= candidateTime || !b.since.After(fe.refusedAt) || !fe.points.stages(b.Path) {
		return false
	}
	if d := fe.pending.all[b.Path]; d != nil {
		return d.size < b.Size/2
	}
	return fe.get(b.Path).OnDisk.Size < b.Size/2
}

// makeRoom drops the bases of an item that the disk has refused. Those that are only candidates go with the next sweep.
func (fe *fetcher) makeRoom(it FetchItem, fx *Effects) {
	fe.dropBasis(it.Path, fx)
	fe.dropBasis(fe.basisFor[it.Hash], fx)
	fe.refusedAt = fe.now
}

// StagedBasisAt returns the staged basis of a path, or nil.
func (c *Core) StagedBasisAt(p signature.Path) *StagedBasis { return c.fetcher.bases[p] }

// StagedCandidates returns the latest contents that are in staging for other paths, and have at least half an item's size.
func (c *Core) StagedCandidates(it FetchItem, most int) (all []Staged) {
	for p, b := range c.fetcher.bases {
		if b.Size >= it.Size/2 && p != it.Path {
			all = append(all, b.Staged)
		}
	}
	for p, s := range c.fetcher.staged {
		if s.size >= it.Size/2 && p != it.Path {
			all = append(all, s.Staged)
		}
	}
	slices.SortFunc(all, func(a, b Staged) int { return cmp.Or(cmp.Compare(b.Batch, a.Batch), cmp.Compare(a.Path, b.Path)) })
	return all[:min(len(all), most)]
}
