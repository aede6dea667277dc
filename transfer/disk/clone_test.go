package disk

import (
	"bytes"
	"crypto/sha256"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// ZFS clones nothing, or only the beginning, of a file that was written in the last seconds. Then it is copied.
func TestFreshFileOnZFS(t *testing.T) {
	t.Cleanup(func() { ficlone = unix.IoctlFileClone })
	for cloned, errno := range map[int]unix.Errno{0: unix.EAGAIN, len(zeros): unix.EINVAL} {
		ficlone = func(dst, _ int) error {
			_, err := unix.Pwrite(dst, bytes.Repeat([]byte("x"), cloned), 0) // the file has zeros there by now
			must(t, err)
			return errno
		}
		b := newBench(t, t.TempDir(), SyncEach)
		want := string(zeros[:]) + strings.Repeat("row\n", 2000)
		b.write("table", want)
		if got, _ := b.snapshot("s1", "table"); string(got) != want {
			t.Errorf("after %v the snapshot has other bytes", errno)
		}
		_, err := b.tree.CopyFrozen(t.Context(), "table", "point", "0")
		must(t, err)
		staged := b.tree.Staging()
		h, _, err := staged.Hash(t.Context(), "point", "0")
		staged.Close()
		if err != nil || h.Sum != sha256.Sum256([]byte(want)) {
			t.Errorf("after %v the point has other bytes: %v", errno, err)
		}
	}
}

// TestCloneWithoutCow: btrfs clones a file of chattr +C as well.
func TestCloneWithoutCow(t *testing.T) {
	at := mounts["btrfs"]
	if at == "" {
		t.Skip("needs root and btrfs")
	}
	dir, err := os.MkdirTemp(at, "tree")
	must(t, err)
	b := newBench(t, dir, SyncEach)
	b.write("image", "")
	tool(t, "chattr", "+C", b.at("image"))
	b.write("image", strings.Repeat("x", 1<<16))
	must(t, b.tree.Seed("b1", "image", Content{CopyFrom: "image"}, 0))
}
