package exchange

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/rsync"
	"github.com/clsync/clsync/transfer/session"
)

// rsync carries whatever is too large to come inline, including the data of large patches. The sender writes that into
// a patch file and pushes it, and the extents follow inline. So rsync reads no unchanged block and no hole.

// patchFileLimit returns how large a patch file for these items may be. One that breaks off is not resumed. So later
// ones are no larger than what any broken transfer may lose (I1).
func patchFileLimit(items []message.Item, inline int64, brokeOff bool) int64 {
	var largest, growth int64
	for _, it := range items {
		largest = max(largest, it.Size)
		for _, from := range []blocks.ID{it.Basis, it.Former} {
			if from.Size > 0 {
				growth = max(growth, it.Size-from.Size)
			}
		}
	}
	switch {
	case largest < blocks.MarkedSize && growth <= inline:
		return 0
	case brokeOff:
		return max(partialFrom, resumeFrom(largest))
	}
	return message.MaxPatchFile
}

// brokeOffFor is how long a patch file that broke off is remembered.
const brokeOffFor = 24 * time.Hour

func (x *Exchange) noteBrokeOff() { x.brokeOff.Store(clock.Now().UnixNano()) }

func (x *Exchange) brokeOffLately() bool {
	return clock.Now().Sub(time.Unix(0, x.brokeOff.Load())) < brokeOffFor
}

// NoteLeftover takes the name of a batch that was in staging at the start.
func (x *Exchange) NoteLeftover(batch string) {
	if strings.HasSuffix(batch, patchSuffix) && !strings.HasPrefix(batch, servingPrefix) {
		x.noteBrokeOff()
	}
}

// endPatchFile removes the patch file of a want that has ended, if one came. answers is nil if the sender has not answered.
func (x *Exchange) endPatchFile(ctx context.Context, r *receiving, answers []message.Answer) {
	if r.runs[message.PatchLane] == 0 {
		return
	}
	if answers == nil || r.broken || slices.Contains(answers, message.Failed) {
		x.noteBrokeOff()
	}
	x.root.RemoveBatch(ctx, root.BatchName(r.want.Batch)+patchSuffix)
}

// spareRoom returns how much a patch file may take of this disk. Several may be there at once.
func (x *Exchange) spareRoom(top *inspect.Root) int64 {
	room, _, _ := x.root.Room(top, true) // 0 on an error
	return max(0, room-x.root.Arriving()) / maxServing
}

// patchSuffix follows a batch's name in that of the folder for its patch file.
const patchSuffix = "-patch"

// errNoPatchFile says that this disk does not take a patch file.
var errNoPatchFile = errors.New("no patch file can be written")

// pushPatchFile sends the data of the patches for items of a want, and returns the items that it sent. Like pushInline,
// it skips files that are unreadable or no longer have the content.
func (x *Exchange) pushPatchFile(ctx context.Context, to signature.NodeID, w plan, dir *os.File, which []int, stats []signature.Stat) (sent []int, err error) {
	d, err := x.root.Open(w.top)
	if err != nil {
		return nil, errors.Join(errNoPatchFile, err)
	}
	defer d.Close()
	folder, f, err := d.CreatePatchFile(servingBatch(to, w.Batch) + patchSuffix)
	if err != nil {
		return nil, errors.Join(errNoPatchFile, err)
	}
	defer folder.Close()
	sent, err = writePatchFile(ctx, f, w, dir, which, stats)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, errors.Join(errNoPatchFile, err)
	}
	if len(sent) == 0 {
		return nil, nil
	}
	fail.Point(fail.PatchWritten)
	push := message.Push{Tree: x.tree.Name, Batch: w.Batch, Lane: message.PatchLane}
	_, err = x.runRsync(ctx, to, push, rsync.SendSpec{Dir: folder.File, Lane: rsync.Small, Names: []signature.Path{disk.PatchFile}})
	return sent, err
}

// writePatchFile fills an empty patch file, and returns the items whose data it has.
func writePatchFile(ctx context.Context, f *os.File, w plan, dir *os.File, which []int, stats []signature.Stat) (written []int, err error) {
	ctx, cancel := context.WithTimeout(ctx, prepareTime)
	defer cancel()
	var size int64
	for _, i := range which {
		src, err := inspect.OpenFileAt(dir, string(w.Items[i].Path))
		if err != nil {
			continue
		}
		n, err := io.Copy(io.NewOffsetWriter(f, size), w.inline[i].Extents.Of(ctxReader{ctx, src}))
		m, unknown := inspect.Fstat(src)
		if err := errors.Join(err, src.Close()); err != nil {
			return nil, err
		}
		if unknown == nil && n == w.bytes(i) && w.stillHas(ctx, dir, i, m, stats) {
			written, size = append(written, i), size+n
		}
	}
	return written, f.Truncate(size)
}

// receivePatchFile runs the receiving rsync for a patch file, which replaces an earlier one of the batch.
func (x *Exchange) receivePatchFile(ctx context.Context, p message.Push, r *receiving, s *session.Stream) error {
	folder := root.BatchName(p.Batch) + patchSuffix
	if err := x.root.UseOnce(ctx, func(_ *inspect.Root, d *disk.Tree) error { return d.ClearUncollected(folder) }); err != nil {
		return x.unusableStaging(ctx, s, err)
	}
	_, err := x.runReceiver(ctx, r, p, s, rsyncRun{lane: rsync.Small, folder: folder, items: []message.Item{{Path: disk.PatchFile, Size: r.want.PatchFile}}})
	fail.Point(fail.PatchReceived)
	return err
}

// A patchFile hands out the data of the patches on one inline stream, in their order.
type patchFile struct {
	open func() (*os.File, error)
	f    *os.File
	at   int64
}

// next returns the next n bytes, or false if the sender has not brought them.
func (p *patchFile) next(n int64) (io.Reader, bool) {
	if p.at += n; p.f == nil {
		var err error
		if p.f, err = p.open(); err != nil {
			return nil, false
		}
	}
	m, err := inspect.Fstat(p.f)
	return io.NewSectionReader(p.f, p.at-n, n), err == nil && m.Size >= p.at
}

func (p *patchFile) close() {
	if p.f != nil {
		p.f.Close()
	}
}
