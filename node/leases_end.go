package node

import (
	"time"

	"github.com/clsync/clsync/node/guard"
	"github.com/clsync/clsync/node/lease"
)

// When the leases end that are held here stands in the run folder: for the guard, and so that
// a daemon that is started anew stops what runs in time.

// readEnds reads when the leases end that an earlier run of the daemon held.
func (l *leases) readEnds() error {
	_, all, err := guard.Read(l.node.config().RunDir)
	for _, e := range all {
		l.unit(lease.Unit{Tree: e.Tree, Name: string(e.Unit)}).oldExpiry = time.Duration(e.At) * time.Millisecond
	}
	return err
}

// noteEnds writes when each lease ends that is held here, or was by the last run of the daemon, if one has moved on by
// enough or is gone.
func (l *leases) noteEnds(now time.Duration) {
	var all []guard.End
	ends := map[lease.Unit]time.Duration{}
	moved := false
	for u, s := range l.units {
		if !s.saved {
			continue
		}
		end, alone := s.oldExpiry, s.term.alone
		if h := s.holder; h != nil && h.Holds(now) {
			end, alone = now+h.Left(now), h.Lone()
			if alone {
				end = now + l.ttl
			}
		}
		t, ok := l.node.config().Tree(u.Tree)
		if !ok || end <= now {
			continue
		}
		all = append(all, guard.End{Node: l.node.name, Tree: u.Tree, Unit: []byte(u.Name), Epoch: s.term.epoch,
			At: end.Milliseconds(), Alone: alone, Root: t.Path, Hooks: t.Hooks})
		ends[u] = end
		moved = moved || end-l.written[u] > l.ttl/20
	}
	if !moved && l.written != nil && len(ends) == len(l.written) {
		return
	}
	if err := guard.Write(l.node.config().RunDir, l.ttl, all); err != nil {
		l.log.Warn("it cannot be noted when leases end: clsync guard, and a daemon that is started anew, may stop what runs too early", "err", err)
		return
	}
	l.written = ends
}
