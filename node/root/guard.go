package root

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/monitor"
	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/signature/inspect"
)

// checkMissingEvery is how often a root that is gone is looked for. One that is there is asked
// whether it still is whenever something is mounted or unmounted, before and after
// each piece of work on it, and every rootRest: for status, since a root that is moved
// away and not worked on harms nothing.
const (
	checkMissingEvery = time.Second
	checkPresentEvery = 10 * time.Second
)

// A guard lets nobody work on a root that is not the tree's: an unmounted,
// emptied or swapped one deletes nothing anywhere (I6).
type guard struct {
	dir    string
	config inspect.RootConfig

	checking  sync.Mutex // held while the root is looked at
	reclaimer reclaimer  // guarded by checking

	mu      sync.Mutex
	want    string               // the marker; "" until the first root was taken
	index   string               // the file that remembers it
	low     uint64               // between these is the watermark,
	high    uint64               // unless the index or the tree was put back
	current inspect.RootIdentity // of the root that is worked on
	reason  error                // why nothing is worked on
	epoch   int                  // counts the roots that were taken
	changed chan struct{}        // closed when reason or epoch changes
}

func newGuard(dir string, cfg inspect.RootConfig) *guard {
	return &guard{dir: dir, config: cfg, reason: errors.New("not looked at yet"), changed: make(chan struct{}),
		reclaimer: reclaimer{log: slog.New(slog.DiscardHandler), ignored: func(signature.Path, bool) bool { return false }, reclaimed: func() {}}}
}

// Expect names the marker that the tree's root has, "" if it has none yet, and the file that
// says so.
func (g *guard) Expect(marker, index string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.want, g.index = marker, index
}

// expectWatermark says what the watermark must be; upTo and from, that it is about to be raised,
// and that it was.
func (g *guard) expectWatermark(low, high uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.low, g.high = low, high
}

func (g *guard) raiseHigh(high uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.high = max(g.high, high)
}

func (g *guard) raiseLow(low uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.low = low
}

// Check takes the root that stands there, if it is the tree's, and otherwise notes
// why not.
func (g *guard) Check() error {
	g.checking.Lock()
	defer g.checking.Unlock()
	return g.checkLocked()
}

func (g *guard) checkLocked() error {
	g.mu.Lock()
	low := g.low // it may be raised while we read
	g.mu.Unlock()
	id, trace, watermark, err := g.identify()
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.EROFS) {
		// The folder may be there, and writable, for whoever reads this.
		if why := config.Sandboxed(g.dir); why != "" && os.Getenv("INVOCATION_ID") != "" {
			err = fmt.Errorf("%w; %s", err, why)
		}
	}
	g.mu.Lock()
	if err == nil && g.want != "" && id.Marker != g.want {
		err = fmt.Errorf("%s is the root of another tree (marker %s, expected %s)",
			signature.Quote(g.dir), signature.Quote(id.Marker), signature.Quote(g.want))
	}
	other := (id.Ino != g.current.Ino || id.Dev != g.current.Dev) && !g.reclaimer.accepted
	if err == nil && g.epoch > 0 && other && (id.MarkerIno != g.current.MarkerIno || id.MarkerBorn != g.current.MarkerBorn) {
		err = fmt.Errorf("%s is a copy of the tree that stood there, with another file as its marker: swapped, or restored; put the old one back, or restart clsync to take this one as it is",
			signature.Quote(g.dir))
	}
	if err == nil && (watermark < low || watermark > g.high) {
		err = ErrMismatch
	}
	taken := false
	switch {
	case err != nil:
		if g.reason == nil || g.reason.Error() != err.Error() {
			g.reason = err
			g.signal()
		}
	case g.reason != nil || id != g.current:
		g.reason, g.current, g.want = nil, id, id.Marker
		g.epoch++
		g.signal()
		taken = true
	}
	g.mu.Unlock()
	if taken {
		g.reclaimer.unmarkedSince = time.Time{}
		g.reclaimer.remember(rootMemory{Trace: trace, Kept: g.reclaimer.memory.Kept})
	}
	return err
}

// identify returns the identity of what stands there, its trace, and its watermark. It
// marks a root that has no marker if the tree has none yet either, or if it had one.
func (g *guard) identify() (id inspect.RootIdentity, trace inspect.RootTrace, watermark uint64, err error) {
	r, err := inspect.OpenRoot(g.dir, g.config)
	if err != nil {
		return id, trace, 0, err
	}
	defer r.Close()
	if trace, err = r.Trace(); err != nil {
		return id, trace, 0, err
	}
	g.mu.Lock()
	want, file, low := g.want, g.index, g.low
	g.mu.Unlock()
	same := trace.Follows(g.reclaimer.memory.Trace)
	if id, err = r.Identity(); same || err == nil && id.Marked && id.Marker == want {
		if err := g.reclaimer.mend(r); err != nil {
			return id, trace, 0, err
		}
		id, err = r.Identity()
	}
	if err != nil {
		return id, trace, 0, err
	}
	if !id.Marked {
		if want != "" {
			err = g.reclaimer.reclaim(r, same, want, file, low)
		} else {
			err = markNew(r)
		}
		if err == nil {
			id, err = r.Identity()
		}
		if err == nil {
			trace, err = r.Trace()
		}
		if err != nil {
			return id, trace, 0, err
		}
	}
	stored, err := readWatermark(r)
	if err == nil && stored == (index.Watermark{}) && low > 0 && same { // deleted with all files that are old
		stored.Generation, err = low, writeWatermark(r, low)
	}
	return id, trace, stored.Generation, err
}

func markNew(r *inspect.Root) error {
	var b [16]byte
	if _, err := rand.Read(b[:]); err != nil {
		return fmt.Errorf("draw a tree ID: %w", err)
	}
	return r.WriteMarker(hex.EncodeToString(b[:]))
}

func (g *guard) signal() {
	close(g.changed)
	g.changed = make(chan struct{})
}

// State returns why nothing is worked on, the count of roots taken, and a channel
// that is closed at the next change.
func (g *guard) State() (epoch int, changed <-chan struct{}, reason error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.epoch, g.changed, g.reason
}

// Marker returns the tree's marker, once a root was taken.
func (g *guard) Marker() (string, uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.want, g.current.Mount
}

// A Found is what stood at a tree's path before anything was done to it.
type Found struct {
	Mount            uint64 // 0: nothing stood there
	marked, Unmarked bool   // by a tree; neither if that could not be seen
	watermark        index.Watermark
	watermarkDeleted bool // it is the folder that was marked, though its watermark is gone
}

// Peek looks at whatever stands there.
func (g *guard) Peek() Found {
	r, err := inspect.OpenRoot(g.dir, g.config)
	if err != nil {
		return Found{}
	}
	defer r.Close()
	id, err := r.Identity()
	if err != nil || !id.Marked {
		return Found{Mount: id.Mount, Unmarked: err == nil}
	}
	if dir, err := r.OpenPrivate(); err == nil {
		_ = inspect.HideFromGit(dir) // an earlier release has not; what git then removes is made again
		dir.Close()
	}
	watermark, err := readWatermark(r)
	trace, terr := r.Trace()
	deleted := err == nil && terr == nil && watermark == (index.Watermark{}) && trace.Follows(g.reclaimer.memory.Trace)
	return Found{Mount: id.Mount, marked: err == nil, watermark: watermark, watermarkDeleted: deleted} // if not, check says why
}

// Run keeps checking until ctx ends.
func (g *guard) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	mounts, ended := make(chan struct{}, 1), make(chan error, 1)
	go func() { ended <- monitor.WatchMounts(ctx, mounts) }()
	defer func() {
		cancel()
		if ended != nil {
			<-ended
		}
	}()
	rest := checkPresentEvery
	for {
		_, changed, reason := g.State()
		next := rest
		if reason != nil {
			next = checkMissingEvery
		}
		timer := time.NewTimer(clock.OnBeat(next))
		select {
		case <-ctx.Done():
			timer.Stop()
			return nil
		case <-changed:
		case <-ended: // nothing tells of mounts
			ended, rest = nil, checkMissingEvery
		case <-mounts:
			_ = g.Check() // the reason is kept for whoever asks
		case <-timer.C:
			_ = g.Check() // likewise
		}
		timer.Stop()
	}
}

// With waits for the tree's root, opens it and runs f on it. What f did counts only
// if with returns true: if the root was not the tree's at the end, f is run again
// once it is back. It returns false when ctx ends.
func (g *guard) With(ctx context.Context, f func(*inspect.Root)) bool {
	for ctx.Err() == nil {
		_, changed, reason := g.State()
		if reason != nil {
			select {
			case <-ctx.Done():
			case <-changed:
			}
			continue
		}
		if g.once(f) {
			return true
		}
	}
	return false
}

func (g *guard) once(f func(*inspect.Root)) bool {
	g.mu.Lock()
	want := g.current
	g.mu.Unlock()
	r, err := inspect.OpenRoot(g.dir, g.config)
	if err == nil {
		defer r.Close()
		var id inspect.RootIdentity
		if id, err = r.Identity(); err == nil && id != want {
			err = inspect.ErrRootChanged
		}
	}
	if err == nil {
		f(r)
		err = r.StillThere(want)
	}
	if err == nil {
		return true
	}
	_ = g.Check() // the reason is kept; if another root of the same tree came between, the caller runs again
	return false
}
