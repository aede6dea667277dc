package verdict

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A lastChange is the latest change of a side, timed by the deciding node's clock.
type lastChange struct {
	side *Side
	path Name
	at   time.Time
}

// newest chooses the side that holds the lease, if one does, and else the one with the latest
// change that is not noise.
func (f Facts) newest() Answer {
	var holders, changed []string
	for _, s := range f.Sides {
		if s.Lease {
			holders = append(holders, s.Name)
		}
		if s.Count.Real > 0 {
			changed = append(changed, s.Name)
		}
	}
	slices.Sort(holders)
	switch {
	case len(holders) > 1:
		return Answer{Reason: strings.Join(holders, " and ") + " held the lease at once: whose work counts is not known"}
	case len(holders) == 1:
		return Answer{Outcome: Win, Winner: holders[0], Reason: "it holds the lease"}
	case len(changed) == 1:
		return Answer{Outcome: Win, Winner: changed[0], Reason: "no other side changed anything but noise"}
	}
	last, doubt := f.lastChanges(len(changed) == 0)
	if doubt == "" {
		doubt = skewed(last)
	}
	if doubt != "" {
		return Answer{Reason: doubt}
	}
	slices.SortFunc(last, func(a, b lastChange) int { return cmp.Or(b.at.Compare(a.at), cmp.Compare(a.side.ID, b.side.ID)) })

	// Times that differ by no more than the clocks' measuring error are a tie.
	var margin time.Duration
	for _, m := range last {
		margin = max(margin, time.Duration(m.side.Clock.Error))
	}
	tied := last
	if i := slices.IndexFunc(last, func(m lastChange) bool { return last[0].at.Sub(m.at) > 2*margin }); i > 0 {
		tied = last[:i]
	}
	best, why := tied[0], "the latest change is "
	if len(changed) == 0 {
		why = "nothing but noise was changed, and the latest of it is "
	}
	if len(tied) > 1 {
		best = slices.MinFunc(tied, func(a, b lastChange) int { return byMostChanged(a.side, b.side) })
		why = "the latest changes are of one time, and most was changed with "
	}
	a := Answer{Outcome: Win, Winner: best.side.Name}
	for _, m := range last {
		a.Decided = append(a.Decided, Decider{m.side.Name, m.path, m.at})
	}
	i := slices.IndexFunc(a.Decided, func(d Decider) bool { return d.Side == a.Winner })
	won := a.Decided[i]
	a.Decided = slices.Insert(slices.Delete(a.Decided, i, i+1), 0, won)
	a.Reason = why + won.String()
	if len(a.Decided) > 1 {
		a.Reason += "; the other is " + a.Decided[1].String()
	}
	return a
}

// mostChanges chooses the side that changed most, noise aside.
func (f Facts) mostChanges() Answer {
	all := slices.Clone(f.Sides)
	slices.SortFunc(all, func(a, b Side) int { return byMostChanged(&a, &b) })
	best, next := all[0], all[1]
	if best.Count.Real == 0 {
		return Answer{Reason: "no side changed anything but noise"}
	}
	return Answer{Outcome: Win, Winner: best.Name, Reason: fmt.Sprintf("%s changed %d paths (%d bytes), %s %d (%d bytes)",
		best.Name, best.Count.Real, best.Count.Bytes, next.Name, next.Count.Real, next.Count.Bytes)}
}

// byMostChanged orders sides: the one that changed more goes first, then the lower node ID.
func byMostChanged(a, b *Side) int {
	return cmp.Or(cmp.Compare(b.Count.Real, a.Count.Real), cmp.Compare(b.Count.Bytes, a.Count.Bytes), cmp.Compare(a.ID, b.ID))
}

// lastChanges returns the latest change of each side that changed anything, or why that is unknown.
// With noise it goes by the noise, for when no side has real changes.
func (f Facts) lastChanges(noise bool) (all []lastChange, doubt string) {
	for i := range f.Sides {
		s := &f.Sides[i]
		if !noise && s.Count.Real == 0 || noise && s.Count.Noise == 0 {
			continue
		}
		m, doubt := s.last(noise)
		if doubt != "" {
			return nil, s.Name + ": " + doubt
		}
		all = append(all, m)
	}
	if len(all) == 0 {
		return nil, "no side changed anything"
	}
	return all, ""
}

// last returns the latest change of a side, by the deciding node's clock.
func (s *Side) last(noise bool) (m lastChange, doubt string) {
	if s.Clock == nil {
		return m, "its clock was not measured"
	}
	found := false
	for _, c := range s.Changes {
		at, ok := s.changeTime(c)
		if c.Noise != noise || !ok || found && at.Compare(m.at) < 0 {
			continue
		}
		if !found || at.After(m.at) || c.Path < m.path {
			m = lastChange{s, c.Path, at}
		}
		found = true
	}
	if !found {
		return m, "of none of its changes the time is known"
	}
	m.at = m.at.Add(-time.Duration(s.Clock.Ahead))
	return m, ""
}

// maxAhead is how far a change's time may lie in the future of its side's clock and still count.
const maxAhead = time.Second

// changeTime returns the time of a change by its side's clock, and whether that time is credible. It
// prefers the time when the side noticed the change, because anybody can set an mtime. An mtime from
// before the partition was preserved by a copy and does not count; if the partition's start is
// unknown, an mtime of whole seconds is taken for such a one. Times in the future never count.
func (s *Side) changeTime(c Change) (at time.Time, ok bool) {
	switch {
	case c.Seen != nil:
		at, ok = *c.Seen, true
	case c.Mtime == nil || c.Kind == Deleted || c.Kind == Metadata:
	case s.Since != nil:
		at, ok = *c.Mtime, !c.Mtime.Before(*s.Since)
	default:
		at, ok = *c.Mtime, c.Mtime.Nanosecond() != 0
	}
	return at, ok && (s.Clock == nil || at.Before(s.Clock.Now.Add(maxAhead)))
}

// skewed says why the times of these sides cannot be compared.
func skewed(all []lastChange) string {
	low, high := all[0].side, all[0].side
	for _, m := range all[1:] {
		if m.side.Clock.Ahead < low.Clock.Ahead {
			low = m.side
		}
		if m.side.Clock.Ahead > high.Clock.Ahead {
			high = m.side
		}
	}
	apart := float64(high.Clock.Ahead) - float64(low.Clock.Ahead)
	worst := apart
	for _, m := range all {
		e := float64(m.side.Clock.Error)
		if e < 0 {
			return m.side.Name + ": its clock was measured with an error below zero"
		}
		worst = max(worst, apart+2*e)
	}
	if worst <= float64(MaxSkew) {
		return ""
	}
	return fmt.Sprintf("the clock of %s is up to %.1f s ahead of that of %s, and no more than %.0f s count", high.Name, worst/1e9, low.Name, MaxSkew.Seconds())
}

func (d Decider) String() string {
	return fmt.Sprintf("%s on %s at %s", d.Path.escaped(), d.Side, d.At.UTC().Format("2006-01-02 15:04:05.000 MST"))
}
