package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

type fileCall struct {
	name   string
	fd     int // the argument that is a descriptor, or -1
	path   int // the argument that is a path, or -1
	writes bool
}

// fileCalls are those that a Flaky can make fail.
var fileCalls = map[uint32]fileCall{
	unix.SYS_OPENAT: {"openat", 0, 1, false}, unix.SYS_OPENAT2: {"openat2", 0, 1, false},
	unix.SYS_OPEN_BY_HANDLE_AT: {"open_by_handle_at", 0, -1, false}, unix.SYS_NAME_TO_HANDLE_AT: {"name_to_handle_at", 0, 1, false},
	unix.SYS_STATX: {"statx", 0, 1, false}, unix.SYS_FSTAT: {"fstat", 0, -1, false}, unix.SYS_NEWFSTATAT: {"newfstatat", 0, 1, false},
	unix.SYS_FSTATFS: {"fstatfs", 0, -1, false}, unix.SYS_STATFS: {"statfs", -1, 0, false},
	unix.SYS_GETDENTS64: {"getdents64", 0, -1, false}, unix.SYS_READLINKAT: {"readlinkat", 0, 1, false},
	unix.SYS_READ: {"read", 0, -1, false}, unix.SYS_PREAD64: {"pread64", 0, -1, false}, unix.SYS_LSEEK: {"lseek", 0, -1, false},
	unix.SYS_LISTXATTR: {"listxattr", -1, 0, false}, unix.SYS_LLISTXATTR: {"llistxattr", -1, 0, false}, unix.SYS_FLISTXATTR: {"flistxattr", 0, -1, false},
	unix.SYS_GETXATTR: {"getxattr", -1, 0, false}, unix.SYS_LGETXATTR: {"lgetxattr", -1, 0, false}, unix.SYS_FGETXATTR: {"fgetxattr", 0, -1, false},
	unix.SYS_INOTIFY_ADD_WATCH: {"inotify_add_watch", -1, 1, false},

	unix.SYS_WRITE: {"write", 0, -1, true}, unix.SYS_PWRITE64: {"pwrite64", 0, -1, true}, unix.SYS_COPY_FILE_RANGE: {"copy_file_range", 2, -1, true},
	unix.SYS_FTRUNCATE: {"ftruncate", 0, -1, true}, unix.SYS_FALLOCATE: {"fallocate", 0, -1, true},
	unix.SYS_FSYNC: {"fsync", 0, -1, true}, unix.SYS_FDATASYNC: {"fdatasync", 0, -1, true}, unix.SYS_SYNCFS: {"syncfs", 0, -1, true},
	unix.SYS_MKDIRAT: {"mkdirat", 0, 1, true}, unix.SYS_MKNODAT: {"mknodat", 0, 1, true}, unix.SYS_SYMLINKAT: {"symlinkat", 1, 2, true},
	unix.SYS_LINKAT: {"linkat", 2, 3, true}, unix.SYS_UNLINKAT: {"unlinkat", 0, 1, true},
	unix.SYS_RENAMEAT: {"renameat", 2, 3, true}, unix.SYS_RENAMEAT2: {"renameat2", 2, 3, true},
	unix.SYS_FCHMOD: {"fchmod", 0, -1, true}, unix.SYS_FCHMODAT: {"fchmodat", 0, 1, true}, unix.SYS_FCHMODAT2: {"fchmodat2", 0, 1, true},
	unix.SYS_FCHOWN: {"fchown", 0, -1, true}, unix.SYS_FCHOWNAT: {"fchownat", 0, 1, true}, unix.SYS_UTIMENSAT: {"utimensat", 0, 1, true},
	unix.SYS_SETXATTR: {"setxattr", -1, 0, true}, unix.SYS_LSETXATTR: {"lsetxattr", -1, 0, true}, unix.SYS_FSETXATTR: {"fsetxattr", 0, -1, true},
	unix.SYS_REMOVEXATTR: {"removexattr", -1, 0, true}, unix.SYS_LREMOVEXATTR: {"lremovexattr", -1, 0, true}, unix.SYS_FREMOVEXATTR: {"fremovexattr", 0, -1, true},
}

// operands returns a name by which we reach the file system of a call, and the call's path, if that says more.
func operands(n notification, call fileCall) (base, path string) {
	proc := n.proc()
	if call.path >= 0 {
		buf := make([]byte, unix.PathMax)
		if mem, err := os.Open(proc + "mem"); err == nil {
			_, _ = mem.ReadAt(buf, int64(n.args[call.path])) // the path may be null, or end before the memory does
			mem.Close()
		}
		path = unix.ByteSliceToString(buf)
	}
	if rest, ok := strings.CutPrefix(path, "/proc/self/fd/"); ok && call.name != "readlinkat" {
		fd, rest, _ := strings.Cut(rest, "/")
		return proc + "fd/" + fd, rest
	}
	switch {
	case filepath.IsAbs(path):
		return proc + "root" + filepath.Dir(path) + "/.", path
	case call.fd < 0 || int32(n.args[call.fd]) == unix.AT_FDCWD:
		return proc + "cwd", path
	}
	return proc + "fd/" + strconv.Itoa(int(int32(n.args[call.fd]))), path
}

func (n notification) proc() string { return fmt.Sprintf("/proc/%d/", n.pid) }
