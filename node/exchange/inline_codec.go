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
)

// errUnasked is returned for a content that the want does not allow inline, or that comes twice.
var errUnasked = errors.New("content was not asked for")

// wholeOf returns a content of that size as a patch that needs no basis, without its data.
func wholeOf(size int64) *blocks.Patch {
	return &blocks.Patch{Size: size, Extents: blocks.Extents{{End: size}}}
}

func isWhole(p blocks.Patch) bool { return p.Extents.Bytes() == p.Size }

// writeInline writes the content of the want's item i.
func writeInline(w io.Writer, i int, p blocks.Patch) error {
	head := binary.BigEndian.AppendUint32(nil, uint32(i))
	if !isWhole(p) {
		if head[0] = byte(densePatch); p.Sparse {
			head[0] = byte(sparsePatch)
		}
		head = binary.BigEndian.AppendUint16(head, uint16(len(p.Extents))) // the largest patch has 4 096 blocks
		for _, e := range p.Extents {
			head = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(head, uint64(e.At)), uint64(e.End))
		}
	}
	if _, err := w.Write(head); err != nil {
		return err
	}
	_, err := w.Write(p.Data)
	return err
}

// An inlineReader reads the streams that answer one want, one after the other.
type inlineReader struct {
	want message.Want
	got  []bool
	buf  []byte
}

func newInlineReader(w message.Want) *inlineReader {
	return &inlineReader{want: w, got: make([]bool, len(w.Items))}
}

// read hands each content of a stream to take, with its index in the want. take must not keep the data.
func (r *inlineReader) read(stream io.Reader, take func(int, blocks.Patch) error) error {
	in := bufio.NewReader(stream)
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
		p, err := r.readContent(in, i, form(head[0]))
		if err != nil {
			return fmt.Errorf("content of %s: %w", r.want.Items[i].Path.Quote(), err)
		}
		if err := take(i, p); err != nil {
			return err
		}
	}
}

func (r *inlineReader) readContent(in io.Reader, i int, f form) (p blocks.Patch, err error) {
	p = *wholeOf(r.want.Items[i].Size)
	limit := r.want.Inline
	if f != wholeFile {
		limit, p.Sparse = r.want.PatchLimit(i), f == sparsePatch
		if p.Extents, err = readExtents(in, p.Size); err != nil {
			return p, err
		}
	}
	size := p.Extents.Bytes()
	if f > sparsePatch || limit == 0 || size > limit {
		return p, fmt.Errorf("%w: %d bytes in form %d", errUnasked, size, f)
	}
	if int64(len(r.buf)) < size {
		r.buf = make([]byte, size)
	}
	p.Data = r.buf[:size]
	_, err = io.ReadFull(in, p.Data)
	return p, err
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
