package scan

import (
	"context"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/monitor"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// A batch takes no more tasks once it has maxBatch, or has taken batchFor. The peers have nothing to do until it ends.
const (
	maxBatch = 4096
	batchFor = 100 * time.Millisecond
)

// Reading and hashing many files is shared among up to maxWorkers goroutines. Fewer than tasksPerWorker are not worth waking one.
const (
	maxWorkers     = 4
	tasksPerWorker = 16
)

// inspectBatches inspects the paths that the core asks for. Queued tasks form one batch, which
// shares one sync and one commit of the index.
func (sc *Scanner) inspectBatches(ctx context.Context) error {
	return sc.small.Each(ctx, func(tasks []replica.InspectTask) {
		var results []replica.InspectResult
		var large []largeTask
		var contents map[signature.Hash][]byte
		var meant []monitor.Hint
		ok := sc.root.With(ctx, func(r *inspect.Root) {
			results, large = sc.inspectBatch(ctx, r, &tasks)
			sc.CTimes.dateRemovals(r, results)
			sc.makeDurable(r, results)
			contents, meant = sc.readContents(r, results), respelled(r, results)
		})
		if !ok {
			return
		}
		sc.hint(ctx, meant)
		for _, task := range large {
			sc.queueLarge(task)
		}
		if len(results) > 0 {
			sc.points.NoticeStarts(ctx, results)
			sc.tree.Post(ctx, WithContents{replica.Inspected{Results: results}, contents})
		}
	})
}

// inspectBatch adds queued tasks to the batch as it goes. It returns the results in the order of their tasks, and the
// tasks that are left for inspectLarge.
func (sc *Scanner) inspectBatch(ctx context.Context, r *inspect.Root, batch *[]replica.InspectTask) ([]replica.InspectResult, []largeTask) {
	var parts [][]replica.InspectResult // results are large, so they are joined only once
	var left []unread
	for began := clock.Now(); len(left) < len(*batch); {
		results, rest := sc.inspectSmall(ctx, r, (*batch)[len(left):])
		parts, left = append(parts, results), append(left, rest...)
		if len(*batch) < maxBatch && clock.Now().Sub(began) < batchFor {
			more, _ := sc.small.Pop()
			*batch = append(*batch, more...)
		}
	}
	var results []replica.InspectResult
	if len(parts) == 1 {
		results = parts[0]
	} else {
		results = slices.Concat(parts...)
	}
	var linked []signature.Stat
	for _, l := range left {
		if l.linked != nil {
			linked = append(linked, *l.linked)
		}
	}
	second := pass{links: linkHashes{}}
	sc.lookUp(ctx, second.links, linked)
	var large []largeTask
	done := results[:0]
	for i, task := range *batch {
		if left[i].linked != nil {
			results[i], left[i] = sc.inspectPath(ctx, r, task, second)
		}
		if left[i].size > 0 {
			large = append(large, largeTask{task, left[i].size})
		} else {
			done = append(done, results[i])
		}
	}
	return done, large
}

// inspectSmall is the zero pass over tasks.
func (sc *Scanner) inspectSmall(ctx context.Context, r *inspect.Root, tasks []replica.InspectTask) ([]replica.InspectResult, []unread) {
	results, left := make([]replica.InspectResult, len(tasks)), make([]unread, len(tasks))
	for first := 0; first < len(tasks); {
		n := len(unordered(tasks[first:]))
		disk.SideBySide(n, min(n/tasksPerWorker, maxWorkers, runtime.GOMAXPROCS(0)), func(i int) {
			results[first+i], left[first+i] = sc.inspectPath(ctx, r, tasks[first+i], pass{})
		})
		first += n
	}
	return results, left
}

// unordered returns the first tasks, as far as they may be inspected in any order: those of distinct paths at one depth.
// So a folder is still inspected after its entries, and a path's results come in the order in which they were found.
func unordered(tasks []replica.InspectTask) []replica.InspectTask {
	depth := func(i int) int { return strings.Count(string(tasks[i].Path), "/") }
	n := 1
	for n < len(tasks) && tasks[n].Path > tasks[n-1].Path && depth(n) == depth(0) {
		n++
	}
	return tasks[:n]
}

// A pass says which files an inspection may read. The zero pass reads only small ones whose hash no other name can give.
type pass struct {
	large bool       // big ones too
	links linkHashes // if not nil, those with several names too; it has their hashes, and takes new ones
}

// An unread says why a file is left for another pass. It is zero if there is a result.
type unread struct {
	size   int64
	linked *signature.Stat // of a file with several names
}

// respelled returns hints for the entries that a program has reached by another spelling, in a folder that ignores case.
func respelled(r *inspect.Root, results []replica.InspectResult) (hints []monitor.Hint) {
	for i := range results {
		if res := &results[i]; res.Found.Sig.Type == signature.Absent && !res.Task.OnDisk.Exists() {
			if p, ok := r.Respell(res.Task.Path); ok {
				hints = append(hints, monitor.Hint{Path: p})
			}
		}
	}
	return hints
}

// inspectPath inspects one path: in its unit's view while a point is being made, else on the disk. If
// the file must be read and this pass may not, it only returns left.
func (sc *Scanner) inspectPath(ctx context.Context, r *inspect.Root, task replica.InspectTask, in pass) (s replica.InspectResult, left unread) {
	if task.Path.IsTooLong() { // no view has it, and it must stay reported
		return sc.inspectLive(ctx, r, task, in)
	}
	for {
		v := sc.points.ViewOf(task.Path)
		if v == nil {
			// If a view has come meanwhile, this may have seen the unit after its thaw.
			if s, left = sc.inspectLive(ctx, r, task, in); sc.points.ViewOf(task.Path) == nil {
				return s, left
			}
			continue
		}
		if size := v.Unread(task.Path); size >= bigFile && !in.large {
			return s, unread{size: size}
		}
		found := v.Inspect(ctx, task.Path, func(name string) (signature.Hash, error) { return sc.hashStaged(ctx, r, v.Batch, name) })
		if v.Postpone(task.Path, false) { // the change behind this task may be newer than the view
			return replica.InspectResult{Task: task, Found: found, Changed: sc.CTimes.changed(found), FromView: true}, unread{}
		}
	}
}

func (sc *Scanner) hashStaged(ctx context.Context, r *inspect.Root, batch, name string) (signature.Hash, error) {
	d, err := sc.root.Open(r)
	if err != nil {
		return signature.Hash{}, err
	}
	defer d.Close()
	staged := d.Staging()
	defer staged.Close()
	h, _, err := staged.Hash(ctx, batch, signature.Path(name))
	return h, err
}

// inspectLive inspects one path on the disk. It defers a file that a writer has truncated and still has open.
func (sc *Scanner) inspectLive(ctx context.Context, r *inspect.Root, task replica.InspectTask, in pass) (s replica.InspectResult, left unread) {
	later := replica.InspectResult{Task: task, Found: signature.Inspection{Path: task.Path}, Later: task.RewriteRest(), Truncated: true}
	if task.Rewritten(signature.Signature{}) && sc.isWritten(r, task.Path, signature.Stat{}) {
		return later, unread{}
	}
	s, left = sc.readOrDefer(ctx, r, task, in)
	if left.size == 0 && s.Later == 0 && s.Found.Err == nil && task.Rewritten(s.Found.Sig) && sc.isWritten(r, task.Path, s.Found.Stat) {
		return later, unread{}
	}
	if left.size == 0 && s.Later == 0 && s.Found.Err == nil {
		s.Changed = sc.CTimes.changed(s.Found)
	}
	return s, left
}

// inspectMoved inspects a file by its stat alone, if that proves it unchanged since it had its former name.
// The rename of a folder does not change the ctimes in it.
func inspectMoved(ctx context.Context, r *inspect.Root, task replica.InspectTask) (signature.Inspection, bool) {
	was := task.Former
	if was == nil {
		return signature.Inspection{}, false
	}
	found := r.InspectKnowing(ctx, task.Path, func(signature.Stat) inspect.Known {
		return inspect.Known{Hash: was.OnDisk.Hash, Xattrs: was.OnDisk.Xattrs, Attributes: true}
	})
	return found, found.Err == nil && found.Stat.Same(was.Stat)
}

// inspectRenamed inspects, without reading it, a large file whose inode the index has under another
// name. Reading would take so long that the old name's deletion would reach the peers first, and the
// whole content would be sent again.
//
// Size and mtime do not prove that the content is unchanged. So the returned stat is not settled, and
// the file is read afterwards.
func (sc *Scanner) inspectRenamed(ctx context.Context, r *inspect.Root, p signature.Path, m signature.Stat) (signature.Inspection, bool) {
	found := make(chan signature.Record, 1)
	if sc.tree.Call(ctx, func() { found <- sc.tree.Core().RenamedFrom(p, m) }) != nil {
		return signature.Inspection{}, false
	}
	was := <-found
	if was.Path == "" || !r.BornBy(p, was.Stat.CTime) { // or the inode number was reused
		return signature.Inspection{}, false
	}
	l := r.InspectKnowing(ctx, p, func(signature.Stat) inspect.Known { return inspect.Known{Hash: was.OnDisk.Hash} })
	l.Stat.Inspected = l.Stat.CTime
	return l, l.Err == nil && l.Stat.Same(m)
}
