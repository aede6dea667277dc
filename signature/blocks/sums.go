// Package blocks remembers enough of the contents that were hashed to make a later change of them cheap.
//
// While a file is hashed, a short sum of each of its blocks is taken on the way and kept in memory. The sums tell which
// parts of a file differ from an earlier content, without having that content. They are only a hint: two blocks may have
// the same, so whoever applies a Patch must check the hash of the result. Marks tell whether the bytes have moved.
// A Digest skips the unchanged beginning of a file.
package blocks

import (
	"bytes"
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

	// leastZeros is the shortest run of zeros that a patch leaves out. Shorter ones would cut its data into pieces
	// that are too small to have a mark.
	leastZeros = 1 << 20
)

// A CRC would not do: it is the same for all pages that end with their own.
var seed = maphash.MakeSeed()

// Sums are those of the blocks of one content. A nil *Sums takes all writes and knows nothing.
//
// A block's sum adds up the hashes of its pages with their offsets, so two sums give that of a block of twice
// the size. A page of zeros adds nothing.
type Sums struct {
	size, block int64
	sums        []uint32
	marks       Marks

	written int64
	current uint32 // sums up the pages so far of the block that is being written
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
	at := s.written - int64(len(page))
	if m := &s.marks; m.stride > 0 && at%m.stride == 0 && len(page) >= markLen {
		m.sums = append(m.sums, markOf(page))
	}
	if page[0] != 0 || !bytes.HasPrefix(zeroPage[:], page) {
		sum := maphash.Comparable(seed, unsafe.String(&page[0], len(page)))
		s.current += uint32(maphash.Comparable(seed, [2]uint64{uint64(at), sum}))
	}
	if s.written%s.block == 0 || s.written == s.size {
		s.sums, s.current = append(s.sums, s.current), 0
	}
}

var zeroPage [leastBlock]byte

// inBlocksOf returns the sums for blocks of that size, which is no less than its own.
func (s *Sums) inBlocksOf(block int64) []uint32 {
	if block == s.block {
		return s.sums
	}
	sums := make([]uint32, (s.size-1)/block+1)
	for i, sum := range s.sums {
		sums[int64(i)/(block/s.block)] += sum
	}
	return sums
}

// Marks returns those of the content.
func (s *Sums) Marks() Marks {
	if s == nil {
		return Marks{}
	}
	return s.marks
}

// Changed returns the extents of the content of s that differ from old, or false if one of them is not known.
// It reads one block of that content at most.
func (s *Sums) Changed(old *Sums, content io.ReaderAt) (changed Extents, ok bool) {
	if s == nil || old == nil {
		return nil, false
	}
	block := max(s.block, old.block)
	before := old.inBlocksOf(block)
	for i, sum := range s.inBlocksOf(block) {
		at := int64(i) * block
		end := at + min(block, s.size-at)
		switch {
		case end <= old.size && sum == before[i]:
			continue
		case at < old.size && old.size < end && hasSum(content, Extent{at, old.size}, before[i]):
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

// hasSum reports whether a part of a content, taken as one block, has that sum.
func hasSum(content io.ReaderAt, part Extent, sum uint32) bool {
	s := Sums{size: part.End, block: part.End, written: part.At}
	_, err := io.CopyN(&s, Extents{part}.Of(content), part.End-part.At)
	return err == nil && s.sums[0] == sum
}

// SplitZeros divides extents of the content of s into its long runs of zeros, and the rest.
func (s *Sums) SplitZeros(extents Extents) (data, zeros Extents) {
	if s == nil {
		return extents, nil
	}
	for _, e := range extents {
		for at := e.At; at < e.End; at += s.block - at%s.block {
			run := Extent{at, at}
			for run.End < e.End && s.sums[run.End/s.block] == 0 {
				run.End += min(s.block-run.End%s.block, e.End-run.End)
			}
			if at = run.End; run.End-run.At < leastZeros {
				continue
			}
			if e.At < run.At {
				data = append(data, Extent{e.At, run.At})
			}
			zeros, e.At = append(zeros, run), run.End
		}
		if e.At < e.End {
			data = append(data, e)
		}
	}
	return data, zeros
}
