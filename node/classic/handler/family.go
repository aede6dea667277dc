package handler

import (
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// A family is a handler with all that it has started.
//
// As a rule it is a process group of its own. But a terminal is that of one group: ssh,
// which wants to ask for a password, would be stopped in any other. So where this program
// is in the foreground of a terminal its handlers stay in its group, and ^C and ^Z reach
// all of them, as in a shell.
type family struct {
	ours  bool // in our group
	known []process
}

// A process is one that a number alone does not name for long.
type process struct {
	pid, parent int
	born        string // when, in the kernel's words
}

// foreground tells whether this program is in the foreground of a terminal.
func foreground() bool {
	tty, err := os.OpenFile("/dev/tty", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		return false
	}
	defer tty.Close()
	group, err := unix.IoctlGetInt(int(tty.Fd()), unix.TIOCGPGRP)
	return err == nil && group == unix.Getpgrp()
}

// join says of a command that has not been started which group it will be in.
func (f *family) join(cmd *exec.Cmd, credential *syscall.Credential) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: !f.ours, Credential: credential}
}

// signal sends a signal to the handler pid and all it has started. Those that got one
// before get it though the handler has ended.
func (f *family) signal(pid int, s syscall.Signal) error {
	if !f.ours {
		return syscall.Kill(-pid, s)
	}
	f.known = descendants(pid, f.known)
	for _, p := range f.known {
		_ = syscall.Kill(p.pid, s) // it may be gone
	}
	return nil
}

// descendants returns which of known still run, the process pid, and all that any of
// these has started.
func descendants(pid int, known []process) (out []process) {
	all := processes()
	for _, p := range known {
		if now, ok := all[p.pid]; ok && now.born == p.born {
			out = append(out, now)
			delete(all, p.pid)
		}
	}
	if p, ok := all[pid]; ok && len(known) == 0 {
		out = append(out, p)
		delete(all, pid)
	}
	for i := 0; i < len(out); i++ {
		for _, p := range all {
			if p.parent == out[i].pid {
				out = append(out, p)
				delete(all, p.pid)
			}
		}
	}
	return out
}
