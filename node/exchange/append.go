package exchange

import (
	"context"
	"sync"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// A file that has grown a little was probably appended to. So the receiver asks only for its end, and puts that
// behind a copy of the live file. The hash tells whether the guess was right. Otherwise a small log would travel
// whole for each line, and rsync would read a large one three times.

// leastAppended is the size below which a whole file costs less than a wrong guess.
const leastAppended = 16 << 10

const (
	// maxPatched bounds a patchedFiles. Forgetting costs one more wrong guess for each file.
	maxPatched = 4096
	// patchedFor is how many guesses are left out after a wrong one. A log that was rotated looks patched too, but only once.
	patchedFor = 8
)

// patchedFiles have grown and changed elsewhere too, like a database.
type patchedFiles struct {
	mu   sync.Mutex
	left map[signature.Path]int // guesses to leave out
}

// skips reports whether this guess is left out, and counts it.
func (f *patchedFiles) skips(p signature.Path) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := f.left[p]
	if n > 1 {
		f.left[p]--
	} else {
		delete(f.left, p)
	}
	return n > 0
}

func (f *patchedFiles) add(p signature.Path) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.left == nil || len(f.left) == maxPatched {
		f.left = map[signature.Path]int{}
	}
	f.left[p] = patchedFor
}

// appendFrom returns the size of the live file if only the rest is to be asked for, or 0. That rest must be within limit.
func (x *Exchange) appendFrom(top *inspect.Root, it replica.FetchItem, limit int64) int64 {
	if !it.Basis || it.Size <= leastAppended {
		return 0
	}
	live, err := top.Stat(it.Path)
	if grown := it.Size - live.Size; err != nil || live.Size < leastAppended || grown <= 0 || grown > limit || x.patched.skips(it.Path) {
		return 0
	}
	return live.Size
}

// stageAppended stages the live file with a new end, unless that is not the wanted content.
func (x *Exchange) stageAppended(ctx context.Context, staged *disk.Staging, batch string, it replica.FetchItem, end []byte) (written, error) {
	h, err := staged.Append(ctx, batch, it.Path, it.Size-int64(len(end)), end)
	if err != nil || h == it.Hash {
		return written{hash: h}, err
	}
	x.patched.add(it.Path)
	return written{patched: true}, staged.Remove(disk.StagedFile{Batch: batch, Path: it.Path})
}
