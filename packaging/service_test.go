// Package packaging holds what a distribution installs beside the program.
package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// installed returns a copy of a unit whose program exists.
func installed(t *testing.T, name string) string {
	t.Helper()
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("needs systemd-analyze, of Debian's package systemd")
	}
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	program, err := exec.LookPath("true")
	if err != nil {
		t.Fatal(err)
	}
	unit := filepath.Join(t.TempDir(), strings.Replace(name, "@", "@some-block", 1))
	if err := os.WriteFile(unit, []byte(strings.ReplaceAll(string(text), "/usr/bin/clsync", program)), 0o644); err != nil {
		t.Fatal(err)
	}
	return unit
}

// TestVerify: systemd understands every line.
func TestVerify(t *testing.T) {
	for _, name := range []string{"clsync.service", "clsync@.service", "clsync-guard.service", "clsync-classic.service"} {
		unit := installed(t, name)
		out, err := exec.Command("systemd-analyze", "verify", "--man=no", unit).CombinedOutput()
		if err != nil || strings.Contains(string(out), filepath.Base(unit)+":") {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}

// TestExposure keeps the units as tight as they are; 9.6 is a service without any of it.
func TestExposure(t *testing.T) {
	for name, worst := range map[string]float64{"clsync.service": 4.8, "clsync-guard.service": 7.4, "clsync@.service": 7.7} {
		t.Run(name, func(t *testing.T) { exposure(t, name, worst) })
	}
}

func exposure(t *testing.T, name string, worst float64) {
	out, err := exec.Command("systemd-analyze", "security", "--no-pager", "--offline=yes", installed(t, name)).Output()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	m := regexp.MustCompile(`Overall exposure level for \S+: ([0-9.]+)`).FindSubmatch(out)
	if m == nil {
		t.Fatalf("no level in\n%s", out)
	}
	level, err := strconv.ParseFloat(string(m[1]), 64)
	if err != nil || level > worst {
		t.Errorf("exposure %s, was %v: %v", m[1], worst, err)
	}
	t.Logf("exposure %v", level)
}

// TestContainer: systemd understands what examples/lxc adds to LXC's own unit.
func TestContainer(t *testing.T) {
	dir := filepath.Dir(installed(t, "clsync.service"))
	drop, err := os.ReadFile("../examples/lxc/systemd/lxc@.service.d/clsync.conf")
	if err != nil {
		t.Fatal(err)
	}
	program, err := exec.LookPath("true")
	if err != nil {
		t.Fatal(err)
	}
	text := regexp.MustCompile(`/usr/bin/(clsync|lxc-[a-z]+)`).ReplaceAllString(string(drop), program)
	for name, text := range map[string]string{
		"lxc@.service":               "[Service]\nExecStart=" + program + "\n",
		"lxc@.service.d/clsync.conf": text,
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command("systemd-analyze", "verify", "--man=no", "lxc@c1.service")
	cmd.Env = append(os.Environ(), "SYSTEMD_UNIT_PATH="+dir+":")
	out, err := cmd.CombinedOutput()
	if err != nil || strings.Contains(string(out), dir) || strings.Contains(string(out), "c1") {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestOutlives: no outage ends the classic program's service for good: ssh and rsync have
// codes that mean wrong usage elsewhere, and outages last.
func TestOutlives(t *testing.T) {
	text, err := os.ReadFile("clsync@.service")
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"\nStartLimitIntervalSec=0\n", "\nRestart=on-failure\n"} {
		if !strings.Contains(string(text), want) {
			t.Errorf("lacks%s", want)
		}
	}
	if strings.Contains(string(text), "RestartPreventExitStatus") {
		t.Error("some codes end it for good")
	}
}

// TestOldSettings: /etc/default/clsync of clsync 0.4.5 stays when the program is
// replaced. It has a whole command for the init script in CLSYNC_ARGS, which would
// overrule the block that a unit is for.
func TestOldSettings(t *testing.T) {
	text, err := os.ReadFile("clsync@.service")
	if err != nil {
		t.Fatal(err)
	}
	start := regexp.MustCompile(`(?m)^ExecStart=(.*)$`).FindSubmatch(text)
	if start == nil {
		t.Fatal("no ExecStart=")
	}
	old := map[string]string{"CLSYNC_ARGS": "-M rsyncdirect -W /var/www -D /mnt/backup", "CLSYNC_ARGS_SYSTEMD": "-d1"}
	got := os.Expand(string(start[1]), func(name string) string { return old[name] })
	if want := "/usr/bin/clsync -K %i -b0 -Ystderr --retries=0 --ignore-failures -d1"; got != want {
		t.Errorf("%s\nwant %s", got, want)
	}
}
