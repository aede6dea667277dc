package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
)

// A Swap replaces a folder and everything in it with one that is prepared in the private folder.
type Swap struct {
	Path  signature.Path // empty: the tree's root, which is not among Items
	Items []SwapItem     // the folder first, parents before children; none: remove the folder
	Keep  string         // case of the conflict store
	Note  Note

	from *inspect.Root // where CopyFrom is found; nil: in the tree
}

// A SwapItem is one path that the folder shall have.
type SwapItem struct {
	Path    signature.Path
	Target  signature.Signature
	Content Content // Staged or CopyFrom
	// LinkTo is an earlier item's path, of which this is a further name.
	LinkTo signature.Path
}

// Swapped is the result of a Swap.
type Swapped struct {
	Kept          string           // the conflict store's entry for the displaced folder; empty: there was none
	NoContent     []signature.Path // items whose content was not where it was said to be
	Spent         []signature.Path // items whose content may have been taken out of staging
	XattrsDropped []signature.Path // items of which this disk does not keep some attributes
}

// Names in an entry of the conflict store during a swap. The new folder is made as
// building, then renamed to ready plus its inode number. The exchange puts the displaced
// folder under that name, so after a crash the inode shows whether the exchange happened.
const (
	building = "building"
	making   = "making" // the item that is being built
	ready    = "ready."
)

// Swap builds the new folder, complete and durable, and exchanges it with the live one.
// From then on the displaced folder is in the conflict store, whole, including later writes
// to its open files. After an error nothing was exchanged, unless Swapped.Kept is set. A
// swap of the root may be partly done, and the next Swap finishes it.
func (t *Tree) Swap(ctx context.Context, s Swap) (out Swapped, err error) {
	defer func() {
		t.root.NoteEntry(s.Path, false)
		if err != nil {
			err = fmt.Errorf("exchange %s: %w", s.Path.Quote(), err)
		}
	}()
	for _, it := range s.Items {
		if err := t.checkSpecial(it.Target); err != nil {
			return out, fmt.Errorf("%s: %w", it.Path.Quote(), err)
		}
	}
	if err := t.CheckMounts(ctx, s.Path); err != nil {
		return out, err
	}
	if s.Path == "" {
		return t.swapRoot(ctx, s)
	}
	parent, base, err := t.root.OpenParent(s.Path)
	if err != nil {
		return out, err
	}
	defer parent.Close()
	live, err := t.liveSignature(ctx, s.Path)
	if err != nil {
		return out, err
	}
	e, err := t.newEntry(s.Keep, s.Path, live, s.Note)
	if err != nil {
		return out, err
	}
	defer e.dir.Close()
	exchanged := false
	defer func() {
		if !exchanged {
			err = errors.Join(err, t.RemoveConflict(e.id))
		}
	}()
	name := ""
	if len(s.Items) > 0 {
		if err := t.buildAll(ctx, e.dir, s, &out); err != nil || len(out.NoContent) > 0 {
			return out, err
		}
		pin, err := pinAt(e.dir, building)
		if err != nil {
			return out, err
		}
		m, err := inspect.Fstat(pin)
		pin.Close()
		if err != nil {
			return out, err
		}
		name = ready + strconv.FormatUint(m.Ino, 10)
		if err := rename(e.dir, building, e.dir, name, unix.RENAME_NOREPLACE); err != nil {
			return out, err
		}
	}
	if err := errors.Join(e.sync(t), syncWhole(e.dir)); err != nil {
		return out, err
	}
	failpoint("swap", s.Path)
	fail.Point(fail.SwapReady)
	if err := t.checkParent(parent, s.Path); err != nil {
		return out, err
	}
	before, err := inspect.Fstat(parent)
	if err != nil {
		return out, err
	}
	switch {
	case !live.Exists() && name == "":
		return out, nil
	case !live.Exists():
		err = t.move(e.dir, name, parent, base, unix.RENAME_NOREPLACE)
	case name == "":
		err = t.move(parent, base, e.dir, content, unix.RENAME_NOREPLACE)
		exchanged = err == nil
	default:
		err = t.move(e.dir, name, parent, base, unix.RENAME_EXCHANGE)
		if exchanged = err == nil; errors.Is(err, errNoExchange) {
			exchanged = true // the entry must not be removed while it may have the live folder
			exchanged, err = t.exchangeInSteps(e.dir, strings.TrimPrefix(name, ready), parent, base)
		}
	}
	if errors.Is(err, unix.EXDEV) {
		up, _ := s.Path.Parent()
		return out, fmt.Errorf("%s is a subvolume, has a project quota or is encrypted, and no folder can be exchanged across that: give it a tree of its own", up.Quote())
	}
	if err != nil {
		return out, err
	}
	fail.Point(fail.SwapDone)
	if exchanged {
		out.Kept = e.id
		if name != "" {
			err = errors.Join(t.keepIgnored(e.dir, name, parent, base, s.Path), rename(e.dir, name, e.dir, content, unix.RENAME_NOREPLACE))
		}
	}
	// Some file systems change the mtime of a folder that gets a new parent.
	if name != "" {
		err = errors.Join(err, setFolderTimeAt(parent, base, s.Items[0].Target))
	}
	if exchanged {
		err = errors.Join(err, setFolderTimeAt(e.dir, content, live))
	}
	if _, beneath := s.Path.Parent(); beneath { // the root's own time is not replicated
		err = errors.Join(err, setTime(parent, before.MTime))
	}
	return out, errors.Join(err, syncPin(parent), e.dir.Sync())
}

func setFolderTimeAt(dir *os.File, name string, sig signature.Signature) error {
	if sig.Type != signature.Folder {
		return nil
	}
	pin, err := pinAt(dir, name)
	if err != nil {
		return err
	}
	defer pin.Close()
	return errors.Join(setTime(pin, sig.MTime), syncPin(pin))
}

// keepIgnored moves ignored paths from the displaced folder, dir/name, into the new one.
// They belong to no variant, and the unit's programs may need them. It runs before the
// displaced folder gets its final name, so that it is resumed after a crash.
func (t *Tree) keepIgnored(dir *os.File, name string, parent *os.File, base string, p signature.Path) error {
	if t.cfg.Ignored == nil {
		return nil
	}
	from, err := openFolder(dir, name)
	if errors.Is(err, unix.ENOTDIR) {
		return nil
	}
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := openFolder(parent, base)
	if errors.Is(err, unix.ENOTDIR) {
		return nil
	}
	if err != nil {
		return err
	}
	defer to.Close()
	return t.moveIgnored(from, to, p)
}

func (t *Tree) moveIgnored(from, to *os.File, p signature.Path) error {
	names, err := list(from)
	if err != nil {
		return err
	}
	before, err := inspect.Fstat(to)
	if err != nil {
		return err
	}
	was, err := inspect.Fstat(from)
	if err != nil {
		return err
	}
	moved := false
	var errs []error
	for _, n := range names {
		at := signature.Path(n)
		if p != "" {
			at = p + "/" + at
		}
		if t.ignored(from, n, at) {
			// If a program has created it again, the old one stays in the conflict store.
			if err := t.move(from, n, to, n, unix.RENAME_NOREPLACE); err != nil && !errors.Is(err, unix.EEXIST) {
				errs = append(errs, err)
			}
			moved = true
			continue
		}
		in, err := openFolder(from, n)
		if err != nil {
			continue // no folder: it is kept as it is
		}
		out, err := openFolder(to, n)
		if err == nil {
			errs = append(errs, t.moveIgnored(in, out, at))
			out.Close()
		}
		in.Close()
	}
	if moved {
		errs = append(errs, setTime(to, before.MTime), setTime(from, was.MTime))
	}
	return errors.Join(errs...)
}

// liveSignature reads the signature of p, which may be absent.
func (t *Tree) liveSignature(ctx context.Context, p signature.Path) (signature.Signature, error) {
	pin, err := t.root.OpenBeneath(p, unix.O_PATH)
	if inspect.IsAbsent(err) {
		return signature.Signature{Type: signature.Absent}, nil
	}
	if err != nil {
		return signature.Signature{}, err
	}
	defer pin.Close()
	sig, _, err := t.root.Read(ctx, pin)
	return sig, err
}

// buildAll builds a swap's items. Folders get their metadata last, from the bottom up:
// creating entries changes their time, and their mode may forbid it.
func (t *Tree) buildAll(ctx context.Context, dir *os.File, s Swap, out *Swapped) error {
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
			err = linkBuilt(dir, s.Path, it.LinkTo, in, name)
		default:
			var pin *os.File
			var d metadataResult
			if it.Content.Staged != "" {
				out.Spent = append(out.Spent, it.Path)
			}
			// Build it under a short name: its own may be too long to take a suffix.
			pin, d, err = source.build(ctx, dir, making, it.Target, it.Content, staged)
			if err == nil {
				err = errors.Join(pin.Close(), rename(dir, making, in, name, unix.RENAME_NOREPLACE))
			}
			if d.dropped != nil {
				out.XattrsDropped = append(out.XattrsDropped, it.Path)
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
		if err := t.finishFolder(dir, s.Path, it, out); err != nil {
			return fmt.Errorf("make %s: %w", it.Path.Quote(), err)
		}
	}
	return nil
}

func (t *Tree) finishFolder(dir *os.File, top signature.Path, it SwapItem, out *Swapped) error {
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
	d, err := setMetadata(t.root, pin, it.Target.Metadata)
	if d.dropped != nil {
		out.XattrsDropped = append(out.XattrsDropped, it.Path)
	}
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

// EndSwaps finishes the swaps that a crash interrupted. A displaced folder becomes a proper
// entry of the conflict store; a folder that was only prepared is removed.
func (t *Tree) EndSwaps() error {
	_, err := t.endSwaps(building, placing, ready)
	return err
}

// endSwaps finishes the swaps whose entry has one of the given names, and tells whether there were any.
func (t *Tree) endSwaps(which ...string) (ended bool, err error) {
	cases, err := list(t.dirs[conflicts])
	if err != nil {
		return false, fmt.Errorf("look for interrupted exchanges: %w", err)
	}
	var errs []error
	for _, kase := range cases {
		dir, err := openFolder(t.dirs[conflicts], kase)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		ids, err := list(dir)
		errs = append(errs, err)
		for _, id := range ids {
			if checkName(id) == nil {
				some, err := t.endSwap(kase+"/"+id, which)
				ended, errs = ended || some, append(errs, err)
			}
		}
		dir.Close()
	}
	if err := errors.Join(errs...); err != nil {
		return ended, fmt.Errorf("end interrupted exchanges: %w", err)
	}
	return ended, nil
}

func (t *Tree) endSwap(id string, which []string) (ended bool, err error) {
	dir, err := t.openEntry(id)
	if err != nil {
		return false, err
	}
	defer dir.Close()
	names, err := list(dir)
	if err == nil && slices.Contains(which, ready) {
		names, err = t.endSteps(dir, names)
	}
	if err != nil {
		return false, err
	}
	for _, name := range names {
		if !slices.ContainsFunc(which, func(w string) bool { return name == w || w == ready && strings.HasPrefix(name, ready) }) {
			continue
		}
		switch name {
		case building:
			return true, t.RemoveConflict(id)
		case placing:
			return true, t.placeAll(dir)
		}
		pin, err := pinAt(dir, name)
		if err != nil {
			return false, err
		}
		m, err := inspect.Fstat(pin)
		pin.Close()
		if err != nil {
			return false, err
		}
		made := strings.TrimPrefix(name, ready)
		if strconv.FormatUint(m.Ino, 10) == made {
			return true, t.RemoveConflict(id) // ready, and never exchanged
		}
		return true, errors.Join(t.endExchange(dir, name, made), dir.Sync())
	}
	return false, nil
}

// endExchange finishes a swap that was interrupted after the exchange. dir/name is the
// displaced folder, and made is the inode number of the new one.
func (t *Tree) endExchange(dir *os.File, name, made string) error {
	var c Conflict
	err := readMeta(dir, &c)
	if err == nil && c.Path != "" { // else its description was lost
		err = t.endIgnored(dir, name, made, c.Path)
	}
	err = errors.Join(err, rename(dir, name, dir, content, unix.RENAME_NOREPLACE))
	return errors.Join(err, setFolderTimeAt(dir, content, c.Sig))
}

// endIgnored moves the ignored paths into the new folder, if that is still at p.
func (t *Tree) endIgnored(dir *os.File, name, made string, p signature.Path) error {
	parent, base, err := t.root.OpenParent(p)
	if inspect.IsAbsent(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer parent.Close()
	pin, err := pinAt(parent, base)
	if inspect.IsAbsent(err) {
		return nil
	}
	if err != nil {
		return err
	}
	m, err := inspect.Fstat(pin)
	pin.Close()
	if err != nil || strconv.FormatUint(m.Ino, 10) != made {
		return err
	}
	return t.keepIgnored(dir, name, parent, base, p)
}
