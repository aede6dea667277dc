package exchange

import (
	"context"
	"sync"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// A large file that has grown a little was probably appended to. So the receiver asks only for its
// end, and puts that behind a copy of the live file. rsync would read the old content three times to
// find the same. The hash tells whether the guess was right.

// maxPatched bounds a patchedFiles. Forgetting costs one more wrong guess for each file.
const maxPatched = 4096

// patchedFiles have grown and changed elsewhere too, like a database. They go through rsync at once.
type patchedFiles struct {
	mu    sync.Mutex
	paths map[signature.Path]bool
}

func (f *patchedFiles) has(p signature.Path) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.paths[p]
}

func (f *patchedFiles) add(p signature.Path) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.paths == nil || len(f.paths) == maxPatched {
		f.paths = map[signature.Path]bool{}
	}
	f.paths[p] = true
}

// appendFrom returns the size of the live file if only the rest is to be asked for, or 0.
func (x *Exchange) appendFrom(top *inspect.Root, task replica.FetchTask) int64 {
	it := task.Items[0]
	if task.Lane != replica.Large || !it.Basis || x.patched.has(it.Path) {
		return 0
	}
	live, err := top.Stat(it.Path)
	if grown := it.Size - live.Size; err != nil || grown <= 0 || grown > x.inlineLimit(task) {
		return 0
	}
	return live.Size
}

// endAppend accepts the file that was made by appending, or else asks for the content again.
func (x *Exchange) endAppend(ctx context.Context, task replica.FetchTask, r *receiving) []replica.FetchedItem {
	it := task.Items[0]
	if r.written[0].hash == it.Hash {
		return []replica.FetchedItem{{FetchItem: it, Outcome: replica.Got}}
	}
	x.patched.add(it.Path)
	x.root.RemoveBatch(ctx, root.BatchName(task.Batch))
	r.reopen()
	return x.request(ctx, task, r, false)
}
