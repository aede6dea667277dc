package point

import (
	"context"
	"hash/maphash"
	"maps"
	"slices"
	"sync"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// indexOwner is what a baseline needs of shell.Loop.
type indexOwner interface {
	Call(context.Context, func()) error
	Index() *index.Store
}

// A baseline is what the index has of a unit just before a freeze. The peers have fetched those contents, so a view
// needs only what differs from it.
//
// A unit may have millions of paths, and the walk during the freeze must not wait for the loop. So a baseline has only a hash of
// each stat. It reads the index in pages, and follows its changes until seal. Afterwards it keeps each record that is replaced.
type baseline struct {
	owner  indexOwner
	folder signature.Path
	sync   Sync
	seed   maphash.Seed
	page   int

	mu       sync.Mutex
	listings map[signature.Path]listing // by folder
	recent   map[signature.Path]uint64  // the inodes of the files changed since sync.Clean
	unread   []signature.Path           // those from before the sync that nextUnread has not returned yet
	kept     map[signature.Path]*entry  // nil until seal
}

// A listing has a statHash for each child that is on the disk, by the hash of its path.
type listing map[uint64]statHash

// A statHash is the hash of a stat, or one of these.
type statHash uint64

const (
	untrusted statHash = iota // its stat proves nothing
	confirmed                 // the walk has found it unchanged
	leastHash
)

// pageSize is how many records are handled in one turn of the loop.
const pageSize = 2000

func newBaseline(owner indexOwner, folder signature.Path, s Sync) *baseline {
	return &baseline{owner: owner, folder: folder, sync: s, seed: maphash.MakeSeed(), page: pageSize, listings: map[signature.Path]listing{}, recent: map[signature.Path]uint64{}}
}

// load reads the index. Call close afterwards, even if it fails.
func (b *baseline) load(ctx context.Context) error {
	if err := b.owner.Call(ctx, func() {
		b.owner.Index().Watch(b.folder, b)
		if r, ok := b.owner.Index().Get(b.folder); ok && b.folder != "" {
			b.Changed(r, r)
		}
	}); err != nil {
		return err
	}
	return b.inPages(ctx, (*index.Store).AscendAfter, b.folder, func(r signature.Record) { b.Changed(r, r) })
}

// close needs a context that ends only with the tree.
func (b *baseline) close(ctx context.Context) {
	_ = b.owner.Call(ctx, func() { b.owner.Index().Unwatch(b) }) // if that fails, the index is being closed
}

type query func(s *index.Store, dir, after signature.Path, yield func(signature.Record) bool)

// inPages calls f in the loop for each record of a query.
func (b *baseline) inPages(ctx context.Context, q query, dir signature.Path, f func(signature.Record)) error {
	var after signature.Path
	for {
		left := b.page
		err := b.owner.Call(ctx, func() {
			q(b.owner.Index(), dir, after, func(r signature.Record) bool {
				f(r)
				after, left = r.Path, left-1
				return left > 0
			})
		})
		if err != nil || left > 0 {
			return err
		}
	}
}

// Changed makes it an index.Watcher.
func (b *baseline) Changed(old, now signature.Record) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.kept == nil {
		b.list(now)
	} else if b.kept[old.Path] == nil {
		b.kept[old.Path] = &entry{sig: old.OnDisk, stat: old.Stat}
	}
}

func (b *baseline) list(r signature.Record) {
	dir, key := b.locate(r.Path)
	l := b.listings[dir]
	if !r.OnDisk.Exists() || b.recent[r.Path] != r.Stat.Ino { // a renamed folder may bring an unread file there
		delete(b.recent, r.Path)
	}
	if !r.OnDisk.Exists() {
		delete(l, key)
		return
	}
	if l == nil {
		l = listing{}
		b.listings[dir] = l
	}
	isFile := r.OnDisk.Type == signature.File
	if l[key] = untrusted; r.Stat.Settled() && (!isFile || b.sync.Trusts(r.Stat)) {
		l[key] = b.hashOf(r.Stat)
	}
	if _, noted := b.recent[r.Path]; !noted && isFile && r.Stat.CTime >= b.sync.Clean {
		b.recent[r.Path] = r.Stat.Ino
		if r.Stat.CTime < b.sync.Began { // a later one stays untrusted, however often it is read
			b.unread = append(b.unread, r.Path)
		}
	}
}

func (b *baseline) locate(p signature.Path) (dir signature.Path, key uint64) {
	dir, _ = p.Parent()
	return dir, maphash.String(b.seed, string(p))
}

func (b *baseline) hashOf(m signature.Stat) statHash {
	return max(leastHash, statHash(maphash.Comparable(b.seed, m.State())))
}

// nextUnread returns a page of the files that may have been written through a shared mapping.
func (b *baseline) nextUnread() (page []signature.Path) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := min(len(b.unread), b.page)
	page, b.unread = b.unread[:n:n], b.unread[n:]
	return page
}

// untrustedFiles returns those that must be read once the unit stands still. It is for a baseline that is not sealed.
func (b *baseline) untrustedFiles() (paths []signature.Path) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for p := range b.recent {
		if dir, key := b.locate(p); b.listings[dir][key] == untrusted {
			paths = append(paths, p)
		}
	}
	return paths
}

// seal fixes the baseline's moment. It runs in the loop.
func (b *baseline) seal() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.kept, b.recent, b.unread = map[signature.Path]*entry{}, nil, nil
}

// confirm notes that the walk has found a path, and reports whether that is unchanged.
func (b *baseline) confirm(p signature.Path, m signature.Stat) bool {
	dir, key := b.locate(p)
	found := b.hashOf(m)
	b.mu.Lock()
	defer b.mu.Unlock()
	l := b.listings[dir]
	if l[key] != found {
		delete(l, key)
		return false
	}
	l[key] = confirmed
	return true
}

// eachMissing calls f in the loop for the paths that the walk has not found. It may leave out those of keptPaths.
func (b *baseline) eachMissing(ctx context.Context, f func(signature.Path)) error {
	for dir, l := range b.listings { // they do not change after the walk
		if !l.lacksAny() {
			continue
		}
		if err := b.inPages(ctx, (*index.Store).ChildrenAfter, dir, func(r signature.Record) {
			_, key := b.locate(r.Path)
			if m, listed := l[key]; listed && m != confirmed {
				f(r.Path)
			}
		}); err != nil {
			return err
		}
	}
	return nil
}

func (l listing) lacksAny() bool {
	for _, m := range l {
		if m != confirmed {
			return true
		}
	}
	return false
}

// keptPaths returns the paths whose records may have changed since seal.
func (b *baseline) keptPaths() []signature.Path {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Collect(maps.Keys(b.kept))
}

// lookUp reports whether the walk has confirmed p. If so and e is nil, the index still has its record.
func (b *baseline) lookUp(p signature.Path) (e *entry, ok bool) {
	dir, key := b.locate(p)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.listings[dir][key] != confirmed {
		return nil, false
	}
	return b.kept[p], true
}

// entryOf returns nil unless the walk has confirmed p. It may wait for the loop.
func (b *baseline) entryOf(ctx context.Context, p signature.Path) (*entry, error) {
	if e, ok := b.lookUp(p); e != nil || !ok {
		return e, nil
	}
	err := b.owner.Call(ctx, func() {
		if r, ok := b.owner.Index().Get(p); ok {
			b.Changed(r, r)
		}
	})
	e, _ := b.lookUp(p)
	return e, err
}
