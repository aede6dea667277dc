package sim

import (
	"iter"
	"slices"
	"time"
)

// A course is what a node's shell does bit by bit while all else goes on: it waits for one
// thing after the other, and ends with the daemon wherever it is.
type course struct {
	next func() (pause, bool)
	stop func()
	at   pause
	// A course that is running cannot be stopped. If its daemon dies of what it does, it is abandoned, and
	// ends at its next pause.
	running, abandoned bool
}

// A pause ends when until says so, or the time has come.
type pause struct {
	until func() bool
	by    time.Time // zero: never by itself
}

func (p pause) over(now time.Time) bool {
	return !p.by.IsZero() && !p.by.After(now) || p.until != nil && p.until()
}

// A waiter has a course wait until something is so, for so long at most, and tells whether
// it is.
type waiter func(most time.Duration, until func() bool) bool

// forever is for how long a course waits for what comes as long as its daemon lives.
const forever time.Duration = -1

// interrupted ends a course whose daemon has died.
type interrupted struct{}

// begin has a node's shell begin something. It goes on by steps of the simulation.
func (n *simNode) begin(f func(waiter)) {
	c := &course{at: pause{by: n.s.now}}
	c.next, c.stop = iter.Pull(func(yield func(pause) bool) {
		defer func() {
			if r := recover(); r != nil && r != any(interrupted{}) {
				panic(r)
			}
		}()
		f(func(most time.Duration, until func() bool) bool {
			p := pause{until: until}
			if most != forever {
				p.by = n.s.now.Add(most)
			}
			if c.abandoned || !yield(p) {
				panic(interrupted{})
			}
			return until != nil && until()
		})
	})
	n.courses = append(n.courses, c)
}

func (n *simNode) goOn(c *course) {
	c.running = true
	at, more := c.next()
	c.running = false
	if c.at = at; !more {
		n.courses = slices.DeleteFunc(n.courses, func(o *course) bool { return o == c })
	}
}

// abandon ends all courses of a node.
func (n *simNode) abandon() {
	for _, c := range n.courses {
		if c.abandoned = true; !c.running {
			c.stop()
		}
	}
	n.courses = nil
}

// over ends what is still under way in a history that has been played.
func (s *sim) over() {
	for _, n := range s.nodes {
		n.abandon()
	}
}
