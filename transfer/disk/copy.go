package disk

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/inspect"
)

// copyHashed fills an empty file with src as a patch changes it, and returns the hash
// of what it has then. It reads the content once, whether the file system can clone it or not. A blank patch needs no src:
// with holes it is laid over the empty file, and without them its zeros are hashed as they are written.
func (t *Tree) copyHashed(ctx context.Context, dst, src *os.File, p blocks.Patch) (signature.Hash, error) {
	if p.Blank && p.Sparse || !p.Blank && clone(dst, src) == nil {
		if err := patchInPlace(ctx, dst, p); err != nil {
			return signature.Hash{}, err
		}
		h, _, err := t.root.HashContent(ctx, contentOf(dst), p.Size)
		return h, err
	}
	var to io.Writer = dst
	if p.Sparse {
		to = &sparseWriter{f: dst}
	}
	h, n, err := t.root.HashContent(ctx, io.TeeReader(fullReader{p.Over(contentOf(src))}, to), p.Size)
	return h, errors.Join(err, dst.Truncate(n))
}

// contentOf returns a reader of a file from its beginning, which does not read holes.
func contentOf(f *os.File) *io.SectionReader {
	return io.NewSectionReader(inspect.SkipHoles(int(f.Fd())), 0, math.MaxInt64)
}

// unpatched returns the patch that leaves the first size bytes of src as they are.
func unpatched(src *os.File, size int64) blocks.Patch {
	return blocks.Patch{Size: size, Sparse: hasHole(src, size)}
}

// A fullReader fills each buffer, so that what is written from it begins with a block of the disk.
type fullReader struct{ r io.Reader }

func (f fullReader) Read(b []byte) (int, error) {
	n, err := io.ReadFull(f.r, b)
	if err == io.ErrUnexpectedEOF {
		err = nil
	}
	return n, err
}

// zeros is a block of the disk that may be a hole.
var zeros [4096]byte

func patchInPlace(ctx context.Context, f *os.File, p blocks.Patch) error {
	if err := f.Truncate(p.Size); err != nil {
		return err
	}
	for _, e := range p.Zeros {
		if err := makeZeros(ctx, f, e, p.Sparse); err != nil {
			return err
		}
	}
	buf := make([]byte, min(p.Extents.Bytes(), blocks.Chunk))
	for _, e := range p.Extents {
		for at := e.At; at < e.End; {
			data := buf[:min(e.End-at, blocks.Chunk-at%blocks.Chunk)]
			if _, err := io.ReadFull(p.Data, data); err != nil {
				return fmt.Errorf("read patch: %w", err)
			}
			if err := overwrite(f, at, data, p.Sparse); err != nil {
				return err
			}
			at += int64(len(data))
		}
	}
	return nil
}

// makeZeros turns an extent into zeros. If sparse, it becomes a hole where the file system can punch one.
func makeZeros(ctx context.Context, f *os.File, e blocks.Extent, sparse bool) error {
	if sparse {
		if err := punchHole(f, e.At, e.End-e.At); !errors.Is(err, unix.EOPNOTSUPP) {
			return err
		}
	}
	buf := make([]byte, min(e.End-e.At, blocks.Chunk))
	for at := e.At; at < e.End; at += blocks.Chunk {
		if _, err := f.WriteAt(buf[:min(e.End-at, blocks.Chunk)], at); err != nil || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
	}
	return nil
}

func punchHole(f *os.File, at, length int64) error {
	if err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, at, length); err != nil {
		return fmt.Errorf("punch a hole: %w", err)
	}
	return nil
}

// overwrite writes data at an offset. If sparse, its blocks of zeros become holes.
func overwrite(f *os.File, at int64, data []byte, sparse bool) error {
	const block = int64(len(zeros))
	if _, err := f.WriteAt(data, at); err != nil {
		return err
	}
	for i := (block - at%block) % block; sparse && i < int64(len(data)); i += block {
		from := i
		for bytes.HasPrefix(data[i:], zeros[:]) {
			i += block
		}
		if i == from {
			continue
		}
		if err := punchHole(f, at+from, i-from); err != nil && !errors.Is(err, unix.EOPNOTSUPP) {
			return err
		}
	}
	return nil
}

// A sparseWriter fills an empty file, and leaves holes for blocks of zeros as rsync --sparse does.
type sparseWriter struct {
	f    *os.File
	size int64
}

func (w *sparseWriter) Write(b []byte) (int, error) {
	from := 0 // what comes before is written
	for at := 0; at+len(zeros) <= len(b); at += len(zeros) {
		if bytes.HasPrefix(b[at:], zeros[:]) {
			if _, err := w.f.WriteAt(b[from:at], w.size+int64(from)); err != nil {
				return 0, err
			}
			from = at + len(zeros)
		}
	}
	var err error
	if rest := b[from:]; bytes.HasPrefix(zeros[:], rest) {
		err = w.f.Truncate(w.size + int64(len(b)))
	} else {
		_, err = w.f.WriteAt(rest, w.size+int64(from))
	}
	if err != nil {
		return 0, err
	}
	w.size += int64(len(b))
	return len(b), nil
}

// copyContent clones src if the file system can, and otherwise copies it, preserving holes.
func copyContent(ctx context.Context, dst, src *os.File, size int64) (cloned bool, err error) {
	if clone(dst, src) == nil {
		return true, nil // the hash will show whether it is right
	}
	return false, copyData(ctx, dst, src, 0, size)
}

// copyData gives dst that size, and copies the data of src from an offset on.
func copyData(ctx context.Context, dst, src *os.File, from, size int64) error {
	if err := dst.Truncate(size); err != nil {
		return err
	}
	return eachData(ctx, src, from, size, func(start, end int64) error {
		for _, f := range []*os.File{src, dst} {
			if _, err := f.Seek(start, io.SeekStart); err != nil {
				return err
			}
		}
		// From file to file the kernel copies by itself.
		_, err := io.Copy(dst, io.LimitReader(src, end-start))
		return err
	})
}
