package point

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/disk"
)

// What points leave on disk: their records beside the index, a note for each unit that runs
// here, and contents in staging.

func (ps *Points) path() string { return ps.tree.StatePath("points") }

// Load reads the point records. If they are not valid, because the index or the disk is not the one
// they were made for, it removes them.
func (ps *Points) Load(valid bool) (all []replica.PointRecord) {
	b, err := os.ReadFile(ps.path())
	if err == nil && valid {
		all, err = decodeFile(b)
	} else if err == nil {
		err = os.Remove(ps.path())
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		ps.tree.Log.Warn("points are not remembered; changes land file by file until the next one", "path", ps.path(), "err", err)
	}
	return all
}

// Save writes the point records if they have changed. The loop calls it before each commit.
func (ps *Points) Save() error {
	if now := ps.tree.Core().PointsChanged(); now != ps.saved {
		if err := shell.WriteDurably(ps.path(), ps.encoder.encode(ps.tree.Core().Points())); err != nil {
			return err
		}
		ps.saved = now
	}
	return nil
}

// Resume reactivates the units that ran here before a restart, and sets Staged. It is called before
// the loop starts.
func (ps *Points) Resume(ctx context.Context) {
	resume := func(m *Maker) {
		m.changing.Lock()
		defer m.changing.Unlock()
		m.activate(ctx)
	}
	for _, p := range ps.tree.Core().Points() {
		for _, c := range p.Staged {
			ps.Staged = append(ps.Staged, disk.StagedFile{Batch: root.BatchName(c.Batch), Path: c.Path, Hash: c.Hash})
		}
		if p.Run.Running && p.Run.Node == ps.tree.Node.ID() { // even if the unit is empty or gone: only its maker ends the run
			resume(ps.Maker(unit.Name(p.Run.Unit)))
		}
	}
	if ps.tree.Index().Len() == 0 {
		return // the first scan notices what runs
	}
	for _, u := range ps.tree.UnitNames() {
		if m := ps.Maker(u); !m.Active() && m.frozen {
			resume(m)
		}
	}
}

// A pointNote is what the daemon must know after a restart about a unit that runs here.
type pointNote struct {
	Frozen bool      `json:"frozen"`
	Clean  int64     `json:"clean"`
	Safe   time.Time `json:"safe"`
}

func (m *Maker) noteFrozen(frozen bool) error {
	n := pointNote{Frozen: frozen}
	m.locked(func() { n.Clean, n.Safe = m.clean, m.safe })
	err := shell.WriteJSON(m.ps.tree.UnitFile("point", m.unit), n)
	m.locked(func() { m.frozen = frozen && err == nil })
	if err != nil {
		return fmt.Errorf("note the freeze: %w", err)
	}
	return nil
}

func (m *Maker) readNote() {
	n := pointNote{Safe: clock.Now()}
	err := shell.ReadJSON(m.ps.tree.UnitFile("point", m.unit), &n)
	if err != nil {
		m.ps.tree.Log.Warn("not known whether a point has left the unit frozen; it is thawed", "unit", m.unit.Quote(), "err", err)
	}
	m.locked(func() { m.frozen, m.clean, m.safe = n.Frozen || err != nil, max(m.clean, n.Clean), n.Safe })
}

func (m *Maker) dropNote() {
	m.locked(func() { m.frozen = false })
	if err := os.Remove(m.ps.tree.UnitFile("point", m.unit)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.ps.tree.Log.Warn("note of a point cannot be removed", "unit", m.unit.Quote(), "err", err)
	}
}
