package disk

import (
	"net"
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// TestInUse: a socket that is listened on, an open fifo and a locked file stay when others
// delete or replace them, with the folders that they are in, and go once nobody uses them.
func TestInUse(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		must(t, os.MkdirAll(b.at("run/sub"), 0o755))
		t.Chdir(b.dir) // a socket's name is short
		var end []func()
		listen := func(p string) {
			l, err := net.Listen("unix", p)
			must(t, err)
			l.(*net.UnixListener).SetUnlinkOnClose(false)
			end = append(end, func() { l.Close() })
		}
		listen("run/sub/sock")
		datagrams, err := net.ListenPacket("unixgram", "run/log")
		must(t, err)
		end = append(end, func() { datagrams.Close() })
		must(t, unix.Mkfifo("run/fifo", 0o600))
		fifo, err := os.OpenFile("run/fifo", os.O_RDWR, 0)
		must(t, err)
		end = append(end, func() { fifo.Close() })
		b.write("run/flock", "")
		f, err := os.Open("run/flock")
		must(t, err)
		must(t, unix.Flock(int(f.Fd()), unix.LOCK_EX))
		b.write("run/posix", "4711")
		g, err := os.OpenFile("run/posix", os.O_RDWR, 0)
		must(t, err)
		// Its own: a POSIX lock ends when this process closes any descriptor of the file.
		must(t, unix.FcntlFlock(g.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
		end = append(end, func() { f.Close(); g.Close() })

		// A start script takes the lock, leaves it to its daemon, and goes on. The kernel's list of locks still names the script.
		b.write("run/inherited", "")
		h, err := os.Open("run/inherited")
		must(t, err)
		must(t, unix.Flock(int(h.Fd()), unix.LOCK_SH))
		heir := exec.CommandContext(t.Context(), "sleep", "infinity")
		heir.Stdin = h
		must(t, heir.Start())
		must(t, h.Close())
		end = append(end, func() { heir.Process.Kill(); heir.Wait() })

		paths := []string{"run/sub/sock", "run/sub", "run/log", "run/fifo", "run/flock", "run/posix", "run/inherited", "run"}
		for _, p := range paths {
			l := b.inspectPath(p)
			b.one(InUse, Apply{Path: signature.Path(p), Target: gone, Expect: l.Sig, Stat: l.Stat})
			if l.Sig.Type == signature.Folder {
				continue
			}
			b.one(InUse, Apply{Path: signature.Path(p), Target: file("two"), Expect: l.Sig, Stat: l.Stat, Content: b.stage("x", "two")})
		}
		if out, err := exec.Command("flock", "-n", "run/flock", "true").CombinedOutput(); err == nil {
			t.Errorf("the lock excludes nobody any more: %s", out)
		}
		for _, f := range end {
			f()
		}
		for _, p := range paths {
			l := b.inspectPath(p)
			b.one(Done, Apply{Path: signature.Path(p), Target: gone, Expect: l.Sig, Stat: l.Stat})
		}
		b.clean()
	})
}

// The machine's descriptors are not gone through for each of many fifos.
func TestManyFifos_I12(t *testing.T) {
	const n = 200
	b := newBench(t, t.TempDir(), SyncWhole)
	var batch []Apply
	for i := range n {
		p := strconv.Itoa(i)
		must(t, unix.Mkfifo(b.at(p), 0o600))
		l := b.inspectPath(p)
		batch = append(batch, Apply{Path: l.Path, Target: gone, Expect: l.Sig, Stat: l.Stat})
	}
	used, err := os.OpenFile(b.at(strconv.Itoa(n-1)), os.O_RDWR, 0)
	must(t, err)
	defer used.Close()
	list, listings := listOpenFifos, 0
	defer func() { listOpenFifos = list }()
	listOpenFifos = func() map[inode]bool {
		if listings++; listings == 1 {
			time.Sleep(100 * time.Millisecond) // a listing is used in proportion to how long it took
		}
		return list()
	}
	for i, r := range b.apply(batch...) {
		if (r.Outcome == InUse) != (i == n-1) || (r.Outcome == Done) == (i == n-1) {
			t.Errorf("%s: %s, %v", r.Path, r.Outcome, r.Err)
		}
	}
	if listings >= n {
		t.Errorf("%d listings for %d fifos", listings, n)
	}
}
