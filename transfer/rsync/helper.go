package rsync

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/transfer/rsync/rsh"
)

// helperPipes are the arguments and descriptors that the helper (package rsh) passed to us.
type helperPipes struct {
	argv     []string
	from, to *os.File // what rsync writes, what it reads
}

func (h helperPipes) Close() {
	if h.from != nil {
		h.from.Close()
	}
	if h.to != nil {
		h.to.Close()
	}
}

// rshPair makes the socket that the helper inherits. One message is one packet.
func rshPair() (ours *net.UnixConn, theirs *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("open socket pair: %w", err)
	}
	f := os.NewFile(uintptr(fds[0]), "rsh")
	theirs = os.NewFile(uintptr(fds[1]), "rsh")
	c, err := net.FileConn(f)
	f.Close()
	if err != nil {
		theirs.Close()
		return nil, nil, fmt.Errorf("open socket pair: %w", err)
	}
	ours, ok := c.(*net.UnixConn)
	if !ok {
		c.Close()
		theirs.Close()
		return nil, nil, fmt.Errorf("open socket pair: it is a %T", c)
	}
	return ours, theirs, nil
}

// awaitHelper receives the helper's message. io.EOF means that rsync ended without calling it.
func awaitHelper(c *net.UnixConn) (h helperPipes, err error) {
	buf := make([]byte, rsh.MaxArgv+1)
	oob := make([]byte, unix.CmsgSpace(4*4))
	n, oobn, _, _, err := c.ReadMsgUnix(buf, oob)
	if err != nil {
		return h, err
	}
	var fds []int
	msgs, err := unix.ParseSocketControlMessage(oob[:oobn])
	for _, m := range msgs {
		if got, err := unix.ParseUnixRights(&m); err == nil {
			fds = append(fds, got...)
		}
	}
	if n == 0 && len(fds) == 0 {
		return h, io.EOF
	}
	if err != nil || len(fds) != 2 || n > rsh.MaxArgv {
		for _, fd := range fds {
			unix.Close(fd)
		}
		return h, fmt.Errorf("helper sent %d bytes and %d descriptors", n, len(fds))
	}
	for _, fd := range fds {
		// Nobody but us has these ends: the helper is about to leave.
		if e := unix.SetNonblock(fd, true); e != nil {
			err = fmt.Errorf("take over descriptor: %w", e)
		}
	}
	h.from = os.NewFile(uintptr(fds[0]), "from rsync")
	h.to = os.NewFile(uintptr(fds[1]), "to rsync")
	if err != nil {
		h.Close()
		return helperPipes{}, err
	}
	for a := range bytes.SplitSeq(buf[:n], []byte{0}) {
		h.argv = append(h.argv, string(a))
	}
	return h, nil
}
