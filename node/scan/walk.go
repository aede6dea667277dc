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
		done := replica.ScanDone{Express: l.express, Path: from[0]}
		if !sc.root.With(ctx, func(r *inspect.Root) { done.Errors = sc.scanEach(ctx, l, r, from) }) || ctx.Err() != nil {
			return nil
		}
		sc.tree.Post(ctx, done)
	}
}

// scanEach scans beneath each folder.
func (sc *Scanner) scanEach(ctx context.Context, l lane, r *inspect.Root, from []signature.Path) (errs []replica.ScanError) {
	if from[0] != "" {
		sc.tree.Post(ctx, replica.Hinted{Paths: from})
	}
	if !l.express {
		sc.forgetPreviews()
	}
	began := clock.Now()
	for _, p := range from {
		if ctx.Err() == nil {
			errs = append(errs, sc.scan(ctx, l, r, p, began)...)
		}
	}
	return errs
}

func (sc *Scanner) scan(ctx context.Context, l lane, r *inspect.Root, from signature.Path, began time.Time) []replica.ScanError {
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
	if err != nil && !inspect.IsAbsent(err) { // the inspection of from reports its absence
		return append(s.errs, replica.ScanError{Path: from, Err: err})
	}
	return s.errs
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
	errs    []replica.ScanError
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
	if e.Err != nil {
		s.noteError(e)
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

func (s *walker) noteError(e inspect.Entry) {
	switch {
	case s.sc.tree.Ignored(e.Path, true), e.Path.IsTooLong(): // its inspection reports that
	case !signature.IsMount(e.Err):
		s.errs = append(s.errs, replica.ScanError{Path: e.Path, Err: e.Err})
	default:
		s.mounts = append(s.mounts, control.PathNote{Path: string(e.Path), Reason: e.Err.Error()})
	}
}

// noteTopMode tells the peers the mode of the tree's top folder if it has changed.
func (sc *Scanner) noteTopMode(r *inspect.Root) {
	if m, err := inspect.Fstat(r.Handle()); err == nil && sc.TopMode.Swap(m.Mode) != m.Mode {
		sc.tree.Node.IntroduceAll()
	}
}
