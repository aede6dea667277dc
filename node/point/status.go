package point

import (
	"cmp"
	"slices"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
)

// Behind says how far the copies of a unit are behind it. It runs in the loop.
func (ps *Points) Behind(now time.Time, u unit.Name) control.Behind {
	m, f := ps.Maker(u), ps.tree.Core().Following(string(u))
	b := control.Behind{Unit: string(u), Points: control.PointsIdle, IntervalSeconds: m.WantedInterval().Seconds()}
	why := cmp.Or(ps.whyOff(), ps.nobodyKnowsPoints())
	switch {
	case m.Active() && why == "":
		m.status(now, &b)
		return b
	case f.Follows:
		b.Points, b.Node, b.IntervalSeconds = control.PointsFollowed, ps.tree.Node.KnownName(f.Run.Node), f.Run.Interval.Seconds()
		if b.Reason = ps.whyNoPoint(u); f.Guarded() {
			b.Seconds = max(0, now.Sub(f.OnDisk.At).Seconds())
			return b
		}
		b.Points = control.PointsInconsistent
	case why != "":
		b.Points, b.Reason, b.IntervalSeconds = control.PointsOff, why, 0
	}
	if since := ps.tree.Core().Unshared(string(u)); !since.IsZero() {
		b.Seconds = max(0, now.Sub(since).Seconds())
	}
	return b
}

// nobodyKnowsPoints returns a reason if no other node could apply a point.
func (ps *Points) nobodyKnowsPoints() string {
	for id := range ps.tree.Core().Members() {
		if !ps.tree.Peers()[id].Connected || !ps.tree.Node.IsFirstRelease(id) {
			return ""
		}
	}
	return "no other node with this tree is of a release that has them"
}

// whyNoPoint says why the next point is not applied here, as far as this node knows.
func (ps *Points) whyNoPoint(u unit.Name) string {
	from := ps.tree.Core().Following(string(u)).Run.Node
	if !ps.tree.Peers()[from].Connected {
		return ps.tree.Node.KnownName(from) + " is not connected"
	}
	for _, s := range ps.tree.Core().StuckIn(string(u)) {
		return s.Path.Quote() + " " + shell.StuckText(s)
	}
	return cmp.Or(ps.tree.Core().SplitBlocks(string(u)), ps.units.Blocked()[u])
}

func (m *Maker) status(now time.Time, b *control.Behind) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b.Points, b.Node, b.Reason = control.PointsMade, m.ps.tree.Node.Name(), m.failure
	b.Seconds, b.FrozenSeconds = max(0, now.Sub(m.safe).Seconds()), m.frozenFor.Seconds()
	b.IntervalSeconds = cmp.Or(m.interval, m.WantedInterval()).Seconds()
	if m.ps.tree.Alone() {
		b.Reason = "no other node is connected"
	}
	for id, why := range m.skipped {
		if m.ps.tree.Peers()[id].Connected { // status lists a disconnected peer anyway
			b.LeftOut = append(b.LeftOut, control.LeftOut{Node: m.ps.tree.Node.KnownName(id), Reason: why})
		}
	}
	slices.SortFunc(b.LeftOut, func(x, y control.LeftOut) int { return cmp.Compare(x.Node, y.Node) })
}

// AllBehind lists the units that run with points, here or elsewhere, and those without that have
// a busy file.
func (ps *Points) AllBehind(now time.Time) (all []control.Behind) {
	var names []unit.Name
	for _, p := range ps.tree.Core().Points() {
		if p.Follows || p.Run.Running {
			names = append(names, unit.Name(p.Run.Unit))
		}
	}
	for _, s := range ps.tree.Core().Stuck() {
		if u, ok := ps.tree.Config().Units.Of(s.Path); ok && s.Busy && s.Unreadable {
			names = append(names, u)
		}
	}
	slices.Sort(names)
	for _, u := range slices.Compact(names) {
		all = append(all, ps.Behind(now, u))
	}
	return all
}
