package sim

import (
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// forgo has an operator give up a missing content as soon as a node reports it. What takes its
// place may have been replaced before. If a node says that it may not change the path, he tries the others first.
func (s *sim) forgo() {
	for _, blocked := range []bool{false, true} {
		for _, n := range s.nodes {
			if all := n.core.Missing(n.time(), 1); len(all) > 0 && all[0].Blocked == blocked && !n.receiveOnly {
				n.inbox = append(n.inbox, replica.Accept{Paths: []signature.Path{all[0].Path}, Alone: true})
				n.forgoes, s.forgone = all[0].Path, true
				return
			}
		}
	}
}

// swapLacksContent reports whether all of p's unit waits for a swap, and that for a content which nobody has.
func (n *simNode) swapLacksContent(p signature.Path) (lacks bool) {
	if t := n.tenantAt(p); t != nil && t.record().Swap {
		n.ix.Ascend("", func(r signature.Record) bool {
			lacks = t.unit.has(r.Path) && n.s.nowhere(r.Path, r.Versions...)
			return !lacks
		})
	}
	return lacks
}

// awaitsMissingBeneath reports whether a folder's verdict waits for a deletion in it, and that for a content which nobody has.
func (n *simNode) awaitsMissingBeneath(folder signature.Record) (waits bool) {
	n.ix.Ascend(folder.Path, func(r signature.Record) bool {
		waits = undecided(r) && !r.Versions[0].Sig.Exists() && n.s.nowhere(r.Path, r.Versions...)
		return !waits
	})
	return waits && folder.Versions[0].Sig.Type != signature.Folder
}
