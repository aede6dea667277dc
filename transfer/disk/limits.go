package disk

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// Limits tries in dir the operations that an apply needs. It describes those that the file
// system or our privileges do not allow, each with a remedy. It leaves nothing behind.
func Limits(dir *os.File) (limits []string, err error) {
	name := TemporaryName()
	in, err := makeFolder(dir, name)
	if err != nil {
		return nil, fmt.Errorf("try the file system: %w", err)
	}
	defer func() { err = errors.Join(err, in.Close(), removeAll(dir, name)) }()
	err = errors.Join(makeEmpty(in, "file"), unix.Mkdirat(int(in.Fd()), "folder", 0o700))
	if err != nil {
		return nil, fmt.Errorf("try the file system: %w", err)
	}
	pin, err := pinAt(in, "file")
	if err != nil {
		return nil, fmt.Errorf("try the file system: %w", err)
	}
	defer pin.Close()
	at, err := os.Readlink(inspect.ProcPath(dir))
	if err != nil {
		return nil, fmt.Errorf("try the file system: %w", err)
	}
	at = strings.TrimSuffix(at, "/"+signature.Private)
	kind := fileSystemType(dir)
	fs := func(what string) {
		limits = append(limits, fmt.Sprintf("%s is on %s, which %s: use ext4, xfs or btrfs", signature.Quote(at), kind, what))
	}
	if err := renameat2(int(in.Fd()), "file", int(in.Fd()), "folder", unix.RENAME_EXCHANGE); err != nil {
		fs("cannot exchange files, so that a path is missing for a moment when it changes between folder and file")
	}
	file := inspect.ProcPath(pin)
	switch err := unix.Setxattr(file, "user.clsync", nil, 0); err {
	case nil:
		if unix.Setxattr(file, "trusted.clsync", nil, 0) == unix.EPERM {
			limits = append(limits, "trusted attributes are not kept: clsync needs CAP_SYS_ADMIN for them, outside of any user namespace")
		}
	case unix.EOPNOTSUPP:
		fs("keeps no extended attributes")
	}
	if unix.Chown(file, 1, 1) == unix.EPERM {
		limits = append(limits, "files of other owners cannot land: run clsync as root")
	}
	dropped, err := tryMetadata(in)
	if err != nil {
		return nil, fmt.Errorf("try the file system: %w", err)
	}
	if dropped&signature.DroppedMode != 0 {
		fs("does not keep modes, so that files may be open to more users here than on other nodes")
	}
	if dropped&signature.DroppedOwner != 0 {
		fs("does not keep owners")
	}
	if dropped&signature.DroppedTime != 0 {
		fs("does not keep times to the second")
	}
	l, err := takeLease(pin)
	if l.release(); err != nil || !inspect.IsLeasable(dir) {
		fs("cannot tell whether a program has a file open, so that what it still writes when others have replaced the file is lost")
	}
	return limits, nil
}

// fileSystemType names the file system of a file as /proc/self/mountinfo does, or returns "".
func fileSystemType(f *os.File) string {
	var st unix.Statx_t
	b, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil || unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_MNT_ID, &st) != nil {
		return ""
	}
	for line := range strings.Lines(string(b)) {
		if strings.HasPrefix(line, fmt.Sprint(st.Mnt_id, " ")) {
			_, after, _ := strings.Cut(line, " - ")
			kind, _, _ := strings.Cut(after, " ")
			return kind
		}
	}
	return ""
}
