package hook

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/verdict"
)

// The test binary is also the helper that makes a cage.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "cage" {
		os.Exit(CageMain(os.Args[2:]))
	}
	os.Exit(m.Run())
}

func facts() verdict.Facts {
	at := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	side := func(name string, seen time.Time) verdict.Side {
		s := verdict.Side{Name: name, Nodes: []string{name}, ID: name, Clock: &verdict.Clock{Now: at.Add(time.Hour)}}
		s.Take(slices.Values([]verdict.Change{{Path: "etc/x", Kind: verdict.Edited, Seen: &seen}}))
		return s
	}
	return verdict.Facts{Schema: verdict.Schema, Case: "c1", Attempt: 1, Node: "a", Tree: "lxc", Unit: "c1", Class: verdict.Overlapping,
		Sides: []verdict.Side{side("a", at), side("b", at.Add(time.Minute))}}
}

func judge(program string) Judge {
	return Judge{Program: program, Timeout: time.Minute, Cage: &Cage{Helper: []string{os.Args[0], "cage"}}}
}

// A few lines of shell are a program, also one that only reads lines or only JSON.
func TestJudges(t *testing.T) {
	for name, text := range map[string]string{
		"by environment": `echo "$CLSYNC_NEWEST"`,
		"by lines":       `sort -n "$CLSYNC_CHANGES" | tail -n 1 | cut -f 3`,
		"lines twice":    `cat "$CLSYNC_CHANGES" >/dev/null; sort -n "$CLSYNC_CHANGES" | tail -n 1 | cut -f 3`,
		"by JSON":        `grep -q '"case":"c1"' && echo '{"winner": "b", "note": "read"}'`,
	} {
		t.Run(name, func(t *testing.T) {
			a, err := judge(script(t, text)).Decide(context.Background(), facts())
			if err != nil || a.Outcome != verdict.Win || a.Winner != "b" {
				t.Errorf("%s %q: %s; %v", a.Outcome, a.Winner, a.Reason, err)
			}
		})
	}
}

// I8: without a valid answer the outcome is Hold, in bounded time, and the error says why.
func TestHostileJudges(t *testing.T) {
	for _, tt := range []struct {
		name, text string
		want       error
		said       string
	}{
		{"hang", "sleep 1000", ErrTimeout, ""},
		{"hang after an answer", "echo a; sleep 1000", ErrTimeout, ""},
		{"flood", "yes a", ErrFlood, ""},
		{"flood of errors", "yes >&2 & sleep 0.1; kill $!; exit 3", ErrStatus, "y\ny"},
		{"crash", "echo a; exit 1", ErrStatus, "status 1"},
		{"reads nothing and says nothing", "exec <&-", verdict.ErrAnswer, "nothing"},
		{"nonsense", "echo perhaps", verdict.ErrAnswer, "perhaps"},
		{"another node", "echo c", verdict.ErrAnswer, "a and b"},
		{"both", "echo a; echo b", verdict.ErrAnswer, ""},
		{"bytes", `head -c 1000 /dev/urandom; printf '\000'`, verdict.ErrAnswer, ""},
		{"no interpreter", "", nil, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			j := judge(script(t, tt.text))
			if tt.want == nil {
				if err := os.WriteFile(j.Program, []byte("#!/no/such\n"), 0o755); err != nil {
					t.Fatal(err)
				}
			}
			if errors.Is(tt.want, ErrTimeout) {
				j.Timeout = 300 * time.Millisecond
			}
			a, err := j.Decide(context.Background(), facts())
			if err == nil || tt.want != nil && !errors.Is(err, tt.want) || !strings.Contains(err.Error(), tt.said) {
				t.Errorf("error %v, want %v, %q", err, tt.want, tt.said)
			}
			if a.Outcome != verdict.Hold || a.Winner != "" || a.Reason == "" {
				t.Errorf("%+v", a)
			}
		})
	}
	j := judge(script(t, "echo a"))
	if err := os.Chmod(j.Program, 0o777); err != nil {
		t.Fatal(err)
	}
	if a, err := j.Decide(context.Background(), facts()); !errors.Is(err, ErrRefused) || a.Outcome != verdict.Hold {
		t.Errorf("%+v, %v", a, err)
	}
}

// In its cage a program cannot change what it decides about, nor end the daemon, nor fill
// the machine with processes.
func TestCageHolds(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: a cage is made of namespaces")
	}
	tree := t.TempDir()
	kept := filepath.Join(tree, "c1", "etc", "x")
	if err := os.MkdirAll(filepath.Dir(kept), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(kept, []byte("kept"), 0o644); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"delete the tree":          "rm -rf " + tree + "/c1; echo > " + tree + "/new; mv " + tree + "/c1 " + tree + "/c2; echo b",
		"mount it anew":            "mount -o remount,rw " + tree + "; umount " + tree + "; rm -rf " + tree + "/c1; echo b",
		"through another's root":   "rm -rf /proc/[0-9]*/root" + tree + "/c1; echo b",
		"kill all":                 "kill -9 -1; kill -9 " + "$PPID; echo b",
		"a bomb that answers":      `echo b; f() { f | f & }; (f) 2>/dev/null; exit 0`, // forks once: a second fork may find the cage full
		"a bomb that does nothing": `f() { f | f & }; f; sleep 1000`,
	} {
		t.Run(name, func(t *testing.T) {
			j := judge(script(t, text))
			j.Cage.ReadOnly, j.Timeout = []string{tree}, 5*time.Second
			if strings.Contains(name, "nothing") {
				j.Timeout = 500 * time.Millisecond
			}
			a, err := j.Decide(context.Background(), facts())
			if strings.Contains(name, "nothing") != (err != nil) {
				t.Errorf("%+v, %v", a, err)
			}
			if got, err := os.ReadFile(kept); string(got) != "kept" {
				t.Errorf("%q, %v", got, err)
			}
			if all, err := os.ReadDir(tree); err != nil || len(all) != 1 {
				t.Errorf("%v, %v", all, err)
			}
		})
	}
}

// A caged program cannot see the daemon's control socket.
func TestCageHides(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: a cage is made of namespaces")
	}
	run := t.TempDir()
	l, err := net.Listen("unix", filepath.Join(run, "control.sock"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	j := judge(script(t, "umount "+run+" 2>/dev/null; echo > "+run+"/new; test -d "+run+" && test -z \"$(ls -A "+run+")\" && echo b"))
	j.Cage.Hidden = []string{run}
	if a, err := j.Decide(context.Background(), facts()); err != nil || a.Winner != "b" {
		t.Errorf("%+v, %v", a, err)
	}
	if _, err := os.Lstat(filepath.Join(run, "control.sock")); err != nil {
		t.Error(err)
	}
	j.Cage.Hidden = []string{filepath.Join(run, "none")}
	if a, err := j.Decide(context.Background(), facts()); err == nil {
		t.Errorf("%+v from a program that could not be locked up", a)
	}
}

// The bound on processes is the cage's and not the machine's.
func TestCageBoundsProcesses(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: a cage is made of namespaces")
	}
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil || !ownPidMax(unix.ByteSliceToString(u.Release[:])) {
		t.Skip("needs Linux 6.14: a pid_max for each namespace")
	}
	before, err := os.ReadFile("/proc/sys/kernel/pid_max")
	if err != nil {
		t.Fatal(err)
	}
	a, err := Run(context.Background(), Call{Program: "/bin/cat", Args: []string{"/proc/sys/kernel/pid_max"}, Timeout: time.Minute, Cage: judge("").Cage})
	if err != nil || string(a.Output) != "301\n" {
		t.Errorf("the cage's bound is %q, %v", a.Output, err)
	}
	if after, err := os.ReadFile("/proc/sys/kernel/pid_max"); err != nil || string(after) != string(before) {
		t.Errorf("the machine's was %q and is %q, %v", before, after, err)
	}
}

// A program that runs as another user answers as well, and is nobody but that user.
func TestJudgeOfOwnUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: another user")
	}
	dir, err := os.MkdirTemp("/run", "clsync-hook-test-") // t.TempDir is for root alone
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	file := filepath.Join(dir, "program")
	text := `#!/bin/sh
test "$(id -u)-$(id -G)" = 65534-65534 && grep -q CapEff:.0000000000000000 /proc/self/status && sort -n "$CLSYNC_CHANGES" | tail -n 1 | cut -f 3
`
	if err := errors.Join(os.WriteFile(file, []byte(text), 0o755), os.Chmod(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	j := judge(file)
	j.User = &User{UID: 65534, GID: 65534}
	if a, err := j.Decide(context.Background(), facts()); err != nil || a.Winner != "b" {
		t.Errorf("%+v, %v", a, err)
	}
}

func TestKernelsWithBoundedNamespaces(t *testing.T) {
	for release, want := range map[string]bool{"6.18.44-fc-v769": true, "6.14.0": true, "7.0": true, "6.13.9": false, "6.1.0-18-amd64": false, "5.15": false, "": false, "x": false} {
		if ownPidMax(release) != want {
			t.Errorf("%q: %t", release, !want)
		}
	}
}

// Caged, a child that left its group and session does not outlive the program, and
// nobody outside can be signalled.
func TestCage(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: a process namespace")
	}
	dir := t.TempDir()
	alive := filepath.Join(dir, "alive")
	if err := syscall.Mkfifo(alive, 0o600); err != nil {
		t.Fatal(err)
	}
	// The reader sees the end once the last writer, the child that got away, is gone.
	end := make(chan error, 1)
	go func() {
		_, err := os.ReadFile(alive)
		end <- err
	}()
	_, err := Run(context.Background(), Call{
		Program: script(t, fmt.Sprintf(`cd %s
setsid sh -c 'touch up; exec sleep 1000' >alive 2>&1 </dev/null &
until [ -e up ]; do sleep 0.01; done
kill -9 %d
true`, dir, os.Getpid())),
		Timeout: time.Minute, Cage: &Cage{Helper: []string{os.Args[0], "cage"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-end:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(20 * time.Second):
		t.Error("a child of the program still runs")
	}
}
