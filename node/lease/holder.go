package lease

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A Config configures a Holder.
type Config struct {
	Self    signature.NodeID
	Name    string   // this node's
	Members []string // sorted; the majority of these counts, alive or not
	TTL     time.Duration
	// Alone allows holding the unit without a majority if a member does not answer and none refuses.
	Alone bool
}

// A Phase is the state of a Holder.
type Phase uint8

const (
	Idle     Phase = iota
	Asking         // asking whether the voters would grant the lease
	Claiming       // asking the voters to grant an epoch
	Holding        // the lease is held and being renewed
	Losing         // renewal has failed; the unit is being stopped
)

// A Holder claims one unit's lease for its node, and renews it until it is yielded or runs out. It
// uses the same clock as a Voter.
type Holder struct {
	cfg        Config
	unit       Unit
	phase      Phase
	allowAlone bool   // the operator allows holding without a majority
	epoch      uint64 // the epoch held
	want       uint64 // the epoch asked for; above epoch if a voter knows a higher one
	alone      bool   // held without a majority
	until      time.Duration
	acks       map[string]ack
	rounds     map[uint64]*round
	last       uint64 // ID of the latest round
	current    uint64 // ID of the round that Asking or Claiming waits for
	renewed    time.Duration
	rival      Rival
	resumed    uint64 // the epoch given to Resume; 0 for a plain claim
}

// A Rival is another node that a voter says holds the unit too.
type Rival struct {
	Holder signature.NodeID
	Epoch  uint64
}

type ack struct {
	epoch uint64
	asked time.Duration
}

type round struct {
	verb    Verb
	at      time.Duration
	epoch   uint64
	answers map[string]Answer
}

// An Out is a request to a member; the answer comes back with its round. The caller must drop answers
// to requests of an earlier Holder.
type Out struct {
	To    string
	Round uint64
	Ask   Ask
}

// A Result is how a claim ended.
type Result struct {
	OK         bool
	Alone      bool // held without a majority
	Passed     bool // Resume failed: another node has held the unit meanwhile
	Epoch      uint64
	Unanswered []string          // who did not answer in time
	Refused    map[string]Answer // who said no
}

// Effects are what is to be done, in this order.
type Effects struct {
	Save   bool // what Note returns must be durable before anything else is done
	Asks   []Out
	Result *Result
	GiveUp bool // stop the unit, and finish before the lease ends
	Lost   bool // the lease has ended
}

// NewHolder makes a holder that holds nothing.
func NewHolder(c Config, u Unit) *Holder {
	return &Holder{cfg: c, unit: u, acks: map[string]ack{}, rounds: map[uint64]*round{}}
}

// Note returns the state that must survive a restart: the epoch, and whether it is held.
func (h *Holder) Note() (epoch uint64, ok bool) {
	return h.epoch, h.phase == Holding || h.phase == Losing
}

// Phase returns the holder's state.
func (h *Holder) Phase() Phase { return h.phase }

// Alone tells whether the unit is held without a majority.
func (h *Holder) Alone() bool { return h.alone && (h.phase == Holding || h.phase == Losing) }

// Rival returns who else is said to hold the unit, if anybody is.
func (h *Holder) Rival() (Rival, bool) { return h.rival, h.rival.Epoch > 0 }

// Holds tells whether the unit is held now.
func (h *Holder) Holds(now time.Duration) bool {
	return (h.phase == Holding || h.phase == Losing) && (h.alone || now < h.until)
}

// Left is how long the unit is still held if it is not renewed.
func (h *Holder) Left(now time.Duration) time.Duration { return max(0, h.until-now) }

// roundTimeout is how long the members may take to answer.
func (h *Holder) roundTimeout() time.Duration { return min(2*time.Second, h.cfg.TTL/4) }

// renewAt is when the next renewal is due: every sixth of the term. It is rounded down to a quarter of
// that, so that a node with many units wakes for them together.
func (h *Holder) renewAt() time.Duration {
	slot := h.cfg.TTL / 24
	return (h.renewed/slot + 4) * slot
}

// Hasten makes a renewal due at once if the last one has found no majority. The next regular one may be too late.
func (h *Holder) Hasten() {
	if h.phase == Holding && h.until < h.renewed+h.usable() {
		h.renewed = -h.cfg.TTL
	}
}

// Claim begins to claim the unit, or succeeds at once if it is held. With allowAlone the operator
// allows holding it without a majority.
func (h *Holder) Claim(now time.Duration, allowAlone bool) (fx Effects) {
	switch h.phase {
	case Holding:
		if h.Holds(now) {
			fx.Result = &Result{OK: true, Alone: h.alone, Epoch: h.epoch}
			return fx
		}
	case Asking, Claiming:
		h.allowAlone = h.allowAlone || allowAlone
		return fx
	case Losing:
		fx.Result = &Result{Epoch: h.epoch}
		return fx
	}
	h.resumed = 0
	h.allowAlone, h.phase, h.rival = allowAlone, Asking, Rival{}
	h.current = h.ask(now, Query, 0, &fx)
	return fx
}

// Resume claims a unit again that this node held in epoch. It fails if another node has held the unit
// meanwhile, because the unit would then run on from an outdated state.
func (h *Holder) Resume(now time.Duration, allowAlone bool, epoch uint64) Effects {
	idle := h.phase == Idle
	fx := h.Claim(now, allowAlone)
	if idle {
		h.resumed = epoch
	}
	return fx
}

// ask sends one request to all members and returns the ID of that round.
func (h *Holder) ask(now time.Duration, verb Verb, epoch uint64, fx *Effects) uint64 {
	for id, r := range h.rounds {
		if now-r.at > h.cfg.TTL {
			delete(h.rounds, id)
		}
	}
	h.last++
	h.rounds[h.last] = &round{verb: verb, at: now, epoch: epoch, answers: map[string]Answer{}}
	for _, m := range h.cfg.Members {
		fx.Asks = append(fx.Asks, Out{m, h.last, Ask{Verb: verb, Unit: h.unit, Epoch: epoch, TTL: h.cfg.TTL, Members: h.cfg.Members, Alone: h.allowAlone || h.alone}})
	}
	return h.last
}

// Answered handles a member's answer in round id.
func (h *Holder) Answered(now time.Duration, from string, id uint64, a Answer) (fx Effects) {
	r := h.rounds[id]
	if r == nil || !slices.Contains(h.cfg.Members, from) {
		return fx
	}
	if _, twice := r.answers[from]; twice {
		return fx
	}
	r.answers[from] = a
	switch {
	case h.phase == Asking && id == h.current:
		h.tallyQuery(now, r, &fx)
	case h.phase == Claiming && id == h.current:
		h.tallyClaim(now, r, &fx)
	case h.phase == Holding && r.verb == Claim:
		h.tallyRenewal(now, from, r, a, &fx)
	}
	return fx
}

func (r *round) yes() (n int) {
	for _, a := range r.answers {
		if a.Yes {
			n++
		}
	}
	return n
}

func (h *Holder) hasMajority(r *round) bool { return r.yes() >= Majority(len(h.cfg.Members)) }

// roundOver tells whether all members have answered or the round has timed out.
func (h *Holder) roundOver(now time.Duration, r *round) bool {
	return len(r.answers) == len(h.cfg.Members) || now >= r.at+h.roundTimeout()
}

func (h *Holder) tallyQuery(now time.Duration, r *round, fx *Effects) {
	top, passed := h.epoch, false
	for _, a := range r.answers {
		top = max(top, a.Epoch)
		passed = passed || h.resumed > 0 && a.Epoch > h.resumed && a.Holder != h.cfg.Self && !a.Holder.IsZero()
	}
	switch {
	case passed:
		h.fail(r, fx)
		fx.Result.Passed = true
	case h.hasMajority(r), h.roundOver(now, r) && h.mayHoldAlone(r):
		h.phase, h.want = Claiming, top+1
		h.current = h.ask(now, Claim, h.want, fx)
	case h.roundOver(now, r):
		h.fail(r, fx)
	}
}

// mayHoldAlone tells whether a claim may go on without a majority: that is allowed, nobody refuses,
// and this node's own voter agrees.
func (h *Holder) mayHoldAlone(r *round) bool {
	return (h.allowAlone || h.cfg.Alone) && r.answers[h.cfg.Name].Yes && r.yes() == len(r.answers)
}

func (h *Holder) tallyClaim(now time.Duration, r *round, fx *Effects) {
	for m, a := range r.answers {
		if a.Yes {
			h.acks[m] = ack{r.epoch, r.at}
		}
	}
	whole := h.hasMajority(r)
	switch {
	case whole && now < r.at+h.usable(), h.roundOver(now, r) && h.mayHoldAlone(r):
		h.phase, h.epoch, h.alone = Holding, r.epoch, !whole
		h.renewed, h.until = r.at, r.at+h.usable()
		h.extend()
		fx.Save = true
		fx.Result = &Result{OK: true, Alone: h.alone, Epoch: h.epoch}
	case h.roundOver(now, r):
		h.fail(r, fx)
		h.ask(now, Release, r.epoch, fx)
	}
}

func (h *Holder) fail(r *round, fx *Effects) {
	res := &Result{Refused: map[string]Answer{}, Epoch: h.epoch}
	for _, m := range h.cfg.Members {
		switch a, ok := r.answers[m]; {
		case !ok:
			res.Unanswered = append(res.Unanswered, m)
		case !a.Yes:
			res.Refused[m] = a
		}
	}
	h.phase, h.allowAlone = Idle, false
	fx.Result = res
}

func (h *Holder) usable() time.Duration {
	return Usable(h.cfg.TTL)
}

// extend computes until when a majority has granted the wanted epoch. It tells whether the lease has
// become longer or a new epoch has a majority.
func (h *Holder) extend() bool {
	var asked []time.Duration
	for _, m := range h.cfg.Members {
		if a, ok := h.acks[m]; ok && a.epoch == h.want {
			asked = append(asked, a.asked)
		}
	}
	need := Majority(len(h.cfg.Members))
	if len(asked) < need {
		return false
	}
	slices.Sort(asked)
	until := asked[len(asked)-need] + h.usable()
	if until <= h.until && h.epoch == h.want {
		return false
	}
	h.until = max(h.until, until)
	return true
}

func (h *Holder) tallyRenewal(now time.Duration, from string, r *round, a Answer, fx *Effects) {
	if !a.Yes {
		switch {
		case a.Left > 0 && a.Holder != h.cfg.Self:
			if h.alone || a.Epoch >= h.epoch {
				h.rival = Rival{a.Holder, a.Epoch}
			}
		case a.Why == Older && a.Epoch >= h.want:
			h.want = a.Epoch + 1 // the voter has forgotten that epoch's holder, or the claim for it failed
		}
		return
	}
	if r.epoch != h.want || !h.Holds(now) {
		return
	}
	if old := h.acks[from]; old.epoch != r.epoch || old.asked < r.at {
		h.acks[from] = ack{r.epoch, r.at}
	}
	if !h.extend() {
		return
	}
	if h.epoch != h.want {
		h.epoch, fx.Save = h.want, true
	}
	if now < h.until-StopTime(h.cfg.TTL) { // a majority backs the lease again
		h.alone, h.allowAlone, h.rival = false, false, Rival{}
	}
}

// Tick times out rounds and renews the lease. If renewal fails, it returns GiveUp at StopTime before
// the lease ends, and Lost when it has ended.
func (h *Holder) Tick(now time.Duration) (fx Effects) {
	switch h.phase {
	case Asking:
		h.tallyQuery(now, h.rounds[h.current], &fx)
	case Claiming:
		h.tallyClaim(now, h.rounds[h.current], &fx)
	case Holding:
		switch {
		case h.alone || now < h.until-StopTime(h.cfg.TTL):
		case h.cfg.Alone && now < h.until:
			h.alone = true
		default:
			h.phase, fx.GiveUp = Losing, true
		}
		if h.phase == Holding && now >= h.renewAt() {
			h.renewed = now
			h.ask(now, Claim, h.want, &fx)
		}
	}
	if h.phase == Losing && !h.alone && now >= h.until {
		h.end()
		fx.Lost, fx.Save = true, true
	}
	return fx
}

// Decline releases a grant that this holder has not claimed: one that the voters reserve for this node as the heir of
// epoch, or one from before a restart. If heir is not zero, they reserve the unit for that node.
func (h *Holder) Decline(now time.Duration, epoch uint64, heir signature.NodeID) (fx Effects) {
	if h.phase == Idle {
		h.release(now, epoch, heir, &fx)
	}
	return fx
}

func (h *Holder) release(now time.Duration, epoch uint64, heir signature.NodeID, fx *Effects) {
	first := len(fx.Asks)
	h.ask(now, Release, epoch, fx)
	for i := range fx.Asks[first:] {
		fx.Asks[first+i].Ask.Heir = heir
	}
}

// Yield releases the lease or abandons a claim. If heir is not zero, the voters reserve the released
// unit for that node.
func (h *Holder) Yield(now time.Duration, heir signature.NodeID) (fx Effects) {
	switch h.phase {
	case Asking:
		h.fail(h.rounds[h.current], &fx)
	case Claiming:
		h.fail(h.rounds[h.current], &fx)
		h.ask(now, Release, h.want, &fx)
	case Holding, Losing:
		epochs := slices.Compact([]uint64{h.epoch, h.want})
		h.end()
		for _, e := range epochs {
			h.release(now, e, heir, &fx)
		}
		fx.Save = true
	}
	return fx
}

func (h *Holder) end() {
	h.phase, h.allowAlone, h.alone, h.rival = Idle, false, false, Rival{}
	clear(h.acks)
}

// Wake is when Tick is due, if ok.
func (h *Holder) Wake() (at time.Duration, ok bool) {
	switch h.phase {
	case Asking, Claiming:
		return h.rounds[h.current].at + h.roundTimeout(), true
	case Holding:
		at = h.renewAt()
		if !h.alone {
			at = min(at, h.until-StopTime(h.cfg.TTL))
		}
		return at, true
	case Losing:
		return h.until, true
	}
	return 0, false
}
