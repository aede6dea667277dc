package check

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/google/renameio/v2"
	"golang.org/x/time/rate"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/message"
)

// A scrub slowly rereads all contents of a tree, round after round, and compares them with their
// records. A content that differs although its stat does not is corrupted: it is reported here and not
// replicated. Any other difference is a change that the monitor missed, and becomes a hint. No peer is
// asked, since all nodes agree on the record.
//
// The position is stored, so that a round continues after a restart.
type scrub struct {
	mu    sync.Mutex
	state scrubState
	pacer *rate.Limiter // used only by Scrub
	anew  bool          // see ScrubAtStart
}

// scrubState is the content of scrub.json.
type scrubState struct {
	Next   time.Time       `json:"next"`           // when a round begins; zero: one is under way
	Began  time.Time       `json:"began,omitzero"` // that round
	Ended  time.Time       `json:"ended,omitzero"` // the last whole one
	Leaf   uint16          `json:"leaf,omitempty"` // how far it has got
	Path   []byte          `json:"path,omitempty"`
	Paths  int64           `json:"paths,omitempty"` // read in this round, or the last
	Bytes  int64           `json:"bytes,omitempty"`
	Rotten []corruptedFile `json:"rotten,omitempty"`
}

const (
	firstScrub   = time.Hour        // delay for a new tree, which has just been read in full
	saveEvery    = 30 * time.Second // how often the position is stored
	scrubPoll    = 10 * time.Minute // how soon a changed configuration counts
	maxCorrupted = 1000             // that are remembered
	scrubBurst   = 1 << 20          // bytes that are read in one go
)

func (ck *Checker) scrubPath() string { return ck.tree.StatePath("scrub.json") }

// ScrubAtStart, before LoadScrub, has Scrub begin with a whole round.
func (ck *Checker) ScrubAtStart() { ck.scrub.anew = true }

// Scrub reads the tree again and again until ctx ends.
func (ck *Checker) Scrub(ctx context.Context) error {
	for {
		left := ck.scrub.due(clock.Now(), time.Duration(ck.tree.Config().ScrubEvery))
		if ck.tree.Config().ScrubRate == 0 {
			left = scrubPoll
		}
		if left > 0 {
			if !shell.Sleep(ctx, min(left, scrubPoll)) {
				return nil
			}
			continue
		}
		err := ck.scrubRound(ctx)
		ck.saveScrub()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			ck.tree.Log.Warn("scrub interrupted; it goes on later", "err", err)
			if !shell.Sleep(ctx, time.Minute) {
				return nil
			}
		}
	}
}

// due returns the time until the next round. If that is 0, it begins the round.
func (s *scrub) due(now time.Time, every time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.state.Next.IsZero():
		return 0
	case s.state.Ended.IsZero():
		every = min(every, firstScrub)
	}
	if last := now.Add(every); s.state.Next.After(last) { // the clock was set back, or the interval was shortened
		s.state.Next = last
	}
	if wait := s.state.Next.Sub(now); wait > 0 {
		return wait
	}
	s.state = s.state.begun(now)
	return 0
}

// begun returns the state at the start of a round.
func (st scrubState) begun(now time.Time) scrubState {
	return scrubState{Began: now, Ended: st.Ended, Rotten: st.Rotten}
}

// scrubRound continues a round to its end. It opens the root for each file, so that the disk can be
// unmounted in between.
func (ck *Checker) scrubRound(ctx context.Context) error {
	s, saved := &ck.scrub, clock.Now()
	all := beneath(".")
	for at := s.at(); !at.End(); at = nextLeaf(at) {
		recs, err := ck.leaf(ctx, at.Leaf, all)
		if err != nil {
			return err
		}
		for _, r := range recs {
			if r.Path <= at.Path || ck.tree.Ignored(r.Path, r.OnDisk.Type == signature.Folder) {
				continue
			}
			if ck.tree.Config().ScrubRate == 0 {
				return nil // turned off; it resumes here when turned on
			}
			var read int64
			if !ck.isFurtherName(ctx, r) {
				if err := ck.scrubOne(ctx, r, ck.scrubPace); err != nil {
					return err
				}
				read = max(0, r.OnDisk.Size)
			}
			s.advance(message.Cursor{Leaf: at.Leaf, Path: r.Path}, read)
			if time.Since(saved) > saveEvery {
				saved = clock.Now()
				ck.saveScrub()
			}
		}
		s.advance(nextLeaf(at), -1)
	}
	s.finish(clock.Now(), time.Duration(ck.tree.Config().ScrubEvery))
	paths, bytes := s.counts()
	ck.tree.Log.Info("scrubbed: all contents were read again", "paths", paths, "bytes", bytes)
	return nil
}

// isFurtherName reports whether a record is of a hard link to a file that a round reads under another name.
func (ck *Checker) isFurtherName(ctx context.Context, r signature.Record) bool {
	if r.OnDisk.Type != signature.File || r.Stat.Links < 2 {
		return false
	}
	found := make(chan signature.Record, 1)
	if ck.tree.Call(ctx, func() { found <- ck.tree.Core().FileByStat(r.Stat) }) != nil {
		return false
	}
	first := <-found
	return first.Path != r.Path && first.Applied.Form == signature.Plain && first.OnDisk.Hash == r.OnDisk.Hash && !ck.tree.Ignored(first.Path, false)
}

// allNames returns the record of a file, and those of its other names that say the same of it.
func (ck *Checker) allNames(ctx context.Context, r signature.Record) []signature.Record {
	all := []signature.Record{r}
	if ck.tree.Call(ctx, func() {
		ix := ck.tree.Index()
		ix.ByInode(r.Stat.Dev, r.Stat.Ino, func(p signature.Path) bool {
			if q, _ := ix.Get(p); p != r.Path && q.Stat.Same(r.Stat) && q.OnDisk.Hash == r.OnDisk.Hash && !ck.tree.Ignored(p, false) {
				all = append(all, q)
			}
			return len(all) < maxCorrupted
		})
	}) != nil {
		return nil
	}
	return all
}

// scrubPace limits the scrub to its rate, which a reload may change.
func (ck *Checker) scrubPace(ctx context.Context, n int) error {
	p := ck.scrub.pacer
	if want := rate.Limit(ck.tree.Config().ScrubRate); want > 0 && p.Limit() != want {
		p.SetLimit(want)
	}
	return p.WaitN(ctx, min(n, p.Burst()))
}

// scrubOne reads one path again, and once more, after a rest, if it is not as recorded.
func (ck *Checker) scrubOne(ctx context.Context, r signature.Record, pace func(context.Context, int) error) error {
	var finding uint8
	var found signature.Inspection
	reread := func(r signature.Record) bool {
		return ck.root.With(ctx, func(root *inspect.Root) { found, finding, _ = ck.rereadPath(ctx, root, r, pace) }) && ctx.Err() == nil
	}
	if !reread(r) {
		return context.Cause(ctx)
	}
	if finding == 0 {
		return nil
	}
	if !shell.Sleep(ctx, confirmAfter) {
		return context.Cause(ctx)
	}
	var now signature.Record
	if err := ck.tree.Call(ctx, func() {
		now, _ = ck.tree.Index().Get(r.Path)
		now.Path = r.Path
	}); err != nil {
		return err
	}
	if !reread(now) {
		return context.Cause(ctx)
	}
	switch {
	case isRot(now, found, finding):
		for _, r := range ck.allNames(ctx, now) {
			ck.NoteCorrupted(r, found.OrUnreadable().Sig.Hash)
		}
	case finding != 0 && finding != foundInUse:
		ck.tree.Post(ctx, replica.Hinted{Paths: []signature.Path{r.Path}}) // an inspection handles it
	}
	return nil
}

func (s *scrub) at() message.Cursor {
	s.mu.Lock()
	defer s.mu.Unlock()
	return message.Cursor{Leaf: signature.Leaf(s.state.Leaf), Path: signature.Path(s.state.Path)}
}

// advance moves the position. It counts one path unless bytes is negative.
func (s *scrub) advance(at message.Cursor, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state.Leaf, s.state.Path = uint16(at.Leaf), []byte(at.Path)
	if bytes >= 0 {
		s.state.Paths++
		s.state.Bytes += bytes
	}
}

func (s *scrub) finish(now time.Time, every time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state.Next, s.state.Ended, s.state.Leaf, s.state.Path = now.Add(every), now, 0, nil
	s.state.Rotten = slices.DeleteFunc(s.state.Rotten, corruptedFile.isStale)
}

func (s *scrub) counts() (paths, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state.Paths, s.state.Bytes
}

// ScrubStatus describes the scrub for status.
func (ck *Checker) ScrubStatus() *control.Scrub {
	s := &ck.scrub
	s.mu.Lock()
	defer s.mu.Unlock()
	out := &control.Scrub{State: "resting", Paths: s.state.Paths, Bytes: s.state.Bytes}
	switch {
	case ck.tree.Config().ScrubRate == 0:
		out.State = "off"
	case s.state.Next.IsZero():
		out.State = "reading"
	}
	for to, at := range map[**time.Time]time.Time{&out.Began: s.state.Began, &out.Ended: s.state.Ended, &out.Next: s.state.Next} {
		if !at.IsZero() {
			*to = &at
		}
	}
	return out
}

// LoadScrub reads the stored state, before Scrub and the first inspection. If that fails the round starts over, which only costs time.
func (ck *Checker) LoadScrub() {
	s := &ck.scrub
	var st scrubState
	b, err := os.ReadFile(ck.scrubPath())
	if err == nil {
		err = json.Unmarshal(b, &st)
	}
	if err == nil && st.Leaf > signature.Leaves {
		err = fmt.Errorf("leaf %d", st.Leaf)
	}
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			ck.tree.Log.Warn("how far the scrub has got cannot be read; it begins anew", "err", err)
		}
		st = scrubState{Next: clock.Now().Add(firstScrub)}
	}
	if s.anew {
		st = st.begun(clock.Now())
	}
	s.mu.Lock()
	s.state = st
	s.mu.Unlock()
	if err != nil || s.anew {
		ck.saveScrub()
	}
}

// saveScrub stores the state. If that fails, some files are read twice.
func (ck *Checker) saveScrub() {
	s := &ck.scrub
	s.mu.Lock()
	b, err := json.Marshal(s.state)
	s.mu.Unlock()
	if err == nil {
		err = renameio.WriteFile(ck.scrubPath(), b, 0o600)
	}
	if err != nil {
		ck.tree.Log.Warn("how far the scrub has got cannot be written down", "err", err)
	}
}
