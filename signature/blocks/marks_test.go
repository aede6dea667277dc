package blocks

import (
	"bytes"
	"reflect"
	"slices"
	"testing"
)

func TestMarks(t *testing.T) {
	const size, half = MarkedSize + 77, MarkedSize / 2
	old, other := noise(1, size), noise(2, size)
	clear(old[:2*leastStride])
	pagesEdited := slices.Clone(old)
	for at := leastBlock - 1; at < size; at += leastBlock {
		pagesEdited[at]++
	}
	sums := sumsOf(old, 1000)
	for name, c := range map[string]struct {
		content  []byte
		likeness Likeness
		fresh    bool
	}{
		"replaced":              {other, Unrelated, true},
		"replaced by less":      {other[:1<<20], Unrelated, true},
		"only a header stays":   {slices.Concat(old[:100<<10], other), Unrelated, true},
		"half rewritten":        {slices.Concat(other[:half], old[half:]), Alike, true},
		"half zeroed":           {slices.Concat(old[:half], make([]byte, half)), Alike, true},
		"appended to":           {slices.Concat(old, other), Alike, true},
		"each page edited":      {pagesEdited, Alike, true},
		"shifted":               {old[1:], Shifted, false},
		"a line in the middle":  {slices.Concat(old[:half], []byte("line\n"), old[half:]), Shifted, false},
		"a line near the end":   {slices.Concat(old[:size-half/8], []byte("line\n"), old[size-half/8:]), Alike, false},
		"half new, half moved":  {slices.Concat(other[:half], old[:half]), Shifted, false},
		"appended to by itself": {slices.Concat(old, old), Shifted, false},
	} {
		content := bytes.NewReader(c.content)
		changed, _ := sumsOf(c.content, Chunk).Changed(sums, content)
		if likeness, fresh := sums.Marks().Likeness(content, content.Size()), sums.Marks().Fresh(content, changed); likeness != c.likeness || fresh != c.fresh {
			t.Errorf("%s: likeness %d, fresh %v", name, likeness, fresh)
		}
	}
}

func TestMarksInDoubt(t *testing.T) {
	content := noise(2, MarkedSize)
	for name, c := range map[string]struct {
		old     *Sums
		content []byte
	}{
		"the old content is forgotten": {nil, content},
		"it is small":                  {sumsOf(noise(1, MarkedSize-1), Chunk), content},
		"the new one cannot be read":   {sumsOf(noise(1, MarkedSize), Chunk), content[:MarkedSize/2]},
	} {
		if r := bytes.NewReader(c.content); c.old.Marks().Likeness(r, MarkedSize) != Alike || c.old.Marks().Fresh(r, Extents{{End: MarkedSize}}) {
			t.Errorf("%s, and yet there is a verdict", name)
		}
	}
}

// The marks that a peer reads are those that come with the sums.
func TestMarksTravel(t *testing.T) {
	for _, size := range []int{MarkedSize, MarkedSize + markLen - 1, MarkedSize + markLen} {
		content := noise(1, size)
		encoded, err := ReadMarks(bytes.NewReader(content), int64(size))
		if got := DecodeMarks(encoded, int64(size)); err != nil || !got.Known() || !reflect.DeepEqual(got, sumsOf(content, 1000).Marks()) {
			t.Errorf("%d bytes: %d marks, %v", size, len(got.sums), err)
		}
		for _, wrong := range [][]byte{nil, encoded[1:], encoded[8:], append(encoded, encoded[:8]...)} {
			if DecodeMarks(wrong, int64(size)).Known() {
				t.Errorf("%d bytes are taken for the marks of %d", len(wrong), size)
			}
		}
		if _, err := ReadMarks(bytes.NewReader(content[:size/2]), int64(size)); err == nil {
			t.Error("a file that was cut short has marks")
		}
	}
}

// PROTOCOL.md fixes how a mark is computed.
func TestMarkOf(t *testing.T) {
	b := make([]byte, markLen)
	copy(b[markLen-2:], []byte{1, 2})
	if got := markOf(b); got != 0x9e3779b97f4a7c17 {
		t.Errorf("%#x", got)
	}
}

func TestMarksAreBounded_I12(t *testing.T) {
	for _, size := range []int64{MarkedSize, maxMarks*leastStride + 1, 1<<63 - 1} {
		if n := markCount(size); n > maxMarks {
			t.Errorf("%d bytes have %d marks", size, n)
		}
	}
}
