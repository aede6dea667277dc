package classic

import (
	"io/fs"
	"strings"
	"syscall"

	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/node/classic/rules"
	"github.com/clsync/clsync/signature"
)

// A thing is what stood at a path when it was looked at.
type thing struct {
	mark     signature.Stat
	uid, gid uint32
}

func (t thing) kind() rules.Kind { return kindOf(t.mark) }

func kindOf(m signature.Stat) rules.Kind {
	switch signature.TypeOf(m.Mode) {
	case signature.File:
		return rules.File
	case signature.Folder:
		return rules.Folder
	}
	return rules.Other
}

func (t thing) folder() bool { return signature.TypeOf(t.mark.Mode) == signature.Folder }

// A table remembers what stood where, folder by folder, so that events, which tell
// of names only, become changes, and what has gone is known by its kind. Of what comes
// after it is full it knows nothing: that is handed over whenever something is heard of
// it, and its kind is not known when it goes.
type table struct {
	folders map[string]map[string]thing
	n, max  int  // paths
	full    bool // something did not fit
}

// maxRemembered is how many paths a table holds, at 100 to 200 bytes each.
const maxRemembered = 1 << 20

func newTable() *table { return &table{folders: map[string]map[string]thing{}, max: maxRemembered} }

func split(p string) (dir, name string) {
	i := strings.LastIndexByte(p, '/')
	return p[:max(0, i)], p[i+1:]
}

func under(dir, name string) string {
	if dir == "" {
		return name
	}
	return dir + "/" + name
}

func (t *table) get(p string) (thing, bool) {
	dir, name := split(p)
	th, ok := t.folders[dir][name]
	return th, ok
}

// set remembers what stands at p and returns how it differs from what stood there:
// a mask of 0 says it does not.
func (t *table) set(p string, now thing) (mask uint32) {
	dir, name := split(p)
	names := t.folders[dir]
	before, had := names[name]
	if !had && t.n >= t.max {
		t.full = true
		return created(now)
	}
	if names == nil {
		names = map[string]thing{}
		t.folders[dir] = names
	}
	if !had {
		t.n++
	}
	names[name] = now
	if had && before.folder() && !now.folder() {
		t.drop(p)
	}
	return difference(before, had, now)
}

func difference(before thing, had bool, now thing) uint32 {
	a, b := before.mark, now.mark
	switch {
	case !had:
		return created(now)
	case signature.TypeOf(a.Mode) != signature.TypeOf(b.Mode):
		return handler.Delete | created(now)
	case now.folder():
		// Names that come and go move its times: they tell of themselves.
		if a.Mode != b.Mode || before.uid != now.uid || before.gid != now.gid || a.CTime != b.CTime && a.MTime == b.MTime {
			return handler.Attrib
		}
		if a.Ino != b.Ino {
			return created(now)
		}
		return 0
	case a.Size != b.Size || a.MTime != b.MTime || a.Ino != b.Ino || a.Dev != b.Dev:
		return handler.Modify | handler.CloseWrite
	case a.Same(b) && a.Settled():
		return 0
	case a.Same(b): // too young to tell
		return handler.Modify | handler.CloseWrite
	}
	return handler.Attrib
}

func created(now thing) uint32 {
	switch {
	case now.folder():
		return handler.Create | handler.Folder
	case now.kind() == rules.File && now.mark.Size > 0:
		return handler.Create | handler.Modify | handler.CloseWrite
	}
	return handler.Create
}

// gone forgets p and all beneath it, and calls fn for each of them.
func (t *table) gone(p string, fn func(p string, was thing)) {
	dir, name := split(p)
	was, ok := t.folders[dir][name]
	if !ok {
		return
	}
	delete(t.folders[dir], name)
	t.n--
	fn(p, was)
	t.goneBeneath(p, fn)
}

func (t *table) goneBeneath(p string, fn func(p string, was thing)) {
	names := t.folders[p]
	delete(t.folders, p)
	t.n -= len(names)
	for n, was := range names {
		q := under(p, n)
		fn(q, was)
		if was.folder() {
			t.goneBeneath(q, fn)
		}
	}
}

// drop forgets what lies beneath p.
func (t *table) drop(p string) {
	names := t.folders[p]
	delete(t.folders, p)
	t.n -= len(names)
	for n := range names {
		t.drop(under(p, n))
	}
}

// each calls fn for all that is remembered beneath p.
func (t *table) each(p string, fn func(p string)) {
	for n, th := range t.folders[p] {
		q := under(p, n)
		fn(q)
		if th.folder() {
			t.each(q, fn)
		}
	}
}

// thingOf is what a stat says. Its ctime is not known everywhere: the mtime stands
// for it.
func thingOf(fi fs.FileInfo) (t thing) {
	t.mark.MTime, t.mark.Size = fi.ModTime().UnixNano(), fi.Size()
	t.mark.CTime = t.mark.MTime
	if st, ok := fi.Sys().(*syscall.Stat_t); ok {
		t.mark.Mode, t.mark.Ino, t.mark.Dev = uint32(st.Mode), st.Ino, uint64(st.Dev)
	}
	t.uid, t.gid = owner(fi.Sys())
	return t
}

// owner reads user and group of what a stat says.
func owner(sys any) (uid, gid uint32) {
	if st, ok := sys.(*syscall.Stat_t); ok {
		return st.Uid, st.Gid
	}
	return 0, 0
}
