package blocks

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/clsync/clsync/signature"
)

func noise(seed byte, size int) []byte {
	b := make([]byte, size)
	rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

// sumsOf writes a content in pieces of that length.
func sumsOf(content []byte, piece int) *Sums {
	s := NewSums(int64(len(content)))
	for b := range slices.Chunk(content, piece) {
		s.Write(b)
	}
	return s
}

func TestChanged(t *testing.T) {
	const size = 8*leastBlock + 100
	old := noise(1, size)
	edited := func(at ...int) []byte {
		b := slices.Clone(old)
		for _, i := range at {
			b[i]++
		}
		return b
	}
	for name, c := range map[string]struct {
		content []byte
		want    Extents
	}{
		"nothing":             {old, nil},
		"two places":          {edited(0, size-1), Extents{{0, leastBlock}, {8 * leastBlock, size}}},
		"across two blocks":   {edited(leastBlock-1, leastBlock), Extents{{0, 2 * leastBlock}}},
		"appended":            {append(edited(), noise(2, 9000)...), Extents{{size, size + 9000}}},
		"header and appended": {append(edited(5), 1), Extents{{0, leastBlock}, {size, size + 1}}},
		"end rewritten":       {append(edited(size-1), 1), Extents{{8 * leastBlock, size + 1}}},
		"cut at a block":      {old[:5*leastBlock], nil},
		"cut within a block":  {old[:5*leastBlock+1], Extents{{5 * leastBlock, 5*leastBlock + 1}}},
		"shifted":             {old[1:], Extents{{0, size - 1}}},
	} {
		if got, ok := sumsOf(c.content, 1000).Changed(sumsOf(old, size), bytes.NewReader(c.content)); !ok || !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, %v; want %v", name, got, ok, c.want)
		}
	}
}

func TestPatchMakesTheContent(t *testing.T) {
	for seed := range uint64(500) {
		r := rand.New(rand.NewPCG(seed, 0))
		size := func() int { return LeastSize + r.IntN(4)*leastBlock + r.IntN(2)*r.IntN(leastBlock) }
		old, content := noise(1, size()), noise(1, size())
		for range r.IntN(4) {
			copy(content[r.IntN(len(content)):], noise(2, r.IntN(5000)))
		}
		p := Patch{Size: int64(len(content))}
		p.Extents, _ = sumsOf(content, 1+r.IntN(9000)).Changed(sumsOf(old, 1+r.IntN(9000)), bytes.NewReader(content))
		p.Data = p.Extents.Of(bytes.NewReader(content))
		if got, err := io.ReadAll(p.Over(bytes.NewReader(old))); err != nil || !bytes.Equal(got, content) {
			t.Fatalf("seed %d: %v, %v", seed, p.Extents, err)
		}
	}
}

// Contents of data and zeros, in blocks of different sizes.
func TestPatchWithZerosMakesTheContent(t *testing.T) {
	var left int64
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 0))
		length := func(most int) int { return r.IntN(most) &^ (r.IntN(2) * (leastBlock - 1)) }
		draw := func() ([]byte, *Sums) {
			b := noise(1, LeastSize+length(4*leastZeros))
			for range r.IntN(3) {
				rest := b[length(len(b)):]
				clear(rest[:min(len(rest), length(3*leastZeros))])
			}
			s := &Sums{size: int64(len(b)), block: leastBlock << r.IntN(10)}
			s.Write(b)
			return b, s
		}
		old, before := draw()
		content, sums := draw()
		changed, _ := sums.Changed(before, bytes.NewReader(content))
		p := Patch{Size: int64(len(content))}
		p.Extents, p.Zeros = sums.SplitZeros(changed)
		p.Data, left = p.Extents.Of(bytes.NewReader(content)), left+p.Zeros.Bytes()
		got, err := io.ReadAll(p.Over(bytes.NewReader(old)))
		if err != nil || !bytes.Equal(got, content) || p.Extents.Bytes()+p.Zeros.Bytes() != changed.Bytes() {
			t.Fatalf("seed %d: %v, zeros %v: %v", seed, p.Extents, p.Zeros, err)
		}
	}
	if left == 0 {
		t.Error("no zeros were left out")
	}
}

func TestSplitZeros(t *testing.T) {
	const part = leastZeros
	content := slices.Concat(noise(1, part), make([]byte, part), noise(2, leastBlock), make([]byte, part-leastBlock), noise(3, part), make([]byte, part+7))
	data, zeros := sumsOf(content, part).SplitZeros(Extents{{5, 4*part - 9}, {4*part + 3, 5*part + 7}})
	if !slices.Equal(data, Extents{{5, part}, {2 * part, 4*part - 9}}) || !slices.Equal(zeros, Extents{{part, 2 * part}, {4*part + 3, 5*part + 7}}) {
		t.Errorf("data %v, zeros %v", data, zeros)
	}
}

func TestLargeFilesHaveLargerBlocks(t *testing.T) {
	for _, size := range []int64{maxBlocks*leastBlock + 1, 1<<63 - 1} {
		if s := NewSums(size); cap(s.sums) > maxBlocks {
			t.Errorf("%d bytes have %d blocks", size, cap(s.sums))
		}
	}
}

func TestBlocksOfAnotherSize(t *testing.T) {
	const block, size = 4 * leastBlock, 9*leastBlock + 1
	old, content := noise(1, size), noise(1, 4*block)
	content[leastBlock]++
	small, large := sumsOf(old, size), &Sums{size: 4 * block, block: block}
	large.Write(content)
	if got, _ := large.Changed(small, bytes.NewReader(content)); !slices.Equal(got, Extents{{0, block}, {size, 4 * block}}) {
		t.Errorf("grown: %v", got)
	}
	if got, _ := small.Changed(large, bytes.NewReader(old)); !slices.Equal(got, Extents{{0, block}, {2 * block, size}}) {
		t.Errorf("cut: %v", got)
	}
}

func TestBlocksOfSeveralPages(t *testing.T) {
	const block = 4 * leastBlock
	sums := func(content []byte) *Sums {
		s := &Sums{size: int64(len(content)), block: block}
		s.Write(content)
		return s
	}
	old, content := noise(1, 3*block-100), noise(1, 3*block+100)
	copy(content, slices.Concat(old[leastBlock:2*leastBlock], old[:leastBlock])) // two pages change places
	if got, _ := sums(content).Changed(sums(old), bytes.NewReader(content)); !slices.Equal(got, Extents{{0, block}, {3*block - 100, 3*block + 100}}) {
		t.Error(got)
	}
}

func TestCacheIsBounded_I12(t *testing.T) {
	var c Cache
	s := sumsOf(noise(1, 1<<20), 1<<20)
	hash := func(i int) signature.Hash { return signature.HashOf(fmt.Append(nil, i)) }
	for i := range 20_000 {
		c.Add(hash(i), s)
		if c.Get(IDOf(hash(0), s.size)) == nil {
			t.Fatalf("one that is in use was forgotten after %d others", i)
		}
	}
	if n := len(c.sums.young) + len(c.sums.old); n*4*len(s.sums) > 2*generationBytes {
		t.Errorf("%d are kept", n)
	}
}

func TestCacheRefusesAnotherSize(t *testing.T) {
	for _, size := range []int{LeastSize - 1, LeastSize + 1} {
		var c Cache
		s := NewSums(LeastSize)
		s.Write(noise(1, size))
		if c.Add(signature.Hash{}, s); c.Get(ID{Size: LeastSize}) != nil {
			t.Errorf("%d bytes passed for %d", size, LeastSize)
		}
	}
}
