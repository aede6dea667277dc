package lease

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// Each rule is needed: without it some history breaks a promise.
func TestEachRuleIsNeeded(t *testing.T) {
	if rerunMutated(t) {
		return
	}
	for _, tt := range []struct {
		name, world string
		breach      breach
		from        uint64 // a seed that shows it
	}{
		{"a voter grants an epoch once", "three", anyEpoch, 102},
		{"nothing to another before the last has run out", "three", anyHolder, 1},
		{"a full term after a restart", "three", noRestWait, 38},
		{"nothing without a memory", "three", noLearning, 60},
		{"who has no memory does not count itself", "three", learnsSelf, 14},
		{"a majority of all, alive or not", "three", ofAnswering, 1},
		{"written before it is answered", "three", noWrite, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			o := worlds[tt.world]
			o.breach = tt.breach
			for seed := tt.from; seed < tt.from+300; seed++ {
				if err := newWorld(seed, o).run(); err != nil {
					t.Logf("seed %d: %v", seed, err)
					return
				}
			}
			t.Error("nothing goes wrong without it")
		})
	}
}

// With clocks beyond the margin two may hold at once, but never the same epoch.
func TestBeyondTheMargin(t *testing.T) {
	o := worlds["three"]
	o.rate = 0.3
	twice := 0
	for seed := range uint64(200) {
		switch err := newWorld(seed, o).run(); {
		case err == nil:
		case strings.Contains(err.Error(), "two hold at once"):
			twice++
		default:
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
	if twice == 0 {
		t.Error("the margin is not what keeps two from holding at once")
	}
}

// A scene is members that are driven by hand, with one clock.
type scene struct {
	voters  map[string]*Voter
	holders map[string]*Holder
	ids     map[string]signature.NodeID
	members []string
	broken  breach
}

func newScene(broken breach, members ...string) *scene {
	s := &scene{map[string]*Voter{}, map[string]*Holder{}, map[string]signature.NodeID{}, members, broken}
	for i, m := range members {
		s.ids[m] = signature.NodeID{byte(i + 1)}
		s.boot(0, m, Memory{Known: true, Members: members})
	}
	return s
}

func (s *scene) boot(now time.Duration, m string, mem Memory) {
	s.voters[m] = NewVoter(now, VoterConfig{Self: s.ids[m], Name: m, Members: s.members, TTL: simTTL}, mem)
	s.holders[m] = NewHolder(Config{Self: s.ids[m], Name: m, Members: s.members, TTL: simTTL}, simUnit)
	s.broken.apply(s.voters[m], s.holders[m])
}

// put delivers a holder's requests to these voters, and returns their answers.
func (s *scene) put(now time.Duration, who string, outs []Out, to ...string) (answers []letter) {
	for _, o := range outs {
		if slices.Contains(to, o.To) {
			a, _ := s.voters[o.To].Answer(now, s.ids[who], o.Ask)
			answers = append(answers, letter{round: o.Round, from: slices.Index(s.members, o.To), ans: a})
		}
	}
	return answers
}

// back brings answers to a holder, and returns what it asks next.
func (s *scene) back(now time.Duration, who string, answers []letter) (outs []Out) {
	for _, l := range answers {
		outs = append(outs, s.holders[who].Answered(now, s.members[l.from], l.round, l.ans).Asks...)
	}
	return outs
}

// A holder counts from before it asked: the voter's term began then.
func TestCountsFromTheQuestion(t *testing.T) {
	if rerunMutated(t) {
		return
	}
	for _, broken := range []breach{0, fromAnswer} {
		s := newScene(broken, "a", "b", "c")
		query := s.holders["a"].Claim(0, false).Asks
		claim := s.back(0, "a", s.put(0, "a", query, "a", "b", "c"))
		answers := s.put(0, "a", claim, "a", "b")
		s.back(240*time.Millisecond, "a", answers) // late, but in time
		if !s.holders["a"].Holds(250 * time.Millisecond) {
			t.Fatal("a does not hold it")
		}
		now := simTTL
		query = s.holders["c"].Claim(now, false).Asks
		claim = s.back(now, "c", s.put(now, "c", query, "b", "c"))
		s.back(now, "c", s.put(now, "c", claim, "b", "c"))
		if !s.holders["c"].Holds(now) {
			t.Fatal("c cannot claim what has run out")
		}
		if two := s.holders["a"].Holds(now); two != (broken != 0) {
			t.Errorf("broken %d: two hold it: %t", broken, two)
		}
	}
}

// A voter does not go by a new list before a majority of the old one has it: else one
// that is two steps ahead would be a majority of its own.
func TestListIsAMajoritysFirst(t *testing.T) {
	for _, atOnce := range []bool{false, true} {
		s := newScene(0, "a", "b", "c")
		now := simTTL
		query := s.holders["c"].Claim(now, false).Asks
		s.back(now, "c", s.put(now, "c", s.back(now, "c", s.put(now, "c", query, "b", "c")), "b", "c"))
		if !s.holders["c"].Holds(now) {
			t.Fatal("c does not hold it")
		}
		for _, list := range [][]string{{"a", "b"}, {"a"}} { // the operator hurries
			mem := s.voters["a"].Memory()
			if atOnce {
				mem.Members = list
			}
			s.members = list
			s.boot(now, "a", mem)
		}
		query = s.holders["a"].Claim(now, false).Asks
		s.back(now, "a", s.put(now, "a", s.back(now, "a", s.put(now, "a", query, "a")), "a"))
		if two := s.holders["a"].Holds(now); two != atOnce {
			t.Errorf("at once %t: two hold it: %t", atOnce, two)
		}
	}
}

// A holder counts the term less the margin: its clock may be the slowest that is allowed,
// and the voters' the fastest.
func TestTheMargin(t *testing.T) {
	if rerunMutated(t) {
		return
	}
	for _, broken := range []breach{0, fullTerm} {
		s := newScene(broken, "a", "b", "c")
		query := s.holders["a"].Claim(0, false).Asks
		s.back(0, "a", s.put(0, "a", s.back(0, "a", s.put(0, "a", query, "a", "b")), "a", "b"))
		if !s.holders["a"].Holds(0) {
			t.Fatal("a does not hold it")
		}
		now := simTTL // on b's and c's clocks
		slow := time.Duration(float64(now) / (1 + RateError) * (1 - RateError))
		query = s.holders["c"].Claim(now, false).Asks
		s.back(now, "c", s.put(now, "c", s.back(now, "c", s.put(now, "c", query, "b", "c")), "b", "c"))
		if !s.holders["c"].Holds(now) {
			t.Fatal("c cannot claim what has run out")
		}
		if two := s.holders["a"].Holds(slow); two != (broken != 0) {
			t.Errorf("broken %d: two hold it: %t", broken, two)
		}
	}
}

// A voter that has lost its memory learns only after its grants have run out. Until then, the others
// may not know of a claim that used one of them.
func TestLearnsAfterATerm(t *testing.T) {
	if rerunMutated(t) {
		return
	}
	for _, broken := range []breach{0, learnsEarly} {
		s := newScene(broken, "a", "b", "c", "d", "e")
		query := s.holders["a"].Claim(0, false).Asks
		claim := s.back(0, "a", s.put(0, "a", query, "a", "b", "c"))
		answers := s.put(0, "a", claim, "a", "b")

		s.boot(0, "b", Memory{})
		learn := func(now time.Duration) {
			for _, m := range []string{"c", "d", "e"} {
				a, _ := s.voters[m].Answer(now, s.ids["b"], Ask{Verb: Learn})
				s.voters["b"].Learned(now, m, now, a)
			}
		}
		learn(0)
		s.back(0, "a", append(answers, s.put(0, "a", claim, "c")...)) // c is asked last
		if !s.holders["a"].Holds(0) {
			t.Fatal("a does not hold it")
		}

		now := simTTL
		s.voters["b"].Settle(now)
		if broken == 0 {
			learn(now)
		}
		query = s.holders["d"].Claim(now, false).Asks
		s.back(now, "d", s.put(now, "d", s.back(now, "d", s.put(now, "d", query, "b", "d", "e")), "b", "d", "e"))
		if !s.holders["d"].Holds(now) {
			t.Fatal("d cannot claim what has run out")
		}
		a, _ := s.holders["a"].Note()
		d, _ := s.holders["d"].Note()
		if twice := a == d; twice != (broken != 0) {
			t.Errorf("broken %d: epochs %d and %d", broken, a, d)
		}
	}
}

// A unit yielded to an heir is reserved for that heir at once.
func TestHeir(t *testing.T) {
	s := newScene(0, "a", "b", "c")
	claim := func(who string) []Out {
		return s.back(0, who, s.put(0, who, s.holders[who].Claim(0, false).Asks, "a", "b", "c"))
	}
	s.back(0, "a", s.put(0, "a", claim("a"), "a", "b", "c"))
	if !s.holders["a"].Holds(0) {
		t.Fatal("a does not hold it")
	}
	s.put(0, "a", s.holders["a"].Yield(0, s.ids["b"]).Asks, "a", "b", "c")
	if asks := claim("c"); len(asks) > 0 {
		t.Error("c may claim what is kept for b")
	}
	s.back(0, "b", s.put(0, "b", claim("b"), "a", "b", "c"))
	if !s.holders["b"].Holds(0) {
		t.Error("b does not hold what is kept for it")
	}
}
