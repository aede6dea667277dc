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
	"sync/atomic"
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

// How often the root is checked while it is unusable, and while it is usable. It is also checked at
// every mount or unmount, and before and after each piece of work. So the second timer only serves
// status: a root that is moved away while idle harms nothing.
const (
	checkUnusableEvery = time.Second
	checkUsableEvery   = 10 * time.Second
)

// hangsAfter is how long a check may take. A disk whose server or link is gone gives no error: it never answers.
const hangsAfter = 20 * time.Second

var errHangs = fmt.Errorf("its disk has not answered for over %s", hangsAfter)

// errUnchecked is why the root is unusable while its tree starts.
var errUnchecked = errors.New("not looked at yet")

// A guard allows work only on the tree's own root, so that an unmounted, emptied or swapped root
// deletes nothing anywhere (I6).
type guard struct {
	dir    string
	config inspect.RootConfig

	checking  sync.Mutex // locked during a check
	raising   sync.Mutex // held while the watermark is written beside the checks
	reclaimer reclaimer  // guarded by checking
	proven    atomic.Pointer[provenRoot]
	working   atomic.Int32 // pieces of work under way

	mu      sync.Mutex
	want    string               // the expected marker; "" until a root was accepted
	index   string               // the index file, for messages
	low     uint64               // the watermark lies between low and high,
	high    uint64               // unless the index or the tree was rolled back
	current inspect.RootIdentity // of the accepted root
	traits  traits               // of its file system
	reason  error                // why the root is unusable; nil: it is usable
	epoch   int                  // counts the accepted roots
	changed chan struct{}        // closed when reason or epoch changes
}

// traits are found out whenever a root is accepted.
type traits struct {
	folding inspect.Folding
	dropped signature.Dropped
}

func newGuard(dir string, cfg inspect.RootConfig) *guard {
	return &guard{dir: dir, config: cfg, reason: errUnchecked, changed: make(chan struct{}),
		reclaimer: reclaimer{log: slog.New(slog.DiscardHandler), ignored: func(signature.Path, bool) bool { return false }, reclaimed: func() {}}}
}

// Expect sets the marker that the root must have ("" if none yet), and the index file that says so.
func (g *guard) Expect(marker, index string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.want, g.index = marker, index
}

// expectWatermark sets the range in which the watermark must lie. raiseHigh is called before a new
// watermark is written, raiseLow after.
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

// Check accepts the folder at the tree's path if it is the tree's root. Otherwise it stops all work on
// the disk, and returns the reason.
func (g *guard) Check() error { return g.check(false) }

// check is Check. With uncached it also waits for the disk itself, since the kernel's cache answers for one that hangs.
func (g *guard) check(uncached bool) error {
	late := time.AfterFunc(hangsAfter, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.refuse(errHangs)
	})
	defer late.Stop()
	g.checking.Lock()
	defer g.checking.Unlock()
	if uncached {
		if r, err := inspect.OpenRoot(g.dir, g.config); err == nil { // else the check says why
			r.AwaitDevice()
			r.Close()
		}
	}
	return g.checkLocked()
}

func (g *guard) checkLocked() error {
	g.mu.Lock()
	low := g.low // it may be raised while we read
	usable, current, found, want := g.reason == nil, g.current, g.traits, g.want
	g.mu.Unlock()
	id, trace, watermark, err := g.identify()
	if err == nil && (!usable || id != current) && (want == "" || id.Marker == want) { // it may write, so not in another tree
		found, err = g.probe()
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.EROFS) {
		// The service's sandbox may hide a folder that the operator sees and can write.
		if why := config.Sandboxed(g.dir); why != "" && os.Getenv("INVOCATION_ID") != "" {
			err = fmt.Errorf("%w; %s", err, why)
		}
	}
	g.mu.Lock()
	if err == nil && g.want != "" && id.Marker != g.want {
		err = fmt.Errorf("%s is the root of another tree (marker %s, expected %s); mount the right disk, or mend path in clsync.toml; if this folder is the right one, move its .clsync out of it, and see clsync status",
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
		g.refuse(err)
	case g.reason != nil || id != g.current:
		g.reason, g.current, g.want, g.traits = nil, id, id.Marker, found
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

// identify reads the identity, trace and watermark of the folder at the tree's path. If that has no
// marker, it writes one for a new tree, and tries to reclaim the folder for an existing tree.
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
	stored, err := g.loadWatermark(r)
	if err == nil && stored == (index.Watermark{}) && low > 0 && same { // a cleanup of old files has deleted it
		stored.Generation, err = low, writeWatermark(r, low, time.Time{})
	}
	return id, trace, stored.Generation, err
}

func (g *guard) probe() (traits, error) {
	r, err := inspect.OpenRoot(g.dir, g.config)
	if err != nil {
		return traits{}, err
	}
	defer r.Close()
	return traits{r.ProbeFolding(), disk.ProbeDropped(r)}, nil
}

func markNew(r *inspect.Root) error {
	var b [16]byte
	if _, err := rand.Read(b[:]); err != nil {
		return fmt.Errorf("draw a tree ID: %w", err)
	}
	return r.WriteMarker(hex.EncodeToString(b[:]))
}

// refuse makes the root unusable. The caller holds g.mu.
func (g *guard) refuse(why error) {
	if g.reason == nil || g.reason.Error() != why.Error() {
		g.reason = why
		g.signal()
	}
}

func (g *guard) signal() {
	close(g.changed)
	g.changed = make(chan struct{})
}

// State returns the count of accepted roots, a channel that is closed at the next change, and why the
// root is unusable, if it is.
func (g *guard) State() (epoch int, changed <-chan struct{}, reason error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.epoch, g.changed, g.reason
}

// Marker returns the tree's marker and mount ID, once a root was accepted.
func (g *guard) Marker() (string, uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.want, g.current.Mount
}

// Found describes the folder at a tree's path before the daemon has touched it.
type Found struct {
	Mount            uint64 // 0: there is no folder
	marked, Unmarked bool   // has a marker, or has none; neither if unreadable
	watermark        index.Watermark
	watermarkDeleted bool // it is the same folder, but has no watermark
}

// Peek describes the folder at the tree's path without accepting it.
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
		_ = inspect.HideFromGit(dir) // an earlier release did not; if git removes the folder, it is reclaimed
		dir.Close()
	}
	watermark, err := readWatermark(r)
	trace, terr := r.Trace()
	deleted := err == nil && terr == nil && watermark == (index.Watermark{}) && trace.Follows(g.reclaimer.memory.Trace)
	return Found{Mount: id.Mount, marked: err == nil, watermark: watermark, watermarkDeleted: deleted} // Check reports err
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
	rest, wasBusy := checkUsableEvery, false
	for {
		_, changed, reason := g.State()
		next := rest
		if reason != nil {
			next = checkUnusableEvery
		}
		timer := time.NewTimer(clock.OnBeat(next))
		select {
		case <-ctx.Done():
			timer.Stop()
			return nil
		case <-changed:
		case <-ended: // mounts cannot be watched, so poll
			ended, rest = nil, checkUnusableEvery
		case <-mounts:
			_ = g.Check() // State returns the reason
		case <-timer.C:
			busy := g.working.Load() > 0 // a disk at rest may sleep, and is not woken
			_ = g.check(busy && wasBusy) // likewise
			wasBusy = busy
		}
		timer.Stop()
	}
}

// With waits until the root is usable, opens it and runs f. If the root has changed by the end of f, f
// runs again once it is back. The results of f are valid only if With returns true; it returns false
// when ctx ends.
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

// WithNow is With for a caller that cannot wait. It runs f once at most, and not if the root is unusable.
func (g *guard) WithNow(f func(*inspect.Root)) bool {
	_, _, reason := g.State()
	return reason == nil && g.once(f)
}

// queryWait is how long a query waits for the disk.
const queryWait = 5 * time.Second

// query returns what f reads from the root, for work that must also go on without the disk. It returns the zero value
// if the root is unusable or too slow. Nothing interrupts a call into a disk that hangs, so f may run on.
func query[T any](ctx context.Context, g *guard, f func(*inspect.Root) T) (none T) {
	ctx, cancel := context.WithTimeout(ctx, queryWait)
	defer cancel()
	var found T
	valid := make(chan bool, 1)
	go func() { valid <- g.WithNow(func(r *inspect.Root) { found = f(r) }) }()
	select {
	case ok := <-valid:
		if ok {
			return found
		}
	case <-ctx.Done():
	}
	return none
}

func (g *guard) once(f func(*inspect.Root)) bool {
	g.working.Add(1)
	defer g.working.Add(-1)
	g.mu.Lock()
	want, cfg := provenRoot{id: g.current}, g.config
	cfg.Folding, cfg.Dropped = g.traits.folding, g.traits.dropped
	g.mu.Unlock()
	r, err := inspect.OpenRoot(g.dir, cfg)
	if err == nil {
		defer r.Close()
		want.print = r.Fingerprint()
		err = g.prove(r, want)
	}
	if err == nil {
		if f(r); want.print == (inspect.Fingerprint{}) || r.FingerprintAtPath() != want.print {
			err = r.StillThere(want.id)
		}
	}
	if err == nil {
		return true
	}
	_ = g.Check() // notes the reason, or accepts another root of the same tree
	return false
}

// A provenRoot is a fingerprint with the identity that was read after it.
type provenRoot struct {
	print inspect.Fingerprint
	id    inspect.RootIdentity
}

// prove fails unless r has the wanted identity. It reads the marker only if the fingerprint is new.
func (g *guard) prove(r *inspect.Root, want provenRoot) error {
	if last := g.proven.Load(); last != nil && *last == want {
		return nil
	}
	id, err := r.Identity()
	if err == nil && id != want.id {
		return inspect.ErrRootChanged
	}
	if err == nil && want.print != (inspect.Fingerprint{}) {
		g.proven.Store(&want)
	}
	return err
}
