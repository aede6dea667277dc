package disk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
)

// failpoint is called between the steps of a switch, so that tests can play a local user
// who races with it.
var failpoint = func(step string, p signature.Path) {}

var (
	errNoParent = errors.New("the folder above is missing")
	errNotEmpty = errors.New("the folder is not empty")
)

// slotState says what is under an item's name in the run's folder.
type slotState uint8

const (
	slotEmpty     slotState = iota
	slotPrepared            // the new object
	slotDisplaced           // the object that was at the path
)

// An item is one path of a run.
type item struct {
	*Apply
	n         int
	dir       *os.File // the run's folder, or a besideDir
	name      string   // of the item's slot in dir
	step      step
	slot      slotState
	from      *item          // an earlier item that displaces the content which this one would copy
	taken     bool           // the prepared object was moved here from Content.MoveFrom
	ready     signature.Stat // of the prepared object
	displaced signature.Stat // of the displaced object, after it was verified
	unsynced  *os.File       // the prepared or amended object, until syncItems
	inStaging bool           // the prepared object is still in staging
	exact     bool           // the prepared object's attributes were read, and equal the target's
	verified  bool           // the displaced object is the expected one
	broken    bool           // a writer broke our lease on the displaced file
	spared    bool           // the displaced object stays in the run's folder
	keepErr   error          // why the displaced file could not be copied before that writer continued
	out       Applied
}

type inode struct{ dev, ino uint64 }

// A knownInode is the signature of an inode, valid for as long as the stat matches.
type knownInode struct {
	stat  signature.Stat
	sig   signature.Signature
	exact bool // the attributes were read, and equal those of sig
}

// A run is the state of one call of Tree.Apply.
type run struct {
	t       *Tree
	staged  *Staging
	dir     *os.File // grace/<id>, locked; nil unless an item needs a slot
	id      string
	whole   bool // syncfs rather than fsync
	resync  bool // something changed that has no descriptor to sync
	items   []*item
	known   map[inode]knownInode
	touched map[signature.Path]*touched
	folders map[signature.Path]*item      // targets whose time is set last
	took    map[signature.Path]bool       // moved away by MoveFrom
	removed map[signature.Path]*item      // deleted in this run
	besides map[signature.Path]*besideDir // by the folder they are in
	made    int                           // number of besideDirs made so far
	fifos   openFifos
	hiding  bool    // a hidden name has outlasted hiddenWait
	errs    []error // of folders that are not targets
}

// Apply makes each path match its target, in the given order, and returns the result for each. All
// contents are prepared before the first path is touched. If it returns no error, everything is
// durable. Otherwise the results say what was done, and nothing may be acknowledged.
func (t *Tree) Apply(ctx context.Context, batch []Apply, mode SyncMode) ([]Applied, error) {
	r, err := t.begin(batch, mode)
	if err != nil {
		return t.refuse(batch, err), err
	}
	defer r.close()
	fail.Point(fail.RunOpened)
	inParts(r.items, func(part []*item) { r.prepareAll(ctx, part) })
	fail.Point(fail.RunReady)
	if !r.whole {
		r.syncItems()
	} else if err := syncWhole(t.private); err != nil {
		for _, it := range r.items {
			it.out.Err = errors.Join(it.out.Err, err)
		}
	}
	fail.Point(fail.RunSynced)
	for _, it := range r.items {
		if it.out.Err == nil {
			it.out.Err = r.apply(ctx, it)
		}
		if it.out.Err != nil {
			it.out.Err = errors.Join(it.out.Err, r.undo(ctx, it))
		}
		r.noteEntries(it)
	}
	after := context.WithoutCancel(ctx) // finish what was begun
	for _, it := range r.items {
		r.disposeDisplaced(after, it)
	}
	if !r.whole {
		r.syncKept()
		r.syncItems()
	}
	r.closeBesides()
	fail.Point(fail.FolderTimes)
	if r.setFolderTimes(); !r.whole {
		r.syncFolders()
	}
	err = r.end()
	fail.Point(fail.RunEnded)
	err = errors.Join(err, r.sync())
	fail.Point(fail.RunDone)
	r.awaitSettled()
	inParts(r.items, func(part []*item) {
		for _, it := range part {
			r.inspectResult(ctx, it)
		}
	})
	return r.results(), err
}

// A large batch is shared among up to maxParts goroutines, each with at least minPart items.
const (
	minPart  = 128
	maxParts = 4
)

// inParts calls f side by side for parts of the items, and waits. f must change nothing but its own items.
func inParts(items []*item, f func([]*item)) {
	n := min(len(items)/minPart, maxParts, runtime.GOMAXPROCS(0))
	if n <= 1 {
		f(items)
		return
	}
	var parts sync.WaitGroup
	for part := range slices.Chunk(items, (len(items)+n-1)/n) {
		parts.Go(func() { f(part) })
	}
	parts.Wait()
}

func (t *Tree) begin(batch []Apply, mode SyncMode) (*run, error) {
	r := &run{
		t: t, staged: t.Staging(), whole: mode == SyncWhole || mode == SyncAuto && len(batch) >= wholeFrom,
		items: make([]*item, 0, len(batch)), known: make(map[inode]knownInode, len(batch)), touched: map[signature.Path]*touched{}, folders: map[signature.Path]*item{},
		took: map[signature.Path]bool{}, removed: map[signature.Path]*item{},
		besides: map[signature.Path]*besideDir{},
	}
	for n := range batch {
		it := &item{Apply: &batch[n], n: n, name: strconv.Itoa(n), out: Applied{Path: batch[n].Path}}
		it.step, it.out.Err = plan(it.Apply)
		r.items = append(r.items, it)
	}
	handOn(r.items)
	if !slices.ContainsFunc(r.items, (*item).needsSlot) {
		return r, nil
	}
	if err := r.open(); err != nil {
		return nil, fmt.Errorf("apply %d paths: %w", len(batch), err)
	}
	return r, nil
}

// needsSlot reports whether anything is built or displaced for an item.
func (it *item) needsSlot() bool {
	return it.step != stepVacant && it.step != stepAmend && (it.step != stepCreate || it.Content.Staged == "")
}

// step is the operation that an Apply needs.
type step uint8

const (
	stepVacant step = iota
	stepRmdir
	stepRemove
	stepCreate
	stepAmend
	stepReplace
)

func plan(a *Apply) (step, error) {
	if _, err := signature.ParsePath(string(a.Path)); err != nil {
		return 0, err
	}
	if a.Keep != "" {
		if err := checkName(a.Keep); err != nil {
			return 0, err
		}
	}
	switch {
	case a.Target.Type == signature.Unknown:
		return 0, errors.New("no path is unknown")
	case a.Target.Type == signature.Absent && !a.Expect.Exists():
		return stepVacant, nil
	case a.Target.Type == signature.Absent && a.Expect.Type == signature.Folder:
		return stepRmdir, nil
	case a.Target.Type == signature.Absent:
		return stepRemove, nil
	case !a.Expect.Exists():
		return stepCreate, nil
	case a.Content.none() && a.Target.SameContent(a.Expect):
		return stepAmend, nil
	}
	return stepReplace, nil
}

func (r *run) apply(ctx context.Context, it *item) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	switch it.step {
	case stepVacant:
		return r.checkVacant(it)
	case stepRmdir:
		return r.removeFolder(ctx, it)
	case stepRemove:
		return r.remove(ctx, it)
	case stepCreate:
		return r.create(ctx, it)
	case stepAmend:
		return r.amend(ctx, it)
	default:
		return r.replace(ctx, it)
	}
}

// undo removes the prepared object of a failed item, or returns it to where it came from.
func (r *run) undo(ctx context.Context, it *item) error {
	if it.inStaging && errors.Is(it.out.Err, signature.ErrWriteback) { // it must be fetched again
		dir, base, err := r.staged.parent(it.Content)
		if err != nil {
			return err
		}
		return ignoreAbsent(unlink(dir, base))
	}
	if it.slot != slotPrepared {
		return nil
	}
	it.slot = slotEmpty
	switch {
	case it.taken:
		return r.giveBack(context.WithoutCancel(ctx), it)
	case errors.Is(it.out.Err, signature.ErrWriteback): // it must be fetched again
	case it.Content.Staged != "": // its content is good, even if its metadata is incomplete
		if r.staged.giveBack(it.dir, it.name, it.Content) == nil {
			return nil
		}
	}
	return removeAll(it.dir, it.name)
}
