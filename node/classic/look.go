package classic

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/clsync/clsync/monitor"
	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/node/classic/rules"
	"github.com/clsync/clsync/node/classic/sent"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// A looker turns hints into changes. One goroutine owns it.
type looker struct {
	watch    string
	copy     string       // where rsync copies to, if that is here
	big      atomic.Int64 // bytes from which on a file is; 0: none
	rsync    bool
	full     bool     // the next listing ignores the rules
	deep     bool     // a folder may be handed over whole
	recurse  bool     // a new folder is to be, where no rule speaks of what is in it
	oneFS    bool     // other file systems are not gone into
	noMounts bool     // mount points are left out
	numbers  bool     // the handler is told the numbers of inotify's events
	mounts   []string // those that were, at the last listing
	rules    *rules.Rules
	table    *table      // nil: what stood where does not matter
	told     bool        // that it is full
	sent     *sent.Table // nil: everything that happens is a change
	groups   map[inode]*group
	multi    map[inode]signature.Stat // found just now, with several names
	lately   map[string]int64         // mtimes of files looked at since the last scan, where there is no table
	guard    *guard
	own      own
	log      *slog.Logger
}

// visit is what a walk calls for each path. err says that it could not be looked
// at, which says nothing of what stands there.
type visit func(p string, t thing, err error) error

func newLooker(c *Config, r *rules.Rules, g *guard, log *slog.Logger) (*looker, error) {
	r = c.ruled(r)
	l := &looker{watch: c.Watch, oneFS: c.OneFileSystem || c.ExcludeMounts, rules: r, guard: g, log: log}
	l.big.Store(c.Big)
	l.rsync, l.noMounts, l.full = c.Mode.Rsync(), c.ExcludeMounts, c.FullInitial
	l.recurse = c.RecursiveSync
	l.numbers = c.Mode == Simple || c.Mode == Shell
	if c.Mode.Rsync() && !c.Remote {
		l.copy = c.Destination
	}
	l.deep = c.Mode.Rsync() && r == nil && !c.PreferInclude
	// rsync finds by itself what differs, unless it must be told what counts, or
	// everything is hinted again and again.
	if !c.Mode.Rsync() || r != nil || c.PreferInclude || c.ExcludeMounts || c.Monitor == monitor.Poll {
		l.table = newTable()
	}
	fields, err := sent.ParseFields(c.Signature)
	if err != nil {
		return nil, fmt.Errorf("modification-signature: %w", err)
	}
	if fields != 0 {
		l.table, l.sent = newTable(), sent.New(fields, 0)
	}
	return l, nil
}

// hinted looks at what hints name. whole tells that a full pass is due instead.
func (l *looker) hinted(ctx context.Context, hints []monitor.Hint) (fs []found, whole bool, err error) {
	root, err := inspect.OpenRoot(l.watch, inspect.RootConfig{})
	if err != nil {
		return nil, false, unopened(err)
	}
	defer root.Close()
	if !l.guard.same(root) {
		return nil, false, errSource
	}
	l.guard.survey()
	for _, h := range hints {
		p, before := string(h.Path), len(fs)
		switch {
		case l.oneFS && l.guard.beyond(p): // mounted since it was hinted
			continue
		case !h.Deep:
			err = l.flat(ctx, root, p, &fs)
		case p == "" && l.table == nil:
			return nil, true, nil
		default:
			err = l.beneath(ctx, root, p, &fs)
		}
		if err != nil {
			return nil, false, err
		}
		if h.Moved && l.numbers {
			renamed(fs[before:], p)
		}
	}
	l.limited()
	err = l.completeGroups(ctx, root, &fs)
	return fs, false, err
}

// flat looks at one path.
func (l *looker) flat(ctx context.Context, root *inspect.Root, p string, out *[]found) error {
	there := false
	err := l.walk(ctx, root, p, func(q string, t thing, err error) error {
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

// beneath looks at p and at everything beneath it, and at what was there.
func (l *looker) beneath(ctx context.Context, root *inspect.Root, p string, out *[]found) error {
	if l.deep && l.table == nil {
		before := len(*out)
		if err := l.flat(ctx, root, p, out); err != nil {
			return err
		}
		for i := range (*out)[before:] {
			f := &(*out)[before+i]
			f.Deep = f.Folder
		}
		return l.walk(ctx, root, p, func(q string, t thing, err error) error {
			if err == nil {
				l.linked(q, t.mark)
				l.saw(q, t.mark)
			}
			return nil
		})
	}
	there := map[string]bool{}
	err := l.walk(ctx, root, p, func(q string, t thing, err error) error {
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
	// A path that the walk did not name need not be gone: look at each.
	var missing []string
	l.table.each(p, func(q string) {
		if !there[q] {
			missing = append(missing, q)
		}
	})
	if !there[p] && p != "" {
		missing = append(missing, p)
	}
	for _, q := range missing {
		if err := l.flat(ctx, root, q, out); err != nil {
			return err
		}
	}
	return nil
}

// changed notes that t stands at p.
func (l *looker) changed(root *inspect.Root, p string, t thing, err error, everything bool, out *[]found) error {
	if err != nil {
		l.log.Warn("cannot be looked at", "path", signature.Quote(p), "err", err)
		return nil
	}
	l.linked(p, t.mark)
	l.saw(p, t.mark)
	k := t.kind()
	mask := uint32(handler.Modify | handler.CloseWrite)
	if t.folder() {
		mask = handler.Create | handler.Folder
	}
	if l.table != nil {
		if p != "" && !l.rules.Hidden(p) {
			mask = l.table.set(p, t)
		}
		if p == "" {
			mask = 0 // its times move with its names
		}
		if mask != 0 && t.folder() {
			mask |= handler.Folder
		}
	}
	pass := l.rules.Passes
	if everything {
		pass = l.rules.Admits
	}
	if mask != 0 && pass(p, k) {
		if stat, ok := l.signed(root, p); ok {
			*out = append(*out, found{
				Change: handler.Change{Path: p, Mask: mask, Folder: t.folder(), Deep: l.recurse && mask == handler.Create|handler.Folder && l.rules.Whole(p), Linked: !t.folder() && t.mark.Links > 1},
				big:    l.isBig(t.mark), stat: stat,
			})
		}
	}
	if t.folder() && !l.rules.Judge(p, k).Walk {
		return fs.SkipDir
	}
	return nil
}

func (l *looker) isBig(m signature.Stat) bool {
	big := l.big.Load()
	return big > 0 && kindOf(m) == rules.File && m.Size > big
}

// signed tells whether p differs in the fields of --modification-signature since it
// was handed over, and returns what it is like.
func (l *looker) signed(root *inspect.Root, p string) (*sent.Stat, bool) {
	if l.sent == nil {
		return nil, true
	}
	stat, err := sent.Look(root, p)
	if err != nil {
		return nil, true // it goes on changing, or lies behind a mount: hand it over
	}
	return &stat, l.sent.Changed(p, stat)
}

// hidden tells that what is seen at p does not say whether it has gone: something was
// mounted there and is not, or something is that is not gone into.
func (l *looker) hidden(p string) bool {
	return l.guard.lacks(p) || l.oneFS && l.guard.covered(p)
}

// vanished notes that nothing stands at p.
func (l *looker) vanished(p string, out *[]found) {
	if l.hidden(p) {
		return
	}
	if l.sent != nil {
		l.sent.Gone(p)
	}
	if !l.remembers(p) {
		if l.rules.Passes(p, rules.Unknown) {
			*out = append(*out, found{Change: handler.Change{Path: p, Mask: handler.Delete, Gone: true}})
		}
		return
	}
	l.table.gone(p, func(q string, was thing) {
		mask := uint32(handler.Delete)
		if was.folder() {
			mask |= handler.Folder
		}
		if l.rules.Passes(q, was.kind()) {
			*out = append(*out, found{Change: handler.Change{Path: q, Mask: mask, Folder: was.folder(), Gone: true}})
		}
	})
}

// remembers tells whether the table knows all that it is to know of p. What came and went
// between two looks is not in it, but rsync may have copied it.
func (l *looker) remembers(p string) bool {
	if l.table == nil || !l.table.full && !l.rsync {
		return l.table != nil
	}
	_, known := l.table.get(p)
	return known
}

// limited says once that the table is full.
func (l *looker) limited() {
	if l.table != nil && l.table.full && !l.told {
		l.told = true
		l.log.Warn("more paths than are remembered: of the others it is not known what changed, nor what was in a folder that has gone", "paths", l.table.max)
	}
}

// walk calls fn for p and everything beneath it, into other file systems too if it
// may. What cannot be read is told as an error, but for what vanishes meanwhile.
func (l *looker) walk(ctx context.Context, root *inspect.Root, p string, fn visit) error {
	if p == "" {
		fi, err := os.Lstat(l.watch)
		if err != nil {
			return err
		}
		if err := fn("", thingOf(fi), nil); err != nil {
			if errors.Is(err, fs.SkipDir) {
				return nil
			}
			return err
		}
	}
	return l.walkIn(ctx, root, "", p, fn)
}

// walkIn walks from p beneath root, which stands at the path at.
func (l *looker) walkIn(ctx context.Context, root *inspect.Root, at, p string, fn visit) error {
	return root.Walk(ctx, signature.Path(p), func(e inspect.Entry) error {
		q := under(at, string(e.Path))
		switch {
		case l.own.has(q):
			if e.Err == nil && (thing{mark: e.Stat}).folder() {
				return fs.SkipDir
			}
			return nil
		case errors.Is(e.Err, signature.ErrMount):
			return l.mounted(ctx, q, fn)
		case e.Err != nil:
			return skip(fn(q, thing{}, e.Err))
		}
		t := thing{mark: e.Stat}
		if !t.folder() {
			return skip(fn(q, t, nil))
		}
		fi, err := os.Lstat(filepath.Join(l.watch, q))
		if err != nil {
			return skip(fn(q, thing{}, err))
		}
		t.uid, t.gid = owner(fi.Sys())
		return fn(q, t, nil)
	})
}

// skip takes SkipDir for what is not gone into anyway.
func skip(err error) error {
	if errors.Is(err, fs.SkipDir) {
		return nil
	}
	return err
}

// mounted goes on in another file system at p.
func (l *looker) mounted(ctx context.Context, p string, fn visit) error {
	abs := filepath.Join(l.watch, p)
	fi, err := os.Lstat(abs)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return skip(fn(p, thing{}, err))
	}
	if l.noMounts {
		l.mounts = append(l.mounts, p)
		return nil
	}
	t := thingOf(fi)
	if err := fn(p, t, nil); err != nil || l.oneFS || !t.folder() {
		return skip(err)
	}
	root, err := inspect.OpenRoot(abs, inspect.RootConfig{})
	if err != nil {
		return skip(fn(p, thing{}, err))
	}
	defer root.Close()
	return l.walkIn(ctx, root, p, "", fn)
}
