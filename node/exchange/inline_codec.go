package exchange

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/transfer/message"
)

// On an inline stream each content begins with its index in the want. So the sender names no path, and
// cannot send more than was asked for. PROTOCOL.md 7.2 has the format.

// A form says how a content is sent.
type form uint8

const (
	wholeFile form = iota
	densePatch
	sparsePatch
	blankPatch

	// These are added to the form of a patch.
	inPatchFile form = 4
	ofFormer    form = 8
)

// An inlined is a content as it travels on an inline stream.
type inlined struct {
	blocks.Patch
	ofFormer bool   // it is laid over the item's former file, not its basis
	filed    bool   // its data is in the patch file
	data     []byte // otherwise
}

// dataLen is the length of data.
func (c inlined) dataLen() int64 {
	if c.filed {
		return 0
	}
	return c.Extents.Bytes()
}

func (c inlined) isWhole() bool { return c.dataLen() == c.Size && !c.filed }

func (c inlined) form() (f form) {
	switch {
	case c.isWhole():
		return wholeFile
	case c.Blank:
		f = blankPatch
	case c.Sparse:
		f = sparsePatch
	default:
		f = densePatch
	}
	if c.filed {
		f += inPatchFile
	}
	if c.ofFormer {
		f += ofFormer
	}
	return f
}

// errUnasked is returned for a content that the want does not allow inline, or that comes twice.
var errUnasked = errors.New("content was not asked for")

// wholeOf returns a content of that size as a patch that needs no basis, without its data.
func wholeOf(size int64) *inlined {
	return &inlined{Size: size, Extents: blocks.Extents{{End: size}}}
}

// writeInline writes the content of the want's item i.
func writeInline(w io.Writer, i int, c inlined) error {
	head := binary.BigEndian.AppendUint32(nil, uint32(i))
	if head[0] = byte(c.form()); !c.isWhole() {
		head = appendExtents(appendExtents(head, c.Zeros), c.Extents)
	}
	if _, err := w.Write(head); err != nil {
		return err
	}
	_, err := w.Write(c.data)
	return err
}

func appendExtents(b []byte, extents blocks.Extents) []byte {
	b = binary.BigEndian.AppendUint16(b, uint16(len(extents))) // blocks.MaxExtents fits
	for _, e := range extents {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(e.At)), uint64(e.End))
	}
	return b
}

// An inlineReader reads the streams that answer one want, one after the other.
type inlineReader struct {
	want  message.Want
	got   []bool
	buf   []byte
	filed int64 // bytes that this stream has taken of the patch file
}

func newInlineReader(w message.Want) *inlineReader {
	return &inlineReader{want: w, got: make([]bool, len(w.Items))}
}

// read hands each content of a stream to take, with its index in the want. take must not keep the data.
func (r *inlineReader) read(stream io.Reader, take func(int, inlined) error) error {
	in := bufio.NewReader(stream)
	r.filed = 0
	for {
		var head [4]byte
		if _, err := io.ReadFull(in, head[:]); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		i := int(binary.BigEndian.Uint32(head[:]) & 0xffffff)
		if i >= len(r.got) || r.got[i] {
			return fmt.Errorf("%w: item %d", errUnasked, i)
		}
		r.got[i] = true
		c, err := r.readContent(in, i, form(head[0]))
		if err != nil {
			return fmt.Errorf("content of %s: %w", r.want.Items[i].Path.Quote(), err)
		}
		if err := take(i, c); err != nil {
			return err
		}
	}
}

func (r *inlineReader) readContent(in io.Reader, i int, f form) (c inlined, err error) {
	c = *wholeOf(r.want.Items[i].Size)
	if f != wholeFile {
		kind := f &^ (inPatchFile | ofFormer)
		c.Blank, c.filed, c.ofFormer = kind == blankPatch, f&inPatchFile != 0, f&ofFormer != 0
		if c.Zeros, err = readExtents(in, c.Size); err != nil {
			return c, err
		}
		c.Sparse = kind == sparsePatch || c.Blank && len(c.Zeros) == 0
		if c.Extents, err = readExtents(in, c.Size); err != nil {
			return c, err
		}
	}
	size := c.Extents.Bytes()
	if limit := r.limit(i, f); limit < 0 || size > limit {
		return c, fmt.Errorf("%w: %d bytes in form %d", errUnasked, size, f)
	}
	if c.filed {
		r.filed += size
		return c, nil
	}
	if int64(len(r.buf)) < size {
		r.buf = make([]byte, size)
	}
	c.data = r.buf[:size]
	_, err = io.ReadFull(in, c.data)
	return c, err
}

// limit returns how many bytes of data item i may have in a form; -1: it may not come in that form.
func (r *inlineReader) limit(i int, f form) int64 {
	w, basis := r.want, r.want.Items[i].Basis
	if f&ofFormer != 0 {
		basis = w.Items[i].Former
	}
	kind, filing := f&^(inPatchFile|ofFormer), w.PatchFile > 0
	based := basis.Size > 0 && (kind == densePatch || kind == sparsePatch)
	switch {
	case f == wholeFile && w.Inline > 0, f == blankPatch && filing:
		return w.Inline
	case based && f&inPatchFile == 0:
		return w.PatchLimit(i)
	case filing && (based || f == inPatchFile+blankPatch):
		return w.PatchFile - r.filed
	}
	return -1
}

// readExtents reads the extents of a patch for a content of that size.
func readExtents(in io.Reader, size int64) (blocks.Extents, error) {
	var n uint16
	if err := binary.Read(in, binary.BigEndian, &n); err != nil {
		return nil, err
	}
	extents := make(blocks.Extents, n)
	if err := binary.Read(in, binary.BigEndian, extents); err != nil {
		return nil, err
	}
	var done int64
	for _, e := range extents {
		if e.At < done || e.End <= e.At || e.End > size {
			return nil, fmt.Errorf("%w: bytes %d to %d", errUnasked, e.At, e.End)
		}
		done = e.End
	}
	return extents, nil
}
