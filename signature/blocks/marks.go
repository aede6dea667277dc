package blocks

import (
	"hash/maphash"
	"io"
	"unsafe"
)

// Block sums cannot tell new bytes from old ones that have moved. rsync's search can, but is slower than a fast link
// where it finds nothing. So the Sums of a large content also have marks: sums of a few bytes at even distances. A part
// of a later content that is as long as that distance has a mark in it if it comes from the earlier one.

const (
	// MarkedSize is the size from which a content has marks.
	MarkedSize = 4 << 20

	markLen     = 512
	leastStride = 16 << 10
	maxMarks    = 1 << 12

	probes = 16 // the parts of a content that are searched for marks
)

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

func markOf(b []byte) uint64 { return maphash.Comparable(seed, unsafe.String(&b[0], markLen)) }

// blankMark is that of zeros.
var blankMark = markOf(make([]byte, markLen))

// A Likeness says how a content seems to be related to an earlier one.
type Likeness uint8

// The likenesses.
const (
	Alike     Likeness = iota // or it is not known
	Shifted                   // an eighth of it or more was at other offsets
	Unrelated                 // less than an eighth of it was anywhere
)

// Likeness compares a content of that size with that of s.
func (s *Sums) Likeness(content io.ReaderAt, size int64) Likeness {
	switch found, moved, ok := s.probe(content, Extents{{End: size}}); {
	case ok && found < probes/8:
		return Unrelated
	case moved >= probes/8:
		return Shifted
	}
	return Alike
}

// Fresh reports whether these extents of a content seem to be new bytes for the most part, and not moved
// ones from the content of s. If in doubt, it says no.
func (s *Sums) Fresh(content io.ReaderAt, extents Extents) bool {
	_, moved, ok := s.probe(content, extents)
	return ok && moved < probes/4
}

// probe searches evenly spaced parts of the extents. It counts those that have a mark, and those that have one
// at another offset than in the content of s. Zeros do not count as moved.
func (s *Sums) probe(content io.ReaderAt, extents Extents) (found, moved int, ok bool) {
	spacing := extents.Bytes() / probes
	if s == nil || len(s.marks) == 0 || spacing == 0 {
		return 0, 0, false
	}
	marks := make(map[uint64]bool, len(s.marks))
	for _, m := range s.marks {
		marks[m] = true
	}
	buf := make([]byte, 64<<10+markLen)
	var passed int64 // bytes of the extents before the first that is left
	for i := range int64(probes) {
		for ; i*spacing-passed >= extents[0].End-extents[0].At; extents = extents[1:] {
			passed += extents[0].End - extents[0].At
		}
		from := extents[0].At + i*spacing - passed
		at, mark, err := findMark(content, Extent{from, min(extents[0].End, from+min(s.stride, spacing)+markLen-1)}, marks, buf)
		if err != nil {
			return 0, 0, false
		}
		if at < 0 {
			continue
		}
		found++
		if n := at / s.stride; mark != blankMark && !(at%s.stride == 0 && n < int64(len(s.marks)) && s.marks[n] == mark) {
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
		for ; len(b) >= markLen; b, at = b[1:], at+1 {
			if mark = markOf(b); marks[mark] {
				return at, mark, nil
			}
		}
	}
	return -1, 0, nil
}
