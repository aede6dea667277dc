package node

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/clsync/clsync/node/point"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// What points leave on disk: their records beside the index, a note for each unit that runs
// here, and contents in staging.

func (t *tree) pointsPath() string { return t.node.stateDir("trees", t.name, "points") }

// readPoints reads the records. They mean nothing without the index and disk they were made for.
func (t *tree) readPoints(valid bool) (all []replica.PointRecord) {
	b, err := os.ReadFile(t.pointsPath())
	if err == nil && valid {
		all, err = point.Decode(b)
	} else if err == nil {
		err = os.Remove(t.pointsPath())
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.log.Warn("points are not remembered; changes land file by file until the next one", "path", t.pointsPath(), "err", err)
	}
	return all
}

// savePoints is run by the tree's goroutine before each commit of the index.
func (t *tree) savePoints() error {
	if now := t.core.PointsChanged(); now != t.points.saved {
		if err := writeDurably(t.pointsPath(), point.Encode(t.core.Points())); err != nil {
			return err
		}
		t.points.saved = now
	}
	return nil
}

// resumePoints goes on with the units that ran here when the last life ended, and notes what the
// points need that were landing. It is called before the tree's goroutine begins.
func (t *tree) resumePoints(ctx context.Context) {
	for _, p := range t.core.Points() {
		for _, c := range p.Staged {
			t.points.staged = append(t.points.staged, disk.StagedFile{Batch: batchName(c.Batch), Path: c.Path, Hash: c.Hash})
		}
	}
	for _, u := range t.unitNames() {
		m, f := t.pointMaker(u), t.core.Following(string(u))
		if m.readNote(); m.frozen || f.Run.Running && f.Run.Node == t.node.id {
			m.changing.Lock()
			m.activate(ctx)
			m.changing.Unlock()
		}
	}
}

// A pointNote is what the next life of the daemon must know of a unit that runs here.
type pointNote struct {
	Frozen bool      `json:"frozen"`
	Clean  int64     `json:"clean"`
	Safe   time.Time `json:"safe"`
}

// unitFile names a file of the state folder that is about one unit. Names of units may be long.
func (t *tree) unitFile(kind string, u unit.Name) string {
	sum := sha256.Sum256([]byte(u))
	return t.node.stateDir("trees", t.name, kind+"-"+hex.EncodeToString(sum[:12])+".json")
}

func (m *pointMaker) noteFrozen(frozen bool) error {
	n := pointNote{Frozen: frozen}
	m.locked(func() { n.Clean, n.Safe = m.clean, m.safe })
	err := writeJSON(m.t.unitFile("point", m.unit), n)
	m.locked(func() { m.frozen = frozen && err == nil })
	if err != nil {
		return fmt.Errorf("note the freeze: %w", err)
	}
	return nil
}

func (m *pointMaker) readNote() {
	n := pointNote{Safe: clock.Now()}
	err := readJSON(m.t.unitFile("point", m.unit), &n)
	if err != nil {
		m.t.log.Warn("not known whether a point has left the unit frozen; it is thawed", "unit", m.unit.Quote(), "err", err)
	}
	m.locked(func() { m.frozen, m.clean, m.safe = n.Frozen || err != nil, max(m.clean, n.Clean), n.Safe })
}

func (m *pointMaker) dropNote() {
	m.locked(func() { m.frozen = false })
	if err := os.Remove(m.t.unitFile("point", m.unit)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.t.log.Warn("note of a point cannot be removed", "unit", m.unit.Quote(), "err", err)
	}
}

func writeJSON(path string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return writeDurably(path, append(b, '\n'))
}

// readJSON leaves v as it is if there is no such file.
func readJSON(path string, v any) error {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}

// syncStaged makes the staged contents of a point durable.
func (t *tree) syncStaged(ctx context.Context, name string) {
	err := t.syncDisk(ctx)
	if err != nil && ctx.Err() == nil {
		t.log.Error("a point cannot be made durable; the last one stays", "unit", signature.Quote(name), "err", err)
	}
	t.post(ctx, replica.Synced{Unit: name, OK: err == nil})
}

// discard removes staged contents that were superseded.
func (t *tree) discard(ctx context.Context, all []replica.Staged) {
	err := t.withDisk(ctx, func(_ *inspect.Root, d *disk.Tree) (err error) {
		staged := d.Staging()
		defer staged.Close()
		for _, s := range all {
			err = errors.Join(err, staged.Remove(disk.StagedFile{Batch: batchName(s.Batch), Path: s.Path}))
		}
		return err
	})
	if err != nil && ctx.Err() == nil {
		t.log.Warn("staging cannot be cleared; done with the next point", "err", err)
	}
}

// incompleteCase is the folder of the conflict store for what had arrived beyond a point.
const incompleteCase = "incomplete"

func (t *tree) salvage(ctx context.Context, task replica.SalvageTask) {
	var files []disk.SwapItem
	for _, f := range task.Files {
		files = append(files, disk.SwapItem{Path: f.Path, Target: f.Version.Sig.Bare(), Content: disk.Content{Batch: batchName(f.Staged.Batch), Staged: string(f.Path)}})
	}
	note := disk.Note{Node: t.node.knownName(task.From), Ran: t.ran(),
		Why: "an incomplete variant: only the files that had arrived after the point from which the unit was started here"}
	err := t.withDisk(ctx, func(_ *inspect.Root, d *disk.Tree) error {
		id, err := d.KeepStaged(ctx, unit.Name(task.Unit).Folder(), files, incompleteCase, note)
		if err == nil {
			t.findKept(ctx)
			t.log.Warn("what had arrived after the last point is in the conflict store", "unit", signature.Quote(task.Unit), "id", id, "paths", len(files))
		}
		return err
	})
	if err != nil {
		t.log.Error("what had arrived after the last point cannot be kept; the node where it was written still has it", "unit", signature.Quote(task.Unit), "err", err)
	}
}

// stage brings the contents of a batch into staging. A point needs a file of its own for each
// path, and yet no content travels that this disk has, nor any twice.
func (t *tree) stage(ctx context.Context, task replica.FetchTask, r *receiving) []replica.FetchedItem {
	got, rest := t.copyStaged(ctx, task.Batch, task.Items, func(it replica.FetchItem) disk.Content { return disk.Content{CopyFrom: it.Local} })
	var twice []replica.FetchItem
	first := map[signature.Hash]int{}
	task.Items = nil
	for _, it := range rest {
		if _, asked := first[it.Hash]; asked {
			twice = append(twice, it)
		} else {
			first[it.Hash], task.Items = len(task.Items), append(task.Items, it)
		}
	}
	if len(task.Items) == 0 {
		return got
	}
	received := t.receive(ctx, task, r)
	copied, rest := t.copyStaged(ctx, task.Batch, twice, func(it replica.FetchItem) (c disk.Content) {
		if f := received[first[it.Hash]]; f.Outcome == replica.Got {
			c.Batch, c.Staged = batchName(task.Batch), string(f.Path)
		}
		return c
	})
	for _, it := range rest {
		got = append(got, replica.FetchedItem{FetchItem: it, Outcome: replica.Failed})
	}
	return append(append(got, received...), copied...)
}

// copyStaged stages the items for which from names a source on this disk, and returns the others.
func (t *tree) copyStaged(ctx context.Context, batch uint64, items []replica.FetchItem, from func(replica.FetchItem) disk.Content) (got []replica.FetchedItem, rest []replica.FetchItem) {
	for _, it := range items {
		if c := from(it); c != (disk.Content{}) && t.withDisk(ctx, func(_ *inspect.Root, d *disk.Tree) error {
			staged := d.Staging()
			defer staged.Close()
			return staged.Copy(ctx, c, disk.StagedFile{Batch: batchName(batch), Path: it.Path, Hash: it.Hash}, it.Size)
		}) == nil {
			got = append(got, replica.FetchedItem{FetchItem: it, Outcome: replica.Got})
		} else {
			rest = append(rest, it)
		}
	}
	return got, rest
}
