package replica

import (
	"slices"

	"github.com/clsync/clsync/signature"
)

const maxPastHeads = 32 // of one node

// A pastHead is what a peer's head said.
type pastHead struct {
	known, applied signature.VersionVector
	// Further versions can come from only a few of the peer's actors.
	present []signature.Actor // may make more changes
	ahead   []signature.Actor // had made changes that we lacked
}

// hadOnDisk reports whether the node had applied v and did not know by, which replaced it.
func (h pastHead) hadOnDisk(v, by signature.Dot) bool {
	return h.applied.Covers(v) && !h.known.Covers(by)
}

func (re *resolver) newPastHead(id signature.NodeID, known, applied signature.VersionVector) pastHead {
	h := pastHead{known: known, applied: applied}
	if p := re.peers.connected[id]; p != nil && p.incarnation != 0 {
		h.present = []signature.Actor{{Node: id, Incarnation: p.incarnation}}
	} else {
		h.present = latestActors(id, known)
	}
	for a, seq := range known {
		if a.Node == id && seq > re.known[a] {
			h.ahead = append(h.ahead, a)
		}
	}
	return h
}

// latestActors guesses a node's present actor: the one that began last, or all if none tells when it began. After a
// wrong guess a base is uncertain, and so decides nothing between contents.
func latestActors(id signature.NodeID, known signature.VersionVector) (latest []signature.Actor) {
	var last int64
	for a := range known {
		began, ok := a.Began()
		if !ok {
			began = 0
		}
		if a.Node != id || began < last {
			continue
		}
		if began > last {
			last, latest = began, latest[:0]
		}
		latest = append(latest, a)
	}
	return latest
}

// rememberHead keeps a node's last head before each of its own changes, which tells what the change
// was made from. The vectors must not change afterwards.
func (re *resolver) rememberHead(id signature.NodeID, known, applied signature.VersionVector) {
	made := func(k signature.VersionVector) (n uint64) {
		for a, seq := range k {
			if a.Node == id {
				n += seq
			}
		}
		return n
	}
	all := re.heads[id]
	if n := len(all); n > 0 && made(all[n-1].known) == made(known) {
		all = all[:n-1]
	}
	if len(all) == maxPastHeads {
		all = slices.Delete(all, 0, 1)
	}
	re.heads[id] = append(all, re.newPastHead(id, known, applied))
}
