package blocks

import (
	"bytes"
	"io"
)

// An Extent is the bytes of a file from At up to, but without, End.
type Extent struct{ At, End int64 }

// Extents ascend and do not overlap.
type Extents []Extent

// Bytes is their length together.
func (es Extents) Bytes() (n int64) {
	for _, e := range es {
		n += e.End - e.At
	}
	return n
}

// A Patch makes a content of an earlier one, its basis. All that is not in an extent stays at its offset.
type Patch struct {
	Size    int64 // of the result
	Sparse  bool  // the result is to have holes for its zeros
	Extents Extents
	Data    []byte // of the extents, one after the other
}

// Pieces yields the offset and the data of each extent.
func (p Patch) Pieces(yield func(int64, []byte) bool) {
	rest := p.Data
	for _, e := range p.Extents {
		if !yield(e.At, rest[:e.End-e.At]) {
			return
		}
		rest = rest[e.End-e.At:]
	}
}

// Over returns a reader of the result. That is shorter than Size if the basis is too short.
func (p Patch) Over(basis io.ReaderAt) io.Reader {
	var parts []io.Reader
	var done int64
	for at, data := range p.Pieces {
		parts = append(parts, io.NewSectionReader(basis, done, at-done), bytes.NewReader(data))
		done = at + int64(len(data))
	}
	return io.MultiReader(append(parts, io.NewSectionReader(basis, done, p.Size-done))...)
}
