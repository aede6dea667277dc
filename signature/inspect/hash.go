package inspect

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
)

// chunk is how much is read between two checks of the context.
const chunk = 1 << 20

var chunks = sync.Pool{New: func() any { b := make([]byte, chunk); return &b }}

// HashBytes returns the hash of a content, and remembers its block sums.
func (r *Root) HashBytes(content []byte) signature.Hash {
	h, sums := signature.HashOf(content), blocks.NewSums(int64(len(content)))
	sums.Write(content)
	r.cfg.Blocks.Add(h, sums)
	return h
}

// HashContent reads a content to its end and returns the hash and the number of bytes. If that is the
// expected size, it remembers the block sums.
func (r *Root) HashContent(ctx context.Context, content io.Reader, size int64) (signature.Hash, int64, error) {
	sums := blocks.NewSums(size)
	h, n, err := hashContent(ctx, io.TeeReader(content, sums))
	if err == nil {
		r.cfg.Blocks.Add(h, sums)
	}
	return h, n, err
}

// readAhead is how many chunks may wait to be hashed. With fewer, reading and hashing wait for each other.
const readAhead = 4

// hashContent reads r to its end and returns the hash and the number of bytes. Another goroutine
// hashes meanwhile, which hides the time of reading, or of a copy that r makes on the way.
func hashContent(ctx context.Context, r io.Reader) (h signature.Hash, size int64, err error) {
	sum, full := sha256.New(), make(chan *[]byte, readAhead)
	var hashing sync.WaitGroup
	buf, n := chunks.Get().(*[]byte), 0
	for err = ctx.Err(); err == nil; err = cmp.Or(ctx.Err(), err) {
		if n, err = io.ReadFull(r, *buf); err != nil {
			continue
		}
		if size == 0 {
			hashing.Go(func() {
				for buf := range full {
					sum.Write(*buf)
					chunks.Put(buf)
				}
			})
		}
		full <- buf
		buf, size = chunks.Get().(*[]byte), size+chunk
	}
	defer chunks.Put(buf)
	close(full)
	hashing.Wait()
	if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return h, 0, fmt.Errorf("hash: %w", err)
	}
	sum.Write((*buf)[:n])
	h.Algorithm = signature.SHA256
	sum.Sum(h.Sum[:0])
	return h, size + int64(n), nil
}
