//go:build linux

package monitor

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// Own changes are dropped, those of others are not; a folder that goes is hinted
// whoever removed it.
func TestOwnChanges(t *testing.T) {
	needRoot(t, "to mark file systems")
	root := mkdir(t, fileSystem(t), "tree")
	for _, d := range []string{"a", "gone", "old", signature.Private + "/staging/new"} {
		mkdir(t, root, d)
	}
	r := start(t, Config{Root: root, Backend: Fanotify, Self: func(pid int) bool { return pid == os.Getpid() }})
	put(t, root+"/a/own", "x")
	put(t, root+"/a/shared", "x")
	mkdir(t, root, "made/by/us")
	must(t, os.Remove(root+"/gone"))
	must(t, os.Rename(root+"/old", root+"/renamed"))
	must(t, os.Rename(root+"/"+signature.Private+"/staging/new", root+"/new"))
	sh(t, root, "echo y >> a/shared; mkdir theirs")
	r.awaitHint("a/shared")
	r.awaitDeep("theirs")
	for _, p := range []signature.Path{"gone", "old", "renamed"} {
		r.awaitDeep(p)
	}
	for _, p := range []signature.Path{"a/own", "a", "made", "made/by/us", "new"} {
		if r.covers(p) {
			t.Errorf("%q was hinted", p)
		}
	}
}

// The classic mode reads /proc to tell whose a process is, so it is not asked about each event.
func TestSelfIsAskedOncePerRead(t *testing.T) {
	needRoot(t, "to mark file systems")
	root := mkdir(t, fileSystem(t), "tree")
	var asked atomic.Int64
	written := make(chan struct{})
	r := start(t, Config{Root: root, Backend: Fanotify, Self: func(int) bool {
		if asked.Add(1) == 1 {
			<-written // so that the other events wait in the kernel, and come in a few reads
		}
		return false
	}})
	for i := range 500 {
		put(t, fmt.Sprint(root, "/", i), "x")
	}
	close(written)
	r.awaitHint("499")
	if n := asked.Load(); n > 20 {
		t.Errorf("asked %d times", n)
	}
}

// What others did in a folder that we then removed is seen, though the folder's
// handle leads nowhere any more.
func TestOthersInAFolderThatWeRemove(t *testing.T) {
	needRoot(t, "to mark file systems")
	root := mkdir(t, fileSystem(t), "tree")
	put(t, filepath.Join(mkdir(t, root, "a/b"), "f"), "x")
	m := open(t, Config{Root: root, Backend: Fanotify, Self: func(pid int) bool { return pid == os.Getpid() }})
	sh(t, root, "rm a/b/f") // not read before
	must(t, os.Remove(root+"/a/b"))
	must(t, os.Remove(root+"/a"))
	read(t, m, root).awaitHint("a/b/f")
}

// The tree's file system can be unmounted while it is watched, Run survives that,
// and when it is mounted again changes are seen again.
func TestUnmountedUnderneath(t *testing.T) {
	for _, backend := range []string{Fanotify, Fsnotify} {
		t.Run(backend, func(t *testing.T) {
			img, dir := image(t, "ext4"), t.TempDir()
			loop(t, img, dir, "")
			mkdir(t, dir, "a/b")
			r := start(t, Config{Root: dir, Backend: backend})
			put(t, dir+"/a/b/f", "x")
			r.awaitHint("a/b/f")
			r.fence()
			r.forget()
			r.await("plain umount", func() bool { return unix.Unmount(dir, 0) == nil })
			r.awaitDeep("")

			r.forget()
			loop(t, img, dir, "")
			r.awaitDeep("")
			r.fence()
			r.forget()
			put(t, dir+"/a/b/f", "y")
			r.awaitHint("a/b/f")
			r.fence()
			must(t, r.m.Close())
			must(t, unix.Unmount(dir, 0))
		})
	}
}

// Whatever takes the place of the tree's file system can be unmounted as well:
// nothing keeps a descriptor of it.
func TestOthersMountedInPlace(t *testing.T) {
	backends(t, func(t *testing.T, cfg Config) {
		needRoot(t, "to mount")
		r := start(t, cfg)
		for range 10 {
			r.forget()
			must(t, unix.Mount("tmpfs", cfg.Root, "tmpfs", 0, "size=1m"))
			r.awaitDeep("")
			r.forget()
			sh(t, cfg.Root, "mkdir -p a/b; echo x > a/b/f; rm -r a")
			r.await("plain umount", func() bool { return unix.Unmount(cfg.Root, 0) == nil })
			r.awaitDeep("")
		}
		put(t, cfg.Root+"/f", "x")
		r.awaitHint("f")
	})
}

// On a container host mounts come and go all day, and each makes the monitor try again what it cannot watch.
func TestUnwatchedIsLoggedOnce(t *testing.T) {
	needRoot(t, "to mount")
	root := t.TempDir()
	var log strings.Builder
	r := start(t, Config{Root: root, Backend: Fanotify, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	mountAt(t, "tmpfs", "tmpfs", root, 0, "size=1m")
	r.awaitDeep("")
	for _, name := range []string{"a", "b", "c"} {
		r.forget()
		mountAt(t, "proc", "proc", mkdir(t, root, name), 0, "") // has no handles, so it cannot be marked
		r.awaitDeep(signature.Path(name))
	}
	r.stop()
	for _, line := range []string{"root not watched", `not watched, polling" path=a`} {
		if n := strings.Count(log.String(), line); n != 1 {
			t.Errorf("%q is logged %d times:\n%s", line, n, log.String())
		}
	}
}

// Another file system beneath the root is part of the tree, from the moment it is
// mounted.
func TestMountBeneath(t *testing.T) {
	needRoot(t, "to mount")
	backends(t, func(t *testing.T, cfg Config) {
		early, late := mkdir(t, cfg.Root, "early"), mkdir(t, cfg.Root, "x y/late")
		mountAt(t, "tmpfs", "tmpfs", early, 0, "size=1m")
		r := start(t, cfg)
		put(t, filepath.Join(mkdir(t, early, "a/b"), "f"), "x")
		r.awaitHint("early/a/b/f")
		mountAt(t, "tmpfs", "tmpfs", late, 0, "size=1m")
		r.awaitDeep("x y/late")
		r.fence()
		r.forget()
		put(t, filepath.Join(mkdir(t, late, "a/b"), "f"), "x")
		r.awaitHint("x y/late/a/b/f")
		r.forget()
		r.await("plain umount", func() bool { return unix.Unmount(late, 0) == nil }) // a folder in it is just being read
		r.awaitDeep("x y/late")
		put(t, late+"/f", "x")
		r.awaitHint("x y/late/f")
	})
}

// With OneFileSystem a mount costs no watch and no event, but what it has hidden is hinted and watched when it goes.
func TestOneFileSystem(t *testing.T) {
	needRoot(t, "to mount")
	backends(t, func(t *testing.T, cfg Config) {
		cfg.OneFileSystem = true
		early, late := mkdir(t, cfg.Root, "early"), mkdir(t, cfg.Root, "late")
		mountAt(t, "tmpfs", "tmpfs", early, 0, "size=1m")
		r := start(t, cfg)
		mountAt(t, "tmpfs", "tmpfs", late, 0, "size=1m")
		r.awaitDeep("late")
		named := func(p signature.Path) bool {
			r.mu.Lock()
			defer r.mu.Unlock()
			return r.plain[p]
		}
		put(t, early+"/f", "x")
		put(t, late+"/f", "x")
		r.fence()
		if named("early/f") || named("late/f") {
			t.Error("a change in a mount was hinted")
		}
		r.await("plain umount", func() bool { return unix.Unmount(early, 0) == nil })
		r.awaitDeep("early")
		r.await("a hint for a file that the mount had hidden", func() bool {
			put(t, early+"/g", "x") // again and again: another deep hint may stand for it
			return named("early/g")
		})
	})
}

// While a watch is set, a folder that is watched under another name takes the
// place. Both are watched once it has gone again.
func TestTakenWhileAdding(t *testing.T) {
	needRoot(t, "to mount")
	root := mkdir(t, fileSystem(t), "tree")
	mkdir(t, root, "a")
	mkdir(t, root, "b")
	m := open(t, Config{Root: root, Backend: Fsnotify})
	b := m.backend.(*recursive)
	f := b.folder.find("b")
	dir, err := openFolder(root, "b", false)
	must(t, err)
	mountAt(t, root+"/a", "", root+"/b", unix.MS_BIND, "") // without an event
	must(t, b.watch(f, dir, "b"))
	must(t, dir.close())
	b.arm(t.Context(), f)
	must(t, unix.Unmount(root+"/b", 0))
	b.arm(t.Context(), f) // the next try
	r := read(t, m, root)
	put(t, root+"/a/f", "x")
	put(t, root+"/b/f", "x")
	r.awaitHint("a/f")
	r.awaitHint("b/f")
}

// A part of the same file system that is bound into the tree changes under its
// other name.
func TestBound(t *testing.T) {
	needRoot(t, "to mount")
	backends(t, func(t *testing.T, cfg Config) {
		cfg.PollUnwatched = 50 * time.Millisecond
		source := mkdir(t, filepath.Dir(cfg.Root), "source/in")
		mountAt(t, source, "", mkdir(t, cfg.Root, "bound"), unix.MS_BIND, "")
		mkdir(t, cfg.Root, "twice/k")
		mountAt(t, cfg.Root+"/twice", "", mkdir(t, cfg.Root, "again"), unix.MS_BIND, "")
		put(t, filepath.Dir(source)+"/resolv.conf", "x")
		put(t, cfg.Root+"/resolv.conf", "")
		mountAt(t, filepath.Dir(source)+"/resolv.conf", "", cfg.Root+"/resolv.conf", unix.MS_BIND, "")
		r := start(t, cfg)
		put(t, filepath.Join(mkdir(t, source, "a"), "f"), "x")
		r.awaitHint("bound/a/f")
		put(t, filepath.Dir(source)+"/resolv.conf", "y")
		r.awaitHint("resolv.conf")
		put(t, filepath.Dir(source)+"/outside", "x")
		put(t, cfg.Root+"/twice/k/f", "x")
		r.awaitHint("twice/k/f")
		r.awaitHint("again/k/f")
	})
}

// The root itself is a bind mount of a folder elsewhere.
func TestBoundRoot(t *testing.T) {
	needRoot(t, "to mount")
	backends(t, func(t *testing.T, cfg Config) {
		source := mkdir(t, filepath.Dir(cfg.Root), "source/in")
		mountAt(t, source, "", cfg.Root, unix.MS_BIND, "")
		r := start(t, cfg)
		put(t, filepath.Join(mkdir(t, source, "a"), "f"), "x")
		r.awaitHint("a/f")
		put(t, cfg.Root+"/a/g", "x")
		r.awaitHint("a/g")
		must(t, os.Rename(source+"/a", filepath.Dir(source)+"/a"))
		r.awaitDeep("a")
		r.fence()
		r.forget()
		put(t, filepath.Dir(source)+"/a/g", "y")
		r.fence()
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.plain["a/g"] { // that of a mount, which may come late, covers all
			t.Error("a change outside was hinted")
		}
	})
}

// The path to the root changes: the owner notices that on its own, and if it is
// changed back the monitor is as good as before.
func TestRootRenamed(t *testing.T) {
	backends(t, func(t *testing.T, cfg Config) {
		cfg.PollUnwatched = 50 * time.Millisecond
		mkdir(t, cfg.Root, "a")
		r := start(t, cfg)
		must(t, os.Rename(cfg.Root, cfg.Root+".old"))
		r.awaitDeep("")
		put(t, cfg.Root+".old/a/f", "x")
		must(t, os.Rename(cfg.Root+".old", cfg.Root))
		r.awaitHint("a/f")
	})
}

// Where file systems have no handles, or several to one mark, auto says why it
// does without fanotify.
func TestAutoFallsBack(t *testing.T) {
	t.Run("overlay", func(t *testing.T) {
		needRoot(t, "to mount")
		base := fileSystem(t)
		root := mkdir(t, base, "merged")
		lower, upper, work := mkdir(t, base, "lower/low"), mkdir(t, base, "upper"), mkdir(t, base, "work")
		err := unix.Mount("overlay", root, "overlay", 0, "lowerdir="+filepath.Dir(lower)+",upperdir="+upper+",workdir="+work)
		if err != nil {
			t.Skipf("needs overlayfs: %v", err)
		}
		t.Cleanup(func() { must(t, unix.Unmount(root, unix.MNT_DETACH)) })
		fallback(t, root, "low")
	})
	t.Run("btrfs subvolume", func(t *testing.T) {
		img, dir := image(t, "btrfs"), t.TempDir()
		loop(t, img, dir, "")
		sh(t, dir, "btrfs subvolume create sub >/dev/null; mkdir sub/low")
		sub := t.TempDir()
		loop(t, img, sub, ",subvol=sub")
		fallback(t, sub, "low")
	})
}

func fallback(t *testing.T, root, dir string) {
	t.Helper()
	r := start(t, Config{Root: root})
	if r.m.Backend() != Fsnotify || !strings.HasPrefix(r.m.Reason(), "fanotify: ") {
		t.Errorf("backend %q because of %q", r.m.Backend(), r.m.Reason())
	}
	t.Log(r.m.Reason())
	put(t, filepath.Join(mkdir(t, root, dir, "a"), "f"), "x")
	r.awaitHint(signature.Path(dir + "/a/f"))
}

// A subvolume within a tree on the top level.
func TestNestedSubvolume(t *testing.T) {
	img, dir := image(t, "btrfs"), t.TempDir()
	loop(t, img, dir, "")
	if _, err := exec.LookPath("btrfs"); err != nil {
		t.Skip("needs the btrfs program")
	}
	sh(t, dir, "btrfs subvolume create sub >/dev/null; mkdir sub/a")
	r := start(t, Config{Root: dir})
	put(t, dir+"/sub/a/f", "x")
	r.awaitHint("sub/a/f")
	sh(t, dir, "btrfs subvolume create sub/two >/dev/null; mkdir sub/two/b; echo > sub/two/b/f")
	r.awaitHint("sub/two/b/f")
}

// A file that is written without its name being known, as an NFS server does after
// a restart: nobody can say where it is, so all is scanned.
func TestWrittenByHandle(t *testing.T) {
	for _, kind := range []string{"ext4", "xfs"} {
		t.Run(kind, func(t *testing.T) {
			img, dir := image(t, kind), t.TempDir()
			loop(t, img, dir, "")
			put(t, filepath.Join(mkdir(t, dir, "a"), "f"), "x")
			h, _, err := unix.NameToHandleAt(unix.AT_FDCWD, dir+"/a/f", 0)
			must(t, err)
			must(t, unix.Unmount(dir, 0))
			loop(t, img, dir, "")
			r := start(t, Config{Root: dir, Backend: Fanotify, PollUnwatched: 50 * time.Millisecond})
			at, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY, 0)
			must(t, err)
			fd, err := unix.OpenByHandleAt(at, h, unix.O_WRONLY)
			must(t, err)
			_, err = unix.Write(fd, []byte("yy"))
			must(t, err)
			must(t, unix.Close(fd))
			must(t, unix.Close(at))
			r.awaitHint("a/f")
		})
	}
}

func TestParseMounts(t *testing.T) {
	const table = `22 1 254:0 / / rw,relatime shared:1 - ext4 /dev/root rw
30 22 0:30 / /srv\040x rw - tmpfs tmpfs rw
31 30 0:31 /sub /srv\040x/tree rw shared:2 master:1 - xfs /dev/a\134b rw
32 31 0:32 / /srv\040x/tree/a\012b rw - tmpfs none rw
33 31 0:33 / /srv\040x/treeless rw - tmpfs none rw
34 31 0:34 / /srv\040x/tree rw - tmpfs none rw
short line
`
	a := mount{id: "32", device: "0:32", source: "/", point: "/srv x/tree/a\nb", kind: "tmpfs"}
	home := mount{id: "34", device: "0:34", source: "/", point: "/srv x/tree", kind: "tmpfs"} // on top of 31
	want := map[mount]string{a: "a\nb", home: ""}
	if got := parseMounts([]byte(table), "/srv x/tree"); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := parseMounts([]byte(table), "/"); len(got) != 6 || got[a] != "srv x/tree/a\nb" {
		t.Errorf("of /: %v", got)
	}
}

// What takes a mount's place at once may have its number and device; it is another all
// the same, and watched anew.
func TestSurveyTellsMountsApart(t *testing.T) {
	needRoot(t, "to mount")
	root := t.TempDir()
	mountAt(t, "tmpfs", "tmpfs", root, 0, "size=1m")
	m, err := openMounts(root, false)
	must(t, err)
	t.Cleanup(func() { must(t, m.close()) })
	for range 20 {
		must(t, unix.Unmount(root, 0))
		must(t, unix.Mount("tmpfs", root, "tmpfs", 0, "size=1m"))
		if changed, err := m.survey(); err != nil || len(changed) != 2 {
			t.Fatalf("changed: %q, %v", changed, err)
		}
	}
}

func FuzzMounts(f *testing.F) {
	f.Add([]byte("36 35 98:0 /x /srv/a\\040b rw master:1 - ext4 /dev/root rw\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		for m, rel := range parseMounts(b, "/srv") {
			if rel != "" && m.point != "/srv/"+rel {
				t.Errorf("%q is taken for %q beneath the root", m.point, rel)
			}
		}
	})
}
