package hook

import (
	"context"
	"os/exec"
	"syscall"
)

// uncaged prepares a program without a cage. It gets its own process group, so that its children can
// be killed with it.
func uncaged(ctx context.Context, c Call) *exec.Cmd {
	cmd := exec.CommandContext(ctx, c.Program, c.Args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if c.User != nil {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: c.User.UID, Gid: c.User.GID, Groups: c.User.Groups}
	}
	return cmd
}
