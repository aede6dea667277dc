package node

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/inline"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
)

// Small contents travel on a stream of their own, without rsync. They are staged, verified and
// applied like all others.

// inlineLimit returns the size up to which the contents of a batch may come inline; 0: none may.
func (t *tree) inlineLimit(task replica.FetchTask) int64 {
	c := t.cfg.Load()
	if task.Lane != replica.Small || len(task.Items) > c.InlineFiles || t.node.isFirstRelease(task.From) {
		return 0
	}
	return int64(c.InlineMax)
}

// pushInline sends items of a want from beneath dir, and returns which it sent. It leaves out
// what cannot be read, and what is not as its mark says; nil marks are for contents that do not change.
func (t *tree) pushInline(ctx context.Context, to signature.NodeID, w message.Want, dir *os.File, which []int, marks []signature.Stat) (sent []int, err error) {
	s, err := t.node.hub.OpenStream(ctx, to, message.Push{Tree: t.name, Batch: w.Batch, Lane: message.InlineLane}.Encode())
	if err != nil {
		return nil, err
	}
	defer s.Close()
	var largest, all int64
	for _, i := range which {
		largest, all = max(largest, w.Items[i].Size), all+w.Items[i].Size+4
	}
	out, buf := bufio.NewWriterSize(s, int(min(all, 60<<10))), make([]byte, largest)
	for _, i := range which {
		content := buf[:w.Items[i].Size]
		if m, err := inspect.ReadAt(dir, string(w.Items[i].Path), content); err != nil || marks != nil && !m.Same(marks[i]) {
			continue
		}
		if err := inline.Write(out, i, content); err != nil {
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
func (t *tree) receiveInline(ctx context.Context, r *receiving, s *session.Stream) (whole bool, refused error) {
	defer s.Close()
	if errors.Join(s.Accept(ctx), s.CloseWrite()) != nil {
		return false, nil
	}
	err := t.withDiskOnce(ctx, func(_ *inspect.Root, d *disk.Tree) error {
		staged := d.Staging()
		defer staged.Close()
		return r.inline.Read(s, func(it message.Item, content []byte) error {
			refused = staged.Write(batchName(r.want.Batch), it.Path, content)
			return refused
		})
	})
	if errors.Is(err, inline.ErrUnasked) {
		t.node.rogue(r.from, fmt.Errorf("tree %s: %w: %w", t.name, ErrProtocol, err))
	} else if refused != nil {
		t.log.Warn("cannot receive; tried again", "peer", t.node.peerName(r.from), "err", refused)
	}
	return err == nil, refused
}
