package root

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/google/renameio/v2"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// People clean up, mirror into and chown whole trees, including our private folder. That folder is
// recreated if the root is provably the same and is not empty. Otherwise the tree stops (I6).
const (
	// reclaimAfter is how long the marker must be absent before it is recreated, so that a running rm -r
	// does not trip over the new one.
	reclaimAfter = 5 * time.Second
	// emptyFor is how long a root may be empty and still count as being refilled.
	emptyFor = time.Minute
)

// errUnmarked is why a root without our marker is not worked on.
var errUnmarked = errors.New("has no marker of this tree")

// A rootMemory identifies a root without its marker. If its file is lost, a root that loses its marker
// stops the tree.
type rootMemory struct {
	Trace   inspect.RootTrace `json:"trace"`   // as of the last acceptance
	Emptied bool              `json:"emptied"` // nothing was left in it for longer than emptyFor
	Kept    int64             `json:"kept"`    // states in the conflict store
}

// A reclaimer decides whether a root without a marker is still ours.
type reclaimer struct {
	tree      string
	file      string // of the memory; "": none
	ignored   func(p signature.Path, folder bool) bool
	log       *slog.Logger
	reclaimed func() // called when the private folder was made again

	memory        rootMemory
	unmarkedSince time.Time // zero while it has its marker
	accepted      bool      // an operator vouches for the folder
}

// LoadMemory reads the rootMemory from dir, before the first Peek or Check. reclaimed is called
// whenever the private folder was recreated.
func (dk *Disk) LoadMemory(dir string, reclaimed func()) {
	dk.checking.Lock()
	defer dk.checking.Unlock()
	dk.reclaimer = reclaimer{tree: dk.tree.Name, file: filepath.Join(dir, "root.json"), ignored: dk.tree.Ignored, log: dk.tree.Log, reclaimed: reclaimed}
	b, err := os.ReadFile(dk.reclaimer.file)
	if err == nil {
		err = json.Unmarshal(b, &dk.reclaimer.memory)
	}
	if err != nil {
		dk.reclaimer.memory = rootMemory{}
		if !errors.Is(err, fs.ErrNotExist) {
			dk.tree.Log.Warn("not known any more which folder the tree had", "err", err)
		}
	}
}

// remember stores m if it has changed.
func (o *reclaimer) remember(m rootMemory) {
	if m == o.memory {
		return
	}
	if o.memory = m; o.file == "" {
		return
	}
	b, err := json.Marshal(m)
	if err == nil {
		err = renameio.WriteFile(o.file, b, 0o600)
	}
	if err != nil {
		o.log.Warn("should the folder .clsync be deleted while clsync is stopped, the tree will not go on by itself", "err", err)
	}
}

// KeptCount is how many states the conflict store had when that was last noted.
func (g *guard) KeptCount() int64 {
	g.checking.Lock()
	defer g.checking.Unlock()
	return g.reclaimer.memory.Kept
}

// SetKeptCount notes how many states the conflict store has.
func (g *guard) SetKeptCount(n int64) {
	g.checking.Lock()
	defer g.checking.Unlock()
	m := g.reclaimer.memory
	m.Kept = n
	g.reclaimer.remember(m)
}

// mend repairs the owner and mode of the private folder.
func (o *reclaimer) mend(r *inspect.Root) error {
	mended, err := disk.Mend(r)
	if mended {
		o.log.Warn("owner or mode of .clsync was changed, and is set right; what was being received comes again")
	}
	return err
}

// reclaim recreates a root's marker and watermark, or says why it must not. same says that this is the
// folder that had the marker.
func (o *reclaimer) reclaim(r *inspect.Root, same bool, marker, index string, low uint64) error {
	dir := signature.Quote(r.Dir())
	left, err := o.hasEntries(r)
	if err != nil {
		return err
	}
	now := clock.Now()
	if o.unmarkedSince.IsZero() || now.Before(o.unmarkedSince) {
		o.unmarkedSince = now
	}
	if same && !left && now.Sub(o.unmarkedSince) >= emptyFor && !o.memory.Emptied {
		m := o.memory
		m.Emptied = true
		o.remember(m)
	}
	switch {
	case o.accepted && (same || left):
	case !left && same:
		return fmt.Errorf("%s %w: it was emptied, with its folder .clsync. If all was deleted on purpose, and is to be deleted on all nodes: clsync accept %s; if the other nodes are to fill it again: stop clsync, remove %s, start clsync",
			dir, errUnmarked, signature.ShellQuote(o.tree), signature.ShellQuote(index))
	case !left:
		return fmt.Errorf("%s %w: not mounted, emptied, or a new disk; mount it, or put the old folder back; if it is a new disk that the other nodes are to fill: stop clsync, remove %s, start clsync",
			dir, errUnmarked, signature.ShellQuote(index))
	case !same || o.memory.Emptied:
		return fmt.Errorf("%s %w: not mounted, or another folder than before; mount it, or put the old folder back; if what stands there now is right, and what is missing there is to be deleted on all nodes: clsync accept %s",
			dir, errUnmarked, signature.ShellQuote(o.tree))
	case now.Sub(o.unmarkedSince) < reclaimAfter:
		return fmt.Errorf("%s %w any more: its folder .clsync was deleted, and is made again in a few seconds", dir, errUnmarked)
	}
	if err := r.WriteMarker(marker); err != nil {
		return err
	}
	if low > 0 {
		if err := writeWatermark(r, low, time.Time{}); err != nil {
			return err
		}
	}
	o.log.Warn("the folder .clsync was deleted, and is made again; what is missing in the tree counts as deleted")
	o.reclaimed()
	return nil
}

// hasEntries reports whether the root contains any replicated name. Mount points and snapshots are none: they outlast rm -r.
func (o *reclaimer) hasEntries(r *inspect.Root) (found bool, err error) {
	err = r.Walk(context.Background(), "", func(e inspect.Entry) error {
		folder := e.Type == signature.Folder
		switch {
		case !errors.Is(e.Err, signature.ErrMount) && e.Path != "lost+found" && !o.ignored(e.Path, folder):
			return fs.SkipAll
		case folder:
			return fs.SkipDir
		}
		return nil
	})
	if errors.Is(err, fs.SkipAll) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("list tree %s: %w", signature.Quote(r.Dir()), err)
	}
	return false, nil
}

// Accept takes an unmarked folder as the tree's root, at an operator's request.
func (g *guard) Accept() error {
	if _, _, reason := g.State(); !errors.Is(reason, errUnmarked) {
		if reason == nil {
			reason = errors.New("it is not stopped")
		}
		return fmt.Errorf("%w: %w", control.ErrRefused, reason)
	}
	g.checking.Lock()
	defer g.checking.Unlock()
	g.reclaimer.accepted = true
	defer func() { g.reclaimer.accepted = false }()
	if err := g.checkLocked(); err != nil {
		return fmt.Errorf("%w: %w", control.ErrRefused, err)
	}
	return nil
}
