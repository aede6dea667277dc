package lease

import (
	"os/exec"
	"testing"

	"github.com/clsync/clsync/test/mutate"
)

// A breach turns a rule off, for the tests that show what it is for.
type breach uint16

const (
	anyEpoch    breach = 1 << iota // a voter grants lower and equal epochs
	anyHolder                      // a voter grants to another node before the last grant has run out
	noRestWait                     // a voter grants at once after a restart
	noLearning                     // a voter grants after losing its Memory
	learnsSelf                     // a voter counts itself among those it learns from
	learnsEarly                    // a voter learns before its forgotten grants have run out
	fullTerm                       // a holder counts the whole term
	fromAnswer                     // a holder counts from the answer instead of the request
	ofAnswering                    // a majority of those that answer is enough
	noWrite                        // a grant is not written
)

var mutations = [][2]string{
	{`type Voter struct {`, `$0 broken breach`},
	{`type Holder struct {`, `$0 broken breach`},
	{`same && !g.Kept && a.Epoch == g.Epoch`, `v.broken&anyEpoch != 0 || $0`},
	{`had && !same && left > 0`, `v.broken&anyHolder == 0 && $0`},
	{"!v.mem.Known:\n\t\treturn NoMemory", `v.broken&noLearning == 0 && $0`},
	{`Learning(now time.Duration) (ask []string) {`, `$0 if v.broken&noLearning != 0 { return nil }`},
	{`return known >= Majority(`, `if v.broken&learnsSelf != 0 { known++ }; $0`},
	{`asked < v.began+v.cfg.TTL`, `$0 && v.broken&learnsEarly == 0`},
	{`return Usable(h.cfg.TTL)`, `if h.broken&fullTerm != 0 { return h.cfg.TTL }; $0`},
	{`h.acks[m] = ack{r.epoch, r.at}`, `$0; if h.broken&fromAnswer != 0 { h.acks[m] = ack{r.epoch, now} }`},
	{`h.acks[from] = ack{r.epoch, r.at}`, `$0; if h.broken&fromAnswer != 0 { h.acks[from] = ack{r.epoch, now} }`},
	{`case h.hasMajority(r)`, `$0 || h.ofAnswering(now, r)`},
	{`whole := h.hasMajority(r)`, `$0 || h.ofAnswering(now, r)`},
	{"a.TTL\n\treturn ans, save", `$0 && v.broken&noWrite == 0`},
}

const mutationSwitches = `package lease

import "time"

func init() { setBreach = func(b breach, v *Voter, h *Holder) { v.broken, h.broken = b, b } }

func (h *Holder) ofAnswering(now time.Duration, r *round) bool {
	return h.broken&ofAnswering != 0 && h.roundOver(now, r) && r.yes() >= Majority(len(r.answers))
}
`

// setBreach exists only in the mutated build.
var setBreach func(breach, *Voter, *Holder)

func (b breach) apply(v *Voter, h *Holder) {
	if b != 0 {
		setBreach(b, v, h)
	}
}

// rerunMutated runs the test in the mutated build and returns true, unless this is that build.
func rerunMutated(t *testing.T) bool {
	t.Helper()
	if setBreach != nil {
		return false
	}
	overlay := mutate.Overlay(t, ".", mutations, mutationSwitches)
	if out, err := exec.Command("go", "test", "-vet=off", "-overlay", overlay, "-run", "^"+t.Name()+"$").CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	return true
}
