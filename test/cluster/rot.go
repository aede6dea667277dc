package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Rot changes one byte of a file's content on the medium, beneath the file system,
// which notices nothing: no time, size or number changes. The file lies on this disk,
// which is an ext4 or xfs, and is written out.
func (d *Disk) Rot(file string, at int64) error {
	if d.image == "" || d.under != nil {
		return fmt.Errorf("a %s has no image to rot", d.kind)
	}
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := f.Sync(); err != nil {
		return err
	}
	const fibmap, figetbsz = 1, 2 // linux/fs.h
	size := int32(0)
	if _, _, e := unix.Syscall(unix.SYS_IOCTL, f.Fd(), figetbsz, uintptr(unsafe.Pointer(&size))); e != 0 {
		return fmt.Errorf("block size of %s: %w", file, e)
	}
	block := int32(at / int64(size))
	if _, _, e := unix.Syscall(unix.SYS_IOCTL, f.Fd(), fibmap, uintptr(unsafe.Pointer(&block))); e != 0 || block == 0 {
		return fmt.Errorf("where %s lies: block %d, %w", file, block, errors.Join(e))
	}
	image, err := os.OpenFile(d.image, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer image.Close()
	where := int64(block)*int64(size) + at%int64(size)
	b := make([]byte, 1)
	if _, err := image.ReadAt(b, where); err != nil {
		return err
	}
	b[0] ^= 1
	if _, err := image.WriteAt(b, where); err != nil {
		return err
	}
	return image.Sync()
}

// RotWherever is Rot for a file system that does not tell where a file lies, such as Btrfs. It searches the image
// for the file's first block, which must be unique and not compressed.
func (d *Disk) RotWherever(file string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	first, block := make([]byte, 4096), make([]byte, 4096)
	if _, err := io.ReadFull(f, first); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	image, err := os.OpenFile(d.image, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer image.Close()
	for at := int64(0); ; at += int64(len(block)) {
		if _, err := image.ReadAt(block, at); err == io.EOF {
			return image.Sync()
		} else if err != nil {
			return err
		}
		if bytes.Equal(first, block) {
			if _, err := image.WriteAt([]byte{block[0] ^ 1}, at); err != nil {
				return err
			}
		}
	}
}
