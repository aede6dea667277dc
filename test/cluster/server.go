package cluster

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// A server is what a node's daemon lives on where Options.At is set: mount, process and
// network namespaces of its own, so that every node can have its tree at the same path,
// and sees only its own processes. What runs there outlives the daemon, as on a machine.
type server struct {
	cmd *exec.Cmd
	net string
}

// boot starts a server: a process 1 that mounts, and then reaps.
func boot(net, tree, at string) (*server, error) {
	const script = `set -e
mount --make-rprivate /
mount -t proc proc /proc
mkdir -p "$2" /run/lxc
mount --bind "$1" "$2"
mount -t tmpfs tmpfs /run/lxc
echo up
set +e
while :; do sleep 1; done` // waiting for its sleep, the shell reaps whatever has ended
	cmd := exec.Command("nsenter", "--net="+net, "--", "sh", "-c", script, "server", tree, at)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID, Setpgid: true}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	var errs bytes.Buffer
	cmd.Stderr = &errs
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	b := make([]byte, 3)
	if _, err := out.Read(b); err != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // why it failed stands in what it said
		return nil, fmt.Errorf("boot a server: %w: %s", err, errs.String())
	}
	return &server{cmd, net}, nil
}

// enter is a command line that runs what follows it on the server.
func (s *server) enter() []string {
	return []string{"nsenter", "--target", strconv.Itoa(s.cmd.Process.Pid), "--net=" + s.net, "--mount", "--pid", "--"}
}

// off ends everything on the server at once, as a power cut does.
func (s *server) off() { KillNamespace(s.cmd) }

// child returns the only child of a process: nsenter forks to enter a process namespace.
func child(pid int) (int, error) {
	for end := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, pid))
		if err != nil {
			return 0, err
		}
		if f := strings.Fields(string(b)); len(f) == 1 {
			return strconv.Atoi(f[0])
		}
		if time.Now().After(end) {
			return 0, fmt.Errorf("process %d has no child", pid)
		}
	}
}

// Command is a command line for the node's server, not yet begun. Options.At must be set.
func (n *Node) Command(args ...string) *exec.Cmd {
	return exec.Command("nsenter", append(n.server.enter()[1:], args...)...)
}

// In runs a command on the node's server and returns what it prints. Options.At must be set.
func (n *Node) In(args ...string) (string, error) {
	cmd := n.Command(args...)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		return out.String(), fmt.Errorf("%s: %w: %s%s", strings.Join(args, " "), err, out.String(), errs.String())
	}
	return out.String(), nil
}

// PowerOff ends the node's daemon and everything else on its server. PowerOn brings the
// server back, without the daemon.
func (n *Node) PowerOff() {
	n.c.t.Helper()
	if p := n.process(); p != nil {
		p.expected = true
	}
	n.server.off()
	if n.run != nil {
		<-n.run.done
	}
}

// PowerOn boots the server again.
func (n *Node) PowerOn() {
	n.c.t.Helper()
	var err error
	if n.server, err = boot(n.c.Net.Namespace(n.index), n.Tree(), n.c.options.At); err != nil {
		n.c.t.Fatal(err)
	}
}
