package classic

import (
	"io/fs"
	"strings"
	"syscall"

	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/node/classic/rules"
	"github.com/clsync/clsync/signature"
)

// A pathState is the state of a path when it was inspected.
type pathState struct {
	stat     signature.Stat
	uid, gid uint32
}

func (t pathState) kind() rules.Kind { return kindOf(t.stat) }

func kindOf(m signature.Stat) rules.Kind {
	switch signature.TypeOf(m.Mode) {
	case signature.File:
		return rules.File
	case signature.Folder:
		return rules.Folder
	}
	return rules.Other
}

func (t pathState) folder() bool { return signature.TypeOf(t.stat.Mode) == signature.Folder }

// A table remembers the last state of each path, by folder. Events give only names; the table says
// what changed, and what kind a deleted path had. Once it is full, further paths are synced on every
// event, and their kind is unknown when they are deleted.
type table struct {
	folders map[string]map[string]pathState
	n, max  int  // paths
	full    bool // something did not fit
}

// maxRemembered is how many paths a table holds, at 100 to 200 bytes each.
const maxRemembered = 1 << 20

func newTable() *table { return &table{folders: map[string]map[string]pathState{}, max: maxRemembered} }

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

func (t *table) get(p string) (pathState, bool) {
	dir, name := split(p)
	th, ok := t.folders[dir][name]
	return th, ok
}

// set stores the state of p and returns the event mask of its difference from the last state; 0: unchanged.
// If p is no longer a folder, the caller must remove what was beneath it.
func (t *table) set(p string, now pathState) (mask uint32) {
	dir, name := split(p)
	names := t.folders[dir]
	before, had := names[name]
	if !had && t.n >= t.max {
		t.full = true
		return created(now)
	}
	if names == nil {
		names = map[string]pathState{}
		t.folders[dir] = names
	}
	if !had {
		t.n++
	}
	names[name] = now
	return difference(before, had, now)
}

func difference(before pathState, had bool, now pathState) uint32 {
	a, b := before.stat, now.stat
	switch {
	case !had:
		return created(now)
	case signature.TypeOf(a.Mode) != signature.TypeOf(b.Mode):
		return handler.Delete | created(now)
	case now.folder():
		// A folder's times change with its entries, which have their own events.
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
	case a.Same(b): // changed too recently for the stat to prove anything
		return handler.Modify | handler.CloseWrite
	}
	return handler.Attrib
}

func created(now pathState) uint32 {
	switch {
	case now.folder():
		return handler.Create | handler.Folder
	case now.kind() == rules.File && now.stat.Size > 0:
		return handler.Create | handler.Modify | handler.CloseWrite
	}
	return handler.Create
}

// remove forgets p and all beneath it, and calls fn for each of them.
func (t *table) remove(p string, fn func(p string, was pathState)) {
	dir, name := split(p)
	was, ok := t.folders[dir][name]
	if !ok {
		return
	}
	delete(t.folders[dir], name)
	t.n--
	fn(p, was)
	t.removeBeneath(p, fn)
}

func (t *table) removeBeneath(p string, fn func(p string, was pathState)) {
	names := t.folders[p]
	delete(t.folders, p)
	t.n -= len(names)
	for n, was := range names {
		q := under(p, n)
		fn(q, was)
		if was.folder() {
			t.removeBeneath(q, fn)
		}
	}
}

// doubt makes the known path p differ from whatever is set next.
func (t *table) doubt(p string) {
	dir, name := split(p)
	was := t.folders[dir][name]
	was.stat.Ino = 0
	t.folders[dir][name] = was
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

// pathStateOf converts a FileInfo. The ctime is not portable, so the mtime is used for it.
func pathStateOf(fi fs.FileInfo) (t pathState) {
	t.stat.MTime, t.stat.Size = fi.ModTime().UnixNano(), fi.Size()
	t.stat.CTime = t.stat.MTime
	if st, ok := fi.Sys().(*syscall.Stat_t); ok {
		t.stat.Mode, t.stat.Ino, t.stat.Dev = uint32(st.Mode), st.Ino, uint64(st.Dev)
	}
	t.uid, t.gid = owner(fi.Sys())
	return t
}

// owner returns the user and group from FileInfo.Sys.
func owner(sys any) (uid, gid uint32) {
	if st, ok := sys.(*syscall.Stat_t); ok {
		return st.Uid, st.Gid
	}
	return 0, 0
}
