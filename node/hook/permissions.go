package hook

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/clsync/clsync/signature"
)

// ErrRefused is returned for a program that is not safe to run.
var ErrRefused = errors.New("program refused")

// Check tells whether a program may be run: it is named by an absolute path, is an
// executable file, and nobody but root and this process's user can write to it, to a
// link that leads to it, or to a folder above either.
func Check(program string) error {
	if !filepath.IsAbs(program) || filepath.Clean(program) != program {
		return fmt.Errorf("%w: %s is not an absolute path; write it in full", ErrRefused, signature.Quote(program))
	}
	if err := checkAbove(program); err != nil {
		return err
	}
	real, err := filepath.EvalSymlinks(program)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	if err := checkAbove(real); err != nil {
		return err
	}
	fi, err := os.Stat(real)
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrRefused, err)
	case !fi.Mode().IsRegular() || fi.Mode()&0o111 == 0:
		return fmt.Errorf("%w: %s is no executable file", ErrRefused, signature.Quote(real))
	}
	return checkOne(real, fi)
}

// checkAbove checks the folders above a path.
func checkAbove(path string) error {
	for dir := filepath.Dir(path); ; dir = filepath.Dir(dir) {
		fi, err := os.Stat(dir)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrRefused, err)
		}
		if err := checkOne(dir, fi); err != nil {
			return err
		}
		if dir == "/" {
			return nil
		}
	}
}

func checkOne(path string, fi fs.FileInfo) error {
	st, ok := fi.Sys().(*syscall.Stat_t)
	if !ok {
		return fmt.Errorf("%w: the owner of %s cannot be told on this system", ErrRefused, signature.Quote(path))
	}
	if st.Uid != 0 && int(st.Uid) != os.Geteuid() {
		return fmt.Errorf("%w: %s belongs to user %d; it must belong to root (chown root)", ErrRefused, signature.Quote(path), st.Uid)
	}
	// In a sticky folder such as /tmp, others can add entries but cannot replace ours. The owner of
	// the entry itself is checked separately.
	if fi.Mode()&0o022 != 0 && !(fi.IsDir() && fi.Mode()&fs.ModeSticky != 0) {
		return fmt.Errorf("%w: others may write to %s (mode %04o); take that away with chmod go-w", ErrRefused, signature.Quote(path), fi.Mode().Perm())
	}
	return nil
}
