package exchange

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
)

// Small contents and patches travel on a stream of their own, since starting rsync costs far more than they do.
// They are staged, verified and applied like all others.

// inlineLimit returns the size up to which the contents of a batch may come inline; 0: none may.
func (x *Exchange) inlineLimit(task replica.FetchTask) int64 {
	c := x.tree.Config()
	if len(task.Items) > c.InlineFiles || x.node.IsFirstRelease(task.From) {
		return 0
	}
	return int64(c.InlineMax)
}

// pushInline sends items of a want from beneath dir as planned, and returns which it sent. It skips files that
// are unreadable or no longer have the content. stats is nil for contents that cannot change.
func (x *Exchange) pushInline(ctx context.Context, to signature.NodeID, w plan, dir *os.File, which []int, stats []signature.Stat) (sent []int, err error) {
	s, err := x.node.Hub().OpenStream(ctx, to, message.Push{Tree: x.tree.Name, Batch: w.Batch, Lane: message.InlineLane}.Encode())
	if err != nil {
		return nil, err
	}
	defer s.Close()
	var largest, all int64
	for _, i := range which {
		largest, all = max(largest, w.inline[i].dataLen()), all+w.inline[i].dataLen()+4
	}
	out, buf := bufio.NewWriterSize(s, int(min(all+1<<10, 60<<10))), make([]byte, largest)
	for _, i := range which {
		c := *w.inline[i]
		if c.data = buf[:c.dataLen()]; !c.filed {
			if m, err := inspect.ReadExtents(dir, string(w.Items[i].Path), c.Extents, c.data); err != nil || !w.stillHas(ctx, dir, i, m, stats) {
				continue
			}
		}
		if err := writeInline(out, i, c); err != nil {
			return nil, err
		}
		sent = append(sent, i)
	}
	if err := errors.Join(out.Flush(), s.CloseWrite()); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(sent, w.takesLong) {
		if _, _, err := s.Exit(); !errors.Is(err, session.ErrNoExit) { // the peer closes the stream when it has staged all
			return nil, err
		}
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
	err := x.root.UseOnce(ctx, func(top *inspect.Root, d *disk.Tree) error {
		staged, batch := d.Staging(), root.BatchName(r.want.Batch)
		defer staged.Close()
		file := patchFile{open: func() (*os.File, error) { return d.OpenPatchFile(batch + patchSuffix) }}
		defer file.close()
		return r.inline.read(s, func(i int, c inlined) error {
			if it, w := &r.items[i], &r.written[i]; !c.isWhole() {
				c.Sparse = c.Sparse || r.isTight(it.Path) // preallocated space may have counted as a hole when room was allotted
				*w, refused = stagePatched(ctx, staged, batch, *it, c, &file, r.formers[it.Path].file)
			} else if w.stat, refused = staged.Write(batch, it.Path, c.data, it.Likely); refused == nil {
				w.hash = top.HashBytes(c.data)
			}
			return refused
		})
	})
	if errors.Is(err, errUnasked) {
		x.node.Expel(r.from, fmt.Errorf("tree %s: %w: %w", x.tree.Name, shell.ErrProtocol, err))
	} else if refused != nil && !errors.Is(refused, context.Canceled) {
		x.tree.Log.Warn("cannot receive; tried again", "peer", x.node.PeerName(r.from), "err", refused)
	}
	return err == nil, refused
}
