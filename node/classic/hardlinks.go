package classic

import (
	"context"
	"os"
	"path/filepath"

	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// rsync links two names at the destination only if one run includes both. So a batch with one hard
// link of a file gets all the others too.

// maxGroups is how many files with several names are remembered from one inspection to the next.
const maxGroups = 4096

type inode struct{ dev, ino uint64 }

// A group is the names that one file was last found under.
type group struct {
	names []string
	links uint32 // the link count when the tree was last searched for the names; 0: never
}

// noteLink records p if it is one of several hard links of a file.
func (l *inspector) noteLink(p string, m signature.Stat) {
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

func (l *inspector) group(key inode) *group {
	g := l.groups[key]
	if g == nil {
		if l.groups == nil {
			l.groups = map[inode]*group{}
		}
		g = new(group)
		l.groups[key] = g
	}
	return g
}

// completeGroups adds to fs the other hard links of the files just found.
func (l *inspector) completeGroups(ctx context.Context, root *inspect.Root, fs *[]found) error {
	if len(l.multi) == 0 {
		return nil
	}
	search := false
	for key, m := range l.multi {
		g := l.group(key)
		stale := l.dropStaleNames(key, g)
		// Links outside the watched folder are never found, so search only once per link count.
		if len(g.names) < int(m.Links) && (stale || g.links != m.Links) {
			search = true
		}
	}
	if search {
		err := l.walk(ctx, root, "", func(p string, t pathState, err error) error {
			if key := (inode{t.stat.Dev, t.stat.Ino}); err == nil && t.stat.Links > 1 {
				if _, wanted := l.multi[key]; wanted {
					g := l.group(key)
					g.names, g.links = append(g.names, p), t.stat.Links
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	added := map[string]bool{}
	for _, f := range *fs {
		added[f.Path] = true
	}
	for key, m := range l.multi {
		g := l.group(key)
		l.dropStaleNames(key, g)
		for _, p := range g.names {
			if !added[p] && l.rules.Admits(p, kindOf(m)) {
				added[p] = true
				*fs = append(*fs, found{Path: p, Mask: handler.Attrib, Linked: true, big: l.isBig(m)})
			}
		}
	}
	if l.multi = nil; len(l.groups) > maxGroups {
		l.groups = nil
	}
	return nil
}

// dropStaleNames drops duplicates and names that no longer lead to the inode. It tells whether there
// were any of the latter.
func (l *inspector) dropStaleNames(key inode, g *group) (stale bool) {
	seen := map[string]bool{}
	names := g.names[:0]
	for _, p := range g.names {
		if seen[p] {
			continue
		}
		seen[p] = true
		fi, err := os.Lstat(filepath.Join(l.watch, p))
		if err != nil {
			stale = true
			continue
		}
		if m := pathStateOf(fi).stat; (inode{m.Dev, m.Ino}) != key {
			stale = true
			continue
		}
		names = append(names, p)
	}
	g.names = names
	return stale
}
