package scan

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// Reading a file that is about to change again is in vain. So it is read later, or from a snapshot.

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
