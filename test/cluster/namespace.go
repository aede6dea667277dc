package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// KillNamespace kills the first process of a process namespace, and waits until all in it have ended.
// With cgroups of version 1 a frozen process does not die until it is thawed, and a point may have frozen a
// container just now.
func KillNamespace(first *exec.Cmd) {
	_ = first.Process.Kill() // it may have ended already
	ended := make(chan struct{})
	go func() {
		_ = first.Wait() // killed, which is no news
		close(ended)
	}()
	for {
		select {
		case <-ended:
			return
		case <-time.After(100 * time.Millisecond):
			thawBeneath(first.Process.Pid)
		}
	}
}

// thawBeneath thaws the containers that descend from a process. What ends meanwhile needs no thaw, so
// errors are ignored.
func thawBeneath(ancestor int) {
	groups, _ := filepath.Glob("/sys/fs/cgroup/freezer/lxc.payload.*")
	for _, dir := range groups {
		procs, _ := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
		first, _, _ := strings.Cut(string(procs), "\n")
		pid, _ := strconv.Atoi(first)
		for pid > 0 && pid != ancestor {
			pid = parent(pid)
		}
		if pid == ancestor {
			_ = os.WriteFile(filepath.Join(dir, "freezer.state"), []byte("THAWED"), 0)
		}
	}
}

// parent returns the parent of a process; 0 if there is none.
func parent(pid int) (ppid int) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), "\nPPid:")
	_, _ = fmt.Sscan(rest, &ppid) // a process that has ended has no status
	return ppid
}
