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
)

// chunk is how much is read between two checks of the context.
const chunk = 1 << 20

var chunks = sync.Pool{New: func() any { b := make([]byte, chunk); return &b }}

// HashContent reads r to its end and returns the hash and the number of bytes. It reads the next chunk
// while it hashes one, which hides the time of reading, or of a copy that r makes on the way.
func HashContent(ctx context.Context, r io.Reader) (signature.Hash, int64, error) {
	buf, next := chunks.Get().(*[]byte), chunks.Get().(*[]byte)
	defer chunks.Put(buf)
	defer chunks.Put(next)
	sum := sha256.New()
	var size int64
	var n int
	err := ctx.Err()
	if err == nil {
		n, err = io.ReadFull(r, *buf)
	}
	for ; err == nil; buf, next = next, buf {
		var reading sync.WaitGroup
		reading.Go(func() { n, err = io.ReadFull(r, *next) })
		sum.Write(*buf)
		size += chunk
		reading.Wait()
		err = cmp.Or(ctx.Err(), err)
	}
	if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return signature.Hash{}, 0, fmt.Errorf("hash: %w", err)
	}
	sum.Write((*buf)[:n])
	h := signature.Hash{Algorithm: signature.SHA256}
	sum.Sum(h.Sum[:0])
	return h, size + int64(n), nil
}
