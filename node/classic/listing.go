package classic

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/node/classic/rules"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// hiddenBy tells the monitor what nobody needs to know of.
func (l *looker) hiddenBy(r *rules.Rules) func(signature.Path) bool {
	if r == nil && l.own.none() && !l.oneFS {
		return nil
	}
	return func(p signature.Path) bool {
		return l.own.has(string(p)) || r.Hidden(string(p)) || l.oneFS && l.guard.beyond(string(p))
	}
}

// ruled are the rules as the configuration has them read.
func (c *Config) ruled(r *rules.Rules) *rules.Rules {
	if c.RuleWays {
		return r.WithWays()
	}
	return r
}

// use goes by new rules from the next listing on.
func (l *looker) use(r *rules.Rules) {
	l.rules = r
	if l.table == nil && r != nil {
		l.table = newTable()
	}
}

// all lists everything there is, and what was there at the last listing and is not.
func (l *looker) all(ctx context.Context) looked {
	out := looked{all: true}
	if l.rsync {
		out.exclude = append([]string{handler.Pattern(signature.Private, "")}, l.own.patterns()...)
	}
	if l.table == nil {
		return out
	}
	root, err := inspect.OpenRoot(l.watch, inspect.RootConfig{})
	if err != nil {
		out.err = unopened(err)
		return out
	}
	defer root.Close()
	if !l.guard.same(root) {
		out.err = errSource
		return out
	}
	l.guard.survey()
	before := l.table
	l.table = newTable()
	l.mounts = nil
	x := exclusion{needed: map[string]bool{}}
	out.err = l.walk(ctx, root, "", func(p string, t thing, err error) error { return l.list(root, p, t, err, &out, &x) })
	out.strict = l.rules.Len() > 0 && !l.full
	l.full = false
	l.limited()
	if out.err != nil {
		return out
	}
	before.each("", func(p string) {
		if _, there := l.table.get(p); there {
			return
		}
		was, _ := before.get(p)
		if l.hidden(p) {
			l.table.set(p, was)
			return
		}
		if l.rules.Passes(p, was.kind()) {
			out.found = append(out.found, found{Change: handler.Change{Path: p, Mask: handler.Delete, Folder: was.folder(), Gone: true}})
		}
	})
	if l.rsync {
		if out.strict && l.copy != "" {
			if out.err = l.protect(ctx, &x); out.err != nil {
				return out
			}
		}
		out.exclude = append(out.exclude, x.patterns()...)
		for _, m := range l.mounts {
			out.exclude = append(out.exclude, handler.Pattern(m, ""))
		}
	}
	return out
}

func (l *looker) list(root *inspect.Root, p string, t thing, err error, out *looked, x *exclusion) error {
	if err != nil {
		l.log.Warn("cannot be looked at", "path", signature.Quote(p), "err", err)
		return nil
	}
	v := l.rules.Judge(p, t.kind())
	if p != "" && !l.rules.Hidden(p) {
		l.table.set(p, t)
	}
	if l.full {
		v = rules.Verdict{Sync: true, Walk: true}
	}
	if v.Sync {
		mask := uint32(handler.Create)
		if t.folder() {
			mask |= handler.Folder
		}
		stat, _ := l.signed(root, p) // a listing is handed over whole
		out.found = append(out.found, found{Change: handler.Change{Path: p, Mask: mask, Folder: t.folder(), Linked: !t.folder() && t.mark.Links > 1}, stat: stat})
	}
	x.add(p, t, v)
	if t.folder() && !v.Walk {
		return fs.SkipDir
	}
	return nil
}

// protect excludes what stands only at the destination and is left out by the rules, too: rsync
// would delete it.
func (l *looker) protect(ctx context.Context, x *exclusion) error {
	to, err := inspect.OpenRoot(l.copy, inspect.RootConfig{})
	if errors.Is(err, fs.ErrNotExist) {
		return nil // it is to be made
	}
	if err != nil {
		return fmt.Errorf("look at what the rules leave out at the destination: %w", err)
	}
	defer to.Close()
	err = to.Walk(ctx, "", func(e inspect.Entry) error {
		p, t := string(e.Path), thing{mark: e.Stat}
		if e.Err != nil { // rsync finds out
			return nil
		}
		v := l.rules.Judge(p, t.kind())
		if _, err := os.Lstat(filepath.Join(l.watch, p)); errors.Is(err, fs.ErrNotExist) {
			x.add(p, t, v)
		}
		if t.folder() && !v.Walk {
			return fs.SkipDir
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("look at what the rules leave out at the destination: %w", err)
	}
	return nil
}

// An exclusion collects what rsync must leave out of a full pass.
type exclusion struct {
	out    []string        // patterns
	bare   []string        // folders that are only on the way, perhaps to nothing
	needed map[string]bool // folders that something beneath needs
}

func (x *exclusion) add(p string, t thing, v rules.Verdict) {
	switch {
	case p == "":
	case v.Sync:
		for up, _ := split(p); up != "" && !x.needed[up]; up, _ = split(up) {
			x.needed[up] = true
		}
		if t.folder() && !v.Walk {
			x.out = append(x.out, handler.Pattern(p, "/**"))
		}
	case t.folder() && v.Walk:
		x.bare = append(x.bare, p)
	default:
		x.out = append(x.out, handler.Pattern(p, ""))
	}
}

func (x *exclusion) patterns() []string {
	out := x.out
	last := "\x00"
	for _, p := range x.bare { // a folder before what is in it
		if x.needed[p] || strings.HasPrefix(p, last+"/") {
			continue
		}
		last = p
		out = append(out, handler.Pattern(p, ""))
	}
	return out
}
