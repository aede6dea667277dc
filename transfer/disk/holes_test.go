package disk

import (
	"bytes"
	"crypto/sha256"
	"math/rand/v2"
	"os"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature/blocks"
)

// Holes are not read, so each way in which data can lie between them must show in the hash: on the disk, not yet
// written out, stored through a mapping, and in space that was only reserved.
func TestHashOfSparseFiles_I2(t *testing.T) {
	onEachOnce(t, func(t *testing.T, b *bench) {
		r := rand.New(rand.NewPCG(1, uint64(b.mode)))
		for range 5 {
			want := make([]byte, 5*blocks.Chunk+r.IntN(2)*r.IntN(blocks.Chunk))
			f, err := os.Create(b.at("image"))
			must(t, err)
			must(t, f.Truncate(int64(len(want))))
			mapped, err := unix.Mmap(int(f.Fd()), 0, len(want), unix.PROT_WRITE, unix.MAP_SHARED)
			must(t, err)
			for way := range r.IntN(5) {
				data := bytes.Repeat([]byte{byte(way + 1)}, 1+r.IntN(9000))
				at := []int{0, len(want) - len(data), blocks.Chunk - 1, r.IntN(len(want) - len(data))}[r.IntN(4)]
				copy(want[at:], data)
				if way%2 == 1 {
					must(t, unix.Fallocate(int(f.Fd()), 0, int64(at), int64(len(data))))
				}
				if way >= 2 {
					copy(mapped[at:], data)
				} else if _, err = f.WriteAt(data, int64(at)); err == nil && way == 0 {
					err = f.Sync()
				}
				must(t, err)
			}
			if l := b.inspectPath("image"); l.Sig.Hash.Sum != sha256.Sum256(want) {
				t.Errorf("the hash of %d bytes is wrong", len(want))
			}
			must(t, unix.Munmap(mapped))
			must(t, f.Close())
		}
	})
}

func TestHolesStayOutOfThePageCache_I12(t *testing.T) {
	onEachOnce(t, func(t *testing.T, b *bench) {
		const size = 64 << 20
		b.write("image", "data")
		must(t, os.Truncate(b.at("image"), size))
		l := b.inspectPath("image")
		b.one(Done, Apply{Path: "copy", Target: l.Sig, Content: Content{CopyFrom: "image"}})
		if got := CopySize(t.Context(), b.root, "copy", size); got > 1<<20 {
			t.Errorf("the copy has %d bytes of data", got)
		}
		for _, p := range []string{"image", "copy"} {
			if cached := cachedBytes(t, b.at(p), size); cached > size/2 {
				t.Errorf("%d MiB of %s are cached", cached>>20, p)
			}
		}
	})
}

func cachedBytes(t *testing.T, name string, size int) int {
	f, err := os.Open(name)
	must(t, err)
	defer f.Close()
	mapped, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ, unix.MAP_SHARED)
	must(t, err)
	defer func() { must(t, unix.Munmap(mapped)) }()
	pages := make([]byte, size/os.Getpagesize())
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[0])), uintptr(size), uintptr(unsafe.Pointer(&pages[0]))); errno != 0 {
		t.Fatal(errno)
	}
	return bytes.Count(pages, []byte{1}) * os.Getpagesize()
}

// Otherwise one thin image would push all else out of the conflict store.
func TestKeptFileCountsWithoutItsHoles_I2(t *testing.T) {
	onEachOnce(t, func(t *testing.T, b *bench) {
		b.write("image", "data")
		must(t, os.Truncate(b.at("image"), SparseFrom))
		k, err := b.tree.KeepCopy(t.Context(), "image", b.inspectPath("image").Sig, Content{CopyFrom: "image"}, "case", Note{})
		if err != nil || k.Size != SparseFrom || k.Space() > 1<<20 {
			t.Errorf("%d bytes take %d: %v", k.Size, k.Space(), err)
		}
	})
}
