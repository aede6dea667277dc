package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/unit"
)

// behind says how far the copies of a unit are behind it. It is run by the tree's goroutine.
func (t *tree) behind(now time.Time, u unit.Name) control.Behind {
	m, f := t.pointMaker(u), t.core.Following(string(u))
	b := control.Behind{Unit: string(u), Points: control.PointsIdle, IntervalSeconds: m.wanted().Seconds()}
	why := cmp.Or(t.noPoints(), t.nobodyKnowsPoints())
	switch {
	case m.isActive() && why == "":
		m.status(now, &b)
		return b
	case f.Follows:
		b.Points, b.Node, b.IntervalSeconds = control.PointsFollowed, t.node.knownName(f.Run.Node), f.Run.Interval.Seconds()
		if b.Reason = t.whyNoPoint(u); f.Guarded() {
			b.Seconds = max(0, now.Sub(f.OnDisk.At).Seconds())
			return b
		}
		b.Points = control.PointsInconsistent
	case why != "":
		b.Points, b.Reason, b.IntervalSeconds = control.PointsOff, why, 0
	}
	if since := t.core.Unshared(string(u)); !since.IsZero() {
		b.Seconds = max(0, now.Sub(since).Seconds())
	}
	return b
}

// nobodyKnowsPoints says so if no other node could take a point.
func (t *tree) nobodyKnowsPoints() string {
	for id := range t.core.Members() {
		if !t.peers()[id].Connected || !t.node.isFirstRelease(id) {
			return ""
		}
	}
	return "no other node with this tree is of a release that has them"
}

// whyNoPoint says what keeps the next point from landing here, as far as that is known here.
func (t *tree) whyNoPoint(u unit.Name) string {
	from := t.core.Following(string(u)).Run.Node
	if !t.peers()[from].Connected {
		return t.node.knownName(from) + " is not connected"
	}
	for _, s := range t.core.Progress(u.Folder(), nil).Stuck {
		return s.Path.Quote() + " " + stuckText(s)
	}
	return cmp.Or(t.core.SplitBlocks(string(u)), t.shutGates()[u])
}

func (m *pointMaker) status(now time.Time, b *control.Behind) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b.Points, b.Node, b.Reason = control.PointsMade, m.t.node.name, m.failure
	b.Seconds, b.FrozenSeconds = max(0, now.Sub(m.safe).Seconds()), m.still.Seconds()
	b.IntervalSeconds = cmp.Or(m.interval, m.wanted()).Seconds()
	if m.t.alone() {
		b.Reason = "no other node is connected"
	}
	for id, why := range m.leftOut {
		if m.t.peers()[id].Connected { // else it is named for being away
			b.LeftOut = append(b.LeftOut, control.LeftOut{Node: m.t.node.knownName(id), Reason: why})
		}
	}
	slices.SortFunc(b.LeftOut, func(x, y control.LeftOut) int { return cmp.Compare(x.Node, y.Node) })
}

// allBehind lists the units that run with points, here or elsewhere, and those without that have
// a busy file.
func (t *tree) allBehind(now time.Time) (all []control.Behind) {
	var names []unit.Name
	for _, p := range t.core.Points() {
		if p.Follows || p.Run.Running {
			names = append(names, unit.Name(p.Run.Unit))
		}
	}
	for _, s := range t.core.Stuck(maxStuck) {
		if u, ok := t.cfg.Load().Units.Of(s.Path); ok && s.Busy && s.Unreadable {
			names = append(names, u)
		}
	}
	slices.Sort(names)
	for _, u := range slices.Compact(names) {
		all = append(all, t.behind(now, u))
	}
	return all
}
