package hook

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// A plan is the argument of CageMain. Paths are byte slices, because JSON strings must be UTF-8.
type plan struct {
	Program  []byte
	Args     [][]byte
	ReadOnly [][]byte
	Hidden   [][]byte
	User     *User
}

// cageFailed is CageMain's exit code for "the program was not started".
const cageFailed = 126

// droppedCaps are the capabilities that could break the cage or harm the machine. No program needs
// them in order to decide.
var droppedCaps = []uintptr{
	unix.CAP_SYS_ADMIN, unix.CAP_SYS_PTRACE, unix.CAP_SYS_MODULE, unix.CAP_SYS_RAWIO, unix.CAP_SYS_BOOT, unix.CAP_SYS_TIME,
	unix.CAP_SYS_RESOURCE, unix.CAP_MKNOD, unix.CAP_DAC_READ_SEARCH, unix.CAP_SETPCAP, unix.CAP_SYSLOG, unix.CAP_LINUX_IMMUTABLE,
}

// limits apply to each process of a caged program.
var limits = map[int]uint64{
	unix.RLIMIT_CORE: 0, unix.RLIMIT_FSIZE: 64 << 20, unix.RLIMIT_DATA: 512 << 20, unix.RLIMIT_NOFILE: 1024, unix.RLIMIT_NPROC: maxProcesses,
}

// maxProcesses is how many processes a caged program may have at once: the lowest pid_max that the kernel accepts.
const maxProcesses = 301

// command prepares a program, in a cage if c asks for one and this process can make one. That needs
// root, with capabilities that a container's root may lack.
func command(ctx context.Context, c Call) (*exec.Cmd, error) {
	if c.Cage == nil || !mayCage() {
		return uncaged(ctx, c), nil
	}
	if len(c.Cage.Helper) == 0 {
		return nil, errors.New("no helper to make a cage")
	}
	p := plan{Program: []byte(c.Program), User: c.User}
	for _, a := range c.Args {
		p.Args = append(p.Args, []byte(a))
	}
	for _, dir := range c.Cage.ReadOnly {
		p.ReadOnly = append(p.ReadOnly, []byte(dir))
	}
	for _, dir := range c.Cage.Hidden {
		p.Hidden = append(p.Hidden, []byte(dir))
	}
	text, err := json.Marshal(p)
	if err != nil {
		return nil, err
	}
	argv := append(append([]string(nil), c.Cage.Helper...), string(text))
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Cloneflags: unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWIPC}
	return cmd, nil
}

func mayCage() bool {
	hdr := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if os.Geteuid() != 0 || unix.Capget(&hdr, &data[0]) != nil {
		return false
	}
	const need = 1<<unix.CAP_SYS_ADMIN | 1<<unix.CAP_SETPCAP
	return data[0].Effective&need == need
}

// CageMain runs as the first process of fresh namespaces, makes them a cage and becomes
// the program. It returns only if it fails. When it dies, all in it die.
func CageMain(args []string) int {
	runtime.LockOSThread() // capabilities are per thread, and this thread execs the program
	fmt.Fprintf(os.Stderr, "not started: %v\n", cage(args))
	return cageFailed
}

func cage(args []string) error {
	var p plan
	if len(args) != 1 {
		return errors.New("not called by clsync")
	}
	if err := json.Unmarshal([]byte(args[0]), &p); err != nil {
		return fmt.Errorf("read plan: %w", err)
	}
	if os.Getpid() != 1 {
		return errors.New("not in a namespace of its own")
	}
	if err := p.isolate(); err != nil {
		return err
	}
	for _, c := range droppedCaps {
		if err := unix.Prctl(unix.PR_CAPBSET_DROP, c, 0, 0, 0); err != nil {
			return fmt.Errorf("drop capability %d: %w", c, err)
		}
	}
	if p.User != nil {
		if err := p.User.become(); err != nil {
			return err
		}
	}
	argv := []string{string(p.Program)}
	for _, a := range p.Args {
		argv = append(argv, string(a))
	}
	env := os.Environ()
	for what, n := range limits { // last, because this process itself may exceed them
		var is unix.Rlimit
		if err := unix.Getrlimit(what, &is); err != nil {
			return fmt.Errorf("read limit %d: %w", what, err)
		}
		n = min(n, is.Max)
		if err := unix.Setrlimit(what, &unix.Rlimit{Cur: n, Max: n}); err != nil {
			return fmt.Errorf("set limit %d: %w", what, err)
		}
	}
	err := unix.Exec(argv[0], argv, env)
	if errors.Is(err, unix.ENOEXEC) {
		err = unix.Exec(shell, append([]string{shell}, argv...), env)
	}
	return fmt.Errorf("run %s: %w", signature.Quote(argv[0]), err)
}

// isolate sets up the cage's mounts and its process limit.
func (p plan) isolate() error {
	// Mounts must not propagate between the cage and the host.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	// The host's /proc would expose other processes and their root folders.
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	if err := boundProcesses(); err != nil {
		return err
	}
	for _, dir := range p.ReadOnly {
		if err := mountReadOnly(string(dir)); err != nil {
			return fmt.Errorf("make %s read-only: %w", signature.Quote(string(dir)), err)
		}
	}
	for _, dir := range p.Hidden {
		if err := unix.Mount("tmpfs", string(dir), "tmpfs", unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "mode=755"); err != nil {
			return fmt.Errorf("hide %s: %w", signature.Quote(string(dir)), err)
		}
	}
	return nil
}

// mountReadOnly makes a folder, with what is mounted beneath, read-only for this namespace.
func mountReadOnly(dir string) error {
	fd, err := unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &attr); err != nil {
		return err
	}
	return unix.MoveMount(fd, "", unix.AT_FDCWD, dir, unix.MOVE_MOUNT_F_EMPTY_PATH)
}

// boundProcesses limits the processes in this namespace by pid_max, because RLIMIT_NPROC does not
// apply to root. Before Linux 6.14 pid_max is global, so only the timeout stops a program that keeps
// forking.
func boundProcesses() error {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return fmt.Errorf("read the kernel's version: %w", err)
	}
	if !ownPidMax(unix.ByteSliceToString(u.Release[:])) {
		return nil
	}
	err := os.WriteFile("/proc/sys/kernel/pid_max", []byte(strconv.Itoa(maxProcesses)), 0)
	if err != nil {
		return fmt.Errorf("bound the number of processes: %w", err)
	}
	return nil
}

// ownPidMax tells whether a kernel of that release has a pid_max for each namespace.
func ownPidMax(release string) bool {
	var major, minor int
	if n, err := fmt.Sscanf(release, "%d.%d", &major, &minor); n != 2 || err != nil {
		return false
	}
	return major > 6 || major == 6 && minor >= 14
}

// become gives up root for the user.
func (u User) become() error {
	groups := make([]int, len(u.Groups))
	for i, g := range u.Groups {
		groups[i] = int(g)
	}
	if err := unix.Setgroups(groups); err != nil {
		return fmt.Errorf("set groups: %w", err)
	}
	if err := unix.Setresgid(int(u.GID), int(u.GID), int(u.GID)); err != nil {
		return fmt.Errorf("set group %d: %w", u.GID, err)
	}
	if err := unix.Setresuid(int(u.UID), int(u.UID), int(u.UID)); err != nil {
		return fmt.Errorf("set user %d: %w", u.UID, err)
	}
	return nil
}
