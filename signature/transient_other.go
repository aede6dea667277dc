//go:build !linux

package signature

import "golang.org/x/sys/unix"

const errCorrupted = unix.EIO
