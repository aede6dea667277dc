package monitor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// arm makes the watches at and beneath f match the disk. A folder that is gone
// leaves the trie.
func (b *recursive) arm(ctx context.Context, f *folder) {
	b.dev, b.counts = countsFolders(b.root)
	for stack := []*folder{f}; len(stack) > 0; {
		top := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if top.detached {
			continue
		}
		if ctx.Err() != nil {
			b.inbox.addAll(false) // the next run starts over
			return
		}
		stack = b.armOne(top, stack)
	}
	b.countUnwatched()
}

// armOne watches f and pushes its subfolders onto the stack.
func (b *recursive) armOne(f *folder, stack []*folder) []*folder {
	rel := f.path()
	// The folder may be replaced between two steps. An event is then on its way, but try
	// again to be sure of the watch.
	for range 3 {
		dir, err := openFolder(b.root, rel, b.oneFS)
		if err != nil {
			return b.armFailed(f, err, stack)
		}
		if err = b.watch(f, dir, rel); err == nil {
			stack, err = b.list(f, dir, rel, stack)
		}
		err = errors.Join(err, dir.close())
		if errors.Is(err, errMoved) {
			continue
		}
		if err != nil {
			return b.armFailed(f, err, stack)
		}
		return stack
	}
	b.unwatchable(f)
	return stack
}

// armFailed handles a folder that could not be watched and listed. If it still exists, it is polled.
func (b *recursive) armFailed(f *folder, err error, stack []*folder) []*folder {
	gone := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP) || errors.Is(err, syscall.EXDEV)
	switch {
	case gone && f.up != nil:
		b.drop(f)
		f.detach()
	case gone: // the root: the caller notices that itself
		b.drop(f)
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		b.full = true
		b.counters.limited.Store(true)
		if !b.warned {
			b.warned = true
			b.log.Warn("limit of watches reached, polling what is left: "+remedy(err),
				"watches", b.counters.watches.Load(), "every", b.pace, "err", err)
		}
		b.unwatchable(f)
	case errors.Is(err, os.ErrClosed):
	default:
		b.log.Debug("folder not watched, polling", "path", f.path(), "err", err)
		b.unwatchable(f)
	}
	return stack
}

// remedy says what to do about a limit. kqueue takes a descriptor for each file.
func remedy(err error) string {
	if errors.Is(err, syscall.ENOSPC) {
		return "raise fs.inotify.max_user_watches"
	}
	return "raise the limit of open files"
}

var errMoved = errors.New("moved meanwhile")

// watch sets the watch on f, which is open as dir. List the folder only afterwards, because
// earlier changes make no event.
func (b *recursive) watch(f *folder, dir openedFolder, rel string) error {
	if f.watched && f.id != dir.id {
		b.drop(f)
	}
	// The kernel has one watch for a folder, whatever its names. If the other name is an old
	// one, it has to go before this one is added.
	if g := b.folder.byID[dir.id]; g != nil && g != f {
		if there, err := statFolder(b.root, g.path()); err == nil && there == dir.id {
			b.unwatchable(f) // a bind mount: it has both names
			return nil
		}
		b.drop(g)
		b.sink.hint(g.path(), deep)
		b.inbox.add(g.path())
		if f.detached {
			return nil // f was known beneath g, and will be armed with it
		}
	}
	if b.watcher == nil || b.full && !f.watched {
		return syscall.ENOSPC
	}
	if err := b.watcher.add(f, dir, b.absolute(rel)); err != nil {
		return err
	}
	if !f.watched {
		b.counters.watches.Add(1)
	}
	f.watched, f.id = true, dir.id
	b.folder.byID[dir.id] = f
	if f.polled {
		f.polled = false
		delete(b.polled, f)
	}
	return nil
}

// list pushes the folders in f, and drops those known that are not there any more.
func (b *recursive) list(f *folder, dir openedFolder, rel string, stack []*folder) ([]*folder, error) {
	if f.polled || f.detached {
		return stack, nil
	}
	var seen map[string]struct{} // most folders have none
	err := b.subfolders(dir, func(name string) {
		if b.sink.skip(join(rel, name)) {
			return
		}
		if seen == nil {
			seen = make(map[string]struct{})
		}
		seen[name] = struct{}{}
		stack = append(stack, f.kid(name))
	})
	if err != nil {
		return stack, fmt.Errorf("list folder: %w", err)
	}
	for name, k := range f.kids {
		if _, ok := seen[name]; !ok {
			b.sink.hint(k.path(), deep)
			b.drop(k)
			k.detach()
		}
	}
	return stack, nil
}

// subfolders yields the names of the folders in dir. Where the file system counts them and says
// that there are none, the names of the files need not be read.
func (b *recursive) subfolders(dir openedFolder, yield func(name string)) error {
	if b.counts && dir.id.dev == b.dev && dir.links() == 2 {
		return nil
	}
	return subfolders(dir, yield)
}

// unwatchable switches f and all beneath it to polling.
func (b *recursive) unwatchable(f *folder) {
	b.drop(f)
	f.polled = true
	b.polled[f] = struct{}{}
}

// drop removes the watches of f and of all beneath it, and forgets the latter.
func (b *recursive) drop(f *folder) {
	for _, k := range f.kids {
		b.drop(k)
		k.detached = true
	}
	f.kids = nil
	if f.polled {
		f.polled = false
		delete(b.polled, f)
	}
	if f.watched {
		b.unwatch(f)
	}
}

// unwatch removes the watch of f alone.
func (b *recursive) unwatch(f *folder) {
	f.watched = false
	b.counters.watches.Add(^uint64(0))
	if b.folder.byID[f.id] == f {
		delete(b.folder.byID, f.id)
	}
	b.watcher.remove(f, b.absolute(f.path()))
}

func (b *recursive) absolute(rel string) string { return absolute(b.root, rel) }

func absolute(root, rel string) string {
	if root == "/" {
		return root + rel
	}
	return join(root, rel)
}
