package disk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// TestLateWriter opens the file for writing after the lease was taken: it waits,
// and gets the displaced inode.
func TestLateWriter(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		b.write("f", "held")
		l := b.inspectPath("f")
		opened := make(chan *os.File, 1)
		failpoint = func(step string, p signature.Path) {
			if step != "exchange" {
				return
			}
			// A writer who has resolved the name before the switch. Without waiting he is
			// told that a lease is in the way, and the lease is broken; then he waits.
			fd, err := unix.Open(b.at("f"), unix.O_PATH, 0)
			must(t, err)
			name := fmt.Sprintf("/proc/self/fd/%d", fd)
			if w, err := unix.Open(name, unix.O_WRONLY|unix.O_NONBLOCK, 0); err != unix.EAGAIN {
				t.Fatalf("no lease is held: %d, %v", w, err)
			}
			go func() {
				w, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
				unix.Close(fd)
				if err != nil {
					t.Error(err)
				}
				opened <- w
			}()
		}
		r := b.apply(Apply{Path: "f", Target: file("new"), Expect: l.Sig, Stat: l.Stat, Content: b.stage("x", "new"), Keep: "case"})[0]
		w := <-opened
		_, err := w.WriteString(" and a late line")
		must(t, err)
		if got := b.read("f"); got != "new" {
			t.Errorf("f: %s", got)
		}
		if r.Outcome != Done || !r.Resting || r.Kept == "" {
			t.Fatalf("%+v", r)
		}
		c, err := b.tree.Conflict(r.Kept)
		must(t, err)
		if got := b.read(strings.TrimPrefix(c.File, b.dir)); got != "held" {
			t.Errorf("kept %s of a listed version", got)
		}
		rest(t, 0)
		s, err := b.tree.SweepGrace(context.Background())
		must(t, err)
		if s.Resting != 1 || len(s.Kept) != 0 {
			t.Errorf("while it is open: %+v", s)
		}
		w.Close()
		s, err = b.tree.SweepGrace(context.Background())
		must(t, err)
		if s.Resting != 0 || len(s.Kept) != 1 || s.Kept[0].Path != "f" {
			t.Fatalf("after it was closed: %+v", s)
		}
		if got := b.read(strings.TrimPrefix(s.Kept[0].File, b.dir)); got != "held and a late line" {
			t.Errorf("kept %s", got)
		}
		b.clean()
	})
}

// A user saves a file just before we move it away, and then descriptors run out. So nothing tells whose file we hold.
func TestDisplacedFileThatCannotBeOpenedIsKept_I2(t *testing.T) {
	var limit unix.Rlimit
	must(t, unix.Getrlimit(unix.RLIMIT_NOFILE, &limit))
	for _, step := range []string{"exchange", "remove"} {
		t.Run(step, func(t *testing.T) {
			eachFS(t, func(t *testing.T, b *bench) {
				defer unix.Setrlimit(unix.RLIMIT_NOFILE, &limit)
				a := b.held("f", "old", gone)
				if step == "exchange" {
					a.Target, a.Content = file("new"), b.stage("x", "new")
				}
				failpoint = func(at string, _ signature.Path) {
					if at == step {
						b.write("f~", "saved")
						must(t, os.Rename(b.at("f~"), b.at("f")))
						must(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Max: limit.Max}))
					}
				}
				results, _ := b.tree.Apply(t.Context(), []Apply{a}, b.mode) // the folder cannot be synced either
				must(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &limit))
				if !errors.Is(results[0].Err, unix.EMFILE) {
					t.Errorf("%+v", results[0])
				}
				rest(t, 0)
				_, err := b.tree.SweepGrace(t.Context())
				must(t, err)
				if all := b.contents(); !slices.Contains(all, "saved") {
					t.Errorf("the tree and the conflict store have %q", all)
				}
			})
		})
	}
}

func TestBlocked(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		b.write("f", "held")
		l := b.inspectPath("f")
		if out, err := exec.Command("chattr", "+i", b.at("f")).CombinedOutput(); err != nil {
			t.Skipf("needs chattr +i: %s", out)
		}
		defer exec.Command("chattr", "-i", b.at("f")).Run()
		l = b.inspectPath("f")
		r := b.one(Blocked, Apply{Path: "f", Target: file("new"), Expect: l.Sig, Stat: l.Stat, Content: b.stage("x", "new")})
		if !errors.Is(r.Err, unix.EPERM) {
			t.Errorf("%v", r.Err)
		}
		b.one(Blocked, Apply{Path: "f", Target: signature.Signature{Type: signature.Absent}, Expect: l.Sig, Stat: l.Stat})
		if got := b.read(stagedAt("x")); got != "new" {
			t.Errorf("staged: %s", got)
		}
		for _, p := range []signature.Path{"../f", ".clsync/x", "/f", ""} {
			if r := b.apply(Apply{Path: p, Target: file("")})[0]; r.Outcome != Blocked || !errors.Is(r.Err, signature.ErrPath) {
				t.Errorf("path %q: %s, %v", p, r.Outcome, r.Err)
			}
		}
		b.clean()
	})
}

// withoutCaps drops capabilities of this thread until the story ends.
func withoutCaps(t *testing.T, story func(), caps ...uint) {
	t.Helper()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	h := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var have [2]unix.CapUserData
	must(t, unix.Capget(&h, &have[0]))
	fewer := have
	for _, c := range caps {
		fewer[c/32].Effective &^= 1 << (c % 32)
	}
	must(t, unix.Capset(&h, &fewer[0]))
	defer func() { must(t, unix.Capset(&h, &have[0])) }()
	story()
}

// TestWithoutLeases: files of all owners are changed and deleted where CAP_LEASE is not given,
// as in unprivileged containers. What is open for writing is busy as long as that can be told.
func TestWithoutLeases(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		for _, caps := range [][]uint{{unix.CAP_LEASE}, {unix.CAP_LEASE, unix.CAP_SETUID}} {
			withoutCaps(t, func() {
				r := b.one(Done, Apply{Path: "f", Target: file("one"), Content: b.stage("x", "one")})
				w, err := os.OpenFile(b.at("f"), os.O_WRONLY, 0)
				must(t, err)
				a := Apply{Path: "f", Target: file("two"), Expect: r.Found.Sig, Stat: r.Found.Stat, Content: b.stage("x", "two")}
				if len(caps) == 1 {
					b.one(Busy, a)
				}
				must(t, w.Close())
				r = b.one(Done, a)
				b.one(Done, Apply{Path: "f", Target: gone, Expect: r.Found.Sig, Stat: r.Found.Stat})
			}, caps...)
		}
		b.clean()
	})
}
