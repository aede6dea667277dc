package handler

import (
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// A processTree is a handler with all its descendants.
//
// Normally it is a process group of its own. But only the foreground group can use a terminal: in any
// other, ssh would be stopped when it asks for a password. So if this program is in the foreground,
// its handlers stay in its group, and ^C and ^Z reach all of them, as in a shell.
type processTree struct {
	ours  bool // in our group
	known []process
}

// A process is identified by its ID and its start time, because IDs are reused.
type process struct {
	pid, parent int
	born        string // start time, as in /proc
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

// join sets the process group and the credentials of a command before it starts.
func (f *processTree) join(cmd *exec.Cmd, credential *syscall.Credential) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: !f.ours, Credential: credential}
}

// signal signals the handler pid and its descendants. Descendants found by an earlier call are
// signalled even if the handler has exited.
func (f *processTree) signal(pid int, s syscall.Signal) error {
	if !f.ours {
		return syscall.Kill(-pid, s)
	}
	f.known = descendants(pid, f.known)
	for _, p := range f.known {
		_ = syscall.Kill(p.pid, s) // it may have exited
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
