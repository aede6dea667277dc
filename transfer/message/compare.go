package message

import (
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/wire"
)

// Sums are the digests of all leaves of the sender's index. The receiver answers with Differ.
type Sums struct {
	Tree string
	Sums *signature.Sums
}

// Differ answers Sums. Leaves are those whose sums differ; Empty are those among them in
// which the answering node has no existing path.
type Differ struct {
	Tree          string
	Leaves, Empty signature.LeafSet
}

// Encode writes the sums.
func (s Sums) Encode() []byte {
	w := wire.NewWriter()
	w.Array(2)
	writeTree(w, s.Tree)
	writeSums(w, s.Sums)
	return w.Frame()
}

// DecodeSums reads the sums, exactly one per leaf.
func DecodeSums(b []byte) (Sums, error) {
	r := wire.NewReader(b)
	r.Tuple(2)
	s := Sums{Tree: readTree(r), Sums: readSums(r)}
	return s, r.Err()
}

func writeSums(w *wire.Writer, s *signature.Sums) {
	b := make([]byte, 0, signature.Leaves*signature.SumLen)
	for _, sum := range s {
		b = sum.Append(b)
	}
	w.Bytes(b)
}

func readSums(r *wire.Reader) *signature.Sums {
	s := &signature.Sums{}
	all := make([]byte, signature.Leaves*signature.SumLen)
	r.Fixed(all)
	for i := range s {
		s[i] = signature.ParseSum([signature.SumLen]byte(all[i*signature.SumLen:]))
	}
	return s
}

// Encode writes what differs.
func (d Differ) Encode() []byte {
	w := wire.NewWriter()
	w.Array(3)
	writeTree(w, d.Tree)
	w.Bytes(d.Leaves[:])
	w.Bytes(d.Empty[:])
	return w.Frame()
}

// DecodeDiffer reads a Differ. Empty must be a subset of Leaves.
func DecodeDiffer(b []byte) (Differ, error) {
	r := wire.NewReader(b)
	r.Tuple(3)
	d := Differ{Tree: readTree(r)}
	r.Fixed(d.Leaves[:])
	r.Fixed(d.Empty[:])
	for i, e := range d.Empty {
		if r.Err() == nil && e&^d.Leaves[i] != 0 {
			r.Fail("a leaf that is empty and does not differ")
		}
	}
	return d, r.Err()
}

func readSum(r *wire.Reader) signature.Sum {
	var b [signature.SumLen]byte
	r.Fixed(b[:])
	return signature.ParseSum(b)
}

// A set of no leaves is written as no bytes.
func writeLeaves(w *wire.Writer, s *signature.LeafSet) {
	if s == nil {
		w.Bytes(nil)
		return
	}
	w.Bytes(s[:])
}

func readLeaves(r *wire.Reader) *signature.LeafSet {
	b := r.Bytes(len(signature.LeafSet{}))
	switch {
	case r.Err() != nil || len(b) == 0:
		return nil
	case len(b) != len(signature.LeafSet{}):
		r.Fail("leaves in %d bytes", len(b))
		return nil
	}
	s := signature.LeafSet(b)
	return &s
}
