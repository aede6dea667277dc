package sim

import (
	"hash/fnv"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// withEIO lets disks fail for a while: some kinds of calls, on some paths. No error may pass for a change, and no copy
// that an unconfirmed apply has changed may pass for consistent.
func withEIO(h history) history {
	h.moves, h.eio = h.interspersed(eioMove, 8, 27), true
	return h
}

// A diskCall is a kind of work that can fail.
type diskCall uint8

const (
	inspectCall diskCall = iota
	statCall             // of a scan
	listCall
	applyCall
	confirmCall // the inspection after an apply
	syncCall    // of a point
	diskCalls
)

// An outage says which calls of a disk fail, and until when.
type outage struct {
	until time.Time
	salt  uint64
	share [diskCalls]uint64 // of the paths, in quarters
}

// longOutage is longer than a point may take to land.
const longOutage = 13 * time.Second

// beginOutage lets a node's disk fail while users work.
func (n *simNode) beginOutage(rng *rand.Rand) {
	s, lasts := n.s, []time.Duration{50 * time.Millisecond, time.Second, 3 * time.Second, longOutage}[rng.IntN(4)]
	n.outage, n.hadEIO = outage{until: s.now.Add(lasts), salt: rng.Uint64()}, true
	for call := range n.outage.share {
		n.outage.share[call] = []uint64{0, 0, 1, 2, 4}[rng.IntN(5)]
	}
	s.say("n%d has I/O errors for %v: %v", n.id, lasts, n.outage.share)
	s.move(useMove, rng)
	s.move(scanMove, rng)
	if s.leases.points {
		s.move(pointMove, rng)
	}
	if rng.IntN(2) == 0 {
		for i := 0; i < 5000 && n.hasOutage() && s.one(rng); i++ {
		}
	}
}

func (n *simNode) hasOutage() bool { return n.s.now.Before(n.outage.until) }

// fails reports whether a call fails now.
func (n *simNode) fails(call diskCall, p signature.Path) bool {
	if !n.hasOutage() {
		return false
	}
	h := fnv.New64a()
	h.Write([]byte(p))
	return rand.NewPCG(n.outage.salt+uint64(call), h.Sum64()).Uint64()%4 < n.outage.share[call]
}

// failScan reports whether a scan's call fails now, and if so tells the core as the walker does.
func (n *simNode) failScan(sc *scan, call diskCall, p signature.Path) bool {
	if !n.fails(call, p) {
		return false
	}
	sc.done.Errors = append(sc.done.Errors, replica.ScanError{Path: p, Err: syscall.EIO})
	if p != "" {
		n.inbox = append(n.inbox, replica.Hinted{Paths: []signature.Path{p}})
	}
	return true
}
