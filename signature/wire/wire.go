// Package wire reads msgpack that strangers may have written.
//
// Check walks a frame before anything is decoded from it: depth and every declared length are checked
// against the bytes that are really there, so that five bytes cannot claim two billion elements. Reader
// then decodes by hand; the first error sticks, and everything read after it is zero.
package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/vmihailenco/msgpack/v5"
)

// MaxDepth bounds the nesting of arrays.
const MaxDepth = 12

// ErrFrame is returned for bytes that are not what they should be.
var ErrFrame = errors.New("malformed frame")

// Check walks b and tells whether it is exactly one msgpack value whose depth and
// lengths are within bounds. It allocates nothing but its stack. Maps, extensions
// and floats are not part of the protocol and are refused.
func Check(b []byte) error {
	var left [MaxDepth]uint64 // elements still to come, per depth
	depth := 0
	for pos := 0; ; {
		if pos >= len(b) {
			return fmt.Errorf("%w: ends early", ErrFrame)
		}
		c := b[pos]
		pos++
		var skip, elems uint64
		array := false
		size := func(n int) uint64 {
			if len(b)-pos < n {
				pos = len(b) + 1
				return 0
			}
			var v uint64
			switch n {
			case 1:
				v = uint64(b[pos])
			case 2:
				v = uint64(binary.BigEndian.Uint16(b[pos:]))
			case 4:
				v = uint64(binary.BigEndian.Uint32(b[pos:]))
			}
			pos += n
			return v
		}
		switch {
		case c <= 0x7f, c >= 0xe0, c == 0xc0, c == 0xc2, c == 0xc3:
		case c >= 0x90 && c <= 0x9f:
			array, elems = true, uint64(c&0x0f)
		case c >= 0xa0 && c <= 0xbf:
			skip = uint64(c & 0x1f)
		case c == 0xc4 || c == 0xd9:
			skip = size(1)
		case c == 0xc5 || c == 0xda:
			skip = size(2)
		case c == 0xc6 || c == 0xdb:
			skip = size(4)
		case c == 0xcc || c == 0xd0:
			skip = 1
		case c == 0xcd || c == 0xd1:
			skip = 2
		case c == 0xce || c == 0xd2:
			skip = 4
		case c == 0xcf || c == 0xd3:
			skip = 8
		case c == 0xdc:
			array, elems = true, size(2)
		case c == 0xdd:
			array, elems = true, size(4)
		default:
			return fmt.Errorf("%w: type byte %#02x", ErrFrame, c)
		}
		if pos > len(b) || skip > uint64(len(b)-pos) || elems > uint64(len(b)-pos) {
			return fmt.Errorf("%w: length beyond its end", ErrFrame)
		}
		pos += int(skip)
		if array && elems > 0 {
			if depth == MaxDepth {
				return fmt.Errorf("%w: deeper than %d", ErrFrame, MaxDepth)
			}
			left[depth] = elems
			depth++
			continue
		}
		for depth > 0 {
			left[depth-1]--
			if left[depth-1] > 0 {
				break
			}
			depth--
		}
		if depth == 0 {
			if pos != len(b) {
				return fmt.Errorf("%w: %d bytes too many", ErrFrame, len(b)-pos)
			}
			return nil
		}
	}
}

// A Reader decodes one frame. It decodes by hand, because records are
// most of a node's work and a decoder over an io.Reader takes several times as long.
type Reader struct {
	b   []byte
	pos int
	err error
}

// NewReader checks b and returns a Reader of it. A frame that Check refuses gives
// a Reader that has failed already. b must not be changed meanwhile.
func NewReader(b []byte) *Reader { return &Reader{b: b, err: Check(b)} }

// NewOwnReader is NewReader for a frame that this program wrote, and whose checksum is right. It does not walk b
// first. Every read is still bounded, and End finds what is left over.
func NewOwnReader(b []byte) Reader { return Reader{b: b} }

// End fails unless all was read.
func (r *Reader) End() {
	if r.pos != len(r.b) {
		r.Fail("%d bytes too many", len(r.b)-r.pos)
	}
}

// Err returns the first error.
func (r *Reader) Err() error { return r.err }

// Fail sets an error of the caller's, unless there is one already.
func (r *Reader) Fail(format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf("%w: %s", ErrFrame, fmt.Sprintf(format, args...))
	}
}

// next takes n bytes.
func (r *Reader) next(n int) []byte {
	if r.err != nil {
		return nil
	}
	if n > len(r.b)-r.pos {
		r.endsEarly()
		return nil
	}
	b := r.b[r.pos : r.pos+n]
	r.pos += n
	return b
}

// code takes the type byte of what comes next; 0 after an error.
func (r *Reader) code() byte {
	if r.err == nil && r.pos < len(r.b) {
		r.pos++
		return r.b[r.pos-1]
	}
	r.endsEarly()
	return 0
}

// peek returns the next byte without taking it. At the end or after an error it returns one that msgpack never uses.
// Unlike code it is inlined, so the usual short forms are read without a call.
func (r *Reader) peek() byte {
	if r.err == nil && r.pos < len(r.b) {
		return r.b[r.pos]
	}
	return 0xc1
}

func (r *Reader) endsEarly() { r.Fail("ends early") }

// number takes a number of n bytes.
func (r *Reader) number(n int) (v uint64) {
	b := r.next(n)
	if len(b) == 8 {
		return binary.BigEndian.Uint64(b)
	}
	for _, c := range b {
		v = v<<8 | uint64(c)
	}
	return v
}

// Array reads an array's length, at most max.
func (r *Reader) Array(max int) int {
	if r.peek() == 0x90 {
		r.pos++
		return 0
	}
	c := r.code()
	if r.err != nil {
		return 0
	}
	var n uint64
	switch {
	case c >= 0x90 && c <= 0x9f:
		n = uint64(c & 0x0f)
	case c == 0xdc:
		n = r.number(2)
	case c == 0xdd:
		n = r.number(4)
	default:
		r.Fail("type byte %#02x where an array should be", c)
	}
	if r.err != nil {
		return 0
	}
	if n > uint64(max) || n > uint64(len(r.b)) {
		r.Fail("array of %d, at most %d", n, max)
		return 0
	}
	return int(n)
}

// Tuple reads an array that must have n elements.
func (r *Reader) Tuple(n int) bool {
	if n < 16 && n <= len(r.b) && int(r.peek()) == 0x90+n {
		r.pos++
		return true
	}
	if got := r.Array(n); r.err == nil && got != n {
		r.Fail("tuple of %d, want %d", got, n)
	}
	return r.err == nil
}

// Uint reads an unsigned number, at most max. msgpack can say a thing in many ways,
// nil for 0 or -1 for 2^64-1; the protocol has one.
func (r *Reader) Uint(max uint64) uint64 {
	if n := uint64(r.peek()); n <= min(max, 0x7f) {
		r.pos++
		return n
	}
	c := r.code()
	n := uint64(c)
	switch {
	case r.err != nil:
		return 0
	case c <= 0x7f:
	case c >= 0xcc && c <= 0xcf:
		n = r.number(1 << (c - 0xcc))
	default:
		r.Fail("type byte %#02x where an unsigned number should be", c)
	}
	if r.err == nil && n > max {
		r.Fail("%d, at most %d", n, max)
	}
	if r.err != nil {
		return 0
	}
	return n
}

// Int reads a signed number.
func (r *Reader) Int() int64 {
	c := r.code()
	n := int64(int8(c))
	switch {
	case r.err != nil:
		return 0
	case c <= 0x7f, c >= 0xe0:
	case c >= 0xcc && c <= 0xcf:
		if n = int64(r.number(1 << (c - 0xcc))); n < 0 {
			r.Fail("a number beyond 63 bits")
		}
	case c >= 0xd0 && c <= 0xd3:
		size := 1 << (c - 0xd0)
		free := 64 - 8*size
		n = int64(r.number(size)<<free) >> free // sign extension
	default:
		r.Fail("type byte %#02x where a number should be", c)
	}
	if r.err != nil {
		return 0
	}
	return n
}

// Bool reads a truth value.
func (r *Reader) Bool() bool {
	c := r.code()
	if r.err == nil && c != 0xc2 && c != 0xc3 {
		r.Fail("type byte %#02x where a truth value should be", c)
	}
	return r.err == nil && c == 0xc3
}

// view reads at most max bytes and returns them without copying.
func (r *Reader) view(max int) []byte {
	if from := r.pos + 2; r.peek() == 0xc4 && from <= len(r.b) {
		if n := int(r.b[from-1]); n <= min(max, len(r.b)-from) {
			r.pos = from + n
			return r.b[from:r.pos]
		}
	}
	c := r.code()
	if r.err != nil {
		return nil
	}
	if c < 0xc4 || c > 0xc6 {
		r.Fail("type byte %#02x where bytes should be", c)
		return nil
	}
	n := r.number(1 << (c - 0xc4))
	if r.err == nil && n > uint64(max) {
		r.Fail("%d bytes, at most %d", n, max)
	}
	return r.next(int(n))
}

// Bytes reads at most max bytes. The result is a copy, or nil if empty.
func (r *Reader) Bytes(max int) []byte { return append([]byte(nil), r.view(max)...) }

// String reads at most max bytes as a string.
func (r *Reader) String(max int) string { return string(r.view(max)) }

// Fixed reads exactly len(b) bytes into b.
func (r *Reader) Fixed(b []byte) {
	got := r.view(len(b))
	if r.err == nil && len(got) != len(b) {
		r.Fail("%d bytes, want %d", len(got), len(b))
		return
	}
	copy(b, got)
}

// Skip discards one value of any kind, such as an element that a later release has added.
func (r *Reader) Skip() {
	for left := 1; left > 0 && r.err == nil; left-- {
		switch c := r.code(); {
		case c >= 0x90 && c <= 0x9f:
			left += int(c & 0x0f)
		case c == 0xdc, c == 0xdd:
			left += int(r.number(2 << (c - 0xdc)))
		case c >= 0xa0 && c <= 0xbf:
			r.next(int(c & 0x1f))
		case c >= 0xc4 && c <= 0xc6:
			r.next(int(r.number(1 << (c - 0xc4))))
		case c >= 0xd9 && c <= 0xdb:
			r.next(int(r.number(1 << (c - 0xd9))))
		case c >= 0xcc && c <= 0xd3:
			r.next(1 << (c & 3))
		}
	}
}

// A Writer builds one frame in memory.
type Writer struct {
	buf bytes.Buffer
	e   *msgpack.Encoder
}

// initialSize is enough for most records.
const initialSize = 512

// NewWriter returns an empty Writer.
func NewWriter() *Writer {
	w := &Writer{}
	w.buf.Grow(initialSize)
	w.e = msgpack.NewEncoder(&w.buf)
	w.e.UseCompactInts(true)
	return w
}

var writers = sync.Pool{New: func() any { return NewWriter() }}

// Encode returns a frame that write fills, with room for spare more bytes. It is for small frames that are made in
// great numbers: it allocates nothing else.
func Encode(spare int, write func(*Writer)) []byte {
	w := writers.Get().(*Writer)
	defer writers.Put(w)
	w.buf.Reset()
	write(w)
	return append(make([]byte, 0, w.Len()+spare), w.Frame()...)
}

// The methods of Writer write what the Reader's read. A buffer in memory takes
// every write, so they have no error to return.

func (w *Writer) must(err error) {
	if err != nil {
		panic("encode into memory: " + err.Error())
	}
}

func (w *Writer) Array(n int)    { w.must(w.e.EncodeArrayLen(n)) }
func (w *Writer) Uint(n uint64)  { w.must(w.e.EncodeUint(n)) }
func (w *Writer) Int(n int64)    { w.must(w.e.EncodeInt(n)) }
func (w *Writer) Bool(b bool)    { w.must(w.e.EncodeBool(b)) }
func (w *Writer) Bytes(b []byte) { w.must(w.e.EncodeBytesLen(len(b))); w.buf.Write(b) }

// String writes s as bin, like Bytes.
func (w *Writer) String(s string) { w.must(w.e.EncodeBytesLen(len(s))); w.buf.WriteString(s) }

// Raw appends values that another Writer wrote.
func (w *Writer) Raw(b []byte) { w.buf.Write(b) }

// Grow makes room for n more bytes.
func (w *Writer) Grow(n int) { w.buf.Grow(n) }

// Len returns how many bytes were written so far.
func (w *Writer) Len() int { return w.buf.Len() }

// Frame returns what was written. The Writer must not be used afterwards.
func (w *Writer) Frame() []byte { return w.buf.Bytes() }
