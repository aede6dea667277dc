package replica

import (
	"slices"

	"github.com/clsync/clsync/signature"
)

// A SplitSide is one side of a split unit, as far as it is known here.
type SplitSide struct {
	Node    signature.NodeID   // that speaks for it: the lowest
	Nodes   []signature.NodeID // that changed the unit, in order
	Changes []SplitChange      // by path
}

// A SplitChange is what a side made of a path.
type SplitChange struct {
	Path    signature.Path
	Version signature.Version
}

// UnitState returns the split state of a unit, which may be empty.
func (c *Core) UnitState(name string) signature.UnitState {
	if u := c.units.splits[name]; u != nil {
		return u.state()
	}
	return signature.UnitState{}
}

// SplitCase names what is to be decided about a unit, or was.
func (c *Core) SplitCase(name string) signature.Case {
	if u := c.units.splits[name]; u != nil {
		return caseOfUnit(u)
	}
	return signature.Case{}
}

// Branch returns the branch of a unit's versions. The first branch is zero.
func (c *Core) Branch(name string) signature.Dot {
	if u := c.units.splits[name]; u != nil {
		return u.branch
	}
	return signature.Dot{}
}

// Undecided reports whether a unit waits for a verdict, or for the winner of one.
func (c *Core) Undecided(name string) bool {
	u := c.units.splits[name]
	return u != nil && (u.undecided() || u.verdict.Round > 0 && u.verdict.Branch.IsZero())
}

// HeldOrSplit returns the units that a hold or a split blocks, by name. Their folders may be gone.
func (c *Core) HeldOrSplit() (names []string) {
	for _, u := range c.units.byName {
		if (u.hold || u.unsettled()) && c.IsUnit(u.name) {
			names = append(names, u.name)
		}
	}
	return names
}

// Decisions are the latest verdicts over a unit, in their order.
func (c *Core) Decisions(name string) []signature.Decision {
	if u := c.units.splits[name]; u != nil {
		return slices.Clone(u.history)
	}
	return nil
}

// SplitSides returns the sides of a split by node ID, with what each changed since it diverged.
// Each party is a side of its own, since it can win only with what is on its disk.
func (c *Core) SplitSides(name string) []SplitSide {
	u := c.units.splits[name]
	if u == nil {
		return nil
	}
	of := map[signature.NodeID]int{}
	var sides []SplitSide
	parties := c.units.partiesLeft(u)
	for _, p := range parties {
		if _, ok := of[p.Actor.Node]; !ok {
			of[p.Actor.Node] = len(sides)
			sides = append(sides, SplitSide{Node: p.Actor.Node, Nodes: []signature.NodeID{p.Actor.Node}})
		}
	}
	base := map[signature.Actor]uint64{}
	for _, p := range parties {
		base[p.Actor] = p.Base
	}
	for r := range c.recordsOf(name) {
		for _, v := range r.Versions {
			if b, ok := base[v.Dot.Actor]; ok && v.Dot.Seq > b {
				s := &sides[of[v.Dot.Actor.Node]]
				s.Changes = append(s.Changes, SplitChange{r.Path, v})
			}
		}
	}
	return slices.Clip(sides)
}

// HasLost reports whether the variant on this disk is to be replaced by one that has won.
func (c *Core) HasLost(name string) bool {
	u := c.units.splits[name]
	return u != nil && u.swap && !u.hold && !u.undecided() && u.branch == u.verdict.Branch && c.pending.anyIn(name) && !c.units.stillHolds(u) && !c.points.hasForgotten(name)
}
