package lxc

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sync"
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

// The cgroup of a container that has ended is free for the next one of that name, as from another lxcpath.
// The servers of a test share their cgroups.
func TestStopKillsNoNamesake(t *testing.T) {
	t.Parallel()
	hook, err := filepath.Abs("../../examples/lxc/hooks/stop")
	must(t, err)
	c := servers(t, 4, nil, "")
	var all sync.WaitGroup
	defer all.Wait()
	for _, n := range c.Nodes {
		n.Stop()
		create(t, n, "namesake")
	}
	for _, n := range c.Nodes {
		all.Go(func() {
			for started, refused := 0, 0; started < 30; {
				if err := try(n, "namesake"); err != nil { // LXC itself may refuse one of two that start at once
					if refused++; refused > 30 {
						t.Errorf("not started on %s: %v", n.Name, err)
						return
					}
					continue
				}
				started++
				if _, err := n.In("lxc-wait", "-P", at, "-n", "namesake", "-s", "RUNNING", "-t", "30"); err != nil {
					t.Errorf("killed on %s: %v", n.Name, err)
					return
				}
				if _, err := n.In("env", "CLSYNC_ROOT="+at, "CLSYNC_UNIT=namesake", hook); err != nil {
					t.Errorf("not stopped on %s: %v", n.Name, err)
					return
				}
			}
		})
	}
}

// A container may be a whole tree, or lie deeper in one. A hook that took it for stopped would let it run twice.
func TestHooksFindTheContainer(t *testing.T) {
	t.Parallel()
	n, dir := servers(t, 1, nil, "").Nodes[0], hooks(t, nil)
	n.Stop()
	create(t, n, "found")
	for root, unit := range map[string]string{at + "/found": ".", filepath.Dir(at): "lxc/found"} {
		for _, step := range [][2]string{{"start", "RUNNING"}, {"running", "RUNNING"}, {"freeze", "FROZEN"}, {"thaw", "RUNNING"}, {"stop", "STOPPED"}} {
			run(t, n, "env", "CLSYNC_ROOT="+root, "CLSYNC_UNIT="+unit, "CLSYNC_PATH="+at+"/found", filepath.Join(dir, step[0]))
			if got := state(t, n, "found"); got != step[1] {
				t.Fatalf("as the unit %s it is %s after %s", unit, got, step[0])
			}
		}
	}
}
