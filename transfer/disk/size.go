package disk

import (
	"errors"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// sizeName is the file in which an entry of the conflict store caches its folder's size.
// Only a program that still has a file in it open can change that size.
const sizeName = "size"

// sizeOf returns the disk space of a kept folder. It is measured once.
func sizeOf(entry *os.File) (int64, error) {
	b, err := readFile(entry, sizeName, 32)
	if err == nil {
		if n, err := strconv.ParseInt(string(b), 10, 64); err == nil && n >= 0 {
			return n, nil
		} // else a crash has truncated it
	} else if !inspect.IsAbsent(err) && !errors.Is(err, errNotOurs) {
		return 0, err
	}
	n, err := spaceOf(entry, content, map[[2]uint64]bool{})
	if err != nil {
		return 0, err
	}
	_ = saveSize(entry, n) // if the disk is full, it is measured again next time
	return n, nil
}

func saveSize(entry *os.File, size int64) error {
	const tmp = sizeName + part
	if err := ignoreAbsent(unlink(entry, tmp)); err != nil {
		return err
	}
	f, err := create(entry, tmp)
	if err != nil {
		return err
	}
	_, err = f.WriteString(strconv.FormatInt(size, 10))
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return rename(entry, tmp, entry, sizeName, 0)
}

func ignoreAbsent(err error) error {
	if inspect.IsAbsent(err) {
		return nil
	}
	return err
}

// spaceOf returns the disk space of a name and all beneath it. Hard links count once.
func spaceOf(dir *os.File, name string, seen map[[2]uint64]bool) (sum int64, err error) {
	err = walk(dir, name, func(_ *os.File, _ string, st *unix.Stat_t) error {
		if id := [2]uint64{st.Dev, st.Ino}; st.Mode&unix.S_IFMT != unix.S_IFDIR && st.Nlink > 1 {
			if seen[id] {
				return nil
			}
			seen[id] = true
		}
		sum += st.Blocks * 512
		return nil
	})
	if signature.IsMount(err) { // it came with a folder of ignored names, and takes no room here
		err = nil
	}
	return sum, err
}
