package cluster

import (
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// Everything that outlives a killed test process begins like this and stands in
// the temporary folder. The rest has ended with its sandbox.
const prefix = "clsync-test-"

// TempDir makes a folder that later runs remove if its maker does not. It is locked until this process ends, since
// some runs take hours.
func TempDir(kind string) (string, error) {
	dir, err := os.MkdirTemp("", prefix+kind)
	if err == nil {
		_, err = lock(dir)
	}
	return dir, err
}

func lock(dir string) (fd int, err error) {
	if fd, err = unix.Open(dir, unix.O_DIRECTORY|unix.O_CLOEXEC, 0); err != nil {
		return -1, err
	}
	if err := unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB); err != nil {
		unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

// reap removes what killed tests have left. A young folder may not be locked yet, or be kept for a look.
func reap() {
	old, err := filepath.Glob(filepath.Join(os.TempDir(), prefix+"*"))
	if err != nil {
		return
	}
	for _, path := range old {
		if st, err := os.Lstat(path); err != nil || !st.IsDir() || time.Since(st.ModTime()) <= time.Hour {
			continue
		}
		if fd, err := lock(path); err == nil {
			// What is still mounted there is busy and stays; the next run tries again.
			_ = os.RemoveAll(path)
			unix.Close(fd)
		}
	}
}
