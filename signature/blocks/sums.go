// Package blocks remembers enough of the contents that were hashed to make a later change of them cheap.
//
// While a file is hashed, a short sum of each of its blocks is taken on the way and kept in memory. The sums tell which
// parts of a file differ from an earlier content, without having that content. They are only a hint: two blocks may have
// the same, so whoever applies a Patch must check the hash of the result. Marks tell whether the bytes have moved.
// A Digest skips the unchanged beginning of a file.
package blocks

import (
	"hash/maphash"
	"io"
	"unsafe"
)

const (
	// LeastSize is the size below which a whole file costs less than a patch.
	LeastSize = 16 << 10

	// A block is a page, as databases write it. It is doubled until a file has no more than maxBlocks.
	leastBlock = 4 << 10
	maxBlocks  = 1 << 16
)

// A CRC would not do: it is the same for all pages that end with their own.
var seed = maphash.MakeSeed()

// Sums are those of the blocks of one content. A nil *Sums takes all writes and knows nothing.
type Sums struct {
	size, block int64
	sums        []uint32
	marks       Marks

	written int64
	current uint64 // sums up the pages so far of the block that is being written
	partial []byte // the beginning of a page
}

// NewSums returns the Sums to which a content of that size is to be written, or nil if that is not worth it.
func NewSums(size int64) *Sums {
	if size < LeastSize {
		return nil
	}
	s := &Sums{size: size, block: leastBlock, marks: Marks{stride: strideFor(size)}}
	for (size-1)/s.block >= maxBlocks {
		s.block *= 2
	}
	s.sums = make([]uint32, 0, (size-1)/s.block+1)
	return s
}

// Write takes the next bytes of the content. It never fails.
func (s *Sums) Write(b []byte) (int, error) {
	if s == nil {
		return len(b), nil
	}
	rest := b
	for len(rest) > 0 && s.written < s.size {
		left := int(min(leastBlock-s.written%leastBlock, s.size-s.written))
		page := rest[:min(left, len(rest))]
		s.written, rest = s.written+int64(len(page)), rest[len(page):]
		switch {
		case len(page) < left:
			s.partial = append(s.partial, page...)
		case s.partial != nil:
			s.addPage(append(s.partial, page...))
			s.partial = nil
		default:
			s.addPage(page)
		}
	}
	s.written += int64(len(rest))
	return len(b), nil
}

// addPage takes the page that ends at s.written. As a string it is hashed three times as fast as by maphash.Bytes.
func (s *Sums) addPage(page []byte) {
	if m := &s.marks; m.stride > 0 && (s.written-int64(len(page)))%m.stride == 0 && len(page) >= markLen {
		m.sums = append(m.sums, markOf(page))
	}
	sum := maphash.Comparable(seed, unsafe.String(&page[0], len(page)))
	if s.current = maphash.Comparable(seed, [2]uint64{s.current, sum}); s.written%s.block == 0 || s.written == s.size {
		s.sums, s.current = append(s.sums, uint32(s.current)), 0
	}
}

// Marks returns those of the content.
func (s *Sums) Marks() Marks {
	if s == nil {
		return Marks{}
	}
	return s.marks
}

// Changed returns the extents of the content of s that differ from old, or false if the two cannot be compared.
// It reads one block of that content at most.
func (s *Sums) Changed(old *Sums, content io.ReaderAt) (changed Extents, ok bool) {
	if s == nil || old == nil || s.block != old.block {
		return nil, false
	}
	for i, sum := range s.sums {
		at := int64(i) * s.block
		end := at + min(s.block, s.size-at)
		switch {
		case end <= old.size && sum == old.sums[i]:
			continue
		case at < old.size && old.size < end && hasSum(io.NewSectionReader(content, at, old.size-at), old.sums[i]):
			at = old.size // of a log, only the new lines
		}
		if last := len(changed) - 1; last >= 0 && changed[last].End == at {
			changed[last].End = end
		} else {
			changed = append(changed, Extent{at, end})
		}
	}
	return changed, true
}

// hasSum reports whether r, taken as one block, has that sum.
func hasSum(r *io.SectionReader, sum uint32) bool {
	s := Sums{size: r.Size(), block: r.Size()}
	_, err := io.CopyN(&s, r, s.size)
	return err == nil && s.sums[0] == sum
}
