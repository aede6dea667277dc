package tree

import (
	"path/filepath"
	"slices"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
)

// Each list of a status has a limit of its own, so that many paths of one kind hide none of another.
// The methods in this file run in the loop.

// describe returns notes on the first of all, and how many it leaves out.
func describe[T any](all []T, note func(T) control.PathNote) (notes []control.PathNote, unlisted int64) {
	for _, one := range all[:min(len(all), shell.MaxListed)] {
		notes = append(notes, note(one))
	}
	return notes, int64(len(all) - len(notes))
}

// first is describe for notes that are ready.
func first(all []control.PathNote) ([]control.PathNote, int64) {
	return describe(all, func(n control.PathNote) control.PathNote { return n })
}

func withReason(reason string) func(signature.Path) control.PathNote {
	return func(p signature.Path) control.PathNote { return control.PathNote{Path: string(p), Reason: reason} }
}

func (t *Tree) listUnits(s *control.Tree) {
	var blocked []control.PathNote
	for _, u := range t.core.Units() {
		if why := t.Splits.WhyBlocked(u.Name); why != "" && t.core.IsUnit(u.Name) {
			blocked = append(blocked, control.PathNote{Path: u.Name, Reason: why})
		}
	}
	for _, name := range t.core.AwaitedCopies() {
		if t.Splits.WhyBlocked(name) == "" {
			blocked = append(blocked, control.PathNote{Path: name, Reason: control.AwaitsCopy})
		}
	}
	s.BlockedUnits, s.Unlisted.BlockedUnits = first(blocked)
	s.Unleased, s.Unlisted.Unleased = first(t.Operations.Unleased())
}

func (t *Tree) listStuck(s *control.Tree) {
	var blocked, unreadable, writing, open []replica.Stuck
	for _, p := range t.core.Stuck() {
		switch {
		case p.Busy && p.Unreadable:
			writing = append(writing, p)
		case p.Busy:
			open = append(open, p)
		case p.Unreadable:
			unreadable = append(unreadable, p)
		default:
			blocked = append(blocked, p)
		}
	}
	s.Blocked, s.Unlisted.Blocked = describe(blocked, t.blockedNote)
	s.Unreadable, s.Unlisted.Unreadable = describe(unreadable, stuckNote)
	s.Writing, s.Unlisted.Writing = describeBusy(writing)
	s.Open, s.Unlisted.Open = describeBusy(open)
}

// describeBusy names the oldest paths, since only their age makes them a problem.
func describeBusy(all []replica.Stuck) ([]control.PathNote, int64) {
	slices.SortStableFunc(all, func(a, b replica.Stuck) int { return a.Since.Compare(b.Since) })
	return describe(all, func(p replica.Stuck) control.PathNote {
		return control.PathNote{Path: string(p.Path), Reason: p.Why, Since: p.Since}
	})
}

func stuckNote(p replica.Stuck) control.PathNote {
	return control.PathNote{Path: string(p.Path), Reason: shell.StuckText(p), Since: p.Since}
}

func (t *Tree) blockedNote(p replica.Stuck) control.PathNote {
	note := stuckNote(p)
	if who, is := t.Scanner.Flags.Blocker(p.Path); is {
		note.Reason += ". Let it land: chattr -i -a " + signature.ShellWord(filepath.Join(t.Config().Path, string(who)))
	}
	return note
}

func (t *Tree) listMissing(now time.Time, s *control.Tree) {
	if t.Alone() { // without peers, the connection is the problem to report
		return
	}
	s.Missing, _ = describe(t.core.Missing(now, shell.MaxListed), t.missingNote)
	if len(s.Missing) == shell.MaxListed {
		s.Unlisted.Missing = int64(t.core.CountMissing(now) - len(s.Missing))
	}
}

func (t *Tree) listOthers(s *control.Tree) {
	why := "changed here; this tree is receive-only, so it is kept and not sent"
	if !t.Config().ReceiveOnly {
		why = "changed here while another node held its unit, so it is kept and not sent"
	}
	s.LocalPaths, s.Unlisted.LocalPaths = describe(t.core.Local(), withReason(why))
	s.XattrsDropped, s.Unlisted.XattrsDropped = describe(t.core.XattrsDropped(), withReason("the file system here does not keep all of its attributes"))
	s.Disputed, s.Unlisted.Disputed = describe(t.core.Disputes(), func(d replica.Dispute) control.PathNote {
		return control.PathNote{Path: string(d.Path), Reason: "by " + t.node.PeerName(d.Peer) + ": " + d.Text, Since: d.Since}
	})
	s.Flagged, s.Unlisted.Flagged = first(t.Scanner.Flags.List())
	s.Mounts, s.Unlisted.Mounts = first(t.Scanner.Mounts.List())
	s.Rotten, s.Unlisted.Rotten = first(t.Checker.Corrupted())
}
