package bench

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// BenchmarkSkeleton estimates how much of the daemons' time is due to their design. The skeleton does only what index format 3 and I10
// demand: it hashes on both sides, records each path before it tells, journals it before it renames it into place, and records the result.
// It knows only files and folders, works one way, and has no TLS, acknowledgements, brake or history.
// It decides nothing, and expects no user to get in its way.
func BenchmarkSkeleton(b *testing.B) {
	works := []work{{"small", smallChanges}, {"many", manyFiles}}
	compareAll(b, onTmpfs, works, append(contenders(), contender{"skeleton", newSkeleton}))
}

// skeletonEnv makes this program one side of a skeleton. It names that side's folder.
const skeletonEnv = "CLSYNC_BENCH_SKELETON"

// A skeleton is a pair of processes with a socket between them.
type skeleton struct{ layout }

func newSkeleton(b *testing.B, on string) pair {
	s := skeleton{newLayout(b, on)}
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	must(b, err)
	x, y := s.trees()
	for i, tree := range []string{x, y} {
		conn := os.NewFile(uintptr(fds[i]), "socket")
		defer conn.Close()
		cmd := exec.CommandContext(b.Context(), "/proc/self/exe")
		cmd.Env, cmd.Stdin, cmd.Stderr = append(os.Environ(), skeletonEnv+"="+filepath.Dir(tree), "GOGC=400"), conn, os.Stderr
		must(b, cmd.Start())
		b.Cleanup(func() {
			if err := cmd.Wait(); cmd.ProcessState.ExitCode() > 0 {
				b.Errorf("skeleton: %v", err)
			}
		})
	}
	must(b, os.Mkdir(x+"/started", 0o755))
	until(b, time.Now(), "start", func() bool { return !gone(y + "/started") })
	return s
}

func (skeleton) name() string          { return "skeleton" }
func (skeleton) exact() bool           { return false }
func (skeleton) rest()                 { time.Sleep(300 * time.Millisecond) } // for its last commit
func (skeleton) close()                {}
func (skeleton) carryBack(string) bool { return false }
