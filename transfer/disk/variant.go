package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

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
	var out Swapped
	err = t.buildAll(ctx, e.dir, s, &out)
	if err = errors.Join(err, out.lost(), syncWhole(e.dir)); err == nil {
		err = errors.Join(rename(e.dir, building, e.dir, content, unix.RENAME_NOREPLACE), e.sync(t))
	}
	if err != nil {
		return "", fmt.Errorf("keep %s: %w", top.Quote(), errors.Join(err, t.RemoveConflict(e.id)))
	}
	return e.id, nil
}

func (s Swapped) lost() error {
	if len(s.NoContent) > 0 {
		return fmt.Errorf("%w: %s", ErrContent, s.NoContent[0].Quote())
	}
	return nil
}

// SwapKept replaces top with a copy of a kept folder. It returns the entry of the displaced folder.
func (t *Tree) SwapKept(ctx context.Context, k Conflict, top signature.Path, note Note) (string, error) {
	entry, err := inspect.OpenRoot(path.Dir(k.File), t.root.Config())
	if err != nil {
		return "", fmt.Errorf("read %s: %w", k.ID, err)
	}
	defer entry.Close()
	s, first := Swap{Path: top, Keep: Replaced, Note: note, from: entry}, map[inode]signature.Path{}
	if err := entry.Walk(ctx, content, func(e inspect.Entry) error {
		p := signature.Path(strings.TrimPrefix(string(top)+string(e.Path[len(content):]), "/"))
		switch folder := e.Type == signature.Folder; {
		case e.Err != nil || p == "":
			return e.Err
		case t.cfg.Ignored == nil || !t.cfg.Ignored(p, folder):
		case folder:
			return fs.SkipDir
		default:
			return nil
		}
		at := inode{e.Stat.Dev, e.Stat.Ino}
		if name, ok := first[at]; ok {
			s.Items = append(s.Items, SwapItem{Path: p, LinkTo: name})
			return nil
		}
		l := entry.Inspect(ctx, e.Path, signature.Signature{}, signature.Stat{})
		s.Items, first[at] = append(s.Items, SwapItem{Path: p, Target: l.Sig, Content: Content{CopyFrom: e.Path}}), p
		return l.Err
	}); err != nil {
		return "", fmt.Errorf("read %s: %w", k.ID, err)
	}
	if len(s.Items) == 0 { // the entry was dropped meanwhile; an empty swap would remove the unit
		return "", fmt.Errorf("read %s: %w", k.ID, ErrNoConflict)
	}
	out, err := t.Swap(ctx, s)
	return out.Kept, errors.Join(err, out.lost())
}
