package scan

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/monitor"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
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

// isWritten reports whether a file is open for writing, or differs from stat if that is not zero.
// Where the kernel's file leases are unavailable, a file counts as written for a second after its last
// change.
func (sc *Scanner) isWritten(r *inspect.Root, p signature.Path, stat signature.Stat) bool {
	now, written, err := disk.Written(r, p)
	if err == nil {
		return written || stat != signature.Stat{} && !now.Same(stat)
	}
	now, err = r.Stat(p)
	return err == nil && delayLeft(now, time.Second) > 0
}

// readOrDefer reads a path, or sets s.Later to say when to try again. The cases, in order:
//
//   - A file whose folder was renamed is not read, nor is a big file that was only renamed itself.
//   - Nor is a file that was read under another of its names, or that a rollback has just copied.
//   - A hot file is deferred until it has been quiet for hotQuiet.
//   - A big file is deferred for big_delay, and read only in the pass for large ones.
//   - A file that changes while it is read, or has a write lease, is deferred briefly.
//
// A file that has been deferred for too long gets a snapshot instead, if possible. A big one that seems finished
// is read instead, and also sooner if a freeze awaits it.
func (sc *Scanner) readOrDefer(ctx context.Context, r *inspect.Root, task replica.InspectTask, in pass) (s replica.InspectResult, left unread) {
	s.Task = task
	sc.Snapshots.indexed(task.Path, task.OnDisk.Hash)
	if found, ok := inspectMoved(ctx, r, task); ok {
		s.Found = found
		return s, unread{}
	}
	var stat signature.Stat
	var hotFor time.Duration
	hot, shared := false, false
	// A stat that is not settled proves nothing, so the file has to be read then too.
	found, done := r.InspectUnless(ctx, task.Path, task.OnDisk, task.Stat, func(fresh signature.Stat) bool {
		stat = fresh
		if known := sc.expectedHash(fresh); known != nil {
			in.links, shared = known, true
			return true
		}
		if shared = mayShareHash(task, fresh) && (in.links == nil || in.links.has(fresh)); shared {
			return true
		}
		same := fresh.Same(task.Stat)
		if !same {
			hotFor, hot = sc.Hot.changingFor(task.Path)
		}
		return (fresh.Size >= bigFile || hot) && !(same && task.Stat.Settled())
	})
	s.Found.Path = task.Path
	if shared && in.links == nil {
		linked := stat
		return s, unread{size: stat.Size, linked: &linked}
	}
	if shared {
		found, done = in.links.inspect(ctx, r, task.Path, stat), true
	}
	if !done && !hot && !in.large && !task.Quiet && stat.Ino != task.Stat.Ino {
		if found, ok := sc.inspectRenamed(ctx, r, task.Path, stat); ok {
			s.Found = found
			return s, unread{}
		}
	}
	if !done && !task.Quiet {
		if rest := delayLeft(stat, hotQuiet); rest > 0 && hot {
			return sc.snapshotOrDefer(ctx, r, s, max(task.Changing, hotFor), rest), unread{}
		}
		if rest := sc.bigDelayLeft(stat); rest > 0 && !stat.Same(task.Stat) {
			switch untilSnapshot := time.Duration(sc.tree.Config().BigDelay) - task.Changing; {
			case task.Awaited && sc.seemsFinished(ctx, r, task.Path, stat, in):
			case untilSnapshot > 0:
				s.Later, s.Delayed = min(rest, untilSnapshot), true
				return s, unread{}
			case !sc.Snapshots.due(task.Path, task.Changing):
				s.Later, s.Delayed = rest, true
				return s, unread{}
			case !in.large:
				return s, unread{size: stat.Size}
			case hotFor > 0 || !sc.seemsFinished(ctx, r, task.Path, stat, in): // it would change again before a peer has it
				return sc.snapshotOrDefer(ctx, r, s, task.Changing, rest), unread{}
			}
		}
	}
	if !done && hot {
		sc.Hot.forget(task.Path)
	}
	if !done && !in.large && stat.Size > 0 { // a hot file may be empty, and nothing left means that s is the result
		return s, unread{size: stat.Size}
	}
	if !done {
		r.AwaitSettled(task.Path) // or it would have to be read twice
		found = r.Inspect(ctx, task.Path, task.OnDisk, task.Stat)
	}
	if s.Found = found; !found.Unchanged && found.Err == nil {
		sc.Flags.note(task.Path, found.Flags)
		in.links.note(found)
	}
	if !errors.Is(s.Found.Err, inspect.ErrChanging) && !isLeased(s.Found.Err) {
		if s.Found.Err == nil {
			sc.dropSnapshot(r, task.Path)
		}
		return s, unread{}
	}
	if found, ok := sc.snapshotFile(ctx, r, task); ok {
		s.Found = found
		return s, unread{}
	}
	s.Found.Err, s.Later = nil, busyRetry
	if in.large {
		s.Later = 500 * time.Millisecond
	}
	return s, unread{}
}

// snapshotOrDefer completes the result for a file that has been changing for that long: with a snapshot, or else with a wait.
func (sc *Scanner) snapshotOrDefer(ctx context.Context, r *inspect.Root, s replica.InspectResult, changing, wait time.Duration) replica.InspectResult {
	task := s.Task
	task.Changing = changing
	if found, ok := sc.snapshotFile(ctx, r, task); ok {
		sc.Hot.snapshotTaken(task.Path)
		s.Found = found
	} else {
		s.Later, s.Delayed = wait, true
	}
	return s
}

// seemsFinished reports whether nobody has a file open for writing, and it stays as it is until hotQuiet after its last
// change. Only the pass for large files may wait for that, and so has the last word.
func (sc *Scanner) seemsFinished(ctx context.Context, r *inspect.Root, p signature.Path, stat signature.Stat, in pass) bool {
	if sc.isWritten(r, p, stat) {
		return false
	}
	return !in.large || shell.Sleep(ctx, delayLeft(stat, hotQuiet)) && !sc.isWritten(r, p, stat)
}

// busyRetry is the pause before a small file that is being written is read again.
const busyRetry = 30 * time.Millisecond

// isLeased reports whether an open has failed for a write lease, as Samba and the NFS server take for their clients. The
// kernel has now asked its holder to write what is cached and to give it back.
func isLeased(err error) bool { return errors.Is(err, unix.EWOULDBLOCK) }

// bigDelayLeft returns how much longer a big file must be unchanged before it is read.
func (sc *Scanner) bigDelayLeft(stat signature.Stat) time.Duration {
	c := sc.tree.Config()
	if stat.Size < int64(c.BigSize) {
		return 0
	}
	return delayLeft(stat, time.Duration(c.BigDelay))
}

// delayLeft returns what remains of a delay since a file's ctime; the mtime could be anything. A ctime
// in the future means that the clock was set back, and counts as elapsed.
func delayLeft(stat signature.Stat, delay time.Duration) time.Duration {
	rest := delay - time.Duration(time.Now().UnixNano()-stat.CTime)
	if rest <= 0 || rest > delay {
		return 0
	}
	return max(rest, 10*time.Millisecond)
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
