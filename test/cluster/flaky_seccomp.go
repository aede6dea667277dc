package cluster

import (
	"errors"
	"maps"
	"os"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// flakyEnv makes this program the wrapper of a program, and names the socket of its Flaky.
const flakyEnv = "CLSYNC_TEST_FLAKY"

// execFiltered sets up the filter, sends its descriptor to the Flaky, and becomes the command.
func execFiltered(address string, command []string) error {
	runtime.LockOSThread() // the filter is this thread's
	numbers := slices.Collect(maps.Keys(fileCalls))
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}}
	for i, number := range numbers {
		filter = append(filter, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: number, Jt: uint8(len(numbers) - i)})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW}, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	sock, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return errno
	}
	if err := unix.Sendmsg(sock, []byte{0}, unix.UnixRights(int(listener)), &unix.SockaddrUnix{Name: address}, 0); err != nil {
		return err
	}
	return errors.Join(os.Unsetenv(flakyEnv), syscall.Exec("/usr/bin/env", append([]string{"env"}, command...), os.Environ()))
}

// accept serves the filter of each life of the program.
func (f *Flaky) accept(sock int) {
	defer unix.Close(sock)
	var lives sync.WaitGroup
	defer lives.Wait()
	for {
		rights := make([]byte, unix.CmsgSpace(4))
		n, _, _, _, err := unix.Recvmsg(sock, make([]byte, 1), rights, unix.MSG_CMSG_CLOEXEC)
		if err == unix.EINTR {
			continue
		}
		if n <= 0 {
			return
		}
		messages, _ := unix.ParseSocketControlMessage(rights) // execFiltered has made them
		fds, _ := unix.ParseUnixRights(&messages[0])
		lives.Go(func() { f.serve(fds[0]) })
	}
}

// These are struct seccomp_notif and struct seccomp_notif_resp.
type (
	notification struct {
		id         uint64
		pid, flags uint32
		call, arch uint32
		at         uint64
		args       [6]uint64
	}
	response struct {
		id    uint64
		value int64
		err   int32
		flags uint32
	}
)

// serve answers until the last process with that filter has ended.
func (f *Flaky) serve(listener int) {
	defer unix.Close(listener)
	_ = unix.IoctlSetInt(listener, unix.SECCOMP_IOCTL_NOTIF_SET_FLAGS, unix.SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP) // only for speed
	for {
		fds := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		if _, err := unix.Poll(fds, -1); err != nil {
			continue
		}
		if fds[0].Revents&unix.POLLHUP != 0 {
			return
		}
		var n notification
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&n))); errno != 0 {
			continue // the caller was interrupted
		}
		r := response{id: n.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
		if errno := f.decide(n); errno != 0 {
			r = response{id: n.id, err: -int32(errno)}
		}
		_, _, _ = unix.Syscall(unix.SYS_IOCTL, uintptr(listener), unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&r))) // the caller may have been killed
	}
}
