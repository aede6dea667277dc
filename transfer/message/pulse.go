package message

import (
	"math"

	"github.com/clsync/clsync/signature/wire"
)

// TypePulse is the type of a frame with a Pulse.
const TypePulse byte = 0x19

// A Pulse asks whether a tree makes progress, or answers that. It is not for a node of the first release.
type Pulse struct {
	Tree  string
	Asks  bool
	Count uint64 // of an answer: it changes while the tree works; 0: the tree does not run
}

// Encode writes a pulse.
func (m Pulse) Encode() []byte {
	w := wire.NewWriter()
	w.Array(3)
	writeTree(w, m.Tree)
	w.Bool(m.Asks)
	w.Uint(m.Count)
	return w.Frame()
}

// DecodePulse reads a pulse.
func DecodePulse(b []byte) (Pulse, error) {
	r := wire.NewReader(b)
	r.Tuple(3)
	return Pulse{Tree: readTree(r), Asks: r.Bool(), Count: r.Uint(math.MaxUint64)}, r.Err()
}
