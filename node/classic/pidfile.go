package classic

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// lockPidFile writes our process ID into file and keeps it locked, so that a second instance with the
// same file is refused. unlock removes the file.
func lockPidFile(file string) (unlock func() error, err error) {
	for {
		f, err := os.OpenFile(file, os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW, 0o644)
		if err != nil {
			return nil, err
		}
		if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
			holder := make([]byte, 20)
			n, _ := f.Read(holder) // for the message only
			f.Close()
			if errors.Is(err, unix.EWOULDBLOCK) {
				return nil, fmt.Errorf("another instance has the pid file %s (process %s): %w", file, holder[:n], syscall.EBUSY)
			}
			return nil, &os.PathError{Op: "lock", Path: file, Err: err}
		}
		// Whoever had it before may have removed it between our open and our lock.
		mine, err1 := f.Stat()
		there, err2 := os.Lstat(file)
		if err1 != nil || err2 != nil || !os.SameFile(mine, there) {
			f.Close()
			continue
		}
		err = f.Truncate(0)
		if err == nil {
			_, err = f.WriteAt([]byte(strconv.Itoa(os.Getpid())), 0)
		}
		if err != nil {
			f.Close()
			return nil, fmt.Errorf("write pid file: %w", err)
		}
		return func() error { return errors.Join(os.Remove(file), f.Close()) }, nil
	}
}
