// Package inline is the format in which small contents travel on a stream without rsync, whose
// start costs far more than they do.
//
// Each content is its place in the want (4 bytes, big endian) and then as many bytes as the want
// says. The sender so names neither a path nor a length, and cannot send more than was asked for.
package inline

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/clsync/clsync/transfer/message"
)

// ErrUnasked is returned for a content that the want does not allow inline, or that comes twice.
var ErrUnasked = errors.New("content was not asked for")

// Write writes the content of the want's item i.
func Write(w io.Writer, i int, content []byte) error {
	if _, err := w.Write(binary.BigEndian.AppendUint32(nil, uint32(i))); err != nil {
		return err
	}
	_, err := w.Write(content)
	return err
}

// A Reader reads the streams that answer one want, one after the other.
type Reader struct {
	want message.Want
	got  []bool
	buf  []byte
}

// NewReader returns the Reader of a want.
func NewReader(w message.Want) *Reader { return &Reader{want: w, got: make([]bool, len(w.Items))} }

// Read hands each content of a stream to take, which must not keep the bytes.
func (r *Reader) Read(stream io.Reader, take func(message.Item, []byte) error) error {
	in := bufio.NewReader(stream)
	for {
		var head [4]byte
		if _, err := io.ReadFull(in, head[:]); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		i := binary.BigEndian.Uint32(head[:])
		if uint64(i) >= uint64(len(r.got)) || r.got[i] || !r.want.Inlines(int(i)) {
			return fmt.Errorf("%w: item %d", ErrUnasked, i)
		}
		r.got[i] = true
		it := r.want.Items[i]
		if int64(len(r.buf)) < it.Size {
			r.buf = make([]byte, it.Size)
		}
		if _, err := io.ReadFull(in, r.buf[:it.Size]); err != nil {
			return fmt.Errorf("content of %s: %w", it.Path.Quote(), err)
		}
		if err := take(it, r.buf[:it.Size]); err != nil {
			return err
		}
	}
}
