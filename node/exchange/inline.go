package exchange

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
)

// Small contents travel on a stream of their own, since starting rsync costs far more than they do.
// They are staged, verified and applied like all others.
//
// Each content is its index in the want (4 bytes, big endian), then as many bytes as the want says. So
// the sender names neither a path nor a length, and cannot send more than was asked for.

// inlineLimit returns the size up to which the contents of a batch may come inline; 0: none may.
func (x *Exchange) inlineLimit(task replica.FetchTask) int64 {
	c := x.tree.Config()
	if len(task.Items) > c.InlineFiles || x.node.IsFirstRelease(task.From) {
		return 0
	}
	return int64(c.InlineMax)
}

// pushInline sends items of a want from beneath dir, and returns which it sent. It skips files that
// are unreadable or differ from their stat. stats is nil for contents that cannot change.
func (x *Exchange) pushInline(ctx context.Context, to signature.NodeID, w message.Want, dir *os.File, which []int, stats []signature.Stat) (sent []int, err error) {
	s, err := x.node.Hub().OpenStream(ctx, to, message.Push{Tree: x.tree.Name, Batch: w.Batch, Lane: message.InlineLane}.Encode())
	if err != nil {
		return nil, err
	}
	defer s.Close()
	var largest, all int64
	for _, i := range which {
		largest, all = max(largest, w.InlineSize(i)), all+w.InlineSize(i)+4
	}
	out, buf := bufio.NewWriterSize(s, int(min(all, 60<<10))), make([]byte, largest)
	for _, i := range which {
		content := buf[:w.InlineSize(i)]
		if m, err := inspect.ReadEnd(dir, string(w.Items[i].Path), w.Items[i].From, content); err != nil || stats != nil && !m.Same(stats[i]) {
			continue
		}
		if err := writeInline(out, i, content); err != nil {
			return nil, err
		}
		sent = append(sent, i)
	}
	if err := errors.Join(out.Flush(), s.CloseWrite()); err != nil {
		return nil, err
	}
	return sent, nil
}

// receiveInline stages what a stream brings. whole is false if it broke off; refused is why this
// disk does not take the contents, as for runReceiver.
func (x *Exchange) receiveInline(ctx context.Context, r *receiving, s *session.Stream) (whole bool, refused error) {
	defer s.Close()
	if errors.Join(s.Accept(ctx), s.CloseWrite()) != nil {
		return false, nil
	}
	err := x.root.UseOnce(ctx, func(_ *inspect.Root, d *disk.Tree) error {
		staged, batch := d.Staging(), root.BatchName(r.want.Batch)
		defer staged.Close()
		return r.inline.read(s, func(i int, content []byte) error {
			if it, w := &r.items[i], &r.written[i]; r.want.Items[i].From > 0 {
				*w, refused = x.stageAppended(ctx, staged, batch, *it, content)
			} else if w.stat, refused = staged.Write(batch, it.Path, content, it.Likely); refused == nil {
				w.hash = signature.HashOf(content)
			}
			return refused
		})
	})
	if errors.Is(err, errUnasked) {
		x.node.Expel(r.from, fmt.Errorf("tree %s: %w: %w", x.tree.Name, shell.ErrProtocol, err))
	} else if refused != nil {
		x.tree.Log.Warn("cannot receive; tried again", "peer", x.node.PeerName(r.from), "err", refused)
	}
	return err == nil, refused
}

// errUnasked is returned for a content that the want does not allow inline, or that comes twice.
var errUnasked = errors.New("content was not asked for")

// writeInline writes the content of the want's item i.
func writeInline(w io.Writer, i int, content []byte) error {
	if _, err := w.Write(binary.BigEndian.AppendUint32(nil, uint32(i))); err != nil {
		return err
	}
	_, err := w.Write(content)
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

// read hands each content of a stream to take, with its index in the want. take must not keep the bytes.
func (r *inlineReader) read(stream io.Reader, take func(int, []byte) error) error {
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
			return fmt.Errorf("%w: item %d", errUnasked, i)
		}
		r.got[i] = true
		it, size := r.want.Items[i], r.want.InlineSize(int(i))
		if int64(len(r.buf)) < size {
			r.buf = make([]byte, size)
		}
		if _, err := io.ReadFull(in, r.buf[:size]); err != nil {
			return fmt.Errorf("content of %s: %w", it.Path.Quote(), err)
		}
		if err := take(int(i), r.buf[:size]); err != nil {
			return err
		}
	}
}
