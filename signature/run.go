package signature

import (
	"cmp"
	"math"
	"time"

	"github.com/clsync/clsync/signature/wire"
)

// A Run says where a unit with points runs, or last ran, and names its latest point (a
// consistent state of the unit). Of two runs of a unit the greater wins.
type Run struct {
	Unit string
	Node NodeID
	RunOrder
	Running bool
	// Point is Node's known vector when its records of the unit were consistent. Empty: no point.
	Point    VersionVector
	Age      time.Duration // of the point, so that clocks need not agree
	Interval time.Duration // until the next point
}

// A RunOrder orders the runs of a unit, and so its points.
type RunOrder struct {
	Epoch uint64 // of the lease; 0 without one
	Round uint64
}

// Compare orders by epoch, then by round.
func (o RunOrder) Compare(p RunOrder) int {
	return cmp.Or(cmp.Compare(o.Epoch, p.Epoch), cmp.Compare(o.Round, p.Round))
}

// Replaces tells whether r supersedes o.
func (r Run) Replaces(o Run) bool { return cmp.Or(r.Compare(o.RunOrder), r.Node.Compare(o.Node)) > 0 }

// WriteRun writes a run.
func WriteRun(w *wire.Writer, r Run) {
	w.Array(8)
	w.String(r.Unit)
	w.Bytes(r.Node[:])
	w.Uint(r.Epoch)
	w.Uint(r.Round)
	w.Bool(r.Running)
	WriteVersionVector(w, r.Point)
	w.Duration(r.Age)
	w.Duration(r.Interval)
}

// ReadRun reads a run.
func ReadRun(r *wire.Reader) (u Run) {
	r.Tuple(8)
	u.Unit = r.String(MaxPath)
	r.Fixed(u.Node[:])
	u.Epoch, u.Round = r.Uint(math.MaxUint64), r.Uint(MaxSeq)
	u.Running, u.Point = r.Bool(), ReadVersionVector(r)
	u.Age, u.Interval = r.Duration(), r.Duration()
	if _, err := ParsePath(u.Unit); err != nil && u.Unit != "." && r.Err() == nil {
		r.Fail("unit: %v", err)
	}
	return u
}
