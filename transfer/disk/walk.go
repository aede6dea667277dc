package disk

import (
	"cmp"
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// walk visits name and everything beneath it, each folder after its entries. It follows no link
// and crosses no mount. It goes on after an error where it can, and returns the first.
//
// Users choose how deep a folder is, so only the current one is held open. The way back is "..",
// which must be the folder that we came from.
func walk(top *os.File, name string, visit func(dir *os.File, name string, st *unix.Stat_t) error) (first error) {
	type level struct {
		name string
		st   unix.Stat_t
		left []string
	}
	dir, stack := top, []level{{left: []string{name}}}
	moveTo := func(next *os.File) {
		if dir != top {
			dir.Close()
		}
		dir = next
	}
	defer moveTo(top)
	for {
		at := &stack[len(stack)-1]
		if len(at.left) == 0 {
			if stack = stack[:len(stack)-1]; len(stack) == 0 {
				return first
			}
			up, err := top, error(nil)
			if len(stack) > 1 {
				if up, err = openParent(dir, &stack[len(stack)-1].st); err != nil {
					return cmp.Or(first, err)
				}
			}
			moveTo(up)
			first = cmp.Or(first, visit(dir, at.name, &at.st))
			continue
		}
		next := level{name: at.left[0]}
		at.left = at.left[1:]
		var in *os.File
		err := unix.Fstatat(int(dir.Fd()), next.name, &next.st, unix.AT_SYMLINK_NOFOLLOW)
		if err != nil {
			err = &os.PathError{Op: "stat", Path: signature.Quote(next.name), Err: err}
		} else if next.st.Mode&unix.S_IFMT != unix.S_IFDIR {
			err = visit(dir, next.name, &next.st)
		} else if in, err = openFolder(dir, next.name); err == nil {
			next.left, err = in.Readdirnames(-1)
			moveTo(in)
			stack = append(stack, next)
		}
		first = cmp.Or(first, ignoreAbsent(err))
	}
}

func openParent(dir *os.File, want *unix.Stat_t) (*os.File, error) {
	fd, err := unix.Openat(int(dir.Fd()), "..", unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: "..", Err: err}
	}
	var st unix.Stat_t
	if err = unix.Fstat(fd, &st); err == nil && (st.Dev != want.Dev || st.Ino != want.Ino) {
		err = errors.New("a folder was moved while it was read")
	}
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), ".."), nil
}
