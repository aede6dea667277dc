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

		paths := []string{"run/sub/sock", "run/sub", "run/log", "run/fifo", "run/flock", "run/posix", "run"}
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

// The machine's locks are not listed for each of many locked files.
func TestManyLockedFiles_I12(t *testing.T) {
	const n = 50
	b := newBench(t, t.TempDir(), SyncWhole)
	var batch []Apply
	for i := range n + 1 {
		f, err := os.Create(b.at(strconv.Itoa(i)))
		must(t, err)
		if i < n {
			defer f.Close()
			must(t, unix.Flock(int(f.Fd()), unix.LOCK_EX))
		} else {
			must(t, f.Close())
		}
		l := b.inspectPath(strconv.Itoa(i))
		batch = append(batch, Apply{Path: l.Path, Target: gone, Expect: l.Sig, Stat: l.Stat})
	}
	list, listings := listLocks, 0
	defer func() { listLocks = list }()
	listLocks = func() map[string][]string { listings++; return list() }
	for i, r := range b.apply(batch...) {
		if (r.Outcome == InUse) != (i < n) || (r.Outcome == Done) == (i < n) {
			t.Errorf("%s: %s, %v", r.Path, r.Outcome, r.Err)
		}
	}
	if listings >= n/2 { // a listing may miss a lock while others come and go
		t.Errorf("%d listings for %d locks", listings, n)
	}
}
