package bench

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// A mirror is a floor: it watches the first tree and carries what changed to the
// second, batch by batch, in one direction, with no word to anybody.
type mirror struct {
	layout
	kind  string
	b     *testing.B
	carry func(from, to string, paths []string) error
	back  atomic.Pointer[string] // the folder that goes the other way
	busy  sync.RWMutex           // read-locked while a batch is carried
}

func newMirror(b *testing.B, l layout, kind string, carry func(from, to string, paths []string) error) *mirror {
	m := &mirror{layout: l, kind: kind, b: b, carry: carry}
	m.follow(m.trees())
	return m
}

// follow carries changes until the benchmark ends.
func (m *mirror) follow(from, to string) {
	w, err := newWatcher(from)
	must(m.b, err)
	done := make(chan error, 1)
	go func() {
		for {
			paths, err := w.drain()
			if back := m.back.Load(); back != nil {
				paths = slices.DeleteFunc(paths, func(p string) bool { return strings.HasPrefix(p, *back) })
			}
			if len(paths) > 0 {
				m.busy.RLock()
				err = m.carry(from, to, paths)
				m.busy.RUnlock()
			}
			if err != nil {
				done <- err
				return
			}
		}
	}()
	m.b.Cleanup(func() {
		w.file.Close()
		if err := <-done; !errors.Is(err, os.ErrClosed) && !isRival(m.b) {
			m.b.Errorf("%s: %v", m.kind, err)
		}
	})
}

func (m *mirror) name() string { return m.kind }
func (m *mirror) exact() bool  { return false }
func (m *mirror) close()       {}

func (m *mirror) rest() {
	m.busy.Lock()
	defer m.busy.Unlock()
}

func (m *mirror) carryBack(folder string) bool {
	x, y := m.trees()
	m.back.Store(&folder)
	m.follow(filepath.Join(y, folder), filepath.Join(x, folder))
	return true
}

// rsyncBatch is one bare rsync for all of them. Without -I it would miss the second
// change within a second.
func rsyncBatch(from, to string, paths []string) error {
	cmd := exec.Command("rsync", "-raHAXI", "-0", "--files-from=-", "--delete-missing-args", "--force", from+"/", to+"/")
	cmd.Stdin = strings.NewReader(strings.Join(paths, "\x00") + "\x00")
	return run(cmd, 24)
}

// run runs a program, of which some exit codes are no error.
func run(cmd *exec.Cmd, fine ...int) error {
	out, err := cmd.CombinedOutput()
	if err == nil {
		return nil
	}
	for _, code := range fine {
		if cmd.ProcessState.ExitCode() == code {
			return nil
		}
	}
	return fmt.Errorf("%s: %w: %s", filepath.Base(cmd.Path), err, bytes.TrimSpace(out))
}
