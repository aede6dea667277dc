package disk

import (
	"context"
	"errors"
	"fmt"
	"os"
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

// Names in an entry of the conflict store during a swap. The new folder is made as
// building, then renamed to ready plus its inode number. The exchange puts the displaced
// folder under that name, so after a crash the inode shows whether the exchange happened.
const (
	building = "building"
	making   = "making" // the item that is being built
	ready    = "ready."
)

func (s Swap) failed(err error) error {
	if err != nil {
		return fmt.Errorf("exchange %s: %w", s.Path.Quote(), err)
	}
	return nil
}

// Exchange puts the new folder in the place of the live one, and returns the entry of the conflict store that has the
// displaced one: whole, including later writes to its open files. It is empty if there was none. After an error nothing was exchanged, unless
// an entry is returned. A swap of the root may be partly done, and the next one finishes it.
func (t *Tree) Exchange(ctx context.Context, p *PreparedSwap, note Note) (kept string, err error) {
	s := p.swap
	defer func() {
		t.root.NoteEntry(s.Path, false)
		err = s.failed(errors.Join(err, t.DiscardSwap(p)))
	}()
	if err := t.CheckMounts(ctx, s.Path); err != nil {
		return "", err
	}
	if s.Path == "" {
		return t.exchangeRoot(p, note)
	}
	parent, base, err := t.root.OpenParent(s.Path)
	if err != nil {
		return "", err
	}
	defer parent.Close()
	live, err := t.liveSignature(ctx, s.Path)
	if err != nil {
		return "", err
	}
	e, err := t.describeEntry(p.id, s.Path, live, note)
	if err != nil {
		return "", err
	}
	defer e.dir.Close()
	exchanged := false
	defer func() {
		if exchanged {
			p.id = ""
		}
	}()
	name := ""
	if len(s.Items) > 0 {
		m, err := inspect.StatAt(e.dir, building)
		if err != nil {
			return "", err
		}
		name = ready + strconv.FormatUint(m.Ino, 10)
		if err := rename(e.dir, building, e.dir, name, unix.RENAME_NOREPLACE); err != nil {
			return "", err
		}
	}
	if err := e.sync(t); err != nil {
		return "", err
	}
	failpoint("swap", s.Path)
	fail.Point(fail.SwapReady)
	if err := t.checkParent(parent, s.Path); err != nil {
		return "", err
	}
	before, err := inspect.Fstat(parent)
	if err != nil {
		return "", err
	}
	switch {
	case !live.Exists() && name == "":
		return "", nil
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
		return "", fmt.Errorf("%s is a subvolume, has a project quota or is encrypted, and no folder can be exchanged across that: give it a tree of its own", up.Quote())
	}
	if err != nil {
		return "", err
	}
	fail.Point(fail.SwapDone)
	if exchanged {
		kept = e.id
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
	return kept, errors.Join(err, syncPin(parent), e.dir.Sync())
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
