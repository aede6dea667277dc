//go:build freebsd || darwin

package control

import (
	"fmt"
	"net"

	"golang.org/x/sys/unix"
)

// credOf returns the credentials of the connecting process. The groups are those it had when it
// connected, at most 16.
func credOf(c *net.UnixConn) (out cred, err error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return out, err
	}
	const local = 0 // SOL_LOCAL
	var inner error
	err = raw.Control(func(fd uintptr) {
		var u *unix.Xucred
		if u, inner = unix.GetsockoptXucred(int(fd), local, unix.LOCAL_PEERCRED); inner == nil {
			out.uid = u.Uid
			out.groups = append(out.groups, u.Groups[:min(max(int(u.Ngroups), 0), len(u.Groups))]...)
		}
	})
	if err == nil {
		err = inner
	}
	if err != nil {
		return cred{}, fmt.Errorf("ask who connects: %w", err)
	}
	return out, nil
}
