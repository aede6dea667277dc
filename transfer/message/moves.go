package message

import "github.com/clsync/clsync/signature/wire"

// MaxMoves bounds the history of a unit on one node.
const MaxMoves = 200

// A Move is one entry in the history of a unit. It is stored as JSON.
type Move struct {
	When int64  `json:"when"` // nanoseconds since 1970
	What string `json:"what"`
}

// EncodeMoves writes the body of the answer to Moves, truncated to the bounds.
func EncodeMoves(all []Move) []byte {
	all = all[max(0, len(all)-MaxMoves):]
	w := wire.NewWriter()
	w.Array(len(all))
	for _, m := range all {
		w.Array(2)
		w.Int(m.When)
		w.String(m.What[:min(len(m.What), MaxReply)])
	}
	return w.Frame()
}

// DecodeMoves reverses EncodeMoves.
func DecodeMoves(b []byte) (all []Move, err error) {
	r := wire.NewReader(b)
	for range r.Array(MaxMoves) {
		r.Tuple(2)
		all = append(all, Move{When: r.Int(), What: r.String(MaxReply)})
	}
	return all, r.Err()
}
