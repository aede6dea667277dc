package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
)

// Variants of a whole unit, on their way into the conflict store and back.

// KeepStaged builds one entry of the conflict store from items at and beneath top, parents before
// children. Their contents leave staging. Folders that are not among the items are made private.
func (t *Tree) KeepStaged(ctx context.Context, top signature.Path, items []SwapItem, kase string, note Note) (string, error) {
	folder := signature.Signature{Type: signature.Folder, Mode: 0o700, UID: uint32(os.Geteuid()), GID: uint32(os.Getegid()), MTime: clock.Now().UnixNano()}
	s, made := Swap{Path: top}, map[signature.Path]bool{}
	var add func(SwapItem)
	add = func(it SwapItem) {
		if up, _ := it.Path.Parent(); it.Path != top && !made[up] {
			add(SwapItem{Path: up, Target: folder})
		}
		s.Items, made[it.Path] = append(s.Items, it), true
	}
	for _, it := range items {
		add(it)
	}
	if len(s.Items) == 0 || s.Items[0].Target.Type != signature.Folder {
		return "", fmt.Errorf("keep %s: it is no folder", top.Quote())
	}
	e, err := t.newEntry(kase, cmp.Or(top, wholeTree), s.Items[0].Target, note)
	if err != nil {
		return "", fmt.Errorf("keep %s: %w", top.Quote(), err)
	}
	defer e.dir.Close()
	out := PreparedSwap{swap: s}
	err = t.buildAll(ctx, e.dir, &out)
	if err = errors.Join(err, out.lost(), syncWhole(e.dir)); err == nil {
		err = errors.Join(rename(e.dir, building, e.dir, content, unix.RENAME_NOREPLACE), e.sync(t))
	}
	if err != nil {
		return "", fmt.Errorf("keep %s: %w", top.Quote(), errors.Join(err, t.RemoveConflict(e.id)))
	}
	return e.id, nil
}

func (p *PreparedSwap) lost() error {
	if len(p.NoContent) > 0 {
		return fmt.Errorf("%w: %s", ErrContent, p.NoContent[0].Quote())
	}
	return nil
}

// PrepareKept is PrepareSwap for a copy of a kept folder that is to replace top.
func (t *Tree) PrepareKept(ctx context.Context, k Conflict, top signature.Path) (*PreparedSwap, error) {
	unread := func(err error) (*PreparedSwap, error) { return nil, fmt.Errorf("read %s: %w", k.ID, err) }
	entry, err := inspect.OpenRoot(path.Dir(k.File), t.root.Config())
	if err != nil {
		return unread(err)
	}
	defer entry.Close()
	l := entry.Inspect(ctx, content, signature.Signature{}, signature.Stat{})
	if l.Err != nil {
		return unread(l.Err)
	}
	s := Swap{Path: top, Keep: Replaced, from: entry}
	if top != "" && l.Sig.Exists() {
		s.Items = []SwapItem{{Path: top, Target: l.Sig, Content: Content{CopyFrom: content}}}
	}
	if l.Sig.Type == signature.Folder { // counted from the entry, its longest paths would be too long
		if s.from, err = inspect.OpenRoot(k.File, t.root.Config()); err != nil {
			return unread(err)
		}
		defer s.from.Close()
		if s.Items, err = t.appendKept(ctx, s.Items, s.from, top); err != nil {
			return unread(err)
		}
	}
	if len(s.Items) == 0 { // the entry was dropped meanwhile; an empty swap would remove the unit
		return unread(ErrNoConflict)
	}
	p, err := t.PrepareSwap(ctx, s)
	if gone := t.checkDescribed(k.ID); gone != nil { // or the copy might lack what was removed before the walk
		return unread(errors.Join(gone, t.DiscardSwap(p)))
	}
	return p, errors.Join(err, p.lost())
}

// checkDescribed fails if the removal of an entry has begun.
func (t *Tree) checkDescribed(id string) error {
	dir, err := t.openEntry(id)
	if err != nil {
		return err
	}
	defer dir.Close()
	if _, err = inspect.StatAt(dir, metaName); inspect.IsAbsent(err) {
		return ErrNoConflict
	}
	return err
}

// appendKept appends an item beneath top for everything in a kept folder that is not ignored.
func (t *Tree) appendKept(ctx context.Context, items []SwapItem, kept *inspect.Root, top signature.Path) ([]SwapItem, error) {
	first := map[inode]signature.Path{}
	visit := func(e inspect.Entry) error {
		p := signature.Path(path.Join(string(top), string(e.Path)))
		switch folder := e.Type == signature.Folder; {
		case e.Err != nil && !e.Path.IsTooLong():
			return e.Err
		case t.cfg.Ignored == nil || !t.cfg.Ignored(p, folder):
		case folder:
			return fs.SkipDir
		default:
			return nil
		}
		if p.IsTooLong() {
			return fmt.Errorf("%s: %w; ignore it, or move it out of %s", p.Quote(), signature.ErrTooLong, signature.Quote(kept.Dir()))
		}
		at := inode{e.Stat.Dev, e.Stat.Ino}
		if name, ok := first[at]; ok {
			items = append(items, SwapItem{Path: p, LinkTo: name})
			return nil
		}
		l := kept.Inspect(ctx, e.Path, signature.Signature{}, signature.Stat{})
		items, first[at] = append(items, SwapItem{Path: p, Target: l.Sig, Content: Content{CopyFrom: e.Path}}), p
		return l.Err
	}
	err := kept.Walk(ctx, "", visit)
	if err == nil && top != "" { // a walk leaves this name out, but in a unit it is the user's
		err = kept.Walk(ctx, signature.Private, visit)
	}
	return items, err
}
