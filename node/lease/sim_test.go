package lease

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

var (
	simSeeds = flag.Int("lease.seeds", 20, "seeds of each world")
	simFrom  = flag.Uint64("lease.from", 1, "the first of them")
)

// A world is some members, their clocks and disks, and a network that loses, delays,
// doubles and reorders.
type world struct {
	opt     worldOptions
	rnd     *rand.Rand
	now     time.Duration // true time
	nodes   []*simNode
	mail    []letter
	lists   [][]string // that the operator has given out, each one step from the one before
	cut     [][]bool
	quiet   bool // no more faults
	chaos   bool // the operator changes the list again before the last change is everywhere
	epochs  map[uint64]signature.NodeID
	highest uint64
	holding map[string]uint64
	claims  int
	err     error
}

type worldOptions struct {
	nodes   int
	rate    float64 // clocks differ by up to this
	changes bool    // of the list
	fresh   bool    // nobody has a memory at first
	pauses  bool
	same    bool // lost disks keep their identity
	slow    bool // a network that loses a quarter and delays half
	eager   bool // whoever does not hold it claims, again and again
	forgets bool // voters forget expired grants, as if other units needed the room
	breach  breach
}

type simNode struct {
	name     string
	id       signature.NodeID
	off      time.Duration
	rate     float64
	list     int // which of the lists it is configured with
	disk     Memory
	voter    *Voter
	holder   *Holder
	downTo   time.Duration
	rest     time.Duration // paused to then
	asked    time.Duration // Learn, true time
	restarts int           // that of the daemon which runs
	learns   map[uint64]time.Duration
	last     uint64
	held     uint64 // the last epoch that it has held
	broken   breach
}

type letter struct {
	at       time.Duration
	from, to int
	restarts int // of the asker
	round    uint64
	learn    bool
	answer   bool
	asker    signature.NodeID
	ask      Ask
	ans      Answer
}

const (
	simTTL  = time.Second
	simStep = 10 * time.Millisecond
	simTime = 45 * time.Second
)

var simUnit = Unit{"t", "c1"}

func newWorld(seed uint64, o worldOptions) *world {
	w := &world{opt: o, rnd: rand.New(rand.NewPCG(seed, 7)), epochs: map[uint64]signature.NodeID{}, holding: map[string]uint64{}}
	var first []string
	for i := range o.nodes {
		n := &simNode{name: string(rune('a' + i)), id: signature.NodeID{byte(i + 1)}, learns: map[uint64]time.Duration{}, broken: o.breach}
		n.off = time.Duration(w.rnd.Int64N(int64(time.Hour)))
		n.rate = 1 + o.rate*(2*w.rnd.Float64()-1)
		if w.rnd.IntN(2) == 0 { // the extremes are where it hurts
			n.rate = 1 + o.rate*float64(2*w.rnd.IntN(2)-1)
		}
		w.nodes = append(w.nodes, n)
		w.cut = append(w.cut, make([]bool, o.nodes))
		if !o.changes || i == 0 || w.rnd.IntN(2) == 0 {
			first = append(first, n.name)
		}
	}
	w.lists = [][]string{first}
	w.chaos = o.changes && seed%3 == 0
	for _, n := range w.nodes {
		if !o.fresh {
			n.disk = Memory{Known: true, Members: first}
		}
		w.boot(n)
	}
	return w
}

func (w *world) local(n *simNode) time.Duration {
	return n.off + time.Duration(float64(w.now)*n.rate)
}

// boot starts a node's daemon with what is on its disk.
func (w *world) boot(n *simNode) {
	m := n.disk
	m.Grants = maps.Clone(n.disk.Grants)
	n.voter = NewVoter(w.local(n), VoterConfig{Self: n.id, Name: n.name, Members: w.lists[n.list], TTL: simTTL}, m)
	n.holder = NewHolder(Config{Self: n.id, Name: n.name, Members: w.lists[n.list], TTL: simTTL}, simUnit)
	n.voter.Supersede(w.local(n), simUnit, n.held)
	n.broken.apply(n.voter, n.holder)
	n.save()
	if n.broken&noRestWait != 0 {
		clear(n.voter.until)
	}
	n.restarts++
	delete(w.holding, n.name)
	n.learns = map[uint64]time.Duration{}
}

func (n *simNode) save() {
	if n.broken&noWrite != 0 {
		return
	}
	m := n.voter.Memory()
	m.Grants = maps.Clone(m.Grants)
	n.disk = m
}

func (w *world) index(name string) int { return int(name[0] - 'a') }

func (w *world) send(l letter) {
	times := 1
	if l.from != l.to && !w.quiet {
		if w.rnd.IntN(12) == 0 || w.opt.slow && w.rnd.IntN(4) == 0 {
			return
		}
		if w.rnd.IntN(12) == 0 {
			times = 2
		}
	}
	for range times {
		c := l
		c.at = w.now
		if l.from != l.to {
			c.at += time.Duration(w.rnd.Int64N(int64(40 * time.Millisecond)))
			if !w.quiet && w.rnd.IntN(8) == 0 {
				c.at += time.Duration(w.rnd.Int64N(int64(3 * simTTL)))
			}
			if !w.quiet && w.opt.slow && w.rnd.IntN(2) == 0 {
				c.at += time.Duration(w.rnd.Int64N(int64(simTTL)))
			}
		}
		w.mail = append(w.mail, c)
	}
}

func (w *world) perform(n *simNode, fx Effects) {
	for _, o := range fx.Asks {
		w.send(letter{from: w.index(n.name), to: w.index(o.To), restarts: n.restarts, round: o.Round, asker: n.id, ask: o.Ask})
	}
	if fx.Result != nil && fx.Result.OK {
		w.claims++
	}
}

func (w *world) deliver(l letter) {
	n := w.nodes[l.to]
	if w.cut[l.from][l.to] || w.now < n.downTo {
		return
	}
	if w.now < n.rest { // the message waits for the paused node
		l.at = n.rest
		w.mail = append(w.mail, l)
		return
	}
	local := w.local(n)
	from := w.nodes[l.from]
	switch {
	case !l.answer:
		ans, save := n.voter.Answer(local, l.asker, l.ask)
		if save {
			n.save()
		}
		l.from, l.to, l.answer = l.to, l.from, true
		ans.Adopted, ans.Configured = slices.Clone(ans.Adopted), slices.Clone(ans.Configured)
		l.ans = ans
		w.send(l)
	case l.learn:
		if asked, ok := n.learns[l.round]; ok && n.voter.Learned(local, from.name, asked, l.ans) {
			n.save()
		}
	case l.restarts == n.restarts: // the shell drops answers to requests from before a restart
		w.perform(n, n.holder.Answered(local, from.name, l.round, l.ans))
	}
}

func (w *world) step() {
	w.now += simStep
	due := w.mail
	w.mail = nil
	for _, l := range due {
		if l.at > w.now {
			w.mail = append(w.mail, l)
			continue
		}
		w.deliver(l)
		w.check()
	}
	for i, n := range w.nodes {
		if w.now < n.downTo || w.now < n.rest {
			continue
		}
		local := w.local(n)
		if w.opt.eager && n.holder.Phase() == Idle && w.rnd.IntN(4) == 0 && !w.quiet {
			w.perform(n, n.holder.Claim(local, false))
		}
		if w.opt.forgets && w.rnd.IntN(10) == 0 {
			if n.voter.forgetOldest(local); w.rnd.IntN(2) == 0 {
				n.save()
			}
		}
		if w.opt.eager && w.rnd.IntN(50) == 0 {
			n.holder.Hasten()
		}
		if at, ok := n.holder.Wake(); ok && local >= at {
			w.perform(n, n.holder.Tick(local))
		}
		if w.now >= n.asked+150*time.Millisecond {
			n.asked = w.now
			for _, m := range n.voter.Learning(local) {
				n.last++
				n.learns[n.last] = local
				w.send(letter{from: i, to: w.index(m), round: n.last, learn: true, asker: n.id, ask: Ask{Verb: Learn}})
			}
			if n.voter.Settle(local) {
				n.save()
			}
		}
		w.check()
	}
}

// check verifies the guarantees against the nodes' states.
func (w *world) check() {
	var who []string
	for _, n := range w.nodes {
		local := w.local(n)
		if !n.holder.Holds(local) {
			delete(w.holding, n.name)
			continue
		}
		who = append(who, fmt.Sprintf("%s with epoch %d", n.name, n.holder.epoch))
		e, _ := n.holder.Note()
		if w.holding[n.name] == e {
			continue
		}
		w.holding[n.name], n.held = e, e
		if other, ok := w.epochs[e]; ok && other != n.id {
			w.fail("epoch %d was granted to two: %s", e, n.name)
		}
		w.epochs[e] = n.id
		if e < w.highest && w.opt.rate <= RateError {
			w.fail("epoch fell from %d to %d", w.highest, e)
		}
		w.highest = max(w.highest, e)
	}
	if len(who) > 1 {
		w.fail("two hold at once: %v", who)
	}
}

func (w *world) fail(format string, args ...any) {
	if w.err == nil {
		w.err = fmt.Errorf("at %v: "+format, append([]any{w.now}, args...)...)
	}
}

// fault does something at random.
func (w *world) fault() {
	n := w.nodes[w.rnd.IntN(len(w.nodes))]
	switch w.rnd.IntN(13) {
	case 0, 1, 2, 3, 4:
		if w.now >= n.downTo && w.now >= n.rest && n.voter.Votes() {
			w.perform(n, n.holder.Claim(w.local(n), false))
		}
	case 5:
		if w.now >= n.downTo && w.now >= n.rest {
			heir := signature.NodeID{}
			if at := int(w.now / simStep); at%4 == 0 { // no draw: the seeds that show a breach stay
				heir = w.nodes[at/4%len(w.nodes)].id
			}
			w.perform(n, n.holder.Yield(w.local(n), heir))
		}
	case 6, 7: // killed; sometimes only for a moment
		if w.now >= n.downTo {
			n.downTo = w.now + time.Duration(w.rnd.Int64N(int64(3*simTTL)))/time.Duration(1+9*w.rnd.IntN(2))
			w.boot(n) // nothing happens there before downTo
		}
	case 8:
		w.lose(n)
	case 9:
		if w.opt.pauses {
			n.rest = w.now + time.Duration(w.rnd.Int64N(int64(3*simTTL)))
		}
	case 10, 11:
		for i := range w.cut {
			for j := range w.cut {
				w.cut[i][j] = false
			}
		}
		if w.rnd.IntN(2) == 0 { // one side
			side := w.rnd.IntN(1 << len(w.nodes))
			for i := range w.cut {
				for j := range w.cut {
					w.cut[i][j] = side>>i&1 != side>>j&1 && w.rnd.IntN(6) > 0 // some ways are cut in one direction
				}
			}
		}
	case 12:
		if w.opt.changes {
			w.change(n)
		}
	}
}

// lose wipes a node's disk, unless a whole majority could then have forgotten a grant.
func (w *world) lose(n *simNode) {
	if !n.voter.Votes() {
		return
	}
	without := 0
	for _, o := range w.nodes {
		if !o.disk.Known || len(o.disk.Members) == 0 {
			without++
		}
	}
	if w.opt.changes && without > 0 || without+1 >= Majority(len(w.lists[n.list])) || w.now < n.downTo {
		return
	}
	for _, o := range w.nodes { // the operator would have to take the change back first
		if w.opt.changes && (w.chaos || o.list != len(w.lists)-1 || o.voter.Votes() && o.voter.changing()) {
			return
		}
	}
	n.disk = Memory{}
	if !w.opt.same {
		n.id[1]++
	}
	w.boot(n)
}

// change gives a node the next list. The operator restarts one node at a time, and puts
// back what the node refuses.
func (w *world) change(n *simNode) {
	if w.now < n.downTo || !n.voter.mem.Known && !w.chaos {
		return
	}
	if n.list == len(w.lists)-1 {
		last := w.lists[n.list]
		for _, o := range w.nodes {
			if w.opt.changes && (w.chaos || o.list < n.list || o.voter.Votes() && (o.voter.changing() || !o.voter.mem.Known)) {
				return
			}
		}
		m := w.nodes[w.rnd.IntN(len(w.nodes))].name
		next := slices.DeleteFunc(slices.Clone(last), func(s string) bool { return s == m })
		if len(next) == len(last) {
			next = append(next, m)
			slices.Sort(next)
		}
		if len(next) == 0 {
			return
		}
		w.lists = append(w.lists, next)
	}
	n.list++
	if w.boot(n); n.voter.Leaps() {
		n.list--
		w.boot(n)
	}
}

// run runs a history and, if the promises held, lets the faults end and sees that a
// claim succeeds.
func (w *world) run() error {
	for w.now < simTime && w.err == nil {
		if w.rnd.IntN(25) == 0 {
			w.fault()
		}
		w.step()
	}
	w.quiet = true
	for i, n := range w.nodes {
		n.downTo, n.rest = 0, 0
		for j := range w.cut {
			w.cut[i][j] = false
		}
	}
	for end := w.now + 120*simTTL; w.err == nil && w.opt.breach == 0 && !w.chaos; w.step() {
		if w.now > end {
			return fmt.Errorf("nobody can claim: %v; lists %v", w.state(), w.lists)
		}
		if w.opt.changes && w.now%(5*simTTL) < simStep {
			for _, n := range w.nodes {
				if n.list < len(w.lists)-1 && n.voter.mem.Known {
					n.list++
					if w.boot(n); !n.voter.Leaps() {
						break
					}
					n.list--
					w.boot(n)
				}
			}
			continue
		}
		var held bool
		for _, n := range w.nodes {
			held = held || n.holder.Holds(w.local(n)) && n.list == len(w.lists)-1
		}
		if held {
			break
		}
		if n := w.nodes[w.index(w.lists[len(w.lists)-1][0])]; n.holder.Phase() == Idle {
			w.perform(n, n.holder.Claim(w.local(n), false))
		}
	}
	return w.err
}

func (w *world) state() (s []string) {
	for _, n := range w.nodes {
		s = append(s, fmt.Sprintf("%s list %d %v adopted %v known %v leaps %v", n.name, n.list, w.lists[n.list], n.voter.mem.Members, n.voter.mem.Known, n.voter.Leaps()))
	}
	return s
}

var worlds = map[string]worldOptions{
	"two":          {nodes: 2, rate: RateError, pauses: true},
	"three":        {nodes: 3, rate: RateError, pauses: true},
	"three, fresh": {nodes: 3, rate: RateError, fresh: true, same: true},
	"three, same":  {nodes: 3, rate: RateError, same: true, pauses: true},
	"five":         {nodes: 5, rate: RateError, pauses: true},
	"eager":        {nodes: 3, rate: RateError, eager: true, pauses: true},
	"slow":         {nodes: 3, rate: RateError, eager: true, slow: true},
	"forgetting":   {nodes: 3, rate: RateError, eager: true, pauses: true, forgets: true},
	"changes":      {nodes: 5, rate: RateError, changes: true, pauses: true},
}

// I8's ground: at most one holder at a time and of each epoch, whatever happens, with
// clocks within the margin; and when all is well again, a claim succeeds.
func TestSim(t *testing.T) {
	for _, name := range slices.Sorted(maps.Keys(worlds)) {
		claims := 0
		for s := range *simSeeds {
			w := newWorld(*simFrom+uint64(s), worlds[name])
			if err := w.run(); err != nil {
				t.Fatalf("%s, seed %d: %v", name, *simFrom+uint64(s), err)
			}
			claims += w.claims
		}
		t.Logf("%s: %d claims in %d histories", name, claims, *simSeeds)
		if claims < 4**simSeeds {
			t.Errorf("%s: %d claims in %d histories prove little", name, claims, *simSeeds)
		}
	}
}
