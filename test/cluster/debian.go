package cluster

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Debian returns a minimal root file system of Debian 12 with these packages of its main archive.
// It is kept between runs, and must not be changed.
func Debian(t testing.TB, packages ...string) string {
	t.Helper()
	const suite = "bookworm"
	cache, err := os.UserCacheDir()
	if err != nil {
		Unable(t, "needs a cache folder for the root file system: ", err)
	}
	dir := filepath.Join(cache, "clsync-test", strings.Join(append([]string{"minbase", suite}, packages...), "-"))
	if _, err := os.Stat(filepath.Join(dir, "etc", "os-release")); err == nil {
		return dir
	}
	part := dir + ".part"
	if err := errors.Join(os.RemoveAll(part), os.MkdirAll(part, 0o755)); err != nil {
		t.Fatal(err)
	}
	args := []string{"--variant=minbase"}
	if len(packages) > 0 {
		args = append(args, "--include="+strings.Join(packages, ","))
	}
	if out, err := exec.Command("debootstrap", append(args, suite, part)...).CombinedOutput(); err != nil {
		lines := strings.Split(strings.TrimSpace(string(out)), "\n")
		Unable(t, "needs a Debian mirror: debootstrap: ", err, ": ", lines[len(lines)-1])
	}
	if err := os.Rename(part, dir); err != nil {
		t.Fatal(err)
	}
	return dir
}
