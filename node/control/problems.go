package control

import (
	"fmt"
	"strings"
	"time"

	"github.com/clsync/clsync/signature"
)

// problemAfter is how long a passing condition, such as a disconnected peer or a node that has just
// started, may last before it is a problem.
const problemAfter = 15 * time.Second

// FindProblems derives problems and notices from s, adds them to the engine's own, and sets Healthy. Every
// problem is a sentence that says what to do. Kept conflicts are not urgent, so they are not problems.
func (s *Status) FindProblems(now time.Time) {
	s.Schema = Schema
	s.Time = now.UTC().Truncate(time.Millisecond)
	for _, t := range s.Trees {
		s.Problems = append(s.Problems, t.problems(now, len(s.Trees) == 1)...)
		if t.UnitsFull { // no problem, since it may last for good
			s.notice("Tree %s can remember no more units: a split brain of a further one is not found, and its variants are mixed. "+
				"Bring absent nodes back. If this stays, put some units into a tree of their own. If most were split once and are gone, renew the index on all nodes at once: see docs/recovery.md", Escape(t.Name))
		}
		s.noteIncarnations(t)
	}
	s.nodeProblems(now)
	s.configProblems()
	s.securityNotices(now)
	if q := s.Quorum; q != nil {
		if !q.Majority && q.Since != nil && now.Sub(*q.Since) >= problemAfter {
			alone := "" // an observer has no units
			if !q.Observer {
				alone = ". Only if they are off for certain: clsync units claim UNIT --alone"
			}
			s.problem("This side has had no majority of the voters%s: %d of %d are here (%s), %d are needed. No unit can be claimed. Bring the others back%s",
				lasting(now, *q.Since), len(q.Present), len(q.Voters), strings.Join(q.Present, ", "), q.Need, alone)
		}
		for _, u := range q.Twice {
			s.problem("Unit %s is held here and by another node too, as may be where one of them claimed it alone. End what runs on one of the two, and there: clsync units yield %s", Escape(u), signature.ShellWord(u))
		}
		if q.Problem != "" && time.Duration(s.Node.UptimeSeconds)*time.Second >= 2*problemAfter {
			s.problem("This node %s", q.Problem)
		}
	}
	s.Healthy = len(s.Problems) == 0
}

// noteIncarnations warns early of a limit that takes years to reach, since its remedy stops all nodes.
func (s *Status) noteIncarnations(t Tree) {
	say := s.notice
	switch left := signature.MaxActors - t.Incarnations; {
	case left > signature.MaxActors/4:
		return
	case left <= signature.MaxActors/16:
		say = s.problem
	}
	say("Tree %s has used %d of %d incarnations. Each reboot of a node takes one, and without one the tree stops. %s",
		Escape(t.Name), t.Incarnations, signature.MaxActors, RenewIndexes)
}

// RenewIndexes is the remedy for a tree that runs out of incarnations.
const RenewIndexes = "Renew its index on all nodes at once: see docs/recovery.md"

func (s *Status) problem(format string, args ...any) {
	s.Problems = append(s.Problems, fmt.Sprintf(format, args...))
}

func because(reason string) string {
	if reason == "" {
		return ""
	}
	return " (" + reason + ")"
}

func lasting(now, t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return " for " + durationText(now.Sub(t))
}

func times(n int64) string {
	if n <= 1 {
		return ""
	}
	return fmt.Sprintf(" %d times", n)
}

func count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// durationText formats a duration for people, with at most two units.
func durationText(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%d s", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%d min", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h %d min", int(d.Hours()), int(d.Minutes())%60)
	}
	return fmt.Sprintf("%d days", int(d.Hours()/24))
}
