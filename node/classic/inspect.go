package classic

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/clsync/clsync/monitor"
	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/node/classic/rules"
	"github.com/clsync/clsync/node/classic/sent"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// An inspector turns hints into changes. One goroutine owns it.
type inspector struct {
	watch       string
	destination string       // rsync's destination, if it is local
	big         atomic.Int64 // a file of more bytes is big; 0: none is
	rsync       bool
	full        bool     // the next listing ignores the rules
	deep        bool     // a folder may be synced as one deep change
	recurse     bool     // a new folder is one deep change if no rule excludes anything in it
	oneFS       bool     // do not enter other file systems
	noMounts    bool     // mount points are ignored
	numbers     bool     // the handler gets inotify's event numbers
	mounts      []string // the mount points ignored by the last listing
	rules       *rules.Rules
	table       *table          // nil if the earlier state of paths does not matter
	early       map[string]bool // see seed; true until the path has been reported
	warned      bool            // the full table has been logged
	sent        *sent.Table     // nil: every event is a change
	groups      map[inode]*group
	multi       map[inode]signature.Stat // hard-linked files found by the current inspection
	mtimes      map[string]int64         // without a table: mtimes of the files inspected since the last scan
	unread      unread
	guard       *guard
	own         ownPaths
	log         *slog.Logger
}

// visit is what a walk calls for each path. If err is set, the path could not be inspected and its
// state is unknown.
type visit func(p string, t pathState, err error) error

func newInspector(c *Config, r *rules.Rules, g *guard, log *slog.Logger) (*inspector, error) {
	r = c.effectiveRules(r)
	l := &inspector{watch: c.Watch, oneFS: c.OneFileSystem || c.ExcludeMounts, rules: r, guard: g, log: log}
	l.big.Store(c.Big)
	l.rsync, l.noMounts, l.full = c.Mode.Rsync(), c.ExcludeMounts, c.FullInitial
	l.recurse = c.RecursiveSync
	l.numbers = c.Mode == Simple || c.Mode == Shell
	if c.Mode.Rsync() && !c.Remote {
		l.destination = c.Destination
	}
	l.deep = c.Mode.Rsync() && r == nil && !c.PreferInclude
	if r != nil || c.needsTable() {
		l.table = newTable()
	}
	fields, err := sent.ParseFields(c.Signature)
	if err != nil {
		return nil, fmt.Errorf("modification-signature: %w", err)
	}
	if fields != 0 {
		l.sent = sent.New(fields, 0)
	}
	return l, nil
}

// needsTable tells whether the earlier state of paths matters. rsync finds differences by itself. It needs
// a table only if paths must be selected for it, or if polling hints at every path again and again.
func (c *Config) needsTable() bool {
	return !c.Mode.Rsync() || c.RulesFile != "" || c.PreferInclude || c.ExcludeMounts || c.Monitor == monitor.Poll || strings.Trim(c.Signature, " ") != ""
}

// inspectHints inspects the hinted paths. whole means that a full pass is due instead.
func (l *inspector) inspectHints(ctx context.Context, hints []monitor.Hint) (fs []found, whole bool, err error) {
	root, err := inspect.OpenRoot(l.watch, inspect.RootConfig{})
	if err != nil {
		return nil, false, sourceError(err)
	}
	defer root.Close()
	if !l.guard.isSource(root) {
		return nil, false, errSource
	}
	l.guard.refreshMounts()
	for _, h := range hints {
		p, before := string(h.Path), len(fs)
		switch {
		case l.oneFS && l.guard.beneathMount(p): // mounted since it was hinted
			continue
		case !h.Deep:
			err = l.inspectPath(ctx, root, p, &fs)
		case p == "" && l.table == nil:
			return nil, true, nil
		default:
			if h.Moved && l.rsync {
				l.doubt(p)
			}
			err = l.inspectSubtree(ctx, root, p, &fs)
		}
		if err != nil {
			return nil, false, err
		}
		if h.Deep && l.rsync {
			markWasFolder(fs[before:], p)
		}
		if h.Moved && l.numbers {
			markRenamed(fs[before:], p)
		}
	}
	l.warnTableFull()
	err = l.completeGroups(ctx, root, &fs)
	return fs, false, err
}

// doubt makes all that is known beneath p count as changed. A folder that was renamed away and back looks
// as before, but rsync may have found it absent meanwhile, and deleted it at the destination.
func (l *inspector) doubt(p string) {
	if l.table != nil {
		l.table.each(p, l.table.doubt)
	}
	if l.sent != nil {
		l.sent.Gone(p)
	}
}

// inspectPath inspects p without its children.
func (l *inspector) inspectPath(ctx context.Context, root *inspect.Root, p string, out *[]found) error {
	there := false
	err := l.walk(ctx, root, p, func(q string, t pathState, err error) error {
		there = true
		if err := l.changed(root, q, t, err, false, out); err != nil {
			return err
		}
		return fs.SkipDir
	})
	if err == nil && !there && p != "" {
		l.vanished(p, out)
	}
	return err
}

// inspectSubtree inspects p and everything beneath it, including paths that only the table still has.
func (l *inspector) inspectSubtree(ctx context.Context, root *inspect.Root, p string, out *[]found) error {
	if l.deep && l.table == nil {
		before := len(*out)
		if err := l.inspectPath(ctx, root, p, out); err != nil {
			return err
		}
		for i := range (*out)[before:] {
			f := &(*out)[before+i]
			f.Deep = f.Folder
		}
		return l.walk(ctx, root, p, func(q string, t pathState, err error) error {
			if err == nil {
				l.noteLink(q, t.stat)
				l.noteMTime(q, t.stat)
			}
			return nil
		})
	}
	there := map[string]bool{}
	err := l.walk(ctx, root, p, func(q string, t pathState, err error) error {
		there[q] = true
		return l.changed(root, q, t, err, true, out)
	})
	if err != nil {
		return err
	}
	if l.table == nil {
		if !there[p] && p != "" {
			l.vanished(p, out)
		}
		return nil
	}
	// A path that the walk skipped may still exist, so inspect each.
	var unvisited []string
	l.table.each(p, func(q string) {
		if !there[q] {
			unvisited = append(unvisited, q)
		}
	})
	if !there[p] && p != "" {
		unvisited = append(unvisited, p)
	}
	for _, q := range unvisited {
		if err := l.inspectPath(ctx, root, q, out); err != nil {
			return err
		}
	}
	return nil
}

// changed records that p is in state t, and adds a change to out if p must be synced.
func (l *inspector) changed(root *inspect.Root, p string, t pathState, err error, everything bool, out *[]found) error {
	if err != nil {
		l.log.Warn("cannot be looked at", "path", signature.Quote(p), "err", err)
		return nil
	}
	l.noteLink(p, t.stat)
	l.noteMTime(p, t.stat)
	k := t.kind()
	mask := uint32(handler.Modify | handler.CloseWrite)
	if t.folder() {
		mask = handler.Create | handler.Folder
	}
	if l.table != nil {
		var was pathState
		if p != "" && !l.rules.Hidden(p) {
			if was, _ = l.table.get(p); was.folder() && !t.folder() {
				l.table.removeBeneath(p, l.deleted(out))
			}
			mask = l.table.set(p, t)
		}
		if l.takeEarly(p, t, everything) && mask == 0 {
			mask = created(t)
		}
		if p == "" {
			mask = 0 // the root's times change with its entries
		}
		if mask != 0 && (t.folder() || l.rsync && was.folder()) {
			mask |= handler.Folder
		}
	}
	pass := l.rules.Passes
	if everything {
		pass = l.rules.Admits
	}
	if mask != 0 && pass(p, k) {
		if stat, ok := l.signatureChanged(root, p); ok {
			*out = append(*out, found{
				Path: p, Mask: mask, Folder: t.folder(), Deep: l.recurse && mask == handler.Create|handler.Folder && l.rules.Whole(p), Linked: !t.folder() && t.stat.Links > 1,
				big: l.isBig(t.stat), stat: stat,
			})
		}
	}
	if t.folder() && !l.rules.Match(p, k).Walk {
		return fs.SkipDir
	}
	return nil
}

func (l *inspector) isBig(m signature.Stat) bool {
	big := l.big.Load()
	return big > 0 && kindOf(m) == rules.File && m.Size > big
}

// signatureChanged returns the stat of p, and whether the fields of --modification-signature differ
// since its last sync.
func (l *inspector) signatureChanged(root *inspect.Root, p string) (*sent.Stat, bool) {
	if l.sent == nil {
		return nil, true
	}
	stat, err := sent.Inspect(root, p)
	if err != nil {
		return nil, true // p is still changing or lies beneath a mount: sync it
	}
	return &stat, l.sent.Changed(p, stat)
}

// maskedByMount tells whether a mount, and not a deletion, may explain why p is absent: its file
// system was unmounted, or one that we do not enter covers it.
func (l *inspector) maskedByMount(p string) bool {
	return l.guard.isUnmounted(p) || l.oneFS && l.guard.covered(p)
}

// vanished adds deletions to out for p and the paths known beneath it.
func (l *inspector) vanished(p string, out *[]found) {
	if l.maskedByMount(p) {
		return
	}
	if l.sent != nil {
		l.sent.Gone(p)
	}
	if !l.remembers(p) {
		if l.rules.Passes(p, rules.Unknown) {
			*out = append(*out, found{Path: p, Mask: handler.Delete, Deleted: true})
		}
		return
	}
	l.table.remove(p, l.deleted(out))
}

// deleted returns a function that adds the deletion of a known path to out.
func (l *inspector) deleted(out *[]found) func(p string, was pathState) {
	return func(p string, was pathState) {
		mask := uint32(handler.Delete)
		if was.folder() {
			mask |= handler.Folder
		}
		if l.rules.Passes(p, was.kind()) {
			*out = append(*out, found{Path: p, Mask: mask, Folder: was.folder(), Deleted: true})
		}
	}
}

// remembers tells whether the table can be trusted about p. A full or seeded table may lack p. So may any
// table if p was created and deleted between two inspections, and rsync may have copied it meanwhile.
func (l *inspector) remembers(p string) bool {
	if l.table == nil || !l.table.full && !l.rsync && !l.seedMayLack(p) {
		return l.table != nil
	}
	_, known := l.table.get(p)
	return known
}

// warnTableFull logs once that the table is full.
func (l *inspector) warnTableFull() {
	if l.table != nil && l.table.full && !l.warned {
		l.warned = true
		l.log.Warn("more paths than are remembered: of the others it is not known what changed, nor what was in a folder that has gone", "paths", l.table.max)
	}
}

// walk calls fn for p and everything beneath it, across mounts if allowed. Unreadable paths are passed
// with their error; paths that vanish meanwhile are skipped.
func (l *inspector) walk(ctx context.Context, root *inspect.Root, p string, each visit) error {
	fn := func(q string, t pathState, err error) error {
		if err != nil {
			l.unread.note(q, err)
		}
		return each(q, t, err)
	}
	if p == "" {
		fi, err := os.Lstat(l.watch)
		if err != nil {
			return err
		}
		if err := fn("", pathStateOf(fi), nil); err != nil {
			if errors.Is(err, fs.SkipDir) {
				return nil
			}
			return err
		}
	}
	return l.walkIn(ctx, root, "", p, fn)
}

// walkIn walks from p beneath root. at is the path of root in the watched folder.
func (l *inspector) walkIn(ctx context.Context, root *inspect.Root, at, p string, fn visit) error {
	return root.Walk(ctx, signature.Path(p), func(e inspect.Entry) error {
		q := under(at, string(e.Path))
		switch {
		case l.own.has(q):
			if e.Err == nil && (pathState{stat: e.Stat}).folder() {
				return fs.SkipDir
			}
			return nil
		case errors.Is(e.Err, signature.ErrMount):
			return l.walkMount(ctx, q, fn)
		case e.Err != nil:
			return ignoreSkipDir(fn(q, pathState{}, e.Err))
		}
		t := pathState{stat: e.Stat}
		if !t.folder() {
			return ignoreSkipDir(fn(q, t, nil))
		}
		fi, err := os.Lstat(filepath.Join(l.watch, q))
		if errors.Is(err, fs.ErrNotExist) {
			return fs.SkipDir
		}
		if err != nil {
			return ignoreSkipDir(fn(q, pathState{}, err))
		}
		t.uid, t.gid = owner(fi.Sys())
		return fn(q, t, nil)
	})
}

// ignoreSkipDir drops SkipDir, for a path that the walk does not enter anyway.
func ignoreSkipDir(err error) error {
	if errors.Is(err, fs.SkipDir) {
		return nil
	}
	return err
}

// walkMount continues a walk in the file system mounted at p.
func (l *inspector) walkMount(ctx context.Context, p string, fn visit) error {
	abs := filepath.Join(l.watch, p)
	fi, err := os.Lstat(abs)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return ignoreSkipDir(fn(p, pathState{}, err))
	}
	if l.noMounts {
		l.mounts = append(l.mounts, p)
		return nil
	}
	t := pathStateOf(fi)
	if err := fn(p, t, nil); err != nil || l.oneFS || !t.folder() {
		return ignoreSkipDir(err)
	}
	root, err := inspect.OpenRoot(abs, inspect.RootConfig{})
	if err != nil {
		return ignoreSkipDir(fn(p, pathState{}, err))
	}
	defer root.Close()
	return l.walkIn(ctx, root, p, "", fn)
}
