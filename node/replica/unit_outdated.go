package replica

import (
	"fmt"
	"maps"
	"slices"

	"github.com/clsync/clsync/signature"
)

// Outdated returns the one of these nodes whose changes a term would displace if it began now, and why they have not landed.
// That is empty if there is none. A single path that cannot be applied does not count: it may never fit this disk.
func (c *Core) Outdated(name string, nodes []signature.NodeID) (by signature.NodeID, why string) {
	split, undecided := c.SplitWaits(name)
	if undecided {
		return by, ""
	}
	for _, id := range nodes {
		if c.brakesIn(name, id) {
			return id, "the brake holds its deletions back (clsync brake list)"
		}
	}
	var first signature.Path
	for p, s := range c.pending.retry {
		if d := c.pending.byUnit.in(name)[p]; d != nil && s.why == NotReceived && slices.Contains(nodes, d.dot.Actor.Node) && (first == "" || p < first) {
			first, by, why = p, d.dot.Actor.Node, fmt.Sprintf("%s %s: %v", p.Quote(), s.why, s.err)
		}
	}
	switch u := c.points.all[name]; {
	case why != "" || !u.guarded() || u.Run.Running || !slices.Contains(nodes, u.Run.Node):
	case split != "":
		by, why = u.Run.Node, split
	case c.pending.anyIn(name):
		by, why = u.Run.Node, "its last point does not land, and clsync status says why"
	}
	return by, why
}

// brakesIn reports whether a node's deletions in a unit are held back.
func (c *Core) brakesIn(name string, id signature.NodeID) bool {
	for _, d := range c.pending.byUnit.in(name) {
		if d.dot.Actor.Node == id && c.brake.stops(d.stake) {
			return true
		}
	}
	its := c.known.Clone()
	maps.DeleteFunc(its, func(a signature.Actor, _ uint64) bool { return a.Node != id })
	shelf := c.pending.shelf
	return shelf.byUnit[name].dots.intersect(shelf.queues[atBrake].dots).covered(its) > 0
}
