package disk

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

func unexpected(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrUnexpected, fmt.Sprintf(format, args...))
}

// verify returns ErrUnexpected unless the inode matches expect. A settled stat that still matches
// proves that; otherwise the inode is read. It returns the stat at which the inode matched.
func (r *run) verify(ctx context.Context, pin *os.File, expect signature.Signature, stat signature.Stat) (signature.Stat, error) {
	failpoint("verify", "")
	now, err := inspect.Fstat(pin)
	if err != nil {
		return now, err
	}
	if t := signature.TypeOf(now.Mode); t != expect.Type {
		return now, unexpected("a %s", t)
	}
	if now.Same(stat) && stat.Settled() {
		return now, nil
	}
	if k, ok := r.known[inode{now.Dev, now.Ino}]; ok && k.stat.Same(now) && k.sig == expect.Bare() {
		return now, nil
	}
	if expect.Type == signature.File && now.Size != expect.Size {
		return now, unexpected("a file of %d bytes", now.Size)
	}
	if expect.Type == signature.File && now.MTime != expect.MTime { // other applies would wait for a read in vain
		return now, unexpected("other metadata or content")
	}
	sig, now, err := r.t.root.Read(ctx, pin)
	if errors.Is(err, inspect.ErrChanging) {
		return now, unexpected("%v", err)
	}
	if err != nil {
		return now, err
	}
	if sig.Type == signature.Folder { // any change in it, our own apply included, changes its time
		sig.MTime = expect.MTime
	}
	if sig != expect.Bare() {
		return now, unexpected("other metadata or content")
	}
	return now, nil
}

// checkAt returns ErrUnexpected if f has left p. A descriptor follows its folder when a user moves that,
// even out of the tree, and verifying a large file takes seconds. What was removed has nothing to protect.
//
// WINDOW: an exchange, a link or an amendment is checked just before it is made, and a folder that is moved
// in between takes it along. Undoing it afterwards would bring back an old state that a user has seen replaced.
func (t *Tree) checkAt(f *os.File, p signature.Path) error {
	there, err := t.root.Stat(p)
	if err != nil && !inspect.IsAbsent(err) {
		return err
	}
	ours, err := inspect.Fstat(f) // after the lookup, so that a removal before it shows
	if err == nil && ours.Links > 0 && (inode{there.Dev, there.Ino} != inode{ours.Dev, ours.Ino}) {
		return unexpected("%s was moved", p.Quote())
	}
	return err
}

// checkParent is checkAt for the folder above p.
func (t *Tree) checkParent(dir *os.File, p signature.Path) error {
	if up, ok := p.Parent(); ok {
		return t.checkAt(dir, up)
	}
	return nil
}

// leaseIfFile takes a read lease on a regular file. It returns nil for other types, and if
// leases are unavailable; the displaced object is verified again in any case.
func (t *Tree) leaseIfFile(pin *os.File, kind signature.Type) (*lease, error) {
	if kind != signature.File || !t.root.Leasable() {
		return nil, nil
	}
	return ifLeasable(takeLease(pin))
}

// ifLeasable turns errNoLease into no lease and no error.
func ifLeasable(l *lease, err error) (*lease, error) {
	if errors.Is(err, errNoLease) {
		return nil, nil
	}
	return l, err
}

// leaseError returns ErrUnexpected if a lease failed because the path is no longer a file.
func leaseError(err error) error {
	if errors.Is(err, inspect.ErrKind) {
		return unexpected("%v", err)
	}
	return err
}

// sameButCTime tells whether two stats are of one unmodified inode. It ignores ctime, which
// a rename changes.
func sameButCTime(a, b signature.Stat) bool {
	a.CTime = b.CTime
	return a.Same(b)
}

// verifyDisplaced checks that the object in an item's slot is the expected one, and notes its stat.
func (r *run) verifyDisplaced(ctx context.Context, it *item, before signature.Stat) error {
	if it.Expect.Type != signature.Folder {
		if now, err := inspect.StatAt(it.dir, it.name); err == nil && sameButCTime(now, before) { // it need not be opened
			r.noteDisplaced(it, now)
			return nil
		}
	}
	pin, err := pinAt(it.dir, it.name)
	if err != nil {
		return err
	}
	defer pin.Close()
	now, err := inspect.Fstat(pin)
	if err != nil {
		return err
	}
	same := sameButCTime(now, before)
	if it.Expect.Type == signature.Folder {
		same = now.Ino == before.Ino && now.Mode == before.Mode
	}
	if !same {
		// A user may have saved an identical file.
		if now, err = r.verify(ctx, pin, it.Expect, signature.Stat{}); err != nil {
			return err
		}
	}
	if it.Expect.Type == signature.Folder {
		if err := r.checkEmpty(pin, it.Path); err != nil {
			return err
		}
	}
	r.noteDisplaced(it, now)
	return nil
}

func (r *run) noteDisplaced(it *item, m signature.Stat) {
	if it.Expect.Type != signature.Folder {
		r.known[inode{m.Dev, m.Ino}] = knownInode{stat: m, sig: it.Expect.Bare()}
	}
	it.displaced, it.verified = m, true
}
