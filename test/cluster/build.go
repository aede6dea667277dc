package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// built holds what build has made, by kind, for the life of the process.
var built struct {
	sync.Mutex
	dir  string
	path map[kind]func() (string, error)
}

// A kind is a way to build the daemon; the zero kind is the one that is shipped. One with
// a package is another program; one with a commit is built from what the source was then.
type kind struct {
	race        bool
	rigged      bool // with package rig
	pkg, commit string
}

// raceOptions is set for all that was built with the race detector: it would take a
// second to end, of which a test sees many.
const raceOptions = "GORACE=atexit_sleep_ms=0"

// Binary returns the daemon's program, built once per process from the source
// as it is. CLSYNC_BINARY names one to use instead. With race it is built with
// the race detector, or without where there is no C compiler.
func Binary(t testing.TB, race bool) string {
	t.Helper()
	if path := os.Getenv("CLSYNC_BINARY"); path != "" {
		return path
	}
	return binary(t, kind{race: race})
}

// Program returns another program of the module, built once per process from its package.
func Program(t testing.TB, pkg string) string {
	t.Helper()
	return binary(t, kind{pkg: pkg})
}

func binary(t testing.TB, k kind) string {
	t.Helper()
	if _, err := exec.LookPath("gcc"); err != nil {
		k.race = false
	}
	path, err := builder(t, k)()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// builder returns the function that builds a kind once. Tests that need another kind do not wait for it.
func builder(t testing.TB, k kind) func() (string, error) {
	t.Helper()
	built.Lock()
	defer built.Unlock()
	if built.path == nil {
		dir, err := TempDir("bin-")
		if err != nil {
			t.Fatal(err)
		}
		built.dir, built.path = dir, map[kind]func() (string, error){}
	}
	if built.path[k] == nil {
		built.path[k] = sync.OnceValues(func() (string, error) { return build(k) })
	}
	return built.path[k]
}

func build(k kind) (string, error) {
	mod, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("find the module: %w", err)
	}
	source := filepath.Dir(strings.TrimSpace(string(mod)))
	if k.commit != "" {
		source = filepath.Join(built.dir, "source-"+k.commit)
		if err := checkout(k.commit, source); err != nil {
			return "", err
		}
	}
	args, cgo, name := []string{"build", "-trimpath"}, "CGO_ENABLED=0", "clsync"
	if k.race {
		args, cgo, name = append(args, "-race"), "CGO_ENABLED=1", name+"-race"
	}
	if k.rigged {
		args, name = append(args, "-tags=rigged"), name+"-rigged"
	}
	pkg := "./cmd/clsync"
	if k.pkg != "" {
		pkg, name = k.pkg, filepath.Base(k.pkg)
	}
	if k.commit != "" {
		name += "-" + k.commit
	}
	path := filepath.Join(built.dir, name)
	cmd := exec.Command("go", append(args, "-o", path, pkg)...)
	cmd.Dir = source
	cmd.Env = append(os.Environ(), cgo, "GOGC=1000") // the compiler need not save memory
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", pkg, err, out)
	}
	return path, os.Chmod(path, 0o755) // other users run it too, whatever our umask is
}

func removeBinaries() {
	built.Lock()
	defer built.Unlock()
	if built.dir != "" {
		_ = os.RemoveAll(built.dir)
	}
}
