package verdict

import (
	"fmt"
	"time"
)

// An Answer is what is to be done.
type Answer struct {
	Outcome Outcome
	Winner  string        // of Win and KeepBoth: the name of a side
	Defer   time.Duration // of Defer: ask again after that long
	Reason  string        // for people
	Decided []Decider     // the paths that decided, if any did
}

// Outcome is what becomes of a unit.
type Outcome uint8

// The outcomes. The zero one changes nothing.
const (
	Hold     Outcome = iota // the unit stays blocked until an operator decides
	Defer                   // the unit stays blocked until the policy is asked again
	Win                     // one side's variant stays
	KeepBoth                // as Win, and the losing variants never expire from the conflict store
)

func (o Outcome) String() string {
	return [...]string{"hold", "defer", "winner", "keep-both"}[o]
}

// A Decider is the change of a side that decided.
type Decider struct {
	Side string
	Path Name
	At   time.Time // by the deciding node's clock
}

// MaxSkew is how far apart two sides' clocks may be for their times to be compared.
const MaxSkew = time.Minute

// Decide evaluates a built-in policy. For a program it returns Hold: hook.Judge runs programs.
func Decide(p Policy, f Facts) Answer {
	if why := f.invalid(); why != "" {
		return Answer{Reason: why}
	}
	switch p.Rule {
	case Newest:
		return f.newest()
	case MostChanges:
		return f.mostChanges()
	case Prefer:
		for _, s := range f.Sides {
			if s.has(p.Node) {
				return Answer{Outcome: Win, Winner: s.Name, Reason: fmt.Sprintf("%s is preferred", p.Node)}
			}
		}
		return Answer{Reason: fmt.Sprintf("%s is preferred, and on none of the sides", p.Node)}
	case Program:
		return Answer{Reason: "a program decides"}
	}
	return Answer{Reason: "left to the operator (manual)"}
}

// invalid says why the facts allow no decision; "" if they do.
func (f Facts) invalid() string {
	if len(f.Sides) < 2 {
		return fmt.Sprintf("facts of %d sides only", len(f.Sides))
	}
	of := map[string]int{}
	ids := map[string]bool{}
	for i, s := range f.Sides {
		for _, n := range append([]string{s.Name}, s.Nodes...) {
			if was, ok := of[n]; n == "" || ok && was != i {
				return fmt.Sprintf("the node name %q stands for two sides", n)
			}
			of[n] = i
		}
		if s.ID == "" || ids[s.ID] {
			return fmt.Sprintf("the node ID %q stands for two sides", s.ID)
		}
		ids[s.ID] = true
	}
	return ""
}
