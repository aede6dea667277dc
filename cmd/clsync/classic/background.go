package classic

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// backgroundEnv tells a process that it is the one in the background.
const backgroundEnv = "CLSYNC_BACKGROUND"

// readyFile is the descriptor on which it tells its parent that all is set up.
const readyFile = 3

// A background is what the process in the background knows of its parent.
type background struct{ ready *os.File }

// takeBackground returns nil unless this is the background process. It hides the variable and the
// descriptor from handlers.
func takeBackground() *background {
	if os.Getenv(backgroundEnv) == "" {
		return nil
	}
	os.Unsetenv(backgroundEnv)
	syscall.CloseOnExec(readyFile)
	return &background{os.NewFile(readyFile, "ready")}
}

// spawn starts the program again in the background, and returns once it is set up,
// or with its exit code if it could not be.
func (h Host) spawn(args []string) int {
	self, err := os.Executable()
	if err != nil {
		fmt.Fprintf(h.Stderr, "clsync: go into the background: %v\n", err)
		return 1
	}
	r, w, err := os.Pipe()
	if err != nil {
		fmt.Fprintf(h.Stderr, "clsync: go into the background: %v\n", err)
		return 1
	}
	defer r.Close()
	cmd := exec.Command(self, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, h.Stdout, h.Stderr
	cmd.ExtraFiles = []*os.File{w}
	cmd.Env = append(os.Environ(), backgroundEnv+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err = cmd.Start()
	w.Close()
	if err != nil {
		fmt.Fprintf(h.Stderr, "clsync: go into the background: %v\n", err)
		return 1
	}
	if n, _ := r.Read(make([]byte, 1)); n == 1 { // EOF means that the child ended before it was ready
		return 0
	}
	err = cmd.Wait()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return max(1, exit.ExitCode())
	}
	return 0 // the child has finished its work
}

// backgroundOutput returns where handlers write in the background. A file, pipe or socket was chosen
// by the user, so it is duplicated and survives detach. Output for a terminal or /dev/null is logged
// instead. So is output for two different pipes: a caller such as ssh reads both, and would wait until
// we close them.
func (h Host) backgroundOutput(log *slog.Logger) (stdout, stderr io.Writer) {
	out, err1 := h.Stdout.Stat()
	errs, err2 := h.Stderr.Stat()
	const line = os.ModeNamedPipe | os.ModeSocket
	collected := err1 == nil && err2 == nil && out.Mode()&line != 0 && errs.Mode()&line != 0 && !os.SameFile(out, errs)
	keep := func(f *os.File, fi os.FileInfo) io.Writer {
		if fi == nil || fi.Mode()&os.ModeDevice != 0 || collected {
			return &lineLogger{log: log}
		}
		fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, readyFile+1)
		if err != nil {
			return &lineLogger{log: log}
		}
		return os.NewFile(uintptr(fd), f.Name())
	}
	return keep(h.Stdout, out), keep(h.Stderr, errs)
}

// detach leaves the terminal and the working folder, and lets the parent exit. Messages go to syslog
// from now on, unless standard error is a file.
func (b *background) detach(out *logWriter) error {
	if fi, err := os.Stderr.Stat(); err != nil || !fi.Mode().IsRegular() {
		if out.system == nil {
			if err := out.toSyslog(); err != nil {
				fmt.Fprintf(os.Stderr, "clsync: no syslog: %v; there will be no messages in the background\n", err)
			}
		}
		if err := redirect(os.Stderr, os.O_WRONLY); err != nil {
			return err
		}
	}
	if err := redirect(os.Stdin, os.O_RDONLY); err != nil {
		return err
	}
	if fi, err := os.Stdout.Stat(); err != nil || !fi.Mode().IsRegular() {
		if err := redirect(os.Stdout, os.O_WRONLY); err != nil {
			return err
		}
	}
	if err := os.Chdir("/"); err != nil {
		return err
	}
	_, err := b.ready.Write([]byte{1})
	return errors.Join(err, b.ready.Close())
}

// redirect puts /dev/null in the place of a standard stream.
func redirect(f *os.File, flags int) error {
	null, err := os.OpenFile(os.DevNull, flags, 0)
	if err != nil {
		return err
	}
	defer null.Close()
	if err := dup2(int(null.Fd()), int(f.Fd())); err != nil {
		return fmt.Errorf("let go of %s: %w", f.Name(), err)
	}
	return nil
}
