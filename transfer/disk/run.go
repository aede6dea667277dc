package disk

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/signature/wire"
)

// manifest is the file in a run's folder that says what its entries are. It is
// written before anything else, but not synced: after a power loss an entry that
// no manifest explains is kept rather than dropped.
const (
	manifest    = "manifest"
	maxManifest = 64 << 20
)

// randomName returns a unique name for a run or an entry.
func randomName() string {
	var b [randomBytes]byte
	rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

const randomBytes = 12

func isRandomName(s string) bool {
	b, err := hex.DecodeString(s)
	return err == nil && len(b) == randomBytes
}

// open makes the run's folder, unless it has one, and locks it, so that SweepGrace leaves it alone.
func (r *run) open() error {
	if r.dir != nil {
		return nil
	}
	r.id = randomName()
	dir, err := makeFolder(r.t.dirs[grace], r.id)
	if err != nil {
		return err
	}
	r.dir = dir
	err = unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if err == nil {
		err = r.writeManifest()
	}
	if err != nil {
		r.dir = nil
		return errors.Join(err, dir.Close(), removeAll(r.t.dirs[grace], r.id))
	}
	for _, it := range r.items {
		it.dir = dir
	}
	return nil
}

func (r *run) close() {
	if r.dir != nil {
		r.dir.Close()
	}
	r.staged.Close()
}

func (r *run) writeManifest() error {
	w := wire.NewWriter()
	w.Array(len(r.items))
	for _, it := range r.items {
		w.Array(11)
		w.String(string(it.Path))
		signature.WriteSignature(w, it.Expect)
		signature.WriteSignature(w, it.Target)
		w.String(string(it.Content.MoveFrom))
		w.String(it.Keep)
		w.String(it.Note.Version)
		w.Int(it.Note.Stamp)
		w.String(it.Note.Why)
		w.String(it.Note.Node)
		w.Int(it.Note.When)
		w.Int(int64(it.Note.Ran))
	}
	f, err := create(r.dir, manifest)
	if err != nil {
		return err
	}
	_, err = f.Write(w.Frame())
	return errors.Join(err, f.Close())
}

// readManifest returns nothing if the manifest was lost or cut off. One that cannot be read now may be readable later.
func readManifest(dir *os.File) ([]Apply, error) {
	b, err := readFile(dir, manifest, maxManifest)
	if inspect.IsAbsent(err) || errors.Is(err, errNotOurs) {
		return nil, nil
	}
	return decodeManifest(b), err
}

func decodeManifest(b []byte) []Apply {
	if wire.Check(b) != nil {
		return nil
	}
	rd := wire.NewReader(b)
	n := rd.Array(maxManifest)
	var as []Apply
	for range n {
		rd.Tuple(11)
		a := Apply{Path: signature.ReadPath(rd), Expect: signature.ReadSignature(rd), Target: signature.ReadSignature(rd)}
		a.Content.MoveFrom = signature.Path(rd.String(signature.MaxPath))
		a.Keep = rd.String(256)
		a.Note = Note{Version: rd.String(maxNote), Stamp: rd.Int(), Why: rd.String(maxNote), Node: rd.String(maxNote), When: rd.Int(), Ran: time.Duration(rd.Int())}
		if rd.Err() != nil {
			return nil
		}
		as = append(as, a)
	}
	return as
}

// end removes the run's folder unless something rests in it.
func (r *run) end() error {
	if r.dir == nil {
		return nil
	}
	rests := len(r.besides) > 0 || slices.ContainsFunc(r.items, func(it *item) bool { return it.slot != slotEmpty })
	if r.anySpared() {
		if err := r.spareAll(rests); err != nil {
			return fmt.Errorf("keep what was deleted: %w", errors.Join(err, r.spareNothing()))
		}
	}
	if rests || r.anySpared() {
		return nil
	}
	err := dropRun(r.t.dirs[grace], r.dir, r.id)
	if errors.Is(err, errBusy) {
		r.items[0].out.Resting = true // any item will do: it calls for a sweep
		return nil
	}
	return err
}

// dropRun removes a run's folder. It returns errBusy while a hidden name keeps that.
func dropRun(grace, dir *os.File, id string) error {
	if err := unlink(dir, manifest); err != nil {
		return fmt.Errorf("end run: %w", err)
	}
	if err := rmdir(grace, id); errors.Is(err, unix.ENOTEMPTY) && onlyHidden(grace, id) {
		return errBusy
	} else if err != nil {
		return fmt.Errorf("end run: %w", err)
	}
	return nil
}

// sync makes the run durable. Unless the whole file system is synced, that is done by now.
func (r *run) sync() error {
	errs := r.errs
	if r.whole || r.resync {
		errs = append(errs, syncWhole(r.t.private))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("apply %d paths: %w", len(r.items), err)
	}
	return nil
}
