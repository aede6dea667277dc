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

// Names in an entry of the conflict store during a swap. The new folder is made as
// building, then renamed to ready plus its inode number. The exchange puts the displaced
// folder under that name, so after a crash the inode shows whether the exchange happened.
const (
	building = "building"
	making   = "making" // the item that is being built
	ready    = "ready."
)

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

func (s Swap) failed(err error) error {
	if err != nil {
		return fmt.Errorf("exchange %s: %w", s.Path.Quote(), err)
	}
	return nil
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

// EndSwaps finishes the swaps that a crash interrupted. A displaced folder becomes a proper
// entry of the conflict store; a folder that was only prepared is removed.
func (t *Tree) EndSwaps() error {
	_, err := t.endSwaps(building, placing, ready)
	return err
}

// endSwaps finishes the swaps whose entry has one of the given names, and tells whether there were any.
func (t *Tree) endSwaps(which ...string) (ended bool, err error) {
	err = t.eachEntry(func(id string) error {
		some, err := t.endSwap(id, which)
		ended = ended || some
		return err
	})
	if err != nil {
		return ended, fmt.Errorf("end interrupted exchanges: %w", err)
	}
	return ended, nil
}

// eachEntry calls f for the entries of the conflict store, complete or not. It goes on after an error.
func (t *Tree) eachEntry(f func(id string) error) error {
	cases, err := list(t.dirs[conflicts])
	errs := []error{err}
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
				errs = append(errs, f(kase+"/"+id))
			}
		}
		dir.Close()
	}
	return errors.Join(errs...)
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
