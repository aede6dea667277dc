package inspect

import (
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

// HashContent reads r to its end and returns the hash and the number of bytes.
func HashContent(ctx context.Context, r io.Reader) (signature.Hash, int64, error) {
	buf := chunks.Get().(*[]byte)
	defer chunks.Put(buf)
	sum := sha256.New()
	var size int64
	for {
		if err := ctx.Err(); err != nil {
			return signature.Hash{}, 0, fmt.Errorf("hash: %w", err)
		}
		n, err := io.ReadFull(r, *buf)
		sum.Write((*buf)[:n])
		size += int64(n)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			h := signature.Hash{Algorithm: signature.SHA256}
			sum.Sum(h.Sum[:0])
			return h, size, nil
		}
		if err != nil {
			return signature.Hash{}, 0, fmt.Errorf("hash: %w", err)
		}
	}
}
