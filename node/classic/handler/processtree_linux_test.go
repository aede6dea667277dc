package handler

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestTerminal: in the foreground of a terminal a handler can ask, as ssh does for a
// password, and still ends with all it has started.
func TestTerminal(t *testing.T) {
	if script := os.Getenv("HANDLER_SCRIPT"); script != "" { // in the terminal
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT)
		defer stop()
		signal.Ignore(syscall.SIGHUP)
		signal.Notify(make(chan os.Signal, 1), syscall.SIGQUIT)
		r := Runner{Dir: os.Getenv("HANDLER_DIR"), UID: -1, GID: -1, Timeout: 3 * time.Second}
		code, _ := r.Run(ctx, Command{Program: "sh", Args: []string{"-c", script}})
		text := fmt.Sprintf("%d %v", code, ctx.Err())
		if err := os.WriteFile(filepath.Join(r.Dir, "code"), []byte(text), 0o644); err != nil {
			t.Error(err)
		}
		return
	}
	const question = `stty -echo </dev/tty; printf 'password: ' >/dev/tty; read x </dev/tty; `
	for _, tt := range []struct{ name, script, typed, want string }{
		{"asks", question + `[ "$x" = yes ]`, "yes\n", "0 <nil>"},
		{"interrupted", question, "\x03", "62 context canceled"},
		{"fails", question + `exit 7`, "\n", "7 <nil>"},
		{"takes too long", question + `(sleep 4; touch late) & trap '' TERM; sleep 30`, "\n", "62 <nil>"},
		{"told to finish", `[ -e again ] && exit 0; touch again; ` + question, "\x1c", "0 <nil>"},
		{"closed", `[ -e again ] && exit 0; touch again; ` + question + `exit 3`, "", "0 <nil>"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			master, slave := openTerminal(t)
			cmd := exec.Command(os.Args[0], "-test.run=^TestTerminal$")
			cmd.Env = append(os.Environ(), "HANDLER_SCRIPT="+tt.script, "HANDLER_DIR="+dir)
			cmd.Stdin, cmd.Stdout, cmd.Stderr = slave, slave, slave
			cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			slave.Close()
			var said bytes.Buffer
			b := make([]byte, 1024)
			for !strings.Contains(said.String(), "password: ") {
				n, err := master.Read(b)
				if err != nil {
					t.Fatalf("it does not ask: %v\n%s", err, said.String())
				}
				said.Write(b[:n])
			}
			if tt.typed == "" {
				master.Close()
			} else if _, err := master.WriteString(tt.typed); err != nil {
				t.Fatal(err)
			}
			if err := cmd.Wait(); err != nil {
				t.Error(err)
			}
			code, err := os.ReadFile(filepath.Join(dir, "code"))
			if err != nil || string(code) != tt.want {
				t.Errorf("%q, %v; want %q", code, err, tt.want)
			}
			if strings.Contains(tt.script, "late") {
				<-time.After(1500 * time.Millisecond) // the child would have been done by then
				if _, err := os.Stat(filepath.Join(dir, "late")); err == nil {
					t.Error("a child outlived its handler")
				}
			}
		})
	}
}

// openTerminal makes a terminal: what is written to the master is typed.
func openTerminal(t *testing.T) (master, slave *os.File) {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skip("needs a terminal: ", err)
	}
	t.Cleanup(func() { master.Close() })
	fd := int(master.Fd())
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0)
	}
	if err == nil {
		slave, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|syscall.O_NOCTTY, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	return master, slave
}
