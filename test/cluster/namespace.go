package cluster

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// KillNamespace kills the first process of a process namespace, and waits until all in it have ended.
// With cgroups of version 1 a frozen process does not die until it is thawed, and a point may have frozen a
// container just now. LXC dies too, so its cgroups are removed here.
func KillNamespace(first *exec.Cmd) {
	groups := cgroupsBeneath(first.Process.Pid)
	_ = first.Process.Kill() // it may have ended already
	ended := make(chan struct{})
	go func() {
		_ = first.Wait() // killed, which is no news
		close(ended)
	}()
	for {
		select {
		case <-ended:
			for _, dir := range groups {
				_ = os.Remove(dir) // refused if it is in use
			}
			return
		case <-time.After(100 * time.Millisecond):
			for _, dir := range cgroupsBeneath(first.Process.Pid) {
				_ = os.WriteFile(filepath.Join(dir, "freezer.state"), []byte("THAWED"), 0) // only the freezer has it
			}
		}
	}
}

// cgroupsBeneath returns the cgroups of the containers that descend from a process, of either version. What
// ends meanwhile is left out, so errors are ignored.
func cgroupsBeneath(ancestor int) (dirs []string) {
	_ = filepath.WalkDir("/sys/fs/cgroup", func(dir string, e fs.DirEntry, err error) error {
		if err != nil || !strings.HasPrefix(e.Name(), "lxc.payload.") && !strings.HasPrefix(e.Name(), "lxc.monitor.") {
			return nil
		}
		procs, _ := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
		first, _, _ := strings.Cut(string(procs), "\n")
		pid, _ := strconv.Atoi(first)
		for pid > 0 && pid != ancestor {
			pid = parent(pid)
		}
		if pid == ancestor {
			dirs = append(dirs, dir)
		}
		return fs.SkipDir
	})
	return dirs
}

// parent returns the parent of a process; 0 if there is none.
func parent(pid int) (ppid int) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), "\nPPid:")
	_, _ = fmt.Sscan(rest, &ppid) // a process that has ended has no status
	return ppid
}
