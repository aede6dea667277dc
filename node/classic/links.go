package classic

import (
	"context"
	"os"
	"path/filepath"

	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// rsync links two names at the destination only if it is told of both. So a batch
// with one name of a file that has several gets all of them.

// maxGroups is how many files with several names are remembered.
const maxGroups = 4096

type inode struct{ dev, ino uint64 }

// A group is the names that one file was last found under.
type group struct {
	names []string
	links uint32 // that it had when the tree was gone through for them; 0: never
}

// linked notes a name of a file that has several.
func (l *looker) linked(p string, m signature.Stat) {
	if !l.rsync || m.Links < 2 || signature.TypeOf(m.Mode) == signature.Folder {
		return
	}
	if l.multi == nil {
		l.multi = map[inode]signature.Stat{}
	}
	key := inode{m.Dev, m.Ino}
	l.multi[key] = m
	g := l.group(key)
	g.names = append(g.names, p)
}

func (l *looker) group(key inode) *group {
	g := l.groups[key]
	if g == nil {
		if l.groups == nil || len(l.groups) >= maxGroups {
			l.groups = map[inode]*group{}
		}
		g = new(group)
		l.groups[key] = g
	}
	return g
}

// completeGroups adds the other names of what was found to fs.
func (l *looker) completeGroups(ctx context.Context, root *inspect.Root, fs *[]found) error {
	if len(l.multi) == 0 {
		return nil
	}
	search := false
	for key, m := range l.multi {
		g := l.group(key)
		lost := l.verify(key, g)
		// Names outside the watched folder are never found: one search is enough
		// for as many links.
		if len(g.names) < int(m.Links) && (lost || g.links != m.Links) {
			search = true
		}
	}
	if search {
		err := l.walk(ctx, root, "", func(p string, t thing, err error) error {
			if key := (inode{t.mark.Dev, t.mark.Ino}); err == nil && t.mark.Links > 1 {
				if _, wanted := l.multi[key]; wanted {
					g := l.group(key)
					g.names, g.links = append(g.names, p), t.mark.Links
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	told := map[string]bool{}
	for _, f := range *fs {
		told[f.Path] = true
	}
	for key, m := range l.multi {
		g := l.group(key)
		l.verify(key, g)
		for _, p := range g.names {
			if !told[p] && l.rules.Admits(p, kindOf(m)) {
				told[p] = true
				*fs = append(*fs, found{Change: handler.Change{Path: p, Mask: handler.Attrib, Linked: true}, big: l.isBig(m)})
			}
		}
	}
	l.multi = nil
	return nil
}

// verify drops names that no longer lead to the file, and those that are there
// twice, and tells whether any did.
func (l *looker) verify(key inode, g *group) (lost bool) {
	seen := map[string]bool{}
	names := g.names[:0]
	for _, p := range g.names {
		if seen[p] {
			continue
		}
		seen[p] = true
		fi, err := os.Lstat(filepath.Join(l.watch, p))
		if err != nil {
			lost = true
			continue
		}
		if m := thingOf(fi).mark; (inode{m.Dev, m.Ino}) != key {
			lost = true
			continue
		}
		names = append(names, p)
	}
	g.names = names
	return lost
}
