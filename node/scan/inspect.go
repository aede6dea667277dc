package scan

import (
	"context"
	"errors"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// maxBatch is how many looks are taken together at most.
const maxBatch = 4096

// inspectBatches looks at what the core asks for. What has gathered while the last looks were
// taken makes one batch: one sync, and one commit of the index, serves all of it.
func (sc *Scanner) inspectBatches(ctx context.Context) error {
	return sc.small.Each(ctx, func(tasks []replica.InspectTask) {
		for len(tasks) < maxBatch {
			more, ok := sc.small.Pop()
			if !ok {
				break
			}
			tasks = append(tasks, more...)
		}
		var results []replica.InspectResult
		var large []largeTask
		ok := sc.root.With(ctx, func(r *inspect.Root) {
			results, large = make([]replica.InspectResult, 0, len(tasks)), large[:0]
			for _, task := range tasks {
				s, size := sc.inspectPath(ctx, r, task, false)
				if size > 0 {
					large = append(large, largeTask{task, size})
				} else {
					results = append(results, s)
				}
			}
			sc.makeDurable(r, results)
		})
		if !ok {
			return
		}
		for _, task := range large {
			if task.size >= hugeFile {
				sc.huge.Push(task.InspectTask)
			} else {
				sc.big.Push(task.InspectTask)
			}
		}
		if len(results) > 0 {
			sc.points.NoticeStarts(ctx, results)
			sc.tree.Post(ctx, replica.Inspected{Results: results})
		}
	})
}

// A largeTask is a look that another goroutine has to take.
type largeTask struct {
	replica.InspectTask
	size int64
}

// inspectLarge takes the looks of one of the queues for large files.
func (sc *Scanner) inspectLarge(ctx context.Context, q *shell.Queue[replica.InspectTask]) error {
	return q.Each(ctx, func(task replica.InspectTask) { sc.inspectOneLarge(ctx, task) })
}

func (sc *Scanner) inspectOneLarge(ctx context.Context, task replica.InspectTask) {
	results := make([]replica.InspectResult, 1)
	if sc.root.With(ctx, func(r *inspect.Root) {
		results[0], _ = sc.inspectPath(ctx, r, task, true)
		sc.makeDurable(r, results)
	}) {
		sc.points.NoticeStarts(ctx, results)
		sc.tree.Post(ctx, replica.Inspected{Results: results})
	}
}

// inspectPath looks at one path: in the view of its unit while there is one, else on the disk. A big
// file is left to lookLarge, with its size, unless large.
func (sc *Scanner) inspectPath(ctx context.Context, r *inspect.Root, task replica.InspectTask, large bool) (s replica.InspectResult, left int64) {
	for {
		v := sc.points.ViewOf(task.Path)
		if v == nil {
			// If a view has come meanwhile, this may have seen the unit after its thaw.
			if s, left = sc.inspectLive(ctx, r, task, large); sc.points.ViewOf(task.Path) == nil {
				return s, left
			}
			continue
		}
		if size := v.Unread(task.Path); size >= bigFile && !large {
			return s, size
		}
		found := v.Inspect(task.Path, func(name string) (signature.Hash, error) { return sc.hashStaged(ctx, r, v.Batch, name) })
		if v.Postpone(task.Path, false) { // what has asked for this look may be newer than the view
			return replica.InspectResult{Task: task, Found: found, Changed: sc.CTimes.changed(r, found)}, 0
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

// inspectLive looks at one path on the disk. A file that its writer has truncated, and has open, is put off.
func (sc *Scanner) inspectLive(ctx context.Context, r *inspect.Root, task replica.InspectTask, large bool) (s replica.InspectResult, left int64) {
	later := replica.InspectResult{Task: task, Found: signature.Inspection{Path: task.Path}, Later: task.RewriteRest(), Truncated: true}
	if task.Rewritten(signature.Signature{}) && sc.isWritten(r, task.Path, signature.Stat{}) {
		return later, 0
	}
	s, left = sc.readOrDefer(ctx, r, task, large)
	if left == 0 && s.Later == 0 && s.Found.Err == nil && task.Rewritten(s.Found.Sig) && sc.isWritten(r, task.Path, s.Found.Stat) {
		return later, 0
	}
	if left == 0 && s.Later == 0 && s.Found.Err == nil {
		s.Changed = sc.CTimes.changed(r, s.Found)
	}
	return s, left
}

// isWritten tells whether somebody has a file open for writing, or has changed it since a look
// that gave mark, if that is one. Where no lease can tell, who has written nothing for a second
// is done.
func (sc *Scanner) isWritten(r *inspect.Root, p signature.Path, stat signature.Stat) bool {
	now, written, err := disk.Written(r, p)
	if err == nil {
		return written || stat != signature.Stat{} && !now.Same(stat)
	}
	now, err = r.Stat(p)
	return err == nil && delayLeft(now, time.Second) > 0
}

// readOrDefer looks at one path. A big file that still changes is put off, and any big
// file is left to lookLarge, with its size, unless large. What has moved for longer than its bound
// gives a snapshot, if it can.
func (sc *Scanner) readOrDefer(ctx context.Context, r *inspect.Root, task replica.InspectTask, large bool) (s replica.InspectResult, left int64) {
	s.Task = task
	sc.Snapshots.indexed(task.Path, task.OnDisk.Hash)
	var stat signature.Stat
	var hotFor time.Duration
	hot := false
	// A mark that is young proves nothing: all of it is read then as well.
	found, done := r.InspectUnless(ctx, task.Path, task.OnDisk, task.Stat, func(fresh signature.Stat) bool {
		stat = fresh
		same := fresh.Same(task.Stat)
		if !same {
			hotFor, hot = sc.Hot.changingFor(task.Path)
		}
		return (fresh.Size >= bigFile || hot) && !(same && task.Stat.Settled())
	})
	s.Found.Path = task.Path
	if !done && !hot && !large && !task.Quiet && stat.Ino != task.Stat.Ino {
		if found, ok := sc.inspectRenamed(ctx, r, task.Path, stat); ok {
			s.Found = found
			return s, 0
		}
	}
	if !done && hot {
		if rest := delayLeft(stat, hotQuiet); rest > 0 && !task.Quiet {
			s.Later, task.Changing = rest, max(task.Changing, hotFor)
			if found, ok := sc.snapshotFile(ctx, r, task); ok {
				sc.Hot.snapshotTaken(task.Path)
				s.Found, s.Later = found, 0
			}
			return s, 0
		}
		sc.Hot.forget(task.Path)
	}
	if !done {
		same := stat.Same(task.Stat)
		if rest := sc.bigDelayLeft(stat); rest > 0 && !same && !task.Quiet {
			s.Later = rest
			switch {
			case task.Changing < time.Duration(sc.tree.Config().BigDelay) || !sc.Snapshots.due(task.Path, task.Changing):
			case !large:
				return s, stat.Size
			default: // a look would only tell that it moves
				if found, ok := sc.snapshotFile(ctx, r, task); ok {
					s.Found, s.Later = found, 0
				}
			}
			return s, 0
		}
		if !large {
			return s, stat.Size
		}
	}
	if !done {
		found = r.Inspect(ctx, task.Path, task.OnDisk, task.Stat)
	}
	if s.Found = found; !found.Unchanged && found.Err == nil {
		sc.Flags.note(task.Path, found.Flags)
	}
	if !errors.Is(s.Found.Err, inspect.ErrChanging) {
		if s.Found.Err == nil {
			sc.dropSnapshot(r, task.Path)
		}
		return s, 0
	}
	if found, ok := sc.snapshotFile(ctx, r, task); ok {
		s.Found = found
		return s, 0
	}
	s.Found.Err, s.Later = nil, 30*time.Millisecond
	if large {
		s.Later = 500 * time.Millisecond
	}
	return s, 0
}

// bigDelayLeft says for how long a big file must still lie still before it is looked at.
func (sc *Scanner) bigDelayLeft(stat signature.Stat) time.Duration {
	c := sc.tree.Config()
	if stat.Size < int64(c.BigSize) {
		return 0
	}
	return delayLeft(stat, time.Duration(c.BigDelay))
}

// delayLeft says what is left of a delay since a file was changed. Its mtime may be
// anything; a ctime that lies ahead is of a clock that was put back.
func delayLeft(stat signature.Stat, delay time.Duration) time.Duration {
	rest := delay - time.Duration(time.Now().UnixNano()-stat.CTime)
	if rest <= 0 || rest > delay {
		return 0
	}
	return max(rest, 10*time.Millisecond)
}

// inspectRenamed looks at a large file whose inode is known under another name, without reading it.
// Reading would take so long that the old name's deletion reached the peers first, and all of the
// content had to be sent again.
//
// Size and mtime do not prove that the content is unchanged. So the mark of the look is not
// settled, and the file is read afterwards.
func (sc *Scanner) inspectRenamed(ctx context.Context, r *inspect.Root, p signature.Path, m signature.Stat) (signature.Inspection, bool) {
	found := make(chan signature.Record, 1)
	if sc.tree.Call(ctx, func() { found <- sc.tree.Core().RenamedFrom(p, m) }) != nil {
		return signature.Inspection{}, false
	}
	was := <-found
	if was.Path == "" || !r.BornBy(p, was.Stat.CTime) { // else the inode's number was used again
		return signature.Inspection{}, false
	}
	l := r.InspectKnowing(ctx, p, func(signature.Stat) inspect.Known { return inspect.Known{Hash: was.OnDisk.Hash} })
	l.Stat.Inspected = l.Stat.CTime
	return l, l.Err == nil && l.Stat.Same(m)
}
