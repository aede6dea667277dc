package sim

import (
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// A move is one step of a history. It draws from its own seed, so that leaving out
// another move leaves it as it is.
type move struct {
	kind moveKind
	seed uint64
}

type moveKind uint8

const (
	useMove moveKind = iota
	runMove
	waitMove
	crashMove
	startMove
	cutMove
	healMove
	blockMove
	deafMove
	scanMove
	groupMove
	stallMove
	clockMove
	openMove
	fullMove
	overflowMove
	claimMove
	yieldMove
	handMove
	removeMove
	mirrorMove
	unservedMove
	copyMove
	pointMove
	renameMove
	shuffleMove
	outrunMove
	twinMove
	patternMove
	rotMove
	eioMove
)

var moveNames = [...]string{"use", "run", "wait", "crash", "start", "cut", "heal", "block", "deaf", "scan", "group", "stall", "clock", "open", "full", "overflow", "claim", "yield", "hand over", "remove", "mirror", "unserved", "copy", "point", "rename", "shuffle", "outrun", "twin", "pattern", "rot", "eio"}

type history struct {
	eager       bool // see replica.Config
	renames     bool // see withRenames
	shuffles    bool // see withShuffles
	rot         bool // see withRot
	eio         bool // see withEIO
	outruns     bool // see withOutruns
	neighbour   bool // see withNeighbour
	full        bool // see withFullDisks
	backup      bool // see withBackup
	patterns    bool // see withPatterns
	patternKind patternKind
	seed        uint64
	nodes       int
	faults      fault
	unit        string    // its name; empty: there is none
	leases      leaseRule // who may run what is in it
	moves       []move
}

func (h history) String() string {
	s := fmt.Sprintf("%d nodes:", h.nodes)
	if h.faults != 0 {
		s = fmt.Sprintf("%d nodes, %s:", h.nodes, h.faults)
	}
	for _, m := range h.moves {
		s += " " + moveNames[m.kind]
	}
	return s
}

// interspersed returns the moves with one of a kind, and a run, before one in so many of them. Each kind draws from a stream of its own.
func (h history) interspersed(kind moveKind, oneIn int, stream uint64) (moves []move) {
	rng := rand.New(rand.NewPCG(h.seed, stream))
	for _, m := range h.moves {
		if rng.IntN(oneIn) == 0 {
			moves = append(moves, move{kind, rng.Uint64()}, move{runMove, rng.Uint64()})
		}
		moves = append(moves, m)
	}
	return moves
}

// draw makes the history of a seed: with faults of the first kinds, as told by
// basic, or with any of some.
func draw(seed uint64, among fault) history {
	if among != 0 {
		return drawWide(seed, among)
	}
	rng := rand.New(rand.NewPCG(seed, 1))
	h := history{seed: seed, nodes: 2 + rng.IntN(3)}
	faults := rng.IntN(3) // how rough it is
	for range 10 + rng.IntN(60) {
		m := move{seed: rng.Uint64()}
		switch k := rng.IntN(100); {
		case k < 45:
			m.kind = useMove
		case k < 75:
			m.kind = runMove
		case k < 80:
			m.kind = waitMove
		case faults == 0:
			m.kind = runMove
		case k < 84:
			m.kind = cutMove
		case k < 88:
			m.kind = healMove
		case faults == 1:
			m.kind = useMove
		case k < 91:
			m.kind = crashMove
		case k < 94:
			m.kind = startMove
		case k < 96:
			m.kind = blockMove
		case k < 98:
			m.kind = deafMove
		default:
			m.kind = scanMove
		}
		h.moves = append(h.moves, m)
	}
	return h
}

// play runs a history and then lets the cluster come to rest.
func play(h history, trace *strings.Builder) (s *sim) {
	rng := rand.New(rand.NewPCG(h.seed, 2))
	s = newSim(h, rng, trace)
	defer s.over()
	defer s.caught()
	for s.leases.is && s.one(rng) { // all have met
	}
	for _, m := range h.moves {
		s.rng = rand.New(rand.NewPCG(m.seed, 3))
		s.move(m.kind, s.rng)
	}
	s.rng = rng
	s.endTypedPatterns(rng)
	s.settle(rng)
	s.takePatternsBack(rng)
	s.promote(rng)
	s.bringCopy(rng)
	return s
}

// fingerprint tells a run from one that went another way, however briefly: it would have drawn
// other random numbers.
func (s *sim) fingerprint() [3]uint64 {
	return [3]uint64{uint64(s.steps), uint64(s.now.UnixNano()), s.rng.Uint64()}
}

func (s *sim) move(kind moveKind, rng *rand.Rand) {
	n := s.nodes[rng.IntN(len(s.nodes))]
	o := rng.IntN(len(s.nodes))
	switch kind {
	case useMove:
		n = s.busiest(n, rng)
		for range 1 + rng.IntN(3) {
			if len(n.open) > 0 && rng.IntN(2) == 0 {
				s.append(n, rng)
				continue
			}
			s.use(n, rng) // also while the daemon is down
		}
		s.now = s.now.Add(time.Duration(rng.IntN(3000)) * time.Microsecond)
	case runMove:
		for range 1 + rng.IntN(60) {
			if !s.one(rng) {
				break
			}
		}
	case waitMove:
		end := s.now.Add(time.Duration(rng.IntN(1500)) * time.Millisecond)
		for i := 0; i < 500 && s.one(rng) && s.now.Before(end); i++ {
		}
	case crashMove:
		if !n.down && rng.IntN(3) == 0 {
			n.crash()
		}
		n.dying = !n.down
	case startMove:
		s.restart(n, rng)
	case cutMove:
		if o != n.id {
			s.disconnect(n.id, o)
			l, _ := s.link(n.id, o)
			l.cut = rng.IntN(2) == 0
		}
	case healMove:
		for a := range s.nodes {
			for b := range a {
				if rng.IntN(2) == 0 {
					l, _ := s.link(a, b)
					l.cut = false
					s.connect(a, b)
				}
			}
		}
	case blockMove:
		p := simNames[rng.IntN(len(simNames))]
		s.say("n%d block %s", n.id, p)
		n.blocked[p] = !n.blocked[p]
	case deafMove:
		n.deaf = !n.deaf
	case scanMove:
		if !n.down {
			n.inbox = append(n.inbox, replica.Hinted{Paths: []signature.Path{""}, Deep: true})
			if rng.IntN(2) == 0 {
				n.inbox = append(n.inbox, replica.Compare{})
			}
		}
	case renameMove:
		s.renameFolder(n, rng)
	case shuffleMove:
		s.shuffle(n, rng)
	case outrunMove:
		s.outrun(n, rng)
	case twinMove:
		s.twin(n, rng)
	case patternMove:
		s.changePatterns(rng)
	case rotMove:
		n.rot(rng)
	case eioMove:
		n.beginOutage(rng)
	case pointMove:
		s.anyUnit(rng).point()
	case claimMove, yieldMove, handMove:
		s.lease(kind, s.anyUnit(rng).tenants[n.id], o)
	default:
		s.fault(kind, n, rng)
	}
}

// caught ends a run that has failed. Deferred.
func (s *sim) caught() {
	if r := recover(); r != nil {
		if _, ok := r.(failed); !ok {
			s.failure = fmt.Sprintf("panic: %v\n%s", r, debug.Stack())
		}
	}
}

// shrink leaves out moves for as long as the history still fails.
func shrink(h history) history {
	what := kindOf(play(h, nil).failure)
	for size := len(h.moves) / 2; size > 0; {
		cut := false
		for at := 0; at+size <= len(h.moves); {
			g := h
			g.moves = slices.Concat(h.moves[:at], h.moves[at+size:])
			if kindOf(play(g, nil).failure) == what {
				h, cut = g, true
			} else {
				at += size
			}
		}
		if !cut || size > len(h.moves) {
			size /= 2
		}
	}
	return h
}

// kindOf is the failure's first word.
func kindOf(failure string) string {
	k, _, _ := strings.Cut(failure, ":")
	return k
}
