package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// A PreparedSwap is a Swap whose new folder is complete and durable, unless NoContent has paths. It keeps nothing open.
type PreparedSwap struct {
	NoContent []signature.Path // items whose content was not where it was said to be
	Spent     []signature.Path // items whose content may have been taken out of staging

	swap  Swap
	id    string // of the entry in the conflict store in which the folder waits; empty: there is none
	known map[inode]builtFile
}

type builtFile struct {
	stat signature.Stat
	hash signature.Hash
}

// PrepareSwap builds the new folder. It does not change the live tree, so it may run beside applies. The result is never nil.
// If there is no error and no content is lacking, Exchange or DiscardSwap must follow.
func (t *Tree) PrepareSwap(ctx context.Context, s Swap) (*PreparedSwap, error) {
	p := &PreparedSwap{swap: s, known: map[inode]builtFile{}}
	err := t.prepareSwap(ctx, p)
	if err != nil || len(p.NoContent) > 0 {
		err = errors.Join(err, t.DiscardSwap(p))
	}
	return p, s.failed(err)
}

func (t *Tree) prepareSwap(ctx context.Context, p *PreparedSwap) error {
	s := p.swap
	for _, it := range s.Items {
		if err := t.checkSpecial(it.Target); err != nil {
			return fmt.Errorf("%s: %w", it.Path.Quote(), err)
		}
	}
	if err := t.CheckMounts(ctx, s.Path); err != nil {
		return err
	}
	if s.Path == "" {
		if interrupted, err := t.isPlacing(); interrupted || err != nil {
			return err // Exchange finishes that one instead
		}
	} else if parent, _, err := t.root.OpenParent(s.Path); err != nil {
		return err
	} else {
		parent.Close()
	}
	e, err := t.makeEntry(s.Keep)
	if err != nil {
		return err
	}
	defer e.dir.Close()
	if p.id = e.id; s.Path == "" {
		err = t.buildRoot(ctx, e.dir, p)
	} else {
		err = t.buildAll(ctx, e.dir, p)
	}
	if err != nil || len(p.NoContent) > 0 {
		return err
	}
	return syncWhole(e.dir)
}

// DiscardSwap removes the new folder of a swap that is not exchanged.
func (t *Tree) DiscardSwap(p *PreparedSwap) error {
	id := p.id
	if p.id = ""; id == "" {
		return nil
	}
	return t.RemoveConflict(id)
}

// Inspect inspects a path after the exchange. A file is read only if it has changed since it was built.
func (p *PreparedSwap) Inspect(ctx context.Context, r *inspect.Root, path signature.Path) signature.Inspection {
	return r.InspectKnowing(ctx, path, func(fresh signature.Stat) inspect.Known { return inspect.Known{Hash: p.HashOf(fresh)} })
}

// HashOf returns the hash of the built file that has a stat, or zero.
func (p *PreparedSwap) HashOf(m signature.Stat) signature.Hash {
	if k, ok := p.known[inode{m.Dev, m.Ino}]; ok && k.stat.Same(m) {
		return k.hash
	}
	return signature.Hash{}
}

// buildAll builds a swap's items. Folders get their metadata last, from the bottom up:
// creating entries changes their time, and their mode may forbid it.
func (t *Tree) buildAll(ctx context.Context, dir *os.File, out *PreparedSwap) error {
	s := out.swap
	staged := t.Staging()
	defer staged.Close()
	source := *t
	source.root = cmp.Or(s.from, t.root)
	var folders []SwapItem
	for _, it := range s.Items {
		in, name, err := openBuilt(dir, s.Path, it.Path)
		if err != nil {
			return fmt.Errorf("make %s: %w", it.Path.Quote(), err)
		}
		switch {
		case it.Target.Type == signature.Folder:
			folders = append(folders, it)
			var pin *os.File
			if pin, err = t.makeBare(ctx, in, name, it.Target, Content{}, staged); err == nil {
				err = pin.Close()
			}
		case it.LinkTo != "" && len(out.NoContent) > 0: // it may link to the item without a content
		case it.LinkTo != "":
			if err = linkBuilt(dir, s.Path, it.LinkTo, in, name); err == nil {
				out.noteBuilt(in, name, signature.Hash{})
			}
		default:
			var pin *os.File
			if it.Content.Staged != "" {
				out.Spent = append(out.Spent, it.Path)
			}
			// Build it under a short name: its own may be too long to take a suffix.
			pin, _, err = source.build(ctx, dir, making, it.Target, it.Content, staged)
			if err == nil {
				err = errors.Join(pin.Close(), rename(dir, making, in, name, unix.RENAME_NOREPLACE))
			}
			if err == nil && it.Target.Type == signature.File {
				out.noteBuilt(in, name, it.Target.Hash)
			}
			if errors.Is(err, ErrContent) || errors.Is(err, ErrSource) {
				out.NoContent, err = append(out.NoContent, it.Path), nil
			}
		}
		in.Close()
		if err != nil {
			return fmt.Errorf("make %s: %w", it.Path.Quote(), err)
		}
	}
	if len(out.NoContent) > 0 {
		return nil
	}
	for _, it := range slices.Backward(folders) {
		if err := t.finishFolder(dir, s.Path, it); err != nil {
			return fmt.Errorf("make %s: %w", it.Path.Quote(), err)
		}
	}
	return nil
}

// noteBuilt remembers the stat of a file whose content is verified. With a zero hash it has got a further name.
func (p *PreparedSwap) noteBuilt(dir *os.File, name string, h signature.Hash) {
	if m, err := inspect.StatAt(dir, name); err == nil && p.known != nil { // else it is read again
		at := inode{m.Dev, m.Ino}
		p.known[at] = builtFile{m, cmp.Or(h, p.known[at].hash)}
	}
}

func (t *Tree) finishFolder(dir *os.File, top signature.Path, it SwapItem) error {
	in, name, err := openBuilt(dir, top, it.Path)
	if err != nil {
		return err
	}
	defer in.Close()
	pin, err := pinAt(in, name)
	if err != nil {
		return err
	}
	defer pin.Close()
	_, err = setMetadata(t.root, pin, it.Target.Metadata)
	return err
}

// openBuilt opens the folder in which a path is being built, and says its name there.
func openBuilt(dir *os.File, top, p signature.Path) (*os.File, string, error) {
	if p == top {
		d, err := openFolder(dir, ".")
		return d, building, err
	}
	rest := signature.Path(strings.TrimPrefix(string(p), string(top)+"/"))
	built, err := openFolder(dir, building)
	up, nested := rest.Parent()
	if err != nil || !nested {
		return built, rest.Base(), err
	}
	defer built.Close()
	d, err := openFolder(built, string(up)) // in one step, the path could be too long
	return d, rest.Base(), err
}

func linkBuilt(dir *os.File, top, from signature.Path, to *os.File, name string) error {
	in, old, err := openBuilt(dir, top, from)
	if err != nil {
		return err
	}
	defer in.Close()
	if err := unix.Linkat(int(in.Fd()), old, int(to.Fd()), name, 0); err != nil {
		return &os.LinkError{Op: "link", Old: signature.Quote(old), New: signature.Quote(name), Err: err}
	}
	return nil
}
