package inspect

import (
	"strings"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// Respell returns the path of which p is an alias, if it is one. Events name a path as the program spelled it.
func (r *Root) Respell(p signature.Path) (spelled signature.Path, ok bool) {
	if r.cfg.Folding == foldsNone || !r.finds(p) {
		return "", false
	}
	for name := range p.Names() {
		if alias := within(spelled, name); r.CheckSpelling(alias) != nil {
			if name, ok = r.entryOf(alias); !ok {
				return "", false
			}
		}
		spelled = within(spelled, name)
	}
	return spelled, ok
}

// finds reports whether the file system finds p, by whichever spelling.
func (r *Root) finds(p signature.Path) bool {
	fd, err := r.openat2(string(p), unix.O_PATH)
	return err == nil && unix.Close(fd) == nil
}

// entryOf returns the name that an alias leads to, among those that its folder was found to have. Mostly they differ
// only in case. Otherwise the inode tells, since each file system has its own rules.
func (r *Root) entryOf(alias signature.Path) (string, bool) {
	dir, name, err := r.OpenParent(alias)
	if err != nil {
		return "", false
	}
	defer dir.Close()
	up, _ := alias.Parent()
	r.own.mu.Lock()
	defer r.own.mu.Unlock()
	l := r.listingOf(up)
	if l.byLower == nil && r.cfg.Folding != foldsNonASCII {
		l.byLower = make(map[string]string, len(l.names))
		for n := range l.names {
			l.byLower[strings.ToLower(n)] = n
		}
	}
	if n, ok := l.byLower[strings.ToLower(name)]; ok {
		return n, true
	}
	if l.byInode == nil {
		l.byInode = make(map[uint64]string, len(l.names))
		for n := range l.names {
			if m, err := StatAt(dir, n); err == nil {
				l.byInode[m.Ino] = n
			}
		}
	}
	m, err := StatAt(dir, name)
	n, ok := l.byInode[m.Ino]
	return n, ok && err == nil
}
