package node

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
	"github.com/clsync/clsync/transfer/disk"
)

// rootCheck is how often a root that is gone is looked for. One that is there is asked
// whether it still is whenever something is mounted or unmounted, before and after
// each piece of work on it, and every rootRest: for status, since a root that is moved
// away and not worked on harms nothing.
const (
	rootCheck = time.Second
	rootRest  = 10 * time.Second
)

// A rootGuard lets nobody work on a root that is not the tree's: an unmounted,
// emptied or swapped one deletes nothing anywhere (I6).
type rootGuard struct {
	dir    string
	config inspect.RootConfig

	checking sync.Mutex // held while the root is looked at
	own      reclaimer  // guarded by checking

	mu      sync.Mutex
	want    string               // the marker; "" until the first root was taken
	index   string               // the file that remembers it
	low     uint64               // between these is the watermark,
	high    uint64               // unless the index or the tree was put back
	now     inspect.RootIdentity // of the root that is worked on
	reason  error                // why nothing is worked on
	epoch   int                  // counts the roots that were taken
	changed chan struct{}        // closed when reason or epoch changes
}

func newRootGuard(dir string, cfg inspect.RootConfig) *rootGuard {
	return &rootGuard{dir: dir, config: cfg, reason: errors.New("not looked at yet"), changed: make(chan struct{}),
		own: reclaimer{log: slog.New(slog.DiscardHandler), ignored: func(signature.Path, bool) bool { return false }, done: func() {}}}
}

// expect names the marker that the tree's root has, "" if it has none yet, and the file that
// says so.
func (g *rootGuard) expect(marker, index string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.want, g.index = marker, index
}

// between says what the watermark must be; upTo and from, that it is about to be raised,
// and that it was.
func (g *rootGuard) between(low, high uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.low, g.high = low, high
}

func (g *rootGuard) upTo(high uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.high = max(g.high, high)
}

func (g *rootGuard) from(low uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.low = low
}

// check takes the root that stands there, if it is the tree's, and otherwise notes
// why not.
func (g *rootGuard) check() error {
	g.checking.Lock()
	defer g.checking.Unlock()
	return g.checkLocked()
}

func (g *rootGuard) checkLocked() error {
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
	other := (id.Ino != g.now.Ino || id.Dev != g.now.Dev) && !g.own.accepted
	if err == nil && g.epoch > 0 && other && (id.MarkerIno != g.now.MarkerIno || id.MarkerBorn != g.now.MarkerBorn) {
		err = fmt.Errorf("%s is a copy of the tree that stood there, with another file as its marker: swapped, or restored; put the old one back, or restart clsync to take this one as it is",
			signature.Quote(g.dir))
	}
	if err == nil && (watermark < low || watermark > g.high) {
		err = errAdrift
	}
	taken := false
	switch {
	case err != nil:
		if g.reason == nil || g.reason.Error() != err.Error() {
			g.reason = err
			g.signal()
		}
	case g.reason != nil || id != g.now:
		g.reason, g.now, g.want = nil, id, id.Marker
		g.epoch++
		g.signal()
		taken = true
	}
	g.mu.Unlock()
	if taken {
		g.own.lost = time.Time{}
		g.own.remember(rootMemory{Trace: trace, Kept: g.own.memory.Kept})
	}
	return err
}

// identify returns the identity of what stands there, its trace, and its watermark. It
// marks a root that has no marker if the tree has none yet either, or if it had one.
func (g *rootGuard) identify() (id inspect.RootIdentity, trace inspect.RootTrace, watermark uint64, err error) {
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
	same := trace.Follows(g.own.memory.Trace)
	if id, err = r.Identity(); same || err == nil && id.Marked && id.Marker == want {
		if err := g.own.mend(r); err != nil {
			return id, trace, 0, err
		}
		id, err = r.Identity()
	}
	if err != nil {
		return id, trace, 0, err
	}
	if !id.Marked {
		if want != "" {
			err = g.own.reclaim(r, same, want, file, low)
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
	told, err := readWatermark(r)
	if err == nil && told == (index.Watermark{}) && low > 0 && same { // deleted with all files that are old
		told.Generation, err = low, writeWatermark(r, low)
	}
	return id, trace, told.Generation, err
}

func markNew(r *inspect.Root) error {
	var b [16]byte
	if _, err := rand.Read(b[:]); err != nil {
		return fmt.Errorf("draw a tree ID: %w", err)
	}
	return r.WriteMarker(hex.EncodeToString(b[:]))
}

func (g *rootGuard) signal() {
	close(g.changed)
	g.changed = make(chan struct{})
}

// state returns why nothing is worked on, the count of roots taken, and a channel
// that is closed at the next change.
func (g *rootGuard) state() (epoch int, changed <-chan struct{}, reason error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.epoch, g.changed, g.reason
}

// marker returns the tree's marker, once a root was taken.
func (g *rootGuard) marker() (string, uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.want, g.now.Mount
}

// A rootFound is what stood at a tree's path before anything was done to it.
type rootFound struct {
	mount            uint64 // 0: nothing stood there
	marked, unmarked bool   // by a tree; neither if that could not be seen
	watermark        index.Watermark
	spared           bool // it is the folder that was marked, though its watermark is gone
}

// peek looks at whatever stands there.
func (g *rootGuard) peek() rootFound {
	r, err := inspect.OpenRoot(g.dir, g.config)
	if err != nil {
		return rootFound{}
	}
	defer r.Close()
	id, err := r.Identity()
	if err != nil || !id.Marked {
		return rootFound{mount: id.Mount, unmarked: err == nil}
	}
	if dir, err := r.OpenPrivate(); err == nil {
		_ = inspect.HideFromGit(dir) // an earlier release has not; what git then removes is made again
		dir.Close()
	}
	watermark, err := readWatermark(r)
	trace, terr := r.Trace()
	spared := err == nil && terr == nil && watermark == (index.Watermark{}) && trace.Follows(g.own.memory.Trace)
	return rootFound{mount: id.Mount, marked: err == nil, watermark: watermark, spared: spared} // if not, check says why
}

// run keeps checking until ctx ends.
func (g *rootGuard) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	mounts, ended := make(chan struct{}, 1), make(chan error, 1)
	go func() { ended <- monitor.WatchMounts(ctx, mounts) }()
	defer func() {
		cancel()
		if ended != nil {
			<-ended
		}
	}()
	rest := rootRest
	for {
		_, changed, reason := g.state()
		next := rest
		if reason != nil {
			next = rootCheck
		}
		timer := time.NewTimer(clock.OnBeat(next))
		select {
		case <-ctx.Done():
			timer.Stop()
			return nil
		case <-changed:
		case <-ended: // nothing tells of mounts
			ended, rest = nil, rootCheck
		case <-mounts:
			_ = g.check() // the reason is kept for whoever asks
		case <-timer.C:
			_ = g.check() // likewise
		}
		timer.Stop()
	}
}

// with waits for the tree's root, opens it and runs f on it. What f did counts only
// if with returns true: if the root was not the tree's at the end, f is run again
// once it is back. It returns false when ctx ends.
func (g *rootGuard) with(ctx context.Context, f func(*inspect.Root)) bool {
	for ctx.Err() == nil {
		_, changed, reason := g.state()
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

func (g *rootGuard) once(f func(*inspect.Root)) bool {
	g.mu.Lock()
	want := g.now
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
	_ = g.check() // the reason is kept; if another root of the same tree came between, the caller runs again
	return false
}

// openDisk opens the private side of a root for one piece of work.
func (t *tree) openDisk(r *inspect.Root) (*disk.Tree, error) {
	cfg := disk.Config{Ignored: t.ignored, Node: t.node.name, Spare: t.spares(), RefuseSpecial: t.cfg.Load().Special == config.SpecialRefuse}
	d, err := disk.Open(r, cfg)
	if errors.Is(err, inspect.ErrPrivate) && t.root.check() == nil { // which has set it right
		return disk.Open(r, cfg)
	}
	return d, err
}

// withDisk runs f on the root and its private side, as rootGuard.with does.
func (t *tree) withDisk(ctx context.Context, f func(*inspect.Root, *disk.Tree) error) (err error) {
	if !t.root.with(ctx, func(r *inspect.Root) {
		var d *disk.Tree
		if d, err = t.openDisk(r); err == nil {
			defer d.Close()
			err = f(r, d)
		}
	}) {
		return context.Cause(ctx)
	}
	return err
}

// withDiskOnce is withDisk for work that cannot be done again on another root.
func (t *tree) withDiskOnce(ctx context.Context, f func(*inspect.Root, *disk.Tree) error) error {
	again := false
	return t.withDisk(ctx, func(r *inspect.Root, d *disk.Tree) error {
		if again {
			return inspect.ErrRootChanged
		}
		again = true
		return f(r, d)
	})
}
