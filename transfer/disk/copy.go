package disk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// copyHashed fills an empty file with the first size bytes of src and then tail, and returns the hash
// of what it has then. It reads the content once, whether the file system can clone it or not.
func copyHashed(ctx context.Context, dst, src *os.File, size int64, tail []byte) (signature.Hash, error) {
	if clone(dst, src) == nil {
		if err := dst.Truncate(size); err != nil {
			return signature.Hash{}, err
		}
		if _, err := dst.WriteAt(tail, size); err != nil {
			return signature.Hash{}, err
		}
		h, _, err := inspect.HashContent(ctx, dst)
		return h, err
	}
	var to io.Writer = dst
	if hasHole(src, size) {
		to = &sparseWriter{f: dst}
	}
	h, n, err := inspect.HashContent(ctx, io.TeeReader(io.MultiReader(io.NewSectionReader(src, 0, size), bytes.NewReader(tail)), to))
	return h, errors.Join(err, dst.Truncate(n))
}

// hasHole reports whether the file system knows of a hole in the first size bytes of f.
func hasHole(f *os.File, size int64) bool {
	hole, err := unix.Seek(int(f.Fd()), 0, unix.SEEK_HOLE)
	return err == nil && hole < size
}

// IsDense reports whether the file at p beneath dir is known to have no holes. Not every file system
// can seek them, so it must also take as much space as it is long.
func IsDense(dir *os.File, p signature.Path) bool {
	pin, err := pinAt(dir, string(p))
	if err != nil {
		return false
	}
	defer pin.Close()
	f, err := inspect.Reopen(pin, unix.O_RDONLY)
	if err != nil {
		return false
	}
	defer f.Close()
	_, st, err := inspect.FstatRaw(f)
	return err == nil && st.Blocks*512 >= st.Size && !hasHole(f, st.Size)
}

// A sparseWriter fills an empty file, and leaves holes for blocks of zeros as rsync --sparse does.
type sparseWriter struct {
	f    *os.File
	size int64
}

func (w *sparseWriter) Write(b []byte) (int, error) {
	var zeros [4096]byte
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
	if unix.IoctlFileClone(int(dst.Fd()), int(src.Fd())) == nil {
		return true, nil // the hash will show whether it is right
	}
	return false, copyData(ctx, dst, src, size)
}

func copyData(ctx context.Context, dst, src *os.File, size int64) error {
	if err := dst.Truncate(size); err != nil {
		return err
	}
	for pos := int64(0); pos < size; {
		if err := ctx.Err(); err != nil {
			return err
		}
		start, err := unix.Seek(int(src.Fd()), pos, unix.SEEK_DATA)
		if err == unix.ENXIO { // nothing but a hole is left
			return nil
		}
		if err != nil {
			return fmt.Errorf("seek data: %w", err)
		}
		end, err := unix.Seek(int(src.Fd()), start, unix.SEEK_HOLE)
		if err != nil {
			return fmt.Errorf("seek hole: %w", err)
		}
		end = min(end, size, start+64<<20) // check ctx now and then
		for _, f := range []*os.File{src, dst} {
			if _, err := f.Seek(start, io.SeekStart); err != nil {
				return err
			}
		}
		// From file to file the kernel copies by itself.
		if _, err := io.Copy(dst, io.LimitReader(src, end-start)); err != nil {
			return err
		}
		if end <= start {
			return nil // truncated meanwhile; the hash will show that
		}
		pos = end
	}
	return nil
}
