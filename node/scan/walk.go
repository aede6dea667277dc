package scan

import (
	"cmp"
	"context"
	"io/fs"
	"strings"
	"sync/atomic"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
)

// A lane takes the core's ordinary scans, or its express ones.
type lane struct {
	next       chan []signature.Path
	maxBacklog int64
	express    bool
}

func (l lane) queue(ctx context.Context, from []signature.Path) {
	select {
	case l.next <- from:
	case <-ctx.Done():
	}
}

// scanAll runs scans of a lane, one at a time.
func (sc *Scanner) scanAll(ctx context.Context, l lane) error {
	for {
		var from []signature.Path
		select {
		case <-ctx.Done():
			return nil
		case from = <-l.next:
		}
		sc.ScanCount.Add(int64(len(from)))
		var left []signature.Path
		var err error
		ok := sc.root.With(ctx, func(r *inspect.Root) { left, err = sc.scanEach(ctx, l, r, from) })
		if !ok {
			return nil
		}
		sc.tree.Post(ctx, replica.ScanDone{Express: l.express, Path: from[0], Early: err != nil})
		if err != nil && ctx.Err() == nil {
			sc.tree.Log.Warn("scan ended early; it is tried again", "path", left[0].Quote(), "err", err)
			shell.Sleep(ctx, scanRetry)
			sc.tree.Post(ctx, replica.Hinted{Paths: left, Deep: true})
		}
	}
}

// scanRetry is the pause after a scan has failed, for example for lack of descriptors.
const scanRetry = 5 * time.Second

// scanEach scans beneath each folder. After an error it returns those that it did not get through.
func (sc *Scanner) scanEach(ctx context.Context, l lane, r *inspect.Root, from []signature.Path) ([]signature.Path, error) {
	if from[0] != "" {
		sc.tree.Post(ctx, replica.Hinted{Paths: from})
	}
	if !l.express {
		sc.forgetPreviews()
	}
	began := clock.Now()
	for i, p := range from {
		if err := sc.scan(ctx, l, r, p, began); err != nil {
			return from[i:], err
		}
	}
	return nil, nil
}

func (sc *Scanner) scan(ctx context.Context, l lane, r *inspect.Root, from signature.Path, began time.Time) error {
	s := walker{sc: sc, lane: l, ctx: ctx, root: r, began: began}
	if l.express {
		s.idle = newIdleCores()
	}
	if from == "" {
		sc.noteTopMode(r)
		s.open("")
	}
	err := s.walk(from)
	sc.Mounts.replace(from, s.mounts)
	sc.Flags.forgetAbsent(r, from)
	if inspect.IsAbsent(err) {
		return nil // the inspection of from reports that
	}
	return err
}

// A walker posts the entries of a walk folder by folder. It pauses while the backlog is large.
type walker struct {
	sc      *Scanner
	lane    lane
	ctx     context.Context
	root    *inspect.Root
	began   time.Time // the scan that it is part of
	folders []walkedFolder
	mounts  []control.PathNote
	idle    *atomic.Int32 // cores for helpers; nil: it gets none
	rank    int           // how many walkers are above it
}

type walkedFolder struct {
	path    signature.Path
	entries []replica.Entry
	helpers []*helper // that walk folders in it
}

func (s *walker) walk(from signature.Path) error {
	err := s.root.Walk(s.ctx, from, s.visit)
	for len(s.folders) > 0 {
		err = cmp.Or(err, s.closeLast(err == nil))
	}
	return err
}

func (s *walker) open(p signature.Path) { s.folders = append(s.folders, walkedFolder{path: p}) }

// closeLast posts a folder, after all beneath it.
func (s *walker) closeLast(whole bool) error {
	f := s.folders[len(s.folders)-1]
	s.folders = s.folders[:len(s.folders)-1]
	if err := s.await(f.helpers); err != nil || !whole {
		return err
	}
	s.sc.tree.Post(s.ctx, replica.Scanned{Folder: f.path, Entries: f.entries})
	for s.sc.backlog.Load() > s.lane.maxBacklog && s.ctx.Err() == nil {
		shell.Sleep(s.ctx, 20*time.Millisecond)
		s.previewIfLong()
	}
	return nil
}

func (s *walker) previewIfLong() {
	if !s.lane.express && len(s.sc.previews) > 0 && time.Since(s.began) >= previewAfter {
		s.sc.preview(s.ctx, s.root)
	}
}

func (s *walker) visit(e inspect.Entry) error {
	s.previewIfLong()
	parent, _ := e.Path.Parent()
	for len(s.folders) > 0 && s.folders[len(s.folders)-1].path != parent {
		if err := s.closeLast(true); err != nil {
			return err
		}
	}
	if signature.IsMount(e.Err) && len(s.mounts) < shell.MaxListed && !s.sc.tree.Ignored(e.Path, true) {
		s.mounts = append(s.mounts, control.PathNote{Path: string(e.Path), Reason: e.Err.Error()})
	}
	if e.Err != nil {
		// The names beside it still count. The core inspects what a list lacks, and takes nothing for deleted before that.
		s.sc.tree.Post(s.ctx, replica.Hinted{Paths: []signature.Path{e.Path}})
		return nil
	}
	if s.sc.tree.Ignored(e.Path, e.Type == signature.Folder) {
		if e.Type != signature.Folder {
			return nil
		}
		if strings.HasPrefix(e.Path.Base(), signature.Beside) {
			s.sc.kept.AdoptBeside(e.Path)
		}
		return fs.SkipDir
	}
	s.sc.Flags.note(e.Path, e.Flags)
	if len(s.folders) > 0 {
		f := &s.folders[len(s.folders)-1]
		f.entries = append(f.entries, replica.Entry{Path: e.Path, Stat: e.Stat})
	}
	if e.Type != signature.Folder {
		return nil
	}
	if s.delegate(e.Path) {
		return fs.SkipDir
	}
	s.open(e.Path)
	return nil
}

// noteTopMode tells the peers the mode of the tree's top folder if it has changed.
func (sc *Scanner) noteTopMode(r *inspect.Root) {
	if m, err := inspect.Fstat(r.Handle()); err == nil && sc.TopMode.Swap(m.Mode) != m.Mode {
		sc.tree.Node.IntroduceAll()
	}
}
