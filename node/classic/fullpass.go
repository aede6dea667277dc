package classic

import (
	"cmp"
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

// hiddenBy returns the monitor's filter for ignored paths; nil if none are ignored.
func (l *inspector) hiddenBy(r *rules.Rules) func(signature.Path) bool {
	if r == nil && l.own.none() && !l.oneFS {
		return nil
	}
	return func(p signature.Path) bool {
		return l.own.has(string(p)) || r.Hidden(string(p)) || l.oneFS && l.guard.beneathMount(string(p))
	}
}

// effectiveRules applies --auto-add-rules-w to r.
func (c *Config) effectiveRules(r *rules.Rules) *rules.Rules {
	if c.RuleWays {
		return r.WithAncestors()
	}
	return r
}

// setRules sets the rules for the next listing and all later inspections.
func (l *inspector) setRules(r *rules.Rules) {
	l.rules = r
	if l.table == nil && r != nil {
		l.table = newTable()
	}
}

// listAll lists all paths for a full pass, and those deleted since the last listing.
func (l *inspector) listAll(ctx context.Context) inspection {
	out := inspection{all: true}
	if l.rsync {
		out.exclude = append([]string{handler.Pattern(signature.Private, "")}, l.own.patterns()...)
	}
	if l.table == nil {
		return out
	}
	root, err := inspect.OpenRoot(l.watch, inspect.RootConfig{})
	if err != nil {
		out.err = sourceError(err)
		return out
	}
	defer root.Close()
	if !l.guard.isSource(root) {
		out.err = errSource
		return out
	}
	l.guard.refreshMounts()
	before := l.table
	l.table = newTable()
	l.mounts, l.unread = nil, nil
	x := exclusion{needed: map[string]bool{}}
	out.sourceOnly = map[string]bool{}
	err = l.walk(ctx, root, "", func(p string, t pathState, err error) error {
		if err != nil {
			l.keepKnown(before, p)
		}
		return l.list(root, p, t, err, &out, &x)
	})
	out.err = cmp.Or(err, l.unread.shortage())
	out.strict = l.rules.Len() > 0 && !l.full
	if out.err == nil && l.rsync && out.strict && l.destination != "" {
		out.err = l.protect(ctx, &x)
	}
	if out.err != nil {
		l.table = before // the next listing has to tell the same deletions
		return out
	}
	l.full, l.early = false, nil
	l.warnTableFull()
	before.each("", func(p string) {
		if _, there := l.table.get(p); there {
			return
		}
		was, _ := before.get(p)
		if l.maskedByMount(p) {
			l.table.set(p, was)
			return
		}
		if l.rules.Passes(p, was.kind()) {
			out.found = append(out.found, found{Path: p, Mask: handler.Delete, Folder: was.folder(), Deleted: true})
		}
	})
	if l.rsync {
		out.exclude = append(out.exclude, x.patterns()...)
		for _, m := range l.mounts {
			out.exclude = append(out.exclude, handler.Pattern(m, ""))
		}
	}
	return out
}

// keepKnown takes over from the old table what it has at and beneath a path that cannot be read, so that it does not pass for deleted.
func (l *inspector) keepKnown(old *table, p string) {
	keep := func(q string) {
		was, known := old.get(q)
		if _, listed := l.table.get(q); known && !listed {
			was.stat.Ino = 0 // this full pass leaves it out, so it has to count as changed once it can be read
			l.table.set(q, was)
		}
	}
	keep(p)
	old.each(p, keep)
}

func (l *inspector) list(root *inspect.Root, p string, t pathState, err error, out *inspection, x *exclusion) error {
	if err != nil {
		l.log.Warn("cannot be looked at", "path", signature.Quote(p), "err", err)
		return nil
	}
	v := l.rules.Match(p, t.kind())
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
		stat, _ := l.signatureChanged(root, p) // a full pass includes unchanged paths
		out.found = append(out.found, found{Path: p, Mask: mask, Folder: t.folder(), Linked: !t.folder() && t.stat.Links > 1, stat: stat})
	}
	if x.add(p, t, v); !v.Sync && !t.folder() && l.destinationLacks(p) {
		out.sourceOnly[handler.Pattern(p, "")] = true
	}
	if t.folder() && !v.Walk {
		return fs.SkipDir
	}
	return nil
}

// destinationLacks tells whether the destination is known to have nothing at p.
func (l *inspector) destinationLacks(p string) bool {
	if l.destination == "" {
		return false
	}
	_, err := os.Lstat(filepath.Join(l.destination, p))
	return errors.Is(err, fs.ErrNotExist)
}

// protect excludes ignored paths that exist only at the destination. rsync would delete them otherwise.
func (l *inspector) protect(ctx context.Context, x *exclusion) error {
	to, err := inspect.OpenRoot(l.destination, inspect.RootConfig{})
	if errors.Is(err, fs.ErrNotExist) {
		return nil // rsync will create it
	}
	if err != nil {
		return fmt.Errorf("look at what the rules leave out at the destination: %w", err)
	}
	defer to.Close()
	err = to.Walk(ctx, "", func(e inspect.Entry) error {
		p, t := string(e.Path), pathState{stat: e.Stat}
		if isShortage(e.Err) {
			return e.Err
		} else if e.Err != nil { // rsync will report it
			return nil
		}
		v := l.rules.Match(p, t.kind())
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

// An exclusion collects the exclude patterns of a full pass.
type exclusion struct {
	out    []string        // patterns
	bare   []string        // folders that are walked but not admitted themselves
	needed map[string]bool // folders that contain an admitted path
}

func (x *exclusion) add(p string, t pathState, v rules.Verdict) {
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
