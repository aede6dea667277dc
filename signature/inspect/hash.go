package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
)

// chunk is how much is read between two checks of the context.
const chunk = blocks.Chunk

var chunks = sync.Pool{New: func() any { b := make([]byte, chunk); return &b }}

// HashBytes returns the hash of a content, and remembers its block sums.
func (r *Root) HashBytes(content []byte) signature.Hash {
	h, sums := signature.HashOf(content), blocks.NewSums(int64(len(content)))
	sums.Write(content)
	r.cfg.Blocks.Add(h, sums)
	return h
}

// readAhead is how many chunks may wait for each stage of HashContent. With fewer, the stages wait for each other.
const readAhead = 4

// A taggedChunk is on its way through those stages.
type taggedChunk struct {
	buf *[]byte
	tag blocks.Tag
}

// HashContent reads a content to its end, blocks.Chunk bytes at a time, and returns the hash and the number of bytes.
// If that is the expected size, it remembers the block sums.
//
// One goroutine takes sums and tags, and another hashes. That hides the time of reading, or of a copy that
// content makes on the way.
func (r *Root) HashContent(ctx context.Context, content io.Reader, size int64) (h signature.Hash, read int64, err error) {
	sums, digest := blocks.NewSums(size), r.cfg.Blocks.NewDigest()
	full, tagged := make(chan *[]byte, readAhead), make(chan taggedChunk, readAhead)
	var stages sync.WaitGroup
	buf, n := chunks.Get().(*[]byte), 0
	for err = ctx.Err(); err == nil; err = cmp.Or(ctx.Err(), err) {
		if n, err = io.ReadFull(content, *buf); err != nil {
			continue
		}
		if read == 0 {
			stages.Go(func() { r.tagChunks(full, sums, tagged) })
			stages.Go(func() {
				for c := range tagged {
					digest.Write(*c.buf, c.tag)
					chunks.Put(c.buf)
				}
			})
		}
		full <- buf
		buf, read = chunks.Get().(*[]byte), read+chunk
	}
	defer chunks.Put(buf)
	close(full)
	stages.Wait()
	if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return h, 0, fmt.Errorf("hash: %w", err)
	}
	sums.Write((*buf)[:n])
	digest.Write((*buf)[:n], blocks.Tag{})
	h = digest.Sum()
	r.cfg.Blocks.Add(h, sums)
	return h, read + int64(n), nil
}

func (r *Root) tagChunks(full <-chan *[]byte, sums *blocks.Sums, tagged chan<- taggedChunk) {
	defer close(tagged)
	var at int64
	for buf := range full {
		sums.Write(*buf)
		c := taggedChunk{buf: buf}
		if at += chunk; r.cfg.Blocks != nil && at <= blocks.Tagged() {
			c.tag = blocks.TagOf(*buf)
		}
		tagged <- c
	}
}
