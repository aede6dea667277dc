package blocks

import (
	"encoding/binary"
	"io"
)

// Block sums cannot tell new bytes from old ones that have moved. rsync's search can, but is slower than a fast link
// where it finds nothing. So a large content also has marks: sums of a few bytes at even distances. A part
// of a later content that is as long as that distance has a mark in it if it comes from the earlier one.
// Unlike block sums, marks are the same on all nodes, and are had without reading all of the content.

const (
	// MarkedSize is the size from which a content has marks.
	MarkedSize = 4 << 20

	markLen     = 512
	leastStride = 16 << 10
	maxMarks    = 1 << 12

	probes = 16 // the parts of a content that are searched for marks
)

// Marks are those of one content. The zero value knows nothing.
type Marks struct {
	stride int64
	sums   []uint64
}

// strideFor returns the distance between the marks of a content, or 0 if it gets none.
func strideFor(size int64) int64 {
	if size < MarkedSize {
		return 0
	}
	stride := int64(leastStride)
	for (size-1)/stride >= maxMarks {
		stride *= 2
	}
	return stride
}

// A mark is a polynomial of its bytes, so a search gets each from the one before. That of zeros is 0.
const markBase = 0x9e3779b97f4a7c15

func markOf(b []byte) (mark uint64) {
	for _, c := range b[:markLen] {
		mark = mark*markBase + uint64(c)
	}
	return mark
}

// firstWeight is the factor of a mark's first byte.
var firstWeight = markOf(append([]byte{1}, make([]byte, markLen-1)...))

// markCount returns how many marks a content has.
func markCount(size int64) int64 {
	if stride := strideFor(size); stride > 0 {
		return (size-markLen)/stride + 1
	}
	return 0
}

// ReadMarks returns the marks of a content as they travel.
func ReadMarks(content io.ReaderAt, size int64) (encoded []byte, err error) {
	b := make([]byte, markLen)
	for i := range markCount(size) {
		if n, err := content.ReadAt(b, i*strideFor(size)); n < len(b) {
			return nil, err
		}
		encoded = binary.BigEndian.AppendUint64(encoded, markOf(b))
	}
	return encoded, nil
}

// DecodeMarks returns the zero value unless encoded has as many marks as a content of that size.
func DecodeMarks(encoded []byte, size int64) (m Marks) {
	if int64(len(encoded)) != 8*markCount(size) {
		return m
	}
	for m.stride = strideFor(size); len(encoded) > 0; encoded = encoded[8:] {
		m.sums = append(m.sums, binary.BigEndian.Uint64(encoded))
	}
	return m
}

// Known reports whether there are any marks.
func (m Marks) Known() bool { return len(m.sums) > 0 }

// A Likeness says how a content seems to be related to an earlier one.
type Likeness uint8

// The likenesses.
const (
	Alike     Likeness = iota // or it is not known
	Shifted                   // an eighth of it or more was at other offsets
	Unrelated                 // less than an eighth of it was anywhere
)

// Likeness compares a content of that size with that of m.
func (m Marks) Likeness(content io.ReaderAt, size int64) Likeness {
	switch found, moved, ok := m.probe(content, Extents{{End: size}}); {
	case ok && found < probes/8:
		return Unrelated
	case moved >= probes/8:
		return Shifted
	}
	return Alike
}

// Fresh reports whether these extents of a content seem to be new bytes for the most part, and not moved
// ones from the content of m. If in doubt, it says no.
func (m Marks) Fresh(content io.ReaderAt, extents Extents) bool {
	_, moved, ok := m.probe(content, extents)
	return ok && moved < probes/4
}

// probe searches evenly spaced parts of the extents. It counts those that have a mark, and those that have one
// at another offset than in the content of m. Zeros do not count as moved.
func (m Marks) probe(content io.ReaderAt, extents Extents) (found, moved int, ok bool) {
	spacing := extents.Bytes() / probes
	if !m.Known() || spacing == 0 {
		return 0, 0, false
	}
	marks := make(map[uint64]bool, len(m.sums))
	for _, mark := range m.sums {
		marks[mark] = true
	}
	buf := make([]byte, 64<<10+markLen)
	var passed int64 // bytes of the extents before the first that is left
	for i := range int64(probes) {
		for ; i*spacing-passed >= extents[0].End-extents[0].At; extents = extents[1:] {
			passed += extents[0].End - extents[0].At
		}
		from := extents[0].At + i*spacing - passed
		at, mark, err := findMark(content, Extent{from, min(extents[0].End, from+min(m.stride, spacing)+markLen-1)}, marks, buf)
		if err != nil {
			return 0, 0, false
		}
		if at < 0 {
			continue
		}
		found++
		if n := at / m.stride; mark != 0 && !(at%m.stride == 0 && n < int64(len(m.sums)) && m.sums[n] == mark) {
			moved++
		}
	}
	return found, moved, true
}

// findMark returns the first of the marks that lies within a part of a content, and its offset; -1 if there is none.
func findMark(content io.ReaderAt, part Extent, marks map[uint64]bool, buf []byte) (at int64, mark uint64, err error) {
	for at = part.At; part.End-at >= markLen; {
		b := buf[:min(int64(len(buf)), part.End-at)]
		if n, err := content.ReadAt(b, at); n < len(b) {
			return 0, 0, err
		}
		for mark = markOf(b); len(b) >= markLen; b, at = b[1:], at+1 {
			if marks[mark] {
				return at, mark, nil
			}
			if len(b) > markLen {
				mark = (mark-uint64(b[0])*firstWeight)*markBase + uint64(b[markLen])
			}
		}
	}
	return -1, 0, nil
}
