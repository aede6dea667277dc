package root

import (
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

// People clean, mirror into, and change the owner of whole trees, and take our private
// folder along. It is made again where this is known to be the same folder, and something
// is left in it; else the tree stops (I6).
const (
	// reclaimAfter is how long the marker has been gone before it is made again: whoever
	// removes the folder with it must not find it there again at the end.
	reclaimAfter = 5 * time.Second
	// emptyFor is for how long a root may be empty and still be taken for one that is just
	// being filled anew.
	emptyFor = time.Minute
)

// errUnmarked is why a root without our marker is not worked on.
var errUnmarked = errors.New("has no marker of this tree")

// A rootMemory is what is remembered of a root beside its marker. It has a file of its
// own, which may be lost: then a root that has lost its marker stops the tree.
type rootMemory struct {
	Trace   inspect.RootTrace `json:"trace"`   // when it was taken last
	Emptied bool              `json:"emptied"` // nothing was left in it for longer than emptyFor
	Kept    int64             `json:"kept"`    // states in the conflict store
}

// A reclaimer knows when a root without marker is ours all the same.
type reclaimer struct {
	tree      string
	file      string // of the memory; "": none
	ignored   func(p signature.Path, folder bool) bool
	log       *slog.Logger
	reclaimed func() // called when the private folder was made again

	memory        rootMemory
	unmarkedSince time.Time // since when the marker is gone
	accepted      bool      // a person says that what stands there is right
}

// LoadMemory reads what is remembered of the root of a tree. It is called before the root is
// looked at for the first time.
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

// remember notes the trace of a root that was taken.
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

// mend sets the private folder right if that is all that is wrong with the root.
func (o *reclaimer) mend(r *inspect.Root) error {
	mended, err := disk.Mend(r)
	if mended {
		o.log.Warn("owner or mode of .clsync was changed, and is set right; what was being received comes again")
	}
	return err
}

// reclaim makes the marker again that a root has lost, or says why not. same: it is the
// folder that had it.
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
		if err := writeWatermark(r, low); err != nil {
			return err
		}
	}
	o.log.Warn("the folder .clsync was deleted, and is made again; what is missing in the tree counts as deleted")
	o.reclaimed()
	return nil
}

// hasEntries tells whether anything that is replicated stands at the root's top.
func (o *reclaimer) hasEntries(r *inspect.Root) (bool, error) {
	entries, err := os.ReadDir(inspect.ProcPath(r.Handle()))
	if err != nil {
		return false, fmt.Errorf("list tree %s: %w", signature.Quote(r.Dir()), err)
	}
	for _, e := range entries {
		if e.Name() != signature.Private && e.Name() != "lost+found" && !o.ignored(signature.Path(e.Name()), e.IsDir()) {
			return true, nil
		}
	}
	return false, nil
}

// Accept takes what stands at the tree's path as it is, by a person's word.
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
