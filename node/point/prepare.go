package point

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

// What is done while the unit still runs, so that its freeze is short.

// ReadAhead syncs the running unit and rereads the files that may have been written through a shared
// mapping. Those that stay unchanged need not be read during the freeze.
// Call EndReadAhead after the freeze, or after a failure.
func (m *Maker) ReadAhead(ctx context.Context) error {
	b, err := m.newBaseline(ctx)
	if err != nil {
		return err
	}
	if err := m.readAhead(ctx, b); err != nil {
		m.closeBaseline(ctx, b)
		return err
	}
	m.EndReadAhead(ctx)
	m.ahead.Store(b)
	return nil
}

// A peer takes about landTime for each path of a point. A further freeze is not worth saving less than leastSaved.
const (
	landTime   = 200 * time.Microsecond
	leastSaved = 500 * time.Millisecond
)

// LandAhead makes a point if so many paths wait for one on a peer that they would take longer to land than that point
// freezes the unit. They then land while it runs. It is for a caller that has paused the maker, and reports whether it tried.
// It fails only if the unit stays frozen: the caller's own freeze may still succeed.
func (m *Maker) LandAhead(ctx context.Context, peers []signature.NodeID) (tried bool, err error) {
	var worth time.Duration
	m.locked(func() { worth = max(m.frozenFor, leastSaved) })
	isFarBehind := func(id signature.NodeID) bool {
		if m.ps.tree.Node.IsFirstRelease(id) {
			return false
		}
		r, err := m.ps.Ask(ctx, id, m.unit, message.PointOnDisk, nil)
		return err == nil && time.Duration(r.Pending)*landTime > worth
	}
	if !m.Active() || !slices.ContainsFunc(peers, isFarBehind) {
		return false, nil
	}
	if runs, frozen, err := m.runs(ctx); err != nil || !runs || frozen { // it stands still anyway
		return false, nil
	}
	m.MakeNow(ctx)
	return true, m.thaw(ctx)
}

// EndReadAhead frees what ReadAhead has kept for the freeze, if anything.
func (m *Maker) EndReadAhead(ctx context.Context) {
	if b := m.ahead.Swap(nil); b != nil {
		m.closeBaseline(ctx, b)
	}
}

// reread has the files of a frozen or stopped unit read again that may have been written through a shared mapping.
func (m *Maker) reread(ctx context.Context) error {
	if !m.Active() {
		return nil
	}
	b := m.ahead.Swap(nil)
	var err error
	if b == nil {
		var s Sync
		m.locked(func() { s = Sync{Clean: m.clean, Began: m.synced.Began, End: m.synced.End} })
		b = newBaseline(m.ps.tree, m.unit.Folder(), s)
		err = b.load(ctx)
	}
	defer m.closeBaseline(ctx, b)
	if err == nil {
		_, err = m.ps.tree.Submit(ctx, replica.Reread{Since: b.sync.Clean, Among: b.untrustedFiles})
	}
	return err
}

// ReadDeferred has the big files read that are finished but not recorded. A freeze would have to copy or send those,
// even if only their mode has changed.
func (m *Maker) ReadDeferred(ctx context.Context) error {
	return m.inspect(ctx, replica.ReadDeferred{Unit: string(m.unit)})
}

// newBaseline syncs the unit, and returns a baseline that is not loaded yet.
func (m *Maker) newBaseline(ctx context.Context) (*baseline, error) {
	if err := m.ReadDeferred(ctx); err != nil { // first, since what changes after the sync is copied in the freeze
		return nil, err
	}
	s := Sync{Began: Now()}
	if err := m.ps.root.Sync(ctx); err != nil {
		return nil, err
	}
	s.End = Now()
	m.locked(func() {
		s.Clean = m.clean
		m.synced = s
	})
	return newBaseline(m.ps.tree, m.unit.Folder(), s), nil
}

func (m *Maker) closeBaseline(ctx context.Context, b *baseline) {
	ctx, cancel := m.ps.tree.WhileRunning(context.WithoutCancel(ctx))
	defer cancel()
	b.close(ctx)
}

func (m *Maker) readAhead(ctx context.Context, b *baseline) error {
	if err := b.load(ctx); err != nil {
		return err
	}
	if m.ps.tree.Config().Lease {
		m.ps.units.PostAuthority(ctx, string(m.unit))
	}
	// The loop takes each page itself, so that no file is renamed out of it.
	more := true
	nextPage := func() []signature.Path {
		page := b.nextUnread()
		more = len(page) == b.page
		return page
	}
	for more {
		if err := m.inspect(ctx, replica.Reread{Since: b.sync.Clean, Among: nextPage}); err != nil {
			return err
		}
	}
	return nil
}

// inspect submits an event that asks for inspections, and waits for them.
func (m *Maker) inspect(ctx context.Context, ev replica.Event) error {
	tree, name := m.ps.tree, string(m.unit)
	if _, err := tree.Submit(ctx, ev); err != nil {
		return err
	}
	return tree.Until(ctx, func() string {
		if split, _ := tree.Core().SplitWaits(name); split == "" && tree.Core().Rereading(name) {
			return "files are read again"
		}
		return ""
	})
}

// prepare brings the index nearly up to date with the running unit, and seals the baseline. It
// returns the known vector of that moment.
func (m *Maker) prepare(ctx context.Context, b *baseline) (signature.VersionVector, error) {
	if err := m.readAhead(ctx, b); err != nil {
		return nil, err
	}
	var split string
	var k signature.VersionVector
	if err := m.ps.tree.Call(ctx, func() {
		split, _ = m.ps.tree.Core().SplitWaits(string(m.unit))
		k = m.ps.tree.Core().Known().Clone()
		b.seal()
	}); err != nil {
		return nil, err
	}
	if split != "" {
		return nil, errors.New(split)
	}
	return k, nil
}
