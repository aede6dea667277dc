package cluster

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/clsync/clsync/node/config"
)

// A Node is one daemon with its tree, state and address.
type Node struct {
	Name string
	Dir  string // everything that is the node's own
	Addr string
	Disk *Disk // that the tree is on

	// Env is added to the daemon's environment from the next Start on.
	Env []string

	// Wrap is put before the daemon's command line from the next Start on.
	Wrap []string

	// Program is run instead of the cluster's from the next Start on: another release.
	Program string

	index     int
	server    *server // where Options.At is set
	memory    *Disk   // the run folder, where Options.Service is set
	c         *Cluster
	run       *process
	flaky     *Flaky
	unmounted bool
}

// Tree returns the root of the node's tree.
func (n *Node) Tree() string {
	if n.c.options.TreeIsMount {
		return filepath.Join(n.Dir, "fs")
	}
	return filepath.Join(n.Dir, "fs", "tree")
}

// Path returns a path in the node's tree.
func (n *Node) Path(elem ...string) string {
	return n.Tree() + "/" + strings.Join(elem, "/") // Join would clean the name
}

// Beside returns a folder on the tree's file system that is not in the tree.
func (n *Node) Beside() string { return filepath.Join(n.Dir, "fs", "beside") }

// State returns the folder of the daemon's index and key.
func (n *Node) State() string {
	if n.c.options.StateOnDisk {
		return filepath.Join(n.Dir, "fs", "state")
	}
	return filepath.Join(n.Dir, "state")
}

// Store returns the node's conflict store.
func (n *Node) Store() string { return n.Path(".clsync", "conflicts") }

// Socket is where the daemon answers, for a control.Client.
func (n *Node) Socket() string { return filepath.Join(n.runDir(), config.SocketName) }

func (n *Node) runDir() string     { return filepath.Join(n.Dir, "run") }
func (n *Node) configFile() string { return filepath.Join(n.Dir, "clsync.toml") }
func (n *Node) logFile() string    { return filepath.Join(n.Dir, "log") }

// observes tells whether the node holds no tree.
// Monitor is how the node is told to watch, if it is.
func (n *Node) Monitor() string {
	if n.c.options.Monitor == Mixed {
		return Backends[n.index%len(Backends)]
	}
	return n.c.options.Monitor
}

func (n *Node) observes() bool { return n.index >= len(n.c.Nodes)-n.c.options.Observers }

// make prepares everything but starts nothing.
func (n *Node) make(key []byte) error {
	for _, dir := range []string{n.Dir, n.runDir()} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
	}
	if err := os.WriteFile(filepath.Join(n.Dir, "cluster.key"), key, 0o600); err != nil {
		return err
	}
	if err := os.WriteFile(n.configFile(), []byte(n.c.config(n)), 0o600); err != nil {
		return err
	}
	var err error
	if n.Disk, err = NewDisk(n.c.options.FS, filepath.Join(n.Dir, "fs"), n.c.options.DiskSize); err != nil {
		return err
	}
	if err := os.MkdirAll(n.State(), 0o700); err != nil {
		return err
	}
	if n.c.options.Service {
		if n.memory, err = NewDisk(Tmpfs, n.runDir(), 1<<20); err != nil {
			return err
		}
	}
	if !n.c.options.TreeIsMount {
		for _, dir := range []string{n.Tree(), n.Beside()} {
			if err := os.Mkdir(dir, 0o755); err != nil {
				return err
			}
		}
	}
	if n.c.options.At != "" {
		if n.server, err = boot(n.c.Net.Namespace(n.index), n.Tree(), n.c.options.At); err != nil {
			return err
		}
	}
	if n.c.options.Prepare != nil {
		return n.c.options.Prepare(n)
	}
	return nil
}

// Start starts the daemon and waits until it answers for its status.
func (n *Node) Start() {
	n.c.t.Helper()
	n.Launch()
	deadline := time.Now().Add(20 * time.Second)
	for {
		_, err := n.status()
		if err == nil {
			return
		}
		if n.run.over() && n.flaky != nil && n.flaky.faults.Swap(nil) != nil { // it may end for a call that has failed
			n.Launch()
			continue
		}
		if n.run.over() || time.Now().After(deadline) {
			n.c.t.Fatalf("node %s does not answer: %v", n.Name, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// Launch starts the daemon and waits for nothing.
func (n *Node) Launch() {
	n.c.t.Helper()
	args := []string{"nsenter", "--net=" + n.c.Net.Namespace(n.index), "--"}
	if n.server != nil {
		args = n.server.enter()
	}
	if n.c.options.Service {
		args = append(args, "unshare", "--mount", "--propagation", "slave")
	}
	args = append(args, n.Wrap...)
	args = append(args, n.program(), "node", "--config", n.configFile())
	p, err := startProcess(n.logFile(), args, append(slices.Clone(n.Env), "CLSYNC_TEST_CLOCK="+n.clockFile()), n.server != nil)
	if err != nil {
		n.c.t.Fatalf("start node %s: %v", n.Name, err)
	}
	n.run = p
}

func (n *Node) program() string { return cmp.Or(n.Program, n.c.binary) }

func (n *Node) clockFile() string { return filepath.Join(n.Dir, "clock") }

// StepClock sets by how much the daemon's clock is off from now on. It takes a cluster
// made with Options.Clock.
func (n *Node) StepClock(off time.Duration) {
	n.c.t.Helper()
	tmp := n.clockFile() + ".new"
	err := os.WriteFile(tmp, []byte(off.String()), 0o600)
	if err == nil {
		err = os.Rename(tmp, n.clockFile())
	}
	if err != nil {
		n.c.t.Fatalf("step the clock of %s: %v", n.Name, err)
	}
}

func (n *Node) process() *process {
	if n.run == nil || n.run.over() {
		return nil
	}
	return n.run
}

// Running tells whether the daemon is there.
func (n *Node) Running() bool { return n.process() != nil }

// PID returns the daemon's process, 0 where there is none.
func (n *Node) PID() int {
	if p := n.process(); p != nil {
		return p.pid
	}
	return 0
}

// Kill9 ends the daemon as a power cut would, as far as a process can tell.
func (n *Node) Kill9() {
	n.c.t.Helper()
	p := n.process()
	if p == nil {
		n.c.t.Fatalf("node %s is not running", n.Name)
	}
	p.kill()
}

// Ended waits until the daemon has ended by itself, as it was told to by Env, and
// tells whether it has. It is then no error.
func (n *Node) Ended(within time.Duration) bool {
	if !n.run.over() {
		select {
		case <-n.run.done:
		case <-time.After(within):
			return false
		}
	}
	n.run.expected = true
	return true
}

// Stop asks the daemon to end, as systemd does. Over 5 seconds is an error.
func (n *Node) Stop() {
	n.c.t.Helper()
	p := n.process()
	if p == nil {
		n.c.t.Fatalf("node %s is not running", n.Name)
	}
	begin := time.Now()
	p.expected = true
	if err := p.signal(syscall.SIGTERM); err != nil {
		n.c.t.Fatalf("stop node %s: %v", n.Name, err)
	}
	select {
	case <-p.done:
		if p.err != nil {
			n.c.t.Errorf("node %s stopped: %v", n.Name, p.err)
		}
	case <-time.After(7 * time.Second):
		n.c.t.Errorf("node %s has not stopped after %v", n.Name, time.Since(begin))
		p.kill()
		return
	}
	if took := time.Since(begin); took > 5*time.Second {
		n.c.t.Errorf("node %s took %v to stop, want 5 s at most", n.Name, took)
	}
}

// Pause stops the daemon's process; it notices nothing. Cont lets it go on.
// The signal waits for one thread to be scheduled, and the others work on until then.
func (n *Node) Pause() {
	n.c.t.Helper()
	n.signal(syscall.SIGSTOP)
	n.c.Until(n.Name+" paused", time.Minute, func() string {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", n.PID())) // the pattern is valid
		stopped := func(file string) bool {
			status, err := os.ReadFile(file)
			return err == nil && bytes.Contains(status, []byte("\nState:\tT"))
		}
		if len(threads) == 0 || slices.ContainsFunc(threads, stopped) {
			return ""
		}
		return "no thread has stopped"
	})
}

// Cont lets a paused daemon go on.
func (n *Node) Cont() { n.signal(syscall.SIGCONT) }

// Reload asks the daemon to read its configuration again.
func (n *Node) Reload() { n.signal(syscall.SIGHUP) }

func (n *Node) signal(s syscall.Signal) {
	n.c.t.Helper()
	if p := n.process(); p != nil {
		// It may have been killed just now, which p.over shows only a moment later.
		if err := p.signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) && !errors.Is(err, syscall.ESRCH) {
			n.c.t.Errorf("signal %v to node %s: %v", s, n.Name, err)
		}
	}
}

// Unmount takes the tree's file system away, Mount brings it back.
func (n *Node) Unmount() {
	n.c.t.Helper()
	if err := n.Disk.Unmount(); err != nil {
		n.c.t.Fatal(err)
	}
	n.unmounted = true
}

// Mount brings the tree's file system back.
func (n *Node) Mount() {
	n.c.t.Helper()
	if err := n.Disk.Mount(); err != nil {
		n.c.t.Fatal(err)
	}
	n.unmounted = false
}

// Clsync runs a command of the program against this node.
func (n *Node) Clsync(args ...string) (string, error) {
	var out, errs bytes.Buffer
	args = append(args, "--config", n.configFile())
	enter := []string{"nsenter", "--net=" + n.c.Net.Namespace(n.index), "--"}
	if n.server != nil {
		enter = n.server.enter()
	}
	cmd := exec.Command(enter[0], append(append(enter[1:], n.program()), args...)...)
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		return out.String(), fmt.Errorf("clsync %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(errs.String()))
	}
	return out.String(), nil
}

// Line is what Clsync runs, as a line of a shell script.
func (n *Node) Line(args ...string) string {
	return strings.Join(append([]string{n.program()}, append(args, "--config", n.configFile())...), " ")
}

// Log returns all that the daemon has logged.
func (n *Node) Log() string {
	b, err := os.ReadFile(n.logFile())
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// LogTail returns the last lines of the log.
func (n *Node) LogTail(lines int) string {
	all := strings.Split(strings.TrimSpace(n.Log()), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// examine fails the test for what no daemon may do, whatever the test looked at.
func (n *Node) examine() {
	if n.run != nil && !n.run.expected {
		n.c.t.Errorf("node %s ended by itself: %v", n.Name, n.run.err)
	}
	lines := strings.Split(n.Log(), "\n")
	// The tree starts anew after this, and a test would pass all the same.
	if i := slices.IndexFunc(lines, func(l string) bool { return strings.Contains(l, `err="put record `) }); i >= 0 {
		n.c.t.Errorf("node %s made a record that its index refuses: %s", n.Name, lines[i])
	}
	for _, bad := range []string{"WARNING: DATA RACE", "panic: ", "fatal error: "} {
		if i := slices.IndexFunc(lines, func(l string) bool { return strings.HasPrefix(l, bad) }); i >= 0 {
			n.c.t.Errorf("node %s: %s", n.Name, strings.Join(lines[i:min(i+40, len(lines))], "\n"))
			return
		}
	}
}
