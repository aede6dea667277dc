package disk

import (
	"context"
	"io"
	"os"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/inspect"
)

// aheadEvery is the pause of HashAhead when it has caught up with rsync.
const aheadEvery = 20 * time.Millisecond

// HashAhead hashes the file that rsync is writing for p while it grows, until it has that size or ctx ends.
//
// The hash proves nothing, since rsync may still change the file. But it leaves midstates, with which Collect
// need only recognise the chunks. So after an error Collect merely takes longer.
func (s *Staging) HashAhead(ctx context.Context, batch string, p signature.Path, size int64) error {
	f, err := s.openUnfinished(batch, p)
	for ; inspect.IsAbsent(err); f, err = s.openUnfinished(batch, p) {
		if err := awaitRsync(ctx); err != nil {
			return err
		}
	}
	if err != nil {
		return err
	}
	defer f.Close()
	_, _, err = s.t.root.HashContent(ctx, io.LimitReader(growingFile{ctx, contentOf(f)}, min(size, blocks.Tagged())), 0)
	return err
}

func (s *Staging) openUnfinished(batch string, p signature.Path) (*os.File, error) {
	dir, name, err := s.findUnfinished(batch, p)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return inspect.OpenFileAt(dir, name)
}

// A growingFile waits for more at its end.
type growingFile struct {
	ctx context.Context
	f   io.Reader
}

func (g growingFile) Read(b []byte) (int, error) {
	n, err := g.f.Read(b)
	if err == io.EOF {
		err = awaitRsync(g.ctx)
	}
	return n, err
}

func awaitRsync(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(aheadEvery):
		return nil
	}
}
