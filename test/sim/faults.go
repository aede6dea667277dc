package sim

import (
	"errors"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// A fault is a kind of trouble that a history may have. Which ones it has is drawn
// per history: each alone brings out what all together bury.
type fault uint32

const (
	crashes     fault = 1 << iota // nodes die at any moment, and start again
	power                         // and the disk loses or reorders what was not synced
	partitions                    // any grouping of the nodes
	stalls                        // one way of a session carries nothing more
	repeats                       // heads and changesets come twice, heads also late
	clocks                        // years away, put forward and back, frozen
	coarseDisks                   // that keep times of microseconds, or of milliseconds
	writers                       // descriptors held open
	fullDisks
	blocked // paths that can be neither applied nor read
	deafness
	overflows
	tornReads  // of what is sent
	sparse     // in the end not all nodes see all others
	lostMemory // a node starts with an empty index
	oldMemory  // or with an earlier one
	seconds    // disks that keep times of whole seconds
	oldTree    // a node starts with the disk as it was earlier, and its index as it is
	unsynced   // the power goes at any moment, and what users have not synced may be lost with it
	oldMachine // a node starts with disk and index as they were earlier
	clones     // a machine is copied, and runs twice as one node
	removal    // an operator takes a node out, and others still let it in
	lateWrites // users write to what an apply has displaced
	mirrors    // users deploy by mirroring a release onto the tree
	unserved   // a node tells of its changes, and for a while no content can be fetched from it
	newcomers  // a node joins with an old copy of the tree
	allFaults  = 1<<iota - 1

	// clean are those that make test draws from; make sim draws from all. The others bring
	// about histories that are rare: a node whose index is gone, or older than its disk.
	clean = allFaults &^ (power | coarseDisks | sparse | lostMemory | oldMemory | seconds | oldTree | unsynced | oldMachine | clones | removal | lateWrites | mirrors | unserved | newcomers)
)

var faultNames = [...]string{"crashes", "power", "partitions", "stalls", "repeats", "clocks", "coarse-disks", "writers", "full-disks",
	"blocked", "deafness", "overflows", "torn-reads", "sparse", "lost-memory", "old-memory", "seconds", "old-tree", "unsynced", "old-machine", "clones", "removal", "late-writes",
	"mirrors", "unserved", "newcomers"}

func (f fault) String() string {
	var names []string
	for i, n := range faultNames {
		if f&(1<<i) != 0 {
			names = append(names, n)
		}
	}
	return strings.Join(names, ",")
}

// parseFaults reads what String writes.
func parseFaults(text string) (f fault, err error) {
	for name := range strings.SplitSeq(text, ",") {
		ok := name == ""
		for i, n := range faultNames {
			if n == name {
				f, ok = f|1<<i, true
			}
		}
		if !ok {
			return 0, errors.New("no fault is called " + name)
		}
	}
	return f, nil
}

// moves are those that bring about each fault.
var faultMoves = map[fault][]moveKind{
	crashes: {crashMove, crashMove, startMove}, power: {crashMove, crashMove, startMove}, partitions: {groupMove, groupMove, healMove},
	stalls: {stallMove, healMove}, clocks: {clockMove}, writers: {openMove}, fullDisks: {fullMove}, blocked: {blockMove},
	deafness: {deafMove, scanMove}, overflows: {overflowMove}, lostMemory: {crashMove, startMove}, oldMemory: {crashMove, startMove}, oldTree: {crashMove, startMove},
	unsynced: {crashMove, crashMove, startMove}, oldMachine: {crashMove, startMove},
	clones: {crashMove, startMove, groupMove, healMove}, removal: {removeMove, cutMove, healMove},
	mirrors: {mirrorMove}, unserved: {unservedMove}, newcomers: {copyMove},
}

// drawWide draws a history with any of some faults.
func drawWide(seed uint64, among fault) history {
	rng := rand.New(rand.NewPCG(seed, 11))
	h := history{seed: seed, nodes: 2 + rng.IntN(3)}
	if rng.IntN(5) == 0 {
		h.nodes += rng.IntN(4)
	}
	var troubles []moveKind
	draws := rng
	for i := range faultNames {
		if fault(1<<i) == oldTree { // it came later: seeds stay what they were
			draws = rand.New(rand.NewPCG(seed, 12))
		}
		if f := fault(1 << i); (draws.IntN(4) == 0 || among == f) && among&f != 0 {
			h.faults |= f
			troubles = append(troubles, faultMoves[f]...)
		}
	}
	trouble := rng.IntN(30)
	for range 10 + rng.IntN(60) {
		m := move{seed: rng.Uint64()}
		switch k := rng.IntN(100); {
		case k < trouble && len(troubles) > 0:
			m.kind = troubles[rng.IntN(len(troubles))]
		case k < 60:
			m.kind = useMove
		case k < 95:
			m.kind = runMove
		default:
			m.kind = waitMove
		}
		h.moves = append(h.moves, m)
	}
	return h
}

func (s *sim) has(f fault) bool { return s.faults&f != 0 }

// fault lets one of the wider faults happen at a node.
func (s *sim) fault(kind moveKind, n *simNode, rng *rand.Rand) {
	switch kind {
	case groupMove:
		parts := 2 + rng.IntN(2)
		of := make([]int, len(s.nodes))
		for i := range of {
			of[i] = rng.IntN(parts)
		}
		s.say("partition %v", of)
		for a := range s.nodes {
			for b := range a {
				if of[a] != of[b] {
					s.disconnect(a, b)
					l, _ := s.link(a, b)
					l.cut = true
				}
			}
		}
	case stallMove:
		if o := rng.IntN(len(s.nodes)); o != n.id {
			s.say("stall n%d to n%d", n.id, o)
			l, side := s.link(n.id, o)
			l.stalled[side] = l.up
		}
	case clockMove:
		if !n.down {
			n.raise() // as every few seconds
		}
		s.misset(n, rng)
	case openMove:
		if n.untouched() {
			return
		}
		if len(n.open) > 0 && rng.IntN(2) == 0 {
			s.say("n%d closes", n.id)
			n.open = nil
			return
		}
		if at := n.disk.names[simNames[rng.IntN(len(simNames))]]; at != nil && at.kind == signature.File {
			s.say("n%d opens ino=%d", n.id, at.ino)
			n.open = append(n.open, at)
		}
	case fullMove:
		n.full, n.wasFull = !n.full, true
		s.say("n%d full %v", n.id, n.full)
	case mirrorMove:
		if !n.untouched() {
			s.mirror(n, rng)
		}
	case unservedMove:
		n.unserved = !n.unserved
		s.say("n%d serves nothing: %v", n.id, n.unserved)
	case copyMove:
		s.takeCopy(n)
	case removeMove:
		s.removeAny(n, rng)
	case overflowMove:
		s.say("n%d overflow", n.id)
		n.hints = nil
		if !n.down {
			n.inbox = append(n.inbox, replica.Hinted{Paths: []signature.Path{""}, Deep: true})
		}
	}
}

// misset puts a clock wrong, but never so that a change would leave the same ctime as one long before.
func (s *sim) misset(n *simNode, rng *rand.Rand) {
	const year = 365 * 24 * time.Hour
	odd := time.Duration(rng.Int64N(int64(5 * time.Second)))
	switch rng.IntN(4) {
	case 0:
		n.clock.step(time.Duration(rng.IntN(21)-10)*year + odd)
	case 1:
		if n.disk.coarse >= 1e6 { // which would show its times again
			odd += year
		}
		n.clock.step(-odd)
	case 2:
		n.clock.step(odd)
	default:
		if n.clock.frozen.IsZero() {
			n.clock.frozen = n.clock.wall(s.now)
		} else {
			n.clock.thaw(s.now)
		}
	}
	s.say("n%d has %v frozen %v", n.id, n.clock.wall(s.now).UTC(), !n.clock.frozen.IsZero())
}

// append writes through a descriptor, whatever became of the file's name.
func (s *sim) append(n *simNode, rng *rand.Rand) {
	at := n.open[rng.IntN(len(n.open))]
	if links := n.disk.links(at); len(links) > 0 {
		s.write(n, links[0], at.content+"+"+s.fresh())
	}
}

// mend ends all faults but those that stay.
func (s *sim) mend(rng *rand.Rand) {
	s.ownKeys()
	for _, n := range s.nodes {
		n.deaf, n.dying, n.full, n.unserved, n.open = false, false, false, false, nil
		for n.maySave() {
			s.save(n)
		}
		clear(n.blocked)
		n.clock.thaw(s.now)
		n.reload(rng)
		s.restart(n, rng)
	}
	for a := range s.nodes {
		for b := range a {
			if l, _ := s.link(a, b); l.stalled != [2]bool{} {
				s.disconnect(a, b)
			}
		}
	}
	if !s.has(sparse) {
		s.join()
		return
	}
	// Each sees one before it, and others now and then.
	for a := range s.nodes {
		must := rng.IntN(max(a, 1))
		for b := range a {
			if b != must && rng.IntN(4) > 0 {
				s.disconnect(a, b)
				l, _ := s.link(a, b)
				l.cut = true
				continue
			}
			l, _ := s.link(a, b)
			l.cut = false
			s.connect(a, b)
		}
	}
}

// lift lets nodes author that cannot learn from one that they never meet, as an operator
// does; it tells whether there were any.
func (s *sim) lift() bool {
	some := false
	for _, n := range s.nodes {
		if (s.has(sparse) || s.removed != [2]int{}) && len(n.core.Joining()) > 0 {
			n.inbox = append(n.inbox, replica.JoinAlone{})
			some = true
		}
	}
	return some
}
