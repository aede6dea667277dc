package replica

import (
	"fmt"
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
	var first signature.Path
	for p, s := range c.pending.retry {
		if d := c.pending.byUnit[name][p]; d != nil && s.why == NotReceived && slices.Contains(nodes, d.dot.Actor.Node) && (first == "" || p < first) {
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
