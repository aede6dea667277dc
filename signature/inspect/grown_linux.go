package inspect

import (
	"bytes"
	"context"
	"io"

	"github.com/clsync/clsync/signature"
)

// A busy log may pause long enough to be read, but not to be hashed, which takes many times as long.
// So a file that has grown is copied into memory, and hashed after its inspection.

// maxHeld bounds that copy. HashContent holds about as much.
const maxHeld = 2 * readAhead * chunk

// inspectGrown is inspect for a live file that had the signature was.
func (r *Root) inspectGrown(ctx context.Context, p signature.Path, was signature.Signature, know func(signature.Stat) (Known, bool)) signature.Inspection {
	var held heldContent
	defer held.release()
	l := r.inspect(ctx, p, func(ctx context.Context, fd int, size int64) (signature.Hash, error) {
		if was.Type != signature.File || size <= was.Size || size > maxHeld {
			return r.hashLive(ctx, fd, size)
		}
		return signature.Hash{}, held.read(fd, size)
	}, know)
	if l.Err != nil || len(held.parts) == 0 {
		return l
	}
	var err error
	if l.Sig.Hash, _, err = r.HashContent(ctx, io.MultiReader(held.parts...), l.Sig.Size); err != nil {
		return failedInspection(p, err)
	}
	return l
}

// A heldContent is the content of a file in pooled chunks.
type heldContent struct {
	chunks []*[]byte
	parts  []io.Reader
}

func (c *heldContent) read(fd int, size int64) error {
	err := awaitWrites(fd)
	for at := int64(0); at < size && err == nil; at += chunk {
		buf := chunks.Get().(*[]byte)
		part := (*buf)[:min(size-at, chunk)]
		c.chunks, c.parts = append(c.chunks, buf), append(c.parts, bytes.NewReader(part))
		err = readExactly(fd, at, part, len(part))
	}
	return err
}

func (c *heldContent) release() {
	for _, buf := range c.chunks {
		chunks.Put(buf)
	}
}
