package signature

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/clsync/clsync/signature/wire"
)

// MaxRenamed bounds the paths of a Rename. A node writes all their versions in one step.
const MaxRenamed = 1 << 19

// A Rename stands for the versions that the rename of a folder makes: a new name and a tombstone for each path, the
// folder's own included. A node that has the same versions of the old names can work them out.
type Rename struct {
	From, To Path
	First    Dot // the new names take the dots from here on, in byte order of the paths; the tombstones follow likewise
	Paths    int
	Sum      Sum   // of the old names' versions; see SumOfRenamed
	Stamp    int64 // when the folder was renamed
	Floor    int64 // the least stamp of a new name; 0: none
}

// Dot returns the ith dot, from 0.
func (r Rename) Dot(i int) Dot { return Dot{Actor: r.First.Actor, Seq: r.First.Seq + uint64(i)} }

// Last returns the last dot.
func (r Rename) Last() Dot { return r.Dot(2*r.Paths - 1) }

// NewName returns what becomes of a path that is From or lies beneath it.
func (r Rename) NewName(p Path) Path { return r.To + p[len(r.From):] }

// OldName undoes NewName.
func (r Rename) OldName(p Path) Path { return r.From + p[len(r.To):] }

// SumOfRenamed is what a version adds to Rename.Sum. linked says that its new name gets a group.
func SumOfRenamed(d Dot, linked bool) Sum {
	b := make([]byte, 0, len(d.Actor.Node)+17)
	b = binary.BigEndian.AppendUint64(append(b, d.Actor.Node[:]...), d.Actor.Incarnation)
	if b = append(binary.BigEndian.AppendUint64(b, d.Seq), 0); linked {
		b[len(b)-1] = 1
	}
	sum := sha256.Sum256(b)
	return ParseSum([SumLen]byte(sum[:]))
}

// WriteRename writes a rename.
func WriteRename(w *wire.Writer, r Rename) {
	w.Array(7)
	w.String(string(r.From))
	w.String(string(r.To))
	WriteDot(w, r.First)
	w.Uint(uint64(r.Paths))
	w.Bytes(r.Sum.Append(nil))
	w.Int(r.Stamp)
	w.Int(r.Floor)
}

// ReadRename reads a rename, and refuses one that no folder can have had.
func ReadRename(r *wire.Reader) (m Rename) {
	r.Tuple(7)
	m.From, m.To, m.First, m.Paths = readPath(r), readPath(r), ReadDot(r), int(r.Uint(MaxRenamed))
	var sum [SumLen]byte
	r.Fixed(sum[:])
	m.Sum, m.Stamp, m.Floor = ParseSum(sum), r.Int(), r.Int()
	switch {
	case r.Err() != nil:
	case m.From == m.To || m.From.In(m.To) || m.To.In(m.From):
		r.Fail("%s renamed to %s", m.From.Quote(), m.To.Quote())
	case m.First.IsZero() || m.Paths == 0 || m.Last().Seq > MaxSeq:
		r.Fail("a rename of %d paths from dot %v on", m.Paths, m.First)
	}
	return m
}

// EncodeRename returns a rename as the index keeps it while it is open. nil is no bytes.
func EncodeRename(m *Rename) []byte {
	if m == nil {
		return nil
	}
	return wire.Encode(0, func(w *wire.Writer) { WriteRename(w, *m) })
}

// DecodeRename undoes EncodeRename. It returns nil for anything else.
func DecodeRename(b []byte) *Rename {
	r := wire.NewReader(b)
	if m := ReadRename(r); r.Err() == nil {
		return &m
	}
	return nil
}
