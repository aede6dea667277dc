package control

import (
	"fmt"
	"time"
)

// Points says what a node does about the consistent points of a unit.
type Points string

const (
	PointsOff          Points = "off"            // the unit has no points; Behind.Reason says why
	PointsIdle         Points = "idle"           // no points until the unit runs and changes something
	PointsMade         Points = "made"           // the unit runs here
	PointsFollowed     Points = "followed"       // it runs elsewhere, and this copy is one of its points
	PointsInconsistent Points = "not consistent" // it runs elsewhere, and changes are applied here file by file
)

// Behind says how much of a unit's work would be lost if the node where it runs died now.
type Behind struct {
	Unit   string `json:"unit"`
	Points Points `json:"points"`
	Node   string `json:"node,omitempty"` // the node that makes the points
	// Seconds is the age of the last complete point here or, if this node makes the points, on any
	// other node. Without points it is the age of the oldest write not yet applied, busy files
	// included.
	Seconds         float64   `json:"seconds"`
	IntervalSeconds float64   `json:"interval_seconds"`         // in force
	FrozenSeconds   float64   `json:"frozen_seconds,omitempty"` // for the last point
	Reason          string    `json:"reason,omitempty"`         // why there is no new point
	LeftOut         []LeftOut `json:"left_out,omitempty"`
}

// LeftOut is a connected node that did not get the last point.
type LeftOut struct {
	Node   string `json:"node"`
	Reason string `json:"reason"`
}

// A StartingPoint is the state from which a unit starts when there was no handover.
type StartingPoint struct {
	Node         string  `json:"node"` // where it ran; empty if it was changed while it was not known to run
	Consistent   bool    `json:"consistent"`
	Seconds      float64 `json:"seconds"`          // age of the point
	Newest       string  `json:"newest,omitempty"` // a node that has a newer point
	OlderSeconds float64 `json:"older_seconds"`    // how much newer that point is
}

// String describes the starting point in one sentence.
func (s StartingPoint) String() string {
	text := fmt.Sprintf("It starts from the point that %s made %s ago", s.Node, secondsText(s.Seconds))
	switch {
	case !s.Consistent && s.Newest != "":
		return "It starts from a copy that is NOT CONSISTENT, though " + s.Newest + " has a point"
	case s.Node == "":
		return "It starts from a copy that may be NOT CONSISTENT, since its last changes were landing file by file: check its databases"
	case !s.Consistent:
		return "It starts from a copy that is NOT CONSISTENT: check its databases"
	case s.Newest != "":
		text += fmt.Sprintf(", %s older than that on %s", secondsText(s.OlderSeconds), s.Newest)
	}
	return text
}

func secondsText(s float64) string { return durationText(time.Duration(s * float64(time.Second))) }

func (b *Behind) escape() {
	b.Unit, b.Node, b.Reason = Escape(b.Unit), Escape(b.Node), Printable(b.Reason)
	each(&b.LeftOut, func(l *LeftOut) { l.Node, l.Reason = Escape(l.Node), Printable(l.Reason) })
}

// AwaitsCopy is the reason in Tree.BlockedUnits for a unit whose disk was replaced.
const AwaitsCopy = "it ran here, and not all nodes have said which point of it they have"
