package classic

import (
	"runtime"
	"strings"
	"syscall"
	"unsafe"
)

// ignoreStackFault ignores signal 16, which merely woke up clsync 0.4.5. Go's runtime cannot catch it
// and would end with a dump.
func ignoreStackFault() error {
	if strings.HasPrefix(runtime.GOARCH, "mips") { // signal 16 has another meaning on MIPS
		return nil
	}
	const stackFault, ignore, maskSize = 16, 1, 8
	action := [8]uintptr{ignore} // the kernel's struct sigaction, with SIG_IGN
	if _, _, errno := syscall.RawSyscall6(syscall.SYS_RT_SIGACTION, stackFault, uintptr(unsafe.Pointer(&action)), 0, maskSize, 0, 0); errno != 0 {
		return errno
	}
	return nil
}
