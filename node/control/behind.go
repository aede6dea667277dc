package control

import (
	"cmp"
	"fmt"
	"time"
)

// Points says what a node does about the consistent points of a unit.
type Points string

const (
	PointsOff          Points = "off"            // it has none; Behind.Reason says why
	PointsIdle         Points = "idle"           // it has none until it runs and changes something
	PointsMade         Points = "made"           // it runs here
	PointsFollowed     Points = "followed"       // it runs elsewhere, and this copy shows one of them
	PointsInconsistent Points = "not consistent" // it runs elsewhere, and this copy lands file by file
)

// Behind says how much of a unit's life would be lost if the node where it runs died now.
type Behind struct {
	Unit   string `json:"unit"`
	Points Points `json:"points"`
	Node   string `json:"node,omitempty"` // that makes them
	// Seconds is the age of the last complete point: here, or, where they are made, on any other
	// node. Without points it is that of the oldest write that has not landed, busy files included.
	Seconds         float64   `json:"seconds"`
	IntervalSeconds float64   `json:"interval_seconds"`         // in force
	FrozenSeconds   float64   `json:"frozen_seconds,omitempty"` // for the last point
	Reason          string    `json:"reason,omitempty"`         // why there is no new point
	LeftOut         []LeftOut `json:"left_out,omitempty"`
}

// Ignored is a connected node that did not get the last point.
type LeftOut struct {
	Node   string `json:"node"`
	Reason string `json:"reason"`
}

// A StartingPoint is what a unit starts from whose last node did not hand it over.
type StartingPoint struct {
	Node         string  `json:"node"` // where it ran
	Consistent   bool    `json:"consistent"`
	Seconds      float64 `json:"seconds"`          // age of the point
	Newest       string  `json:"newest,omitempty"` // a node that has a newer one,
	OlderSeconds float64 `json:"older_seconds"`    // and by how much
}

// String is a sentence about it.
func (s StartingPoint) String() string {
	text := fmt.Sprintf("It starts from the point that %s made %s ago", s.Node, shortSeconds(s.Seconds))
	switch {
	case !s.Consistent && s.Newest != "":
		return "It starts from a copy that is NOT CONSISTENT, though " + s.Newest + " has a point"
	case !s.Consistent:
		return "It starts from a copy that is NOT CONSISTENT: check its databases"
	case s.Newest != "":
		text += fmt.Sprintf(", %s older than that on %s", shortSeconds(s.OlderSeconds), s.Newest)
	}
	return text
}

func shortSeconds(s float64) string { return short(time.Duration(s * float64(time.Second))) }

func (b *Behind) escape() {
	b.Unit, b.Node, b.Reason = Escape(b.Unit), Escape(b.Node), Printable(b.Reason)
	each(&b.LeftOut, func(l *LeftOut) { l.Node, l.Reason = Escape(l.Node), Printable(l.Reason) })
}

// withoutPoints stands for the interval of a unit that has none.
const withoutPoints = 30 * time.Second

// problems go on after "Tree NAME".
func (b Behind) problems() (ps []string) {
	say := func(format string, args ...any) { ps = append(ps, fmt.Sprintf(format, args...)) }
	unit, node, age := Escape(b.Unit), Escape(b.Node), shortSeconds(b.Seconds)
	late := b.Seconds > cmp.Or(b.IntervalSeconds, withoutPoints.Seconds())+patience.Seconds()
	there := cmp.Or(b.Reason, "clsync status on "+node+" says why")
	switch {
	case b.Points == PointsInconsistent:
		say("has a copy of unit %s that is not consistent: changes land file by file, and a database may not start from it. That ends when a point is complete here%s", unit, because(b.Reason))
	case !late:
		for _, l := range b.LeftOut {
			say("has left node %s out of the last point of unit %s: %s", Escape(l.Node), unit, l.Reason)
		}
	case b.Points == PointsMade:
		say("has unit %s running here, and no other node has its last %s: %s", unit, age, cmp.Or(b.Reason, "a point is still on its way; the line or a disk is too slow for what it writes"))
	case b.Points == PointsFollowed:
		say("has a copy of unit %s that is %s behind: %s", unit, age, there)
	default:
		say("has a write in unit %s that has reached no other node for %s. A file that is written without pause travels with points, and the unit has none%s; see docs/points.md", unit, age, because(b.Reason))
	}
	return ps
}
