package message

import (
	"math"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/wire"
)

// The types of the frames with a Rename and a Refusal.
const (
	TypeRename  byte = 0x17
	TypeRefusal byte = 0x18
)

// A Rename takes the place of a changeset that would have nothing but the versions of a renamed folder. It is
// answered by an Ack or a Refusal. It is not for a node of the first release.
type Rename struct {
	Tree string
	ID   uint64 // among the changesets
	signature.Rename
	Since signature.VersionVector // what the sender knew before
}

// Encode writes a rename.
func (m Rename) Encode() []byte {
	w := wire.NewWriter()
	w.Array(4)
	writeTree(w, m.Tree)
	w.Uint(m.ID)
	signature.WriteRename(w, m.Rename)
	signature.WriteVersionVector(w, m.Since)
	return w.Frame()
}

// DecodeRename reads a rename.
func DecodeRename(b []byte) (Rename, error) {
	r := wire.NewReader(b)
	r.Tuple(4)
	m := Rename{Tree: readTree(r), ID: r.Uint(math.MaxUint64), Rename: signature.ReadRename(r), Since: signature.ReadVersionVector(r)}
	if r.Err() == nil && m.Since[m.First.Actor] != m.First.Seq-1 {
		r.Fail("a rename from dot %v on, after change %d", m.First, m.Since[m.First.Actor])
	}
	return m, r.Err()
}

// A Refusal says that nothing of a Rename was merged, so that its versions must come in a changeset.
type Refusal struct {
	Tree string
	ID   uint64
}

// Encode writes a refusal.
func (m Refusal) Encode() []byte {
	w := wire.NewWriter()
	w.Array(2)
	writeTree(w, m.Tree)
	w.Uint(m.ID)
	return w.Frame()
}

// DecodeRefusal reads a refusal.
func DecodeRefusal(b []byte) (Refusal, error) {
	r := wire.NewReader(b)
	r.Tuple(2)
	return Refusal{Tree: readTree(r), ID: r.Uint(math.MaxUint64)}, r.Err()
}
