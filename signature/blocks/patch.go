package blocks

import (
	"io"
	"sort"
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

// Of returns a reader of their bytes in a content, one extent after the other.
func (es Extents) Of(content io.ReaderAt) io.Reader {
	parts := make([]io.Reader, len(es))
	for i, e := range es {
		parts[i] = io.NewSectionReader(content, e.At, e.End-e.At)
	}
	return io.MultiReader(parts...)
}

// MaxExtents is the most that a patch has of each kind. Sums.Changed yields half as many at the worst.
const MaxExtents = maxBlocks - 1

// A Patch makes a content of an earlier one, its basis. What is in neither Zeros nor Extents stays at its offset.
type Patch struct {
	Size    int64   // of the result
	Sparse  bool    // the result is to have holes for its zeros
	Blank   bool    // the basis is no file, but only zeros
	Zeros   Extents // of the basis, which become zeros first; they may lie beyond its end
	Extents Extents
	Data    io.Reader // of the extents, one after the other
}

// Over returns a reader of the result. That is shorter than Size if the basis or the data is too short.
func (p Patch) Over(basis io.ReaderAt) io.Reader {
	var parts []io.Reader
	var done int64
	if p.Blank {
		p.Zeros = Extents{{End: p.Size}}
	}
	basis = zeroed{basis, p.Zeros}
	for _, e := range p.Extents {
		parts = append(parts, io.NewSectionReader(basis, done, e.At-done), io.LimitReader(p.Data, e.End-e.At))
		done = e.End
	}
	return io.MultiReader(append(parts, io.NewSectionReader(basis, done, p.Size-done))...)
}

// A zeroed is a content in which some extents read as zeros.
type zeroed struct {
	content io.ReaderAt
	zeros   Extents
}

func (z zeroed) ReadAt(b []byte, at int64) (n int, _ error) {
	zeros := z.zeros[sort.Search(len(z.zeros), func(i int) bool { return z.zeros[i].End > at }):]
	for n < len(b) {
		from, part := at+int64(n), b[n:]
		if len(zeros) > 0 && zeros[0].At <= from {
			part = part[:min(int64(len(part)), zeros[0].End-from)]
			clear(part)
			n, zeros = n+len(part), zeros[1:]
			continue
		}
		if len(zeros) > 0 {
			part = part[:min(int64(len(part)), zeros[0].At-from)]
		}
		read, err := z.content.ReadAt(part, from)
		if n += read; read < len(part) {
			return n, err
		}
	}
	return n, nil
}
