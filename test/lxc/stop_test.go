package lxc

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
)

// The kernel lists a process that has just ended as 0, but not on demand. So the hook's function gets a list of our own.
func TestStopHookOutlivesAnEndedProcess(t *testing.T) {
	hook, err := os.ReadFile("../../examples/lxc/hooks/stop")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	victim := exec.Command("sleep", "60")
	if err := victim.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = victim.Process.Kill() }()
	group := t.TempDir()
	if err := os.WriteFile(filepath.Join(group, "cgroup.procs"), fmt.Appendf(nil, "0\n%d\n", victim.Process.Pid), 0o600); err != nil {
		t.Fatal(err)
	}
	function := regexp.MustCompile(`(?ms)^killall\(\) \{$.*?^\}$`).Find(hook)
	sh := exec.CommandContext(ctx, "sh", "-c", string(function)+"\n"+`killall "$0"`, group)
	sh.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if out, err := sh.CombinedOutput(); err != nil {
		t.Fatalf("the hook: %v: %s", err, out)
	}
	if err := victim.Wait(); err == nil {
		t.Error("the listed process was not killed")
	}
}
