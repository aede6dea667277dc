package index

import (
	"fmt"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/wire"
)

// maxUnits bounds Meta.Units.
const maxUnits = 4096

// encodedUnits are the units of a commit, sorted by name. All lie in one field, and with leases each change
// in a unit changes that field. So a unit is copied, encoded and checked only when it has changed itself.
type encodedUnits struct {
	records []signature.UnitRecord
	frames  [][]byte
}

// next encodes the units of the next commit. It refuses what could not be read back.
func (last encodedUnits) next(units []signature.UnitRecord) (e encodedUnits, err error) {
	if len(units) > maxUnits {
		return e, fmt.Errorf("%d units, at most %d", len(units), maxUnits)
	}
	if len(units) == 0 {
		return e, nil
	}
	e = encodedUnits{make([]signature.UnitRecord, len(units)), make([][]byte, len(units))}
	at := 0
	for i, u := range units {
		for at < len(last.records) && last.records[at].Name < u.Name {
			at++
		}
		if at < len(last.records) && last.records[at].Equal(u) {
			e.records[i], e.frames[i] = last.records[at], last.frames[at]
			continue
		}
		u.UnitState = u.UnitState.Clone()
		e.records[i], e.frames[i] = u, wire.Encode(0, func(w *wire.Writer) {
			w.Array(3)
			signature.WriteUnitState(w, u.UnitState)
			w.Bool(u.Swap)
			w.Bool(u.Hold)
		})
		r := wire.NewReader(e.frames[i])
		if readUnit(r); r.Err() != nil {
			return encodedUnits{}, fmt.Errorf("unit %q: %w", u.Name, r.Err())
		}
	}
	return e, nil
}

func (e encodedUnits) write(w *wire.Writer) {
	w.Array(len(e.frames))
	for _, f := range e.frames {
		w.Raw(f)
	}
}

func readUnit(r *wire.Reader) signature.UnitRecord {
	r.Tuple(3)
	u := signature.UnitRecord{UnitState: signature.ReadUnitState(r)}
	u.Swap, u.Hold = r.Bool(), r.Bool()
	return u
}
