package inspect

import (
	"cmp"
	"errors"
	"maps"
	"os"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// Some folders find an entry by other spellings too: in another case, or in another Unicode form. Such a spelling is an
// alias. A peer may have both as two files. If an alias counted as existing, a change or deletion of one would be
// recorded for the other. Only a listing tells how an entry is spelled, so each Root lists these folders and remembers the names.
//
// WINDOW: a user who respells a name while a batch is applied may have it replaced or deleted as under its old spelling.

const (
	foldsNone     Folding = iota
	foldsByFlag           // those in folders with chattr +F
	foldsNonASCII         // ZFS with normalization
	foldsAll              // ZFS with casesensitivity=insensitive, FAT, SMB, or a root with chattr +F
)

// casefold is FS_CASEFOLD_FL, the flag of chattr +F.
const casefold = 0x40000000

// ProbeFolding finds out which names of the tree may be aliases. It changes nothing, so it works on a full disk too.
func (r *Root) ProbeFolding() Folding {
	if _, err := StatAt(r.f, strings.ToUpper(signature.Private)); err == nil {
		return foldsAll
	}
	if _, err := StatAt(r.f, "\xff"); errors.Is(err, unix.EILSEQ) { // normalization implies utf8only
		return foldsNonASCII
	}
	// Only an empty folder can get the flag, and ours has the marker. The error tells whether any could.
	fd, err := r.openFolder(signature.Private, true)
	if err != nil {
		return foldsByFlag
	}
	defer unix.Close(fd)
	flags, err := unix.IoctlGetUint32(fd, unix.FS_IOC_GETFLAGS)
	if err != nil {
		return foldsNone
	}
	err = unix.IoctlSetPointerInt(fd, unix.FS_IOC_SETFLAGS, int(flags|casefold))
	if flags&casefold == 0 && (err == nil || err == unix.EOPNOTSUPP) { // some drop an unknown flag silently
		return foldsNone
	}
	return foldsByFlag
}

// A listing is what a Root has learned of a folder.
type listing struct {
	folds bool
	names map[string]bool // nil until they are needed; false for an entry that we may have changed since
	lacks error           // what is said of other names,
	until time.Time       // and for how long

	byLower map[string]string // the names, for Respell; nil until needed
	byInode map[uint64]string // likewise
}

// maxListed bounds the names and folders that a Root remembers, beside the folders above the latest path.
const maxListed = 1 << 18

type listings struct {
	mu      sync.Mutex
	folders map[signature.Path]*listing
	added   int
}

// CheckSpelling returns ENOENT if the existing path p is an alias, or has one on its way.
func (r *Root) CheckSpelling(p signature.Path) error {
	if r.cfg.Folding == foldsNone || p == "." {
		return nil
	}
	r.own.mu.Lock()
	defer r.own.mu.Unlock()
	for ; p != ""; p, _ = p.Parent() {
		name := p.Base()
		if r.cfg.Folding == foldsNonASCII && isASCII(name) {
			continue
		}
		dir, _ := p.Parent()
		if l := r.listingOf(dir); l.folds && !l.names[name] {
			if err := r.find(dir, l, name); err != nil {
				return err
			}
		}
	}
	return nil
}

func isASCII(name string) bool {
	return !strings.ContainsFunc(name, func(r rune) bool { return r >= utf8.RuneSelf })
}

// NoteEntry is called after an attempt to change the entry at p. If made is set, it now exists with that spelling.
func (r *Root) NoteEntry(p signature.Path, made bool) {
	if r.cfg.Folding == foldsNone {
		return
	}
	r.own.mu.Lock()
	defer r.own.mu.Unlock()
	if p == "" {
		clear(r.own.folders)
		return
	}
	if r.own.folders[p] != nil {
		maps.DeleteFunc(r.own.folders, func(dir signature.Path, _ *listing) bool { return dir == p || dir.In(p) })
	}
	dir, _ := p.Parent()
	if l := r.own.folders[dir]; l != nil && l.names != nil {
		l.names[p.Base()] = made
	}
}

func (r *Root) listingOf(dir signature.Path) *listing {
	if l := r.own.folders[dir]; l != nil {
		return l
	}
	if r.own.added++; r.own.added > maxListed {
		maps.DeleteFunc(r.own.folders, func(up signature.Path, _ *listing) bool { return up != "" && !dir.In(up) })
		r.own.added = 0
	}
	if r.own.folders == nil {
		r.own.folders = map[signature.Path]*listing{}
	}
	l := &listing{folds: r.cfg.Folding != foldsByFlag || r.hasCasefoldFlag(dir)}
	r.own.folders[dir] = l
	return l
}

func (r *Root) hasCasefoldFlag(dir signature.Path) bool {
	fd, err := r.openFolder(cmp.Or(string(dir), "."), true)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	flags, err := unix.IoctlGetUint32(fd, unix.FS_IOC_GETFLAGS)
	return err == nil && flags&casefold != 0
}

// find looks for a name that l lacks. Thousands may be aliases, so listing takes a tenth of the time at most.
// What a user makes meanwhile counts as absent, as if it had been inspected just before; its event follows.
func (r *Root) find(dir signature.Path, l *listing, name string) error {
	began := clock.Now()
	if _, changed := l.names[name]; !changed && began.Before(l.until) {
		return l.lacks
	}
	fd, err := r.openFolder(cmp.Or(string(dir), "."), true)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), dir.Quote())
	defer f.Close()
	before, err := Fstat(f)
	if err != nil {
		return err
	}
	names, err := f.Readdirnames(-1)
	if err != nil {
		return err
	}
	r.own.added += max(0, len(names)-len(l.names))
	*l = listing{folds: true, names: make(map[string]bool, len(names)), lacks: unix.ENOENT}
	for _, n := range names {
		l.names[n] = true
	}
	if after, err := Fstat(f); err != nil || !after.Same(before) { // a listing may miss an entry that is being replaced
		l.lacks = ErrChanging
	}
	if l.until = began.Add(10 * clock.Now().Sub(began)); l.names[name] {
		return nil
	}
	return l.lacks
}
