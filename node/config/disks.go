package config

import (
	"path/filepath"
	"time"
)

// How long a check waits for a disk. Many trees may share one that hangs, so the long wait is spent only once.
const (
	firstDiskWait = 5 * time.Second
	laterDiskWait = 200 * time.Millisecond
)

// Disks asks the file systems on behalf of one check. One that hangs must not keep the other trees from a start or a reload.
type Disks struct{ oneHangs bool }

// AskDisk returns the result of f, unless that takes too long. Nothing interrupts a call into a disk that hangs, so f may run on.
func AskDisk[T any](d *Disks, f func() T) (result T, answered bool) {
	wait := firstDiskWait
	if d.oneHangs {
		wait = laterDiskWait
	}
	done := make(chan T, 1)
	go func() { done <- f() }()
	select {
	case result = <-done:
		return result, true
	case <-time.After(wait):
		d.oneHangs = true
		return result, false
	}
}

// resolve resolves the symlinks in path, so that two names of one folder compare equal. A path on a disk that hangs stays as
// it is, like one on a disk that is not mounted.
func (d *Disks) resolve(path string) string {
	if real, answered := AskDisk(d, func() string { return resolveLinks(path) }); answered {
		return real
	}
	return path
}

// resolveLinks keeps the components that do not exist yet.
func resolveLinks(path string) string {
	if !filepath.IsAbs(path) || path == "/" {
		return path
	}
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	return filepath.Join(resolveLinks(filepath.Dir(path)), filepath.Base(path))
}
