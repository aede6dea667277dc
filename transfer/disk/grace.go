package disk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
)

// disposeDisplaced disposes of the object that an item displaced. If it is to be kept, or
// was written to since, it goes into the conflict store; otherwise it is deleted. While a
// program may still write to it, it rests in the run's folder (the grace pool).
//
// WINDOW: a process that resolved the name before the switch, and completes its open only
// after the disposal, writes to a file without a name.
func (r *run) disposeDisplaced(ctx context.Context, it *item) {
	if it.slot != slotDisplaced {
		return
	}
	// Two kinds are left to the sweep: objects that could be neither returned nor kept, and
	// files whose lease was broken, since the writer may not even be awake yet.
	fail.Point(fail.Settle)
	if !it.verified || it.broken {
		it.out.Resting = true
		if it.verified {
			it.keepErr = r.keepNow(ctx, it)
		}
		it.out.Err = errors.Join(it.out.Err, it.keepErr)
		return
	}
	kept, err := r.t.dispose(ctx, it.dir, it.name, *it.Apply, it.displaced, r.spares(it))
	switch {
	case errors.Is(err, errBusy):
		it.out.Resting = true
		it.out.Err = errors.Join(it.out.Err, r.keepNow(ctx, it))
	case err != nil:
		it.out.Resting = true
		it.out.Err = errors.Join(it.out.Err, err)
	default:
		it.slot, it.out.Kept, it.spared = slotEmpty, kept, kept == "" && r.spares(it)
	}
}

// spares tells whether the object that an item displaces stays for a while: a deleted one for Undelete, and a
// large file that gives way to a much smaller one as a basis. That may be a log that was rotated.
func (r *run) spares(it *item) bool {
	shrinks := it.step == stepReplace && it.Expect.Size >= LeastBasis && it.Target.Size < it.Expect.Size/2 && it.displaced.Links == 1
	return r.t.cfg.Spare && (it.step == stepRemove || shrinks) && it.dir == r.dir
}

// endLease releases the lease on the file that an item may have displaced, and tells whether a
// writer was waiting. That writer continues at once, so a file that is to be kept is copied first.
func (r *run) endLease(ctx context.Context, it *item, l *lease) bool {
	if l != nil && it.slot == slotDisplaced && !l.unbroken() {
		it.keepErr = r.keepNow(ctx, it) // disposeDisplaced tries again, or reports the error
	}
	return l.end()
}

// keepNow copies a resting file into the conflict store if it is the content of a sibling. Once it
// is written to, that content might be missing everywhere, and the conflict could never be decided.
// If the writer was quicker, the content counts as replaced by the writer.
func (r *run) keepNow(ctx context.Context, it *item) error {
	if it.Keep == "" || it.out.Kept != "" || it.Expect.Type != signature.File {
		return nil
	}
	pin, err := pinAt(it.dir, it.name)
	if err != nil {
		return err
	}
	defer pin.Close()
	e, err := r.t.newEntry(it.Keep, it.Path, it.Expect.Bare(), it.Note)
	if err != nil {
		return fmt.Errorf("keep: %w", err)
	}
	defer e.dir.Close()
	err = r.t.keepCopy(ctx, e, pin, it.Expect.Bare())
	if err == nil {
		err = e.sync(r.t)
	}
	if err != nil {
		if errors.Is(err, ErrSource) && !errors.Is(err, unix.EIO) {
			err = nil
		}
		return errors.Join(err, e.dropEmpty(r.t))
	}
	it.out.Kept = e.id
	return nil
}

// keepUnrecorded moves a displaced local change that was not recorded into the conflict store.
func (r *run) keepUnrecorded(ctx context.Context, it *item, why string) error {
	note := it.Note
	note.Version, note.Why = "", why
	kept, err := r.t.keep(ctx, it.dir, it.name, signature.Signature{}, unrecorded, it.Path, note)
	if err != nil {
		it.slot, it.verified = slotDisplaced, false
		if errors.Is(err, errBusy) { // the sweep keeps it later
			return nil
		}
		return err
	}
	it.slot, it.out.Kept = slotEmpty, kept
	return nil
}

// dispose deletes a displaced object or moves it into the conflict store. It returns
// errBusy if a writer still has it open. If stat still matches, the object is unchanged;
// otherwise it is read. With spare, an object that would be deleted stays where it is.
func (t *Tree) dispose(ctx context.Context, dir *os.File, name string, a Apply, stat signature.Stat, spare bool) (string, error) {
	pin, err := pinAt(dir, name)
	if err != nil {
		return "", err
	}
	defer pin.Close()
	now, err := inspect.Fstat(pin)
	if err != nil {
		return "", err
	}
	kind := signature.TypeOf(now.Mode)
	l, err := t.leaseIfFile(pin, kind)
	if err != nil {
		return "", err
	}
	defer l.release()
	late := ""
	if now, err = inspect.Fstat(pin); err != nil {
		return "", err
	}
	if !now.Same(stat) && kind != signature.Folder {
		sig, _, err := t.root.Read(ctx, pin)
		if err != nil {
			return "", err
		}
		// Metadata that was set through another name, as by a later item of the run, stays with that name.
		if sig != a.Expect.Bare() && (now.Links == 1 || !sig.SameContent(a.Expect)) {
			late = whyUnexpected(a, sig)
		}
	}
	switch {
	case late != "":
		note := a.Note
		note.Version, note.Why = "", late
		return t.keep(ctx, dir, name, signature.Signature{}, unrecorded, a.Path, note)
	case a.Keep != "" && kind != signature.Folder:
		return t.keep(ctx, dir, name, a.Expect.Bare(), a.Keep, a.Path, a.Note)
	case kind == signature.Folder:
		err := rmdir(dir, name)
		if errors.Is(err, unix.ENOTEMPTY) || errors.Is(err, unix.EEXIST) { // it contains ignored names
			kase, note := ignored, a.Note
			note.Why = "removed with the ignored names in it"
			if a.Expect.Type != signature.Folder {
				kase, note.Why = unrecorded, "a local change came in between"
			}
			return t.keep(ctx, dir, name, signature.Signature{}, kase, a.Path, note)
		}
		return "", err
	case spare:
		return "", nil
	}
	return "", unlink(dir, name)
}

// whyUnexpected tells the operator why an object is kept that is not what its item displaced.
func whyUnexpected(a Apply, found signature.Signature) string {
	switch {
	case found.Hash == signature.Unreadable:
		return "replaced or deleted elsewhere; the disk cannot read it"
	case a.Path == "":
		return "found after a crash, without its path"
	case a.Content.MoveFrom != "" && found.SameContent(a.Target):
		return "a crash interrupted its rename; nobody had changed it"
	}
	return "written to after it was replaced"
}

// restFor is the least time that a displaced file rests, so that a writer whom our lease
// delayed can finish opening it.
var restFor = time.Second

// Swept is what SweepGrace found.
type Swept struct {
	Resting int        // entries that somebody may still write to
	Kept    []Conflict // entries that went into the conflict store
}

// SweepGrace disposes of the objects in the grace pool that nobody can write to any more, and finishes
// what a crash interrupted. It skips runs that are active or have just ended, so call it again as long as
// anything rests. Unrecorded changes, and objects that no manifest explains, go into the conflict store.
func (t *Tree) SweepGrace(ctx context.Context) (Swept, error) {
	var out Swept
	ids, err := list(t.dirs[grace])
	if err != nil {
		return out, fmt.Errorf("sweep grace pool: %w", err)
	}
	var errs []error
	for _, id := range ids {
		if err := ctx.Err(); err != nil {
			return out, err
		}
		if err := t.sweepRun(ctx, id, &out); err != nil {
			errs = append(errs, err)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return out, fmt.Errorf("sweep grace pool: %w", err)
	}
	return out, nil
}

func (t *Tree) sweepRun(ctx context.Context, id string, out *Swept) error {
	dir, err := openFolder(t.dirs[grace], id)
	if inspect.IsAbsent(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == unix.EWOULDBLOCK {
		return nil
	} else if err != nil {
		return fmt.Errorf("lock run %s: %w", id, err)
	}
	st, err := dir.Stat()
	if err != nil {
		return err
	}
	names, err := list(dir)
	if err != nil {
		return err
	}
	if age := time.Since(st.ModTime()); age >= 0 && age < restFor {
		out.Resting += max(1, len(names)-1) // the manifest does not count, but the folder needs another sweep
		return nil
	}
	items, err := readManifest(dir)
	if err != nil {
		return err
	}
	spareErr := t.spareLeftovers(ctx, dir, id, items)
	if names, err = list(dir); err != nil {
		return err
	}
	left, err := t.sweepAll(ctx, dir, names, items, out)
	errs := []error{spareErr, err}
	for _, name := range names {
		if strings.HasPrefix(name, besideNote) {
			gone, err := t.sweepBeside(ctx, dir, name, id, items, out)
			if !gone {
				left++
			}
			errs = append(errs, err)
		}
	}
	if left == 0 {
		if err := dropRun(t.dirs[grace], dir, id); errors.Is(err, errBusy) {
			out.Resting++
		} else {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// sweepAll disposes of the objects in one of a run's folders, and counts those that stay.
func (t *Tree) sweepAll(ctx context.Context, dir *os.File, names []string, items []Apply, out *Swept) (left int, err error) {
	var errs []error
	for _, name := range names {
		if name == manifest || strings.HasPrefix(name, besideNote) {
			continue
		}
		var a Apply
		if n, err := strconv.Atoi(strings.TrimSuffix(name, displaced)); err == nil && n >= 0 && n < len(items) {
			a = items[n]
		}
		kept, err := t.sweepEntry(ctx, dir, name, a)
		switch {
		case errors.Is(err, errBusy):
			left++
			out.Resting++
		case err != nil:
			left++
			errs = append(errs, err)
		case kept != "":
			c, err := t.Conflict(kept)
			if errs = append(errs, err, t.syncEntry(kept)); err == nil {
				out.Kept = append(out.Kept, c)
			}
		}
	}
	return left, errors.Join(errs...)
}

// sweepEntry disposes of one object according to whether it is displaced, prepared or unknown.
func (t *Tree) sweepEntry(ctx context.Context, dir *os.File, name string, a Apply) (string, error) {
	fail.Point(fail.SweepEntry)
	if strings.HasSuffix(name, part) || hiddenName.MatchString(name) { // a crash of FUSE or NFS leaves hidden names that nobody holds
		err := unlink(dir, name)
		if errors.Is(err, unix.EBUSY) { // NFS refuses one that is held; FUSE gives it another name
			err = errBusy
		}
		return "", err
	}
	pin, err := pinAt(dir, name)
	if err != nil {
		return "", err
	}
	sig, _, err := t.root.Read(ctx, pin)
	pin.Close()
	if errors.Is(err, inspect.ErrChanging) {
		return "", errBusy
	}
	if err != nil {
		return "", err
	}
	// Any folder has the content of any other, so dispose has to see whether it is empty.
	made := a.Target.Exists() && sig.Type != signature.Folder && sig.SameContent(a.Target) && a.Content.MoveFrom == ""
	if made && sig != a.Expect.Bare() { // a crash came before the switch; peers have it
		return "", removeAll(dir, name)
	}
	if a.Keep != "" {
		kept, err := t.conflictsOf(a.Keep, "")
		if err != nil {
			return "", err
		}
		if slices.ContainsFunc(kept, func(c Conflict) bool { return c.Path == a.Path && c.Sig == a.Expect.Bare() }) {
			a.Keep = "" // keepNow has copied it already
		}
	}
	return t.dispose(ctx, dir, name, a, signature.Stat{}, false)
}
