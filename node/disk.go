package node

import (
	"context"
	"errors"
	"io/fs"
	"strconv"
	"time"

	"github.com/clsync/clsync/monitor"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// bigLook is the size from which a file is hashed by a second goroutine, hugeLook that
// from which by a third: what takes seconds or minutes holds up its like only. maxBacklog
// is how many paths may wait for a look before a scan pauses, statsEvery how often the
// monitor's counts are read.
const (
	bigLook    = 8 << 20
	hugeLook   = 512 << 20
	maxBacklog = 20000
	statsEvery = 10 * time.Second
)

// watch arms the monitor, then asks for a scan: whatever happens after the arming
// gives a hint, whatever happened before is found. It starts over for each root.
func (t *tree) watch(ctx context.Context) error {
	for ctx.Err() == nil {
		epoch, changed, reason := t.root.state()
		if reason != nil {
			select {
			case <-ctx.Done():
			case <-changed:
			}
			continue
		}
		if err := t.watchRoot(ctx, epoch); err != nil {
			why := err.Error()
			t.monitor.Store(&monitorState{"none", why})
			t.log.Error("not watched: changes are found by scans only, until it can be", "err", err)
			t.post(ctx, replica.Hinted{Paths: []signature.Path{""}, Deep: true})
			select {
			case <-ctx.Done():
			case <-time.After(10 * time.Second):
			case <-changed:
			}
		}
	}
	return nil
}

func (t *tree) watchRoot(ctx context.Context, epoch int) error {
	m, err := monitor.Open(monitor.Config{
		Root: t.cfg.Load().Path, Backend: string(t.cfg.Load().Monitor), Logger: t.log,
		Ignored: func(p signature.Path) bool { return t.ignored(p, true) && t.ignored(p, false) },
	})
	if err != nil {
		return err
	}
	t.root.with(ctx, t.tryDisk)
	t.monitor.Store(&monitorState{m.Backend(), m.Reason()})
	t.log.Info("watching", "backend", m.Backend(), "why", m.Reason())
	t.post(ctx, replica.Hinted{Paths: []signature.Path{""}, Deep: true})

	ctx, cancel := context.WithCancel(ctx)
	hints := make(chan []monitor.Hint)
	done := make(chan error, 1)
	go func() { done <- m.Run(ctx, hints) }()
	// What is lost or limited shows in hints as well; else it can wait.
	stats := time.NewTimer(clock.OnBeat(statsEvery))
	defer stats.Stop()
	var seen monitor.Stats
	for {
		seen = t.watched(m, seen)
		now, changed, _ := t.root.state()
		if now != epoch {
			cancel()
		}
		select {
		case batch := <-hints:
			t.hint(ctx, batch)
		case <-changed:
		case <-stats.C:
			stats.Reset(clock.OnBeat(statsEvery))
		case err := <-done:
			cancel()
			return errors.Join(err, m.Close())
		}
	}
}

// watched says what has changed in what the monitor counts.
func (t *tree) watched(m *monitor.Monitor, seen monitor.Stats) monitor.Stats {
	s := m.Stats()
	if s.Overflows > seen.Overflows {
		t.overflows.Add(int64(s.Overflows - seen.Overflows))
		t.log.Warn("the kernel lost events; scanning")
	}
	if s.Limited != seen.Limited {
		why := m.Reason()
		if s.Limited {
			why = "limit of watches reached; the rest is scanned again and again: raise fs.inotify.max_user_watches"
		}
		t.monitor.Store(&monitorState{m.Backend(), why})
	}
	return s
}

func (t *tree) hint(ctx context.Context, batch []monitor.Hint) {
	flat := replica.Hinted{Now: true}
	for _, h := range batch {
		if v := t.viewOf(h.Path); v != nil && v.Postpone(h.Path, h.Deep) {
			continue
		}
		if h.Deep {
			t.post(ctx, replica.Hinted{Paths: []signature.Path{h.Path}, Deep: true})
		} else if h.Path != "" {
			flat.Paths = append(flat.Paths, h.Path)
		}
	}
	if len(flat.Paths) > 0 {
		t.post(ctx, flat)
	}
}

// lookGather is how many looks are taken together at most.
const lookGather = 4096

// lookAll looks at what the core asks for. What has gathered while the last looks were
// taken makes one batch: one sync, and one commit of the index, serves all of it.
func (t *tree) lookAll(ctx context.Context) error {
	return t.looks.each(ctx, func(tasks []replica.InspectTask) {
		for len(tasks) < lookGather {
			more, ok := t.looks.pop()
			if !ok {
				break
			}
			tasks = append(tasks, more...)
		}
		var seen []replica.InspectResult
		var large []largeLook
		ok := t.root.with(ctx, func(r *inspect.Root) {
			seen, large = make([]replica.InspectResult, 0, len(tasks)), large[:0]
			for _, task := range tasks {
				s, size := t.look(ctx, r, task, false)
				if size > 0 {
					large = append(large, largeLook{task, size})
				} else {
					seen = append(seen, s)
				}
			}
			t.harden(r, seen)
		})
		if !ok {
			return
		}
		for _, task := range large {
			if task.size >= hugeLook {
				t.huge.push(task.InspectTask)
			} else {
				t.big.push(task.InspectTask)
			}
		}
		if len(seen) > 0 {
			t.noticeStarts(ctx, seen)
			t.post(ctx, replica.Inspected{Results: seen})
		}
	})
}

// A largeLook is a look that another goroutine has to take.
type largeLook struct {
	replica.InspectTask
	size int64
}

// lookLarge takes the looks of one of the queues for large files.
func (t *tree) lookLarge(ctx context.Context, q *queue[replica.InspectTask]) error {
	return q.each(ctx, func(task replica.InspectTask) { t.lookOne(ctx, task) })
}

func (t *tree) lookOne(ctx context.Context, task replica.InspectTask) {
	seen := make([]replica.InspectResult, 1)
	if t.root.with(ctx, func(r *inspect.Root) {
		seen[0], _ = t.look(ctx, r, task, true)
		t.harden(r, seen)
	}) {
		t.noticeStarts(ctx, seen)
		t.post(ctx, replica.Inspected{Results: seen})
	}
}

// lookLive looks at one path on the disk. A file that its writer has truncated, and has open, is put off.
func (t *tree) lookLive(ctx context.Context, r *inspect.Root, task replica.InspectTask, large bool) (s replica.InspectResult, left int64) {
	later := replica.InspectResult{Task: task, Found: signature.Inspection{Path: task.Path}, Later: task.RewriteRest(), Truncated: true}
	if task.Rewritten(signature.Signature{}) && t.isWritten(r, task.Path, signature.Stat{}) {
		return later, 0
	}
	s, left = t.lookAt(ctx, r, task, large)
	if left == 0 && s.Later == 0 && s.Found.Err == nil && task.Rewritten(s.Found.Sig) && t.isWritten(r, task.Path, s.Found.Stat) {
		return later, 0
	}
	if left == 0 && s.Later == 0 && s.Found.Err == nil {
		s.Changed = t.hands.changed(r, s.Found)
	}
	return s, left
}

// isWritten tells whether somebody has a file open for writing, or has changed it since a look
// that gave mark, if that is one. Where no lease can tell, who has written nothing for a second
// is done.
func (t *tree) isWritten(r *inspect.Root, p signature.Path, mark signature.Stat) bool {
	now, written, err := disk.Written(r, p)
	if err == nil {
		return written || mark != signature.Stat{} && !now.Same(mark)
	}
	now, err = r.Stat(p)
	return err == nil && restOf(now, time.Second) > 0
}

// lookAt looks at one path. A big file that still changes is put off, and any big
// file is left to lookLarge, with its size, unless large. What has moved for longer than its bound
// gives a snapshot, if it can.
func (t *tree) lookAt(ctx context.Context, r *inspect.Root, task replica.InspectTask, large bool) (s replica.InspectResult, left int64) {
	s.Task = task
	t.snapshots.shows(task.Path, task.OnDisk.Hash)
	var st signature.Stat
	var slipped time.Duration
	slips := false
	// A mark that is young proves nothing: all of it is read then as well.
	l, done := r.InspectUnless(ctx, task.Path, task.OnDisk, task.Stat, func(fresh signature.Stat) bool {
		st = fresh
		same := fresh.Same(task.Stat)
		if !same {
			slipped, slips = t.slips.moving(task.Path)
		}
		return (fresh.Size >= bigLook || slips) && !(same && task.Stat.Settled())
	})
	s.Found.Path = task.Path
	if !done && !slips && !large && !task.Quiet && st.Ino != task.Stat.Ino {
		if l, ok := t.lookRenamed(ctx, r, task.Path, st); ok {
			s.Found = l
			return s, 0
		}
	}
	if !done && slips {
		if rest := restOf(st, slipRest); rest > 0 && !task.Quiet {
			s.Later, task.Changing = rest, max(task.Changing, slipped)
			if l, ok := t.moment(ctx, r, task); ok {
				t.slips.shown(task.Path)
				s.Found, s.Later = l, 0
			}
			return s, 0
		}
		t.slips.forget(task.Path)
	}
	if !done {
		same := st.Same(task.Stat)
		if rest := t.rest(st); rest > 0 && !same && !task.Quiet {
			s.Later = rest
			switch {
			case task.Changing < time.Duration(t.cfg.Load().BigDelay) || !t.snapshots.due(task.Path, task.Changing):
			case !large:
				return s, st.Size
			default: // a look would only tell that it moves
				if l, ok := t.moment(ctx, r, task); ok {
					s.Found, s.Later = l, 0
				}
			}
			return s, 0
		}
		if !large {
			return s, st.Size
		}
	}
	if !done {
		l = r.Inspect(ctx, task.Path, task.OnDisk, task.Stat)
	}
	if s.Found = l; !l.Unchanged && l.Err == nil {
		t.flagged.note(task.Path, l.Flags)
	}
	if !errors.Is(s.Found.Err, inspect.ErrChanging) {
		if s.Found.Err == nil {
			t.rested(r, task.Path)
		}
		return s, 0
	}
	if l, ok := t.moment(ctx, r, task); ok {
		s.Found = l
		return s, 0
	}
	s.Found.Err, s.Later = nil, 30*time.Millisecond
	if large {
		s.Later = 500 * time.Millisecond
	}
	return s, 0
}

// rest says for how long a big file must still lie still before it is looked at.
func (t *tree) rest(st signature.Stat) time.Duration {
	c := t.cfg.Load()
	if st.Size < int64(c.BigSize) {
		return 0
	}
	return restOf(st, time.Duration(c.BigDelay))
}

// restOf says what is left of a delay since a file was changed. Its mtime may be
// anything; a ctime that lies ahead is of a clock that was put back.
func restOf(st signature.Stat, delay time.Duration) time.Duration {
	rest := delay - time.Duration(time.Now().UnixNano()-st.CTime)
	if rest <= 0 || rest > delay {
		return 0
	}
	return max(rest, 10*time.Millisecond)
}

// scanAll walks where the core asks for, folder by folder, and pauses while much is
// still to be looked at.
func (t *tree) scanAll(ctx context.Context) error {
	for {
		var from signature.Path
		select {
		case <-ctx.Done():
			return nil
		case from = <-t.scans:
		}
		t.scanCount.Add(1)
		var err error
		ok := t.root.with(ctx, func(r *inspect.Root) { err = t.scan(ctx, r, from) })
		if !ok {
			return nil
		}
		t.post(ctx, replica.ScanDone{Path: from, Early: err != nil})
		switch {
		case err == nil && from == "":
			t.ready.Store(true)
		case err != nil && ctx.Err() == nil:
			t.log.Warn("scan ended early; it is tried again", "path", from.Quote(), "err", err)
			wait(ctx, scanRetry)
			t.post(ctx, replica.Hinted{Paths: []signature.Path{from}, Deep: true})
		}
	}
}

// scanRetry is how long a scan rests that ended early: no descriptors, a bad disk.
const scanRetry = 5 * time.Second

func (t *tree) scan(ctx context.Context, r *inspect.Root, from signature.Path) error {
	s := scanner{t: t, ctx: ctx}
	if from == "" {
		t.noteTop(r)
		s.open("")
	} else {
		t.post(ctx, replica.Hinted{Paths: []signature.Path{from}})
	}
	err := r.Walk(ctx, from, s.visit)
	for len(s.folders) > 0 {
		s.closeLast(err == nil)
	}
	if inspect.IsAbsent(err) {
		return nil // the look at it says so
	}
	return err
}

// A scanner collects what a walk names, folder by folder.
type scanner struct {
	t       *tree
	ctx     context.Context
	folders []scanned
}

type scanned struct {
	path    signature.Path
	entries []replica.Entry
	broken  bool // not all of its names could be read
}

func (s *scanner) open(p signature.Path) { s.folders = append(s.folders, scanned{path: p}) }

func (s *scanner) closeLast(whole bool) {
	f := s.folders[len(s.folders)-1]
	s.folders = s.folders[:len(s.folders)-1]
	if f.broken || !whole {
		return
	}
	s.t.post(s.ctx, replica.Scanned{Folder: f.path, Entries: f.entries})
	for s.t.backlog.Load() > maxBacklog && s.ctx.Err() == nil {
		wait(s.ctx, 20*time.Millisecond)
	}
}

func (s *scanner) visit(e inspect.Entry) error {
	parent, _ := e.Path.Parent()
	for len(s.folders) > 0 && s.folders[len(s.folders)-1].path != parent {
		s.closeLast(true)
	}
	if e.Err != nil {
		// What cannot be read says nothing about what is in it.
		if len(s.folders) > 0 {
			s.folders[len(s.folders)-1].broken = true
		}
		s.t.post(s.ctx, replica.Hinted{Paths: []signature.Path{e.Path}})
		return nil
	}
	if s.t.ignored(e.Path, e.Type == signature.Folder) {
		if e.Type == signature.Folder {
			return fs.SkipDir
		}
		return nil
	}
	s.t.flagged.note(e.Path, e.Flags)
	if len(s.folders) > 0 {
		f := &s.folders[len(s.folders)-1]
		f.entries = append(f.entries, replica.Entry{Path: e.Path, Stat: e.Stat})
	}
	if e.Type == signature.Folder {
		s.open(e.Path)
	}
	return nil
}

// apply carries out a batch on the live tree.
func (t *tree) apply(ctx context.Context, tasks []replica.ApplyTask) {
	tasks, refused := t.admit(ctx, tasks)
	if len(tasks) == 0 {
		t.deliver(replica.Applied{Results: refused})
		return
	}
	batch := make([]disk.Apply, 0, len(tasks))
	for _, a := range tasks {
		d := disk.Apply{Path: a.Path, Target: a.Target, Expect: a.Expect, Mark: a.Stat}
		switch a.Source {
		case replica.FromStaging:
			d.Content.Batch, d.Content.Staged = batchName(a.Staged.Batch), string(a.Staged.Path)
		case replica.FromMove:
			d.Content.MoveFrom, d.Content.Mark = a.Name, a.From
			d.Content.Sig = a.FromSig
		case replica.FromCopy:
			d.Content.CopyFrom = a.Name
		case replica.FromLink:
			d.Content.LinkTo, d.Content.Mark = a.Name, a.From
			d.Content.Sig = a.FromSig
		}
		if a.Keep != nil {
			d.Keep = caseName(*a.Keep)
			d.Note = t.note(*a.Keep)
			if a.Emptied {
				d.Keep, d.Note.Why = emptiedCase, "an empty file has taken its place"
			}
		}
		batch = append(batch, d)
	}
	results := make([]replica.ApplyResult, len(tasks))
	ok := t.root.with(ctx, func(r *inspect.Root) {
		d, err := t.openDisk(r)
		if err != nil {
			for i, a := range tasks {
				results[i] = replica.ApplyResult{Task: a, Outcome: replica.Blocked, Err: err}
			}
			return
		}
		defer d.Close()
		defer t.hands.begin(r, tasks)()
		batch, at := t.copyable(r, tasks, batch, results)
		applied, err := d.Apply(ctx, batch, disk.SyncAuto)
		if err != nil {
			t.log.Error("apply", "err", err)
		}
		for j, res := range applied {
			i := at[j]
			results[i] = replica.ApplyResult{Task: tasks[i], Outcome: outcome(res), Found: res.Look, Kept: res.Kept != "", XattrsDropped: res.Unkept != nil, Err: res.Err}
			results[i].Found.Path = tasks[i].Path
			if res.Kept != "" {
				t.kept.add(res.Kept, tasks[i].Expect.Hash)
			}
			if res.Resting {
				t.resting.Add(1)
			}
			if err != nil && res.Outcome == disk.Done {
				// Done, and perhaps not on disk: it is looked at again.
				results[i].Outcome, results[i].Err = replica.Blocked, err
			}
			if res.Outcome == disk.Blocked {
				t.log.Debug("not applied", "path", tasks[i].Path.Quote(), "err", res.Err)
			}
		}
	})
	fail.Point(fail.Applied)
	if ok {
		t.deliver(replica.Applied{Results: append(results, refused...)})
	}
}

func outcome(res disk.Applied) replica.Outcome {
	switch res.Outcome {
	case disk.Done:
		return replica.Done
	case disk.Moved:
		return replica.Moved
	case disk.Busy:
		return replica.Busy
	case disk.NoParent:
		return replica.NoParent
	case disk.NotEmpty:
		return replica.NotEmpty
	case disk.InUse:
		return replica.InUse
	}
	if errors.Is(res.Err, disk.ErrContent) || errors.Is(res.Err, disk.ErrSource) {
		return replica.NoSource
	}
	return replica.Blocked
}

func batchName(b uint64) string { return "b" + strconv.FormatUint(b, 10) }

// queueInspect has paths inspected. It never waits.
func (t *tree) queueInspect(tasks []replica.InspectTask) { t.looks.push(tasks) }

// setBacklog notes how many paths wait in the core to be inspected.
func (t *tree) setBacklog(n int) { t.backlog.Store(int64(n)) }

// backend names the monitor in use, and why it was chosen.
func (t *tree) backend() (name, reason string) {
	if m := t.monitor.Load(); m != nil {
		return m.backend, m.reason
	}
	return "", ""
}
